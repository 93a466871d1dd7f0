//! Classifies cycles that rest on an inferred version order, and proves that order.
//!
//! # The problem
//! A register shows what it held, not what came before. That one version came before another is
//! inferred from the cycle that the opposite order would close. That cycle may need the session
//! order even if the reported one does not, or may miss two updates where the reported one misses
//! one. So a class that is derived from the reported cycle alone can claim too much.
//!
//! # How it works
//! For each inferred order on a cycle, the prover looks for the shortest cycle that the opposite
//! order would close, first without sessions and real time. Orders inferred on that cycle are
//! refuted in turn; they were inferred earlier, so this ends. Whatever the version order was, it
//! contains one of all these cycles. So the history certainly shows the mildest class among them,
//! with the strongest order that any of them needs, and their transactions together prove it.
//!
//! Lists reveal their version order, but only through a transaction that read them. That reader is
//! named as well.
//!
//! # Costs
//! Each order takes a search of the graph, so the work is bounded. An order that is left unproven
//! makes the class milder, and the model stays broken.

use std::collections::{BTreeMap, BTreeSet};

use super::anomaly::{Anomaly, Dependency, Step, Witness};
use super::cycles::{self, Allowance, Class, Cycle};
use super::describe;
use super::facts::{Source, distinct};
use super::graph::{Edge, Graph, Kinds, Label, Points};
use super::history::Stored;
use super::operation::{Kind, TransactionId};
use super::question::{Inferred, Precedence, Question};
use crate::linearizability::TimeLimit;
use crate::model::Model;

/// The greatest number of cycles that prove one cycle.
const CYCLES_MAX: usize = 24;
/// The longest reason, in characters. Anything beyond is left out.
const REASON_CHARACTERS_MAX: usize = 600;
/// Walking over this many items of an array costs as much as visiting an edge.
const SCANNED_PER_VISIT: usize = 4;

/// Proves the orders on cycles.
pub(super) struct Prover<'a> {
    /// The view of dependencies that the model has.
    question: Question<'a>,
    inferred: &'a Inferred,
    /// The graphs, by the number of orders that were known.
    graphs: BTreeMap<usize, Graph>,
    /// By order: the cycle that the opposite order would close, if one was found.
    refuted: BTreeMap<Precedence, Option<Cycle>>,
    allowance: Allowance<'a>,
}

impl<'a> Prover<'a> {
    pub fn new(question: Question<'a>, inferred: &'a Inferred, time: Option<TimeLimit<'a>>) -> Self {
        let allowance = Allowance::new(time);
        Self { question, inferred, graphs: BTreeMap::new(), refuted: BTreeMap::new(), allowance }
    }

    /// The witness of a cycle that breaks `model`: what it proves for every possible version order.
    pub fn witness(mut self, cycle: &Cycle, model: Model) -> Witness {
        let mut cycles = vec![cycle.clone()];
        let mut met = BTreeSet::new();
        let mut is_proven = true;
        let mut next = 0;
        while next < cycles.len() {
            // The first step of a refuting cycle is the order that it refutes.
            let steps = usize::from(next > 0)..cycles[next].len();
            let orders = Vec::from_iter(steps.filter_map(|index| self.order(&cycles[next], index)));
            for order in orders.into_iter().filter(|order| met.insert(*order)) {
                match self.refute(order) {
                    Some(cycle) if cycles.len() < CYCLES_MAX => cycles.push(cycle),
                    _ => is_proven = false,
                }
            }
            next += 1;
        }
        let (anomaly, order, breaks) = self.class(&cycles, is_proven, model);
        let history = self.question.history;
        let mut others: Vec<u32> =
            cycles[1..].iter().flatten().map(|(transaction, ..)| *transaction).collect();
        let step = |index: usize| {
            let ((from, dependency, _), to) = (cycle[index], next_of(cycle, index));
            let mut justification = describe::justification(history, cycle[index], to);
            justification.extend(self.reason(cycle, index, &mut others).map(|reason| format!(": {reason}")));
            Step { from: TransactionId(from), to: TransactionId(to), dependency, justification }
        };
        let steps: Vec<Step> = (0..cycle.len()).map(step).collect();
        let names: Vec<String> = steps.iter().map(|step| step.from.to_string()).collect();
        let sentence = format!("{} ({})", anomaly.meaning(), names.join(", "));
        let on_cycle = distinct(cycle.iter().map(|(transaction, ..)| *transaction));
        others.retain(|other| on_cycle.binary_search(other).is_err());
        let transactions = cycle.iter().map(|(transaction, ..)| *transaction).chain(distinct(others));
        let transactions: Vec<TransactionId> = transactions.map(TransactionId).collect();
        let descriptions = transactions.iter().map(|id| describe::transaction(history, *id)).collect();
        Witness { anomaly, order, breaks, transactions, descriptions, steps, sentence }
    }

