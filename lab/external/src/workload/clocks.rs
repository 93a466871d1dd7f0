//! The workloads of the assignment on logical clocks. Each request is an event, and the judge
//! follows the real messages to know which events happened before which.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::{Effect, NodeId, RequestId};
use synod_sim::{InputKind, Step, Violation};

use super::{Call, Judge, Outcome, Turn, USUAL, Workload};
use crate::message::Message;
use crate::node::Node;

pub const LAMPORT: Workload = Workload {
    name: "lamport-clocks",
    properties: &["clock condition"],
    requests: &["tick", "tell"],
    is_total: true,
    judge: |given, _| Clocks::boxed(given.nodes, false),
    ..USUAL
};
pub const VECTOR: Workload =
    Workload { name: "vector-clocks", judge: |given, _| Clocks::boxed(given.nodes, true), ..LAMPORT };

/// A timestamp. Lamport's has one entry.
type Stamp = BTreeMap<String, u64>;

struct Clocks {
    nodes: u64,
    is_vector: bool,
    /// The true vector of each node, of each message by its id, and of each request.
    at_nodes: BTreeMap<NodeId, Stamp>,
    in_messages: Vec<Stamp>,
    of_requests: BTreeMap<RequestId, Stamp>,
    /// The answered requests, with their true vectors and the node's timestamps.
    events: Vec<(String, Stamp, Stamp)>,
}

impl Clocks {
    fn boxed(nodes: u64, is_vector: bool) -> Box<dyn Judge> {
        let (at_nodes, in_messages, of_requests, events) = Default::default();
        Box::new(Clocks { nodes, is_vector, at_nodes, in_messages, of_requests, events })
    }

    fn show(&self, stamp: &Stamp) -> String {
        if self.is_vector { json!(stamp).to_string() } else { stamp[""].to_string() }
    }
}

/// The order of two timestamps; none if they are concurrent.
fn compare(one: &Stamp, other: &Stamp) -> Option<Ordering> {
    let covers =
        |one: &Stamp, other: &Stamp| other.iter().all(|(node, count)| one.get(node).unwrap_or(&0) >= count);
    let (is_at_least, is_at_most) = (covers(one, other), covers(other, one));
    (is_at_least || is_at_most).then(|| is_at_least.cmp(&is_at_most))
}

impl Judge for Clocks {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        let other = NodeId((turn.node.0 + turn.draw.below(self.nodes - 1)) % self.nodes + 1);
        let is_local = turn.draw.below(2) == 0;
        Some((
            turn.node,
            if is_local {
                json!({ "type": "tick" })
            } else {
                json!({ "type": "tell", "to": other.to_string() })
            },
        ))
    }

    fn observe(&mut self, step: &Step<'_, Node>, input: Option<&Message>) -> Result<(), Violation> {
        let vector = self.at_nodes.entry(step.node).or_default();
        for (node, count) in step.cause.iter().flat_map(|id| &self.in_messages[id.0 as usize]) {
            vector.insert(node.clone(), *count.max(vector.get(node).unwrap_or(&0)));
        }
        if let (InputKind::Command(id), Some(request)) = (step.given, input) {
            *vector.entry(step.node.to_string()).or_default() += 1;
            self.of_requests.insert(id, vector.clone());
            let sends = |to: String| {
                step.effects
                    .iter()
                    .any(|it| matches!(it, Effect::Send { message, .. } if message.dest() == to))
            };
            if !request.get("to").is_none_or(sends) {
                let sentence = format!("{} sends no message for `{request:?}` (e{})", step.node, step.number);
                return Err(Violation::new("telling", [step.node], sentence));
            }
        }
        let sends = step.effects.iter().filter(|effect| matches!(effect, Effect::Send { .. }));
        self.in_messages.extend(sends.map(|_| vector.clone()));
        Ok(())
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, _: Duration) -> Result<(), Violation> {
        let (Outcome::Ok(reply), Some(truth)) = (outcome, self.of_requests.remove(&call.id)) else {
            return Ok(());
        };
        let stamp: Stamp = match self.is_vector {
            true => call.field(reply, "vector", "a whole number for each node")?,
            false => [(String::new(), call.field(reply, "lamport", "a whole number")?)].into(),
        };
        for (other, other_truth, other_stamp) in self.events.iter().rev() {
            let (order, shown) = (compare(&truth, other_truth), compare(&stamp, other_stamp));
            let relation = match order {
                _ if order == shown => continue,
                None if !self.is_vector => continue,
                None => "is concurrent with",
                Some(Ordering::Less) => "happened before",
                Some(_) => "happened after",
            };
            let clause = format!(
                "{relation} {other}, but their times are {} and {}",
                self.show(&stamp),
                self.show(other_stamp)
            );
            return Err(call.violation("clock condition", &clause));
        }
        self.events.push((call.words(), truth, stamp));
        Ok(())
    }
}
