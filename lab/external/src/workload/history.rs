//! [`History`]: the requests of a run in the format of `synod check`, whose checkers judge them.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use synod_check::format::{self, Datum};
use synod_check::judge::{Models, Question, judge, report};
use synod_check::linearizability::Effort;
use synod_check::model::{Finding, Model};
use synod_machine::RequestId;
use synod_sim::Violation;

use super::{Call, Explained, Outcome, PROTOCOL};

/// The property that the checkers judge, whatever the model.
pub const CONSISTENCY: &str = "consistency";
/// Width of a report.
const COLUMNS: usize = 80;

pub struct History {
    pub text: String,
    pub doubt: Option<String>,
    /// No model stands for read uncommitted.
    models: Vec<Model>,
    /// The requests, in the order of their invocation.
    requests: Vec<(RequestId, String)>,
    /// The process of each client. A client whose request may still take effect becomes a new one.
    processes: BTreeMap<usize, u64>,
    process_count: u64,
}

impl History {
    pub fn new(object: &str, models: Vec<Model>) -> History {
        let text = format!("{{\"synod_history\":1,\"spec\":\"{object}\",\"source\":\"synod lab test\"}}\n");
        History {
            text,
            doubt: None,
            models,
            requests: Vec::new(),
            processes: BTreeMap::new(),
            process_count: 0,
        }
    }

    /// `line` has the operation's `f`, `key` and `value`.
    pub fn invoke(&mut self, call: &Call, line: Value) {
        self.requests.push((call.id, call.words()));
        self.add(call, "invoke", call.sent, line);
    }

    /// `result` is present if the operation has taken effect.
    pub fn complete(&mut self, call: &Call, outcome: &Outcome, result: Option<Value>, now: Duration) {
        match (result, outcome) {
            (Some(value), _) => self.add(call, "ok", now, json!({ "value": value })),
            (None, Outcome::Unknown) if call.kind != "read" => {
                self.add(call, "info", now, json!({}));
                self.processes.remove(&call.client);
            }
            (None, _) => self.add(call, "fail", now, json!({ "error": "failed" })),
        }
    }

    fn add(&mut self, call: &Call, kind: &str, time: Duration, mut line: Value) {
        let process = self.processes.entry(call.client).or_insert_with(|| {
            self.process_count += 1;
            self.process_count
        });
        (line["type"], line["client"], line["t"]) =
            (json!(kind), json!(process), json!(time.as_nanos() as u64));
        (line["node"], line["request"]) = (json!(call.name), json!(call.id.0));
        self.text += &format!("{line}\n");
    }

    pub fn judge(&mut self) -> Result<(), Box<Explained>> {
        if self.requests.is_empty() {
            return Ok(());
        }
        let unreadable = |error: &dyn std::error::Error| {
            let violation =
                Violation::new(PROTOCOL, [], format!("the replies do not fit the workload: {error}"));
            Box::new(Explained { violation, details: String::new(), witness: Vec::new() })
        };
        let mut log = format::read(self.text.as_bytes(), |_| {}).map_err(|error| unreadable(&error))?;
        log.header.initial = Some(Datum::Nil);
        let models = Models::These(if self.models.is_empty() {
            vec![Model::ReadCommitted]
        } else {
            self.models.clone()
        });
        let question =
            Question { models, object: log.header.object, effort: Effort::default(), wants_order: false };
        let answer = judge(&log, &question).map_err(|error| unreadable(&error))?;
        // Read uncommitted forbids only cycles of writes.
        let is_excused =
            self.models.is_empty() && answer.anomalies.iter().all(|anomaly| anomaly.name.class != "G0");
        self.doubt = None;
        for explained in &answer.findings {
            match &explained.judgement.finding {
                Finding::Broken(breach) if !is_excused => {
                    let core = explained.core.iter().flat_map(|core| core.operations.clone());
                    let operations =
                        breach.witness.iter().map(|operation| operation.id.0 as usize).chain(core);
                    let requests: Vec<_> = operations.filter_map(|index| self.requests.get(index)).collect();
                    let culprit = requests.first().map_or("the history", |(_, words)| words);
                    let anomaly =
                        breach.anomaly.as_ref().map_or(String::new(), |name| format!(" ({})", name.class));
                    let sentence = format!("{culprit} breaks {}{anomaly}", explained.judgement.model.title());
                    let (violation, witness) = (
                        Violation::new(CONSISTENCY, [], sentence),
                        requests.iter().map(|(id, _)| *id).collect(),
                    );
                    return Err(Box::new(Explained {
                        violation,
                        details: report(&log, &answer, COLUMNS),
                        witness,
                    }));
                }
                Finding::Unknown { reason } => self.doubt = Some(reason.to_string()),
                _ => {}
            }
        }
        Ok(())
    }
}
