//! The workloads `echo` and `unique-ids`, for which nodes need not talk to each other.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::value::RawValue;
use serde_json::{Value, json};
use synod_machine::NodeId;
use synod_sim::Violation;

use super::{Call, Judge, Outcome, Turn, USUAL, Workload};
use crate::message::cut;

pub const ECHO: Workload =
    Workload { name: "echo", properties: &["echo"], requests: &["echo"], is_total: true, ..USUAL };
pub const UNIQUE_IDS: Workload = Workload {
    name: "unique-ids",
    properties: &["uniqueness"],
    requests: &["generate"],
    judge: |_, _| Box::<UniqueIds>::default(),
    ..USUAL
};

pub struct Echo;

impl Judge for Echo {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        Some((turn.node, json!({ "type": "echo", "echo": format!("Text {}", turn.draw.below(1_000)) })))
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, _: Duration) -> Result<(), Violation> {
        match outcome {
            Outcome::Ok(reply) if reply.get::<Value>("echo").as_ref() != Some(&call.request["echo"]) => {
                Err(call
                    .violation("echo", &format!("got `{reply:?}`; expected echo={}", call.request["echo"])))
            }
            _ => Ok(()),
        }
    }
}

/// The request that got each id.
#[derive(Default)]
struct UniqueIds(BTreeMap<String, String>);

impl Judge for UniqueIds {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        Some((turn.node, json!({ "type": "generate" })))
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, _: Duration) -> Result<(), Violation> {
        let Outcome::Ok(reply) = outcome else { return Ok(()) };
        // As text, because ids of 128 bits are common.
        let id = call.field::<Box<RawValue>>(reply, "id", "any value")?;
        let repeated =
            |first| call.violation("uniqueness", &format!("got the id {}, as {first} did", cut(id.get())));
        self.0.insert(id.get().to_owned(), call.words()).map(repeated).map_or(Ok(()), Err)
    }
}
