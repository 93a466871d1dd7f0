//! The workloads `txn-list-append` and `txn-rw-register`.

use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::NodeId;
use synod_sim::Violation;

use super::Parameters;
use super::history::{CONSISTENCY, History};
use super::keys::Keys;
use super::{Call, Explained, Judge, Outcome, PROTOCOL, Turn, USUAL, Workload};

pub const LIST_APPEND: Workload = Workload {
    name: "txn-list-append",
    properties: &[CONSISTENCY],
    requests: &["txn"],
    judge: |given, _| Transactions::boxed(given, "list-append", "append"),
    ..USUAL
};
pub const RW_REGISTER: Workload = Workload {
    name: "txn-rw-register",
    judge: |given, _| Transactions::boxed(given, "rw-register", "w"),
    ..LIST_APPEND
};

struct Transactions {
    history: History,
    keys: Keys,
    /// The name of the operation that writes.
    write: &'static str,
    length_max: u64,
}

impl Transactions {
    fn boxed(given: &Parameters, object: &str, write: &'static str) -> Box<dyn Judge> {
        let history = History::new(object, given.models.clone());
        Box::new(Transactions {
            history,
            keys: Keys::new(given),
            write,
            length_max: given.transaction_length,
        })
    }
}

impl Judge for Transactions {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        let length = turn.draw.between(1, self.length_max);
        let operation = |_| match turn.draw.below(2) {
            0 => json!(["r", self.keys.for_read(turn.draw), null]),
            _ => {
                let (key, value) = self.keys.for_write(turn.draw);
                json!([self.write, key, value])
            }
        };
        Some((turn.node, json!({ "type": "txn", "txn": (0..length).map(operation).collect::<Value>() })))
    }

    fn begin(&mut self, call: &Call) {
        self.history.invoke(call, json!({ "f": "txn", "value": call.request["txn"] }));
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, now: Duration) -> Result<(), Violation> {
        let mut result = None;
        if let Outcome::Ok(reply) = outcome {
            let done: Vec<(String, Value, Value)> = call.field(reply, "txn", "a list of operations")?;
            let without_results =
                done.iter().map(|(f, key, value)| json!([f, key, (f != "r").then_some(value)]));
            if without_results.collect::<Value>() != call.request["txn"] {
                let clause = format!(
                    "got `{reply:?}`; expected {} with the results of its reads",
                    call.request["txn"]
                );
                return Err(call.violation(PROTOCOL, &clause));
            }
            result = Some(json!(done));
        }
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
