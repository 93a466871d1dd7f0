//! The workload `lin-kv`: linearizable reads, writes and compare-and-sets.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use synod_check::model::Model;
use synod_machine::NodeId;
use synod_sim::Violation;

use super::history::{CONSISTENCY, History};
use super::{Call, Explained, Judge, Outcome, Turn, USUAL, Workload};

pub const LIN_KV: Workload = Workload {
    name: "lin-kv",
    properties: &[CONSISTENCY],
    requests: &["read", "write", "cas"],
    answers: &[ABSENT, DIFFERS],
    clients_per_node: 2,
    timeout_millis: 1_000,
    judge: |_, _| Box::<Registers>::default(),
    ..USUAL
};
/// The errors for a key that does not exist, and for one that has another value.
const ABSENT: u64 = 20;
const DIFFERS: u64 = 22;
/// The requests after which a new key is used. It bounds the search of the checker.
const REQUESTS_PER_KEY: i64 = 60;

pub struct Registers {
    history: History,
    /// The number of requests. It is also the value of a write, which makes that unique.
    count: i64,
    /// The last value that a client has seen at each key.
    seen: BTreeMap<i64, i64>,
}

impl Default for Registers {
    fn default() -> Self {
        Registers {
            history: History::new("cas-register", vec![Model::Linearizable]),
            count: 0,
            seen: BTreeMap::new(),
        }
    }
}

impl Judge for Registers {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        self.count += 1;
        let (key, value) = (self.count / REQUESTS_PER_KEY, self.count);
        let request = match turn.draw.below(8) {
            0 => json!({ "type": "read", "key": turn.draw.between(0, key as u64) }),
            1..4 => json!({ "type": "read", "key": key }),
            4..6 => json!({ "type": "write", "key": key, "value": value }),
            _ => json!({ "type": "cas", "key": key, "from": self.seen.get(&key).unwrap_or(&0), "to": value }),
        };
        Some((turn.node, request))
    }

    fn begin(&mut self, call: &Call) {
        let request = &call.request;
        let value = if call.kind == "cas" {
            json!([request["from"], request["to"]])
        } else {
            request["value"].clone()
        };
        self.history.invoke(call, json!({ "f": call.kind, "key": request["key"], "value": value }));
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, now: Duration) -> Result<(), Violation> {
        let (result, value) = match (call.kind, outcome) {
            ("read", Outcome::Ok(reply)) => {
                let value: Option<i64> = call.field(reply, "value", "an integer")?;
                (Some(json!(value)), value)
            }
            ("read", Outcome::Refused(ABSENT)) => (Some(Value::Null), None),
            ("write", Outcome::Ok(_)) => (Some(Value::Null), Some(call.number("value"))),
            ("cas", Outcome::Ok(_)) => (Some(json!(true)), Some(call.number("to"))),
            ("cas", Outcome::Refused(ABSENT | DIFFERS)) => (Some(json!(false)), None),
            _ => (None, None),
        };
        self.seen.extend(value.map(|value| (call.number("key"), value)));
        self.history.complete(call, outcome, result, now);
        Ok(())
    }

    fn judge(&mut self) -> Result<(), Box<Explained>> {
        self.history.judge()
    }

    fn doubt(&self) -> Option<String> {
        self.history.doubt.clone()
    }

    fn history(&self) -> Option<&str> {
        Some(&self.history.text)
    }
}
