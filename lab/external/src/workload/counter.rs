//! The workloads `g-counter` and `pn-counter`: counters that converge.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::NodeId;
use synod_sim::Violation;

use super::{Call, Judge, Outcome, Turn, USUAL, Workload, unread};
use crate::message::Names;

pub const G_COUNTER: Workload = Workload {
    name: "g-counter",
    properties: &["convergence"],
    requests: &["add", "read"],
    converges: true,
    judge: |_, _| Counter::boxed(0),
    ..USUAL
};
pub const PN_COUNTER: Workload =
    Workload { name: "pn-counter", judge: |_, _| Counter::boxed(-5), ..G_COUNTER };
const DELTA_MAX: i64 = 4;

struct Counter {
    delta_min: i64,
    acknowledged: i64,
    /// The sums of all subsets of the additions whose outcome is unknown.
    uncertain: BTreeSet<i64>,
    has_read: BTreeSet<NodeId>,
}

impl Counter {
    fn boxed(delta_min: i64) -> Box<dyn Judge> {
        Box::new(Counter { delta_min, acknowledged: 0, uncertain: [0].into(), has_read: BTreeSet::new() })
    }
}

impl Judge for Counter {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        let delta = self.delta_min + turn.draw.between(0, self.delta_min.abs_diff(DELTA_MAX)) as i64;
        let is_read = turn.draw.below(2) == 0;
        Some((
            turn.node,
            if is_read { json!({ "type": "read" }) } else { json!({ "type": "add", "delta": delta }) },
        ))
    }

    fn last(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        (!self.has_read.contains(&turn.node)).then(|| (turn.node, json!({ "type": "read" })))
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, _: Duration) -> Result<(), Violation> {
        match (call.kind, outcome) {
            ("add", Outcome::Ok(_)) => self.acknowledged += call.number("delta"),
            ("add", Outcome::Unknown) => {
                let with_it: Vec<i64> = self.uncertain.iter().map(|sum| sum + call.number("delta")).collect();
                self.uncertain.extend(with_it);
            }
            (_, Outcome::Ok(reply)) => {
                let value: i64 = call.field(reply, "value", "an integer")?;
                if call.is_last && !self.uncertain.contains(&value.wrapping_sub(self.acknowledged)) {
                    let unless = if self.uncertain.len() > 1 {
                        ", and those without a reply do not explain that"
                    } else {
                        ""
                    };
                    let sum = self.acknowledged;
                    let clause = format!(
                        "got {value} after the recovery; the acknowledged additions give {sum}{unless}"
                    );
                    return Err(call.violation("convergence", &clause));
                }
                self.has_read.extend(call.is_last.then_some(call.node));
            }
            _ => {}
        }
        Ok(())
    }

    fn missing(&self, survivors: &[NodeId], names: Names) -> Option<String> {
        unread(survivors, names, |node| self.has_read.contains(node))
    }
}
