//! Turns a contradiction between orders into an argument for people.
//!
//! An argument is a shortest chain of reasons why one operation precedes another (with the fewest
//! steps between sessions), each in a sentence. Inferred orders are justified in turn, by what was
//! known when they were inferred.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::known_orders::{Inferred, KnownOrders, Observers, Rule, Why};
use crate::history::OperationId;
use crate::model::{AnomalyName, Breach, Step};

/// The most steps that an argument shows.
const STEPS_MAX: usize = 40;

#[derive(Clone, Copy)]
struct Link {
    before: u32,
    after: u32,
    why: Why,
}

impl KnownOrders<'_, '_, '_> {
    /// The breach that an operation precedes itself.
    pub(super) fn cycle(&self, operation: u32) -> Breach {
        let id = self.graph.trace.id(operation);
        let (anomaly, sentence) = match self.observers {
            _ if !self.inferred.is_empty() => (
                "CyclicCF",
                format!("no one order settles all conflicts: {id} would have to come before itself"),
            ),
            Observers::Everybody => ("CyclicCO", format!("{id} comes before itself: causality is a cycle")),
            _ => ("CyclicCO", format!("{id} comes before itself in its session")),
        };
        self.breach(anomaly, sentence, &[operation, operation])
    }

    /// The breach that a read returned something older than another write of its key, which was
    /// known to its session. The chain leads from the write that was returned, if there is one, to
    /// the read.
    pub(super) fn older(&self, chain: &[u32], newer: u32, how_known: &str) -> Breach {
        let trace = self.graph.trace;
        let read = *chain.last().expect("it ends with the read");
        let sentence = format!(
            "{} returned {}{}, older than {}, which {how_known}",
            trace.id(read),
            trace.value_text(trace.access(read).value),
            trace.of_key(self.graph.key(read)),
            trace.id(newer),
        );
        self.breach(None, sentence, chain)
    }

    /// A breach whose argument shows that each operation of the chain precedes the next.
    pub(super) fn breach(
        &self,
        anomaly: impl Into<Option<&'static str>>,
        sentence: String,
        chain: &[u32],
    ) -> Breach {
        let mut argument =
            Argument { orders: self, steps: Vec::new(), said: BTreeSet::new(), witness: BTreeSet::new() };
        for pair in chain.windows(2) {
            argument.explain(pair[0], pair[1], self.inferred.len() as u32);
        }
        let Argument { mut steps, mut witness, .. } = argument;
        if steps.len() > STEPS_MAX {
            // Keep the end, which has the conclusion.
            let left_out = steps.len() - STEPS_MAX;
            let text = format!("(The first {left_out} steps are left out.)");
            steps.splice(..left_out, [Step { text, operations: Vec::new() }]);
        }
        witness.extend(chain);
        Breach {
            anomaly: anomaly.into().map(AnomalyName::from),
            sentence,
            witness: witness.into_iter().map(|operation| self.graph.trace.summary(operation)).collect(),
            steps,
        }
    }

    /// The shortest chain of reasons that uses only the first `known` inferred orders; empty if
    /// there is none.
    fn path(&self, from: u32, to: u32, known: u32) -> Vec<Link> {
        // Search backwards: for each operation, the next one on the path and the reason.
        let mut reached: BTreeMap<u32, Link> = BTreeMap::new();
        let mut done: BTreeSet<u32> = BTreeSet::new();
        let mut queue = VecDeque::from([to]);
        while let Some(operation) = queue.pop_front() {
            if !done.insert(operation) {
                continue;
            }
            for (before, why) in self.before(operation, known) {
                let is_session = matches!(why, Why::Session);
                if !reached.contains_key(&before) || (is_session && !done.contains(&before)) {
                    reached.insert(before, Link { before, after: operation, why });
                }
                // Steps within a session cost nothing.
                if is_session { queue.push_front(before) } else { queue.push_back(before) }
            }
            if reached.contains_key(&from) {
                break;
            }
        }
        // Steps within a session are merged.
        let mut links: Vec<Link> = Vec::new();
        let mut at = from;
        while let Some(&link) = reached.get(&at) {
            match links.last_mut() {
                Some(last) if matches!((last.why, link.why), (Why::Session, Why::Session)) => {
                    last.after = link.after;
                }
                _ => links.push(link),
            }
            at = link.after;
            if at == to {
                break;
            }
        }
        links
    }
}

struct Argument<'a, 'g, 't, 'h> {
    orders: &'a KnownOrders<'g, 't, 'h>,
    steps: Vec<Step>,
    /// Inferred orders that have been argued for.
    said: BTreeSet<u32>,
    witness: BTreeSet<u32>,
}

impl Argument<'_, '_, '_, '_> {
    /// Explains why `from` precedes `to`.
    fn explain(&mut self, from: u32, to: u32, known: u32) {
        for Link { before, after, why } in self.orders.path(from, to, known) {
            self.witness.extend([before, after]);
            let (first, second) = (self.id(before), self.id(after));
            match why {
                Why::Session => {
                    let trace = self.orders.graph.trace;
                    let client = trace.sessions[trace.access(before).session as usize];
                    let text = format!("{first} is before {second} in the session of {client}.");
                    self.say(text, &[before, after]);
                }
                Why::ReadsFrom => {
                    self.say(format!("{second} returned what {first} wrote."), &[before, after]);
                }
                Why::Inferred(number) => self.justify(number),
            }
        }
    }

    /// Justifies an inferred order, once.
    fn justify(&mut self, number: u32) {
        // A long argument is truncated when it is shown, so the rest need not be built.
        if self.said.len() >= STEPS_MAX || !self.said.insert(number) {
            return;
        }
        let Inferred { before, after, rule, premises, .. } = self.orders.inferred[number as usize];
        let (first, second) = (self.id(before), self.id(after));
        let conclusion = format!("so {first} is before {second}.");
        match rule {
            Rule::BeforeSource { read } => {
                self.explain(before, read, premises);
                let id = self.id(read);
                let text = format!(
                    "{first} had come before {id}, which returned {second} all the same: {conclusion}"
                );
                self.say(text, &[before, read, after]);
            }
            Rule::BeforeOverwrite => {
                let source = self.orders.graph.written_source(before);
                let mut operations = vec![before, after];
                operations.extend(source);
                let overwritten = match source {
                    Some(source) => {
                        self.explain(source, after, premises);
                        self.id(source).to_string()
                    }
                    None => "the first value".to_owned(),
                };
                let text = format!("{second} overwrites {overwritten}, which {first} returned: {conclusion}");
                self.say(text, &operations);
            }
        }
    }

    fn say(&mut self, text: String, operations: &[u32]) {
        self.witness.extend(operations);
        self.steps.push(self.orders.graph.trace.step(text, operations));
    }

    fn id(&self, operation: u32) -> OperationId {
        self.orders.graph.trace.id(operation)
    }
}