    /// The mildest class among the cycles, with the strongest order that one of them needs.
    fn class(&self, cycles: &[Cycle], is_proven: bool, model: Model) -> Class {
        let classes: Vec<Class> =
            cycles.iter().map(|cycle| cycles::classify(self.question.history, cycle)).collect();
        let mildest = classes.iter().map(|(anomaly, ..)| anomaly.class()).max().expect("there is one");
        let unproven = match (is_proven, self.question.points) {
            (true, _) => mildest,
            (false, Points::Two) => Anomaly::GNonadjacent,
            (false, Points::One) => Anomaly::G2Item,
        };
        let mildest = mildest.max(unproven);
        let mut special =
            classes.iter().map(|(anomaly, ..)| *anomaly).filter(|anomaly| anomaly.class() == mildest);
        // A case has its own name if each of these is one.
        let first = special.next().unwrap_or(mildest);
        let anomaly = if special.all(|other| other == first) { first } else { mildest };
        let needed = classes.iter().map(|(_, order, _)| *order).max().expect("there is one");
        let order = if is_proven { needed } else { needed.max(self.question.kinds.order()) };
        // The weakest model that forbids all of them.
        let forbids = |candidate: &Model| classes.iter().all(|(.., breaks)| candidate.implies(*breaks));
        let weakest =
            Model::TRANSACTIONS.into_iter().rev().find(forbids).filter(|weakest| model.implies(*weakest));
        (anomaly, order, weakest.filter(|_| is_proven).unwrap_or(model))
    }

    /// The version order that a step of a cycle rests on, unless a read shows that order.
    fn order(&self, cycle: &Cycle, index: usize) -> Option<Precedence> {
        let ((from, dependency, key), to) = (cycle[index], next_of(cycle, index));
        let before = match dependency {
            Dependency::WriteWrite => from,
            Dependency::ReadWrite => self.source(from, key)?,
            _ => return None,
        };
        let is_loose = |writer: u32| self.question.facts.is_unordered(key, writer);
        (before != to && is_loose(before) && is_loose(to)).then_some(Precedence { before, after: to, key })
    }

    /// The writer of the version that a transaction read, if its index is not known.
    fn source(&self, reader: u32, key: u32) -> Option<u32> {
        self.question.facts.reads.get(reader).iter().filter(|read| read.key == key).find_map(
            |read| match read.source {
                Source::Unordered(writer) => Some(writer),
                _ => None,
            },
        )
    }

