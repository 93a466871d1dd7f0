//! The workloads `broadcast` and `g-set`: sets that only grow, and that converge.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::NodeId;
use synod_sim::Violation;

use super::{Call, Judge, Outcome, Turn, USUAL, Workload, unread};
use crate::message::Names;

pub const BROADCAST: Workload = Workload {
    name: "broadcast",
    requests: &["broadcast", "read"],
    has_topology: true,
    judge: |_, _| Set::boxed(["broadcast", "message", "messages"]),
    ..G_SET
};
pub const BROADCAST_TO_ALL: Workload = Workload { has_topology: false, ..BROADCAST };
pub const G_SET: Workload = Workload {
    name: "g-set",
    properties: &["convergence", "integrity"],
    requests: &["add", "read"],
    converges: true,
    judge: |_, _| Set::boxed(["add", "element", "value"]),
    ..USUAL
};

struct Set {
    /// The type of an addition, its field, and the field of a read's reply.
    words: [&'static str; 3],
    /// The elements are the indices.
    elements: Vec<Element>,
    has_read: BTreeSet<NodeId>,
}

#[derive(Default)]
struct Element {
    /// When a client has first learnt that it is in the set, and from which request.
    known: Option<(Duration, String)>,
    /// The time from then to the last read that lacks it.
    latency: Duration,
}

impl Set {
    fn boxed(words: [&'static str; 3]) -> Box<dyn Judge> {
        Box::new(Set { words, elements: Vec::new(), has_read: BTreeSet::new() })
    }
}

impl Judge for Set {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        if turn.draw.below(2) == 0 {
            return Some((turn.node, json!({ "type": "read" })));
        }
        self.elements.push(Element::default());
        Some((turn.node, json!({ "type": self.words[0], self.words[1]: self.elements.len() - 1 })))
    }

    fn last(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        (!self.has_read.contains(&turn.node)).then(|| (turn.node, json!({ "type": "read" })))
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, now: Duration) -> Result<(), Violation> {
        let Outcome::Ok(reply) = outcome else { return Ok(()) };
        if call.kind != "read" {
            self.elements[call.number(self.words[1]) as usize].known.get_or_insert((now, call.words()));
            return Ok(());
        }
        // Go writes an empty list as null, which Maelstrom accepts.
        let read: Option<Vec<f64>> = call.field(reply, self.words[2], "a list of the numbers")?;
        let mut is_present = vec![false; self.elements.len()];
        for number in read.unwrap_or_default() {
            let place = is_present.get_mut(number as usize).filter(|_| number as usize as f64 == number);
            *place.ok_or_else(|| {
                call.violation("integrity", &format!("has {number}, which no client has sent"))
            })? = true;
        }
        for (number, (element, is_present)) in self.elements.iter_mut().zip(is_present).enumerate() {
            match &element.known {
                None if is_present => element.known = Some((now, call.words())),
                Some((since, source)) if !is_present && *since < call.sent => {
                    if call.is_last {
                        let clause = format!("still lacks {number} after the recovery; {source} had it");
                        return Err(call.violation("convergence", &clause));
                    }
                    element.latency = element.latency.max(call.sent - *since);
                }
                _ => {}
            }
        }
        self.has_read.extend(call.is_last.then_some(call.node));
        Ok(())
    }

    fn missing(&self, survivors: &[NodeId], names: Names) -> Option<String> {
        unread(survivors, names, |node| self.has_read.contains(node))
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        let known = self.elements.iter().filter(|element| element.known.is_some());
        let mut millis: Vec<u128> = known.map(|element| element.latency.as_millis()).collect();
        millis.sort_unstable();
        let at = |name, place: usize| millis.get(place).map(|millis| (name, *millis as f64));
        [at("median_latency_ms", millis.len() / 2), at("longest_latency_ms", millis.len().wrapping_sub(1))]
            .into_iter()
            .flatten()
            .collect()
    }
}