    /// The cycle that the opposite order would close, with as little use of sessions and real time
    /// as possible.
    fn refute(&mut self, order: Precedence) -> Option<Cycle> {
        if let Some(known) = self.refuted.get(&order) {
            return known.clone();
        }
        let Inferred { known, rounds } = self.inferred;
        if !self.allowance.allows((known.len() + self.question.history.len()) / SCANNED_PER_VISIT) {
            return None;
        }
        let index = known.iter().position(|other| *other == order);
        let limit = index.map_or(0, |index| {
            rounds[..rounds.partition_point(|begin| *begin <= index)].last().copied().unwrap_or(0)
        });
        let (question, history) = (&self.question, self.question.history);
        let graph: &Graph = self.graphs.entry(limit).or_insert_with(|| question.graph(&known[..limit]));
        let mut search = cycles::Search::new(graph);
        let mut kinds = Kinds::DATA;
        let mut found = None;
        for more in [Kinds::DATA, Kinds::PROCESS, Kinds::REAL_TIME] {
            kinds = kinds.and(more);
            if self.question.kinds.and(kinds) != self.question.kinds {
                break;
            }
            let view = graph.view(kinds, self.question.points);
            let cycles = question.predecessors(order.reversed()).filter_map(|(from, dependency)| {
                let edge = Edge { to: order.before, label: Label::new(dependency, order.key) };
                search.may_go_on(&self.allowance).then(|| search.cycle(&view, from, edge))?
            });
            found = cycles.min_by_key(|cycle| (cycles::classify(history, cycle).0.class(), cycle.len()));
            if found.is_some() {
                break;
            }
        }
        search.may_go_on(&self.allowance);
        self.refuted.insert(order, found.clone());
        found
    }

    /// Why the versions of a step were in that order, and which transactions show it.
    fn reason(&self, cycle: &Cycle, index: usize, others: &mut Vec<u32>) -> Option<String> {
        let ((from, dependency, key), to) = (cycle[index], next_of(cycle, index));
        if self.question.history.kind() != Some(Kind::Register) && dependency == Dependency::WriteWrite {
            let reader = self.reader_of_both(key, from, to)?;
            others.push(reader);
            return Some(describe::shown(self.question.history, TransactionId(reader), key));
        }
        let order = self.order(cycle, index)?;
        if self.source(order.after, key) == Some(order.before) {
            return Some(format!("{} had read that", TransactionId(order.after)));
        }
        let mut reason = String::new();
        self.explain(order, &mut Vec::new(), &mut reason);
        Some(reason)
    }

    /// Adds to `reason` what would follow from the opposite order.
    fn explain(&self, order: Precedence, explained: &mut Vec<Precedence>, reason: &mut String) {
        let Some(Some(cycle)) = self.refuted.get(&order) else {
            *reason += "every other order ends in a cycle, too";
            return;
        };
        explained.push(order);
        for index in 1..cycle.len() {
            if reason.chars().count() > REASON_CHARACTERS_MAX {
                *reason += ", and so on";
                return;
            }
            let step = describe::justification(self.question.history, cycle[index], next_of(cycle, index));
            *reason += if index > 1 { ", " } else { "" };
            *reason += &step;
            if let Some(inner) = self.order(cycle, index).filter(|inner| !explained.contains(inner)) {
                *reason += " (";
                self.explain(inner, explained, reason);
                *reason += ")";
            }
        }
        if let (reader, Dependency::ReadWrite, key) = cycle[0] {
            *reason +=
                &format!(", and {}", describe::shown(self.question.history, TransactionId(reader), key));
        }
    }

    /// A transaction that read a list with the element of `before`, and with that of `after` later
    /// in it or missing.
    fn reader_of_both(&self, key: u32, before: u32, after: u32) -> Option<u32> {
        let chain = self.question.facts.chains.get(key);
        if !self.allowance.allows((chain.len() + self.question.facts.reads.items().len()) / SCANNED_PER_VISIT)
        {
            return None;
        }
        let index = |writer: u32| chain.iter().rposition(|other| *other == writer);
        // If nobody saw the later element, any reader of the earlier one shows that the later one
        // was not there yet.
        let last = index(after).or_else(|| index(before))?;
        let is_shown = |transaction: u32| {
            self.question.history.stored(transaction).iter().any(|operation| {
                matches!(*operation, Stored::Prefix { key: read, length, .. } if read == key && length as usize > last)
            })
        };
        let own = [before, after].into_iter().find(|&transaction| is_shown(transaction));
        let mut readers = self
            .question
            .facts
            .reads
            .items()
            .iter()
            .filter(|read| read.key == key)
            .map(|read| read.transaction);
        own.or_else(|| readers.find(|&reader| is_shown(reader)))
    }
}

/// The transaction after the one at an index of a cycle.
fn next_of(cycle: &Cycle, index: usize) -> u32 {
    cycle[(index + 1) % cycle.len()].0
}
