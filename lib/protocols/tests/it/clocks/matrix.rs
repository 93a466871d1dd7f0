//! Golden scripts of the matrix clock and its log.
//!
//! `append P1 x` adds a record, `send P1 m1 P2` and `receive P2 m1` carry records to others. Each
//! line shows the matrix and the log of its process afterwards.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use goldenscript::{Command, Context};
use synod_machine::{NodeId, Wall};
use synod_protocols::clocks::matrix::invariants::{claims_are_true, nothing_is_kept_in_vain};
use synod_protocols::clocks::matrix::{Matrix, Update};
use synod_protocols::clocks::*;

use crate::clocks::scripts::{parse, shown};
use crate::steered::{Outcome, run_all};

type Log = ReplicatedLog<String>;

#[derive(Default)]
struct Script {
    logs: BTreeMap<NodeId, Log>,
    in_flight: BTreeMap<String, (NodeId, Update<String>)>,
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, line: &Command, _: &Context) -> Outcome<String> {
        let mut consumer = line.consume_args();
        let args: Vec<&str> = std::iter::from_fn(|| consumer.next_pos()).collect();
        consumer.reject_next()?;
        let mut out = String::new();
        let id = match (line.name.as_str(), &args[..]) {
            ("processes", names) => {
                let ids: Vec<NodeId> = names.iter().map(|name| parse(name)).collect::<Outcome<_>>()?;
                self.logs = ids.iter().map(|id| (*id, Log::new(*id, ids.clone()))).collect();
                return Ok(out);
            }
            ("append", [process, record]) => {
                let id = parse(process)?;
                self.log(id)?.append((*record).to_owned());
                write!(out, "{process} appends {record}")?;
                id
            }
            ("send", [process, message, to]) => {
                let (id, to) = (parse(process)?, parse(to)?);
                let update = self.log(id)?.send_to(to);
                write!(out, "{process} ─{message}─▶ {} with [{}]", shown(to), names(&update.records))?;
                self.in_flight.insert((*message).to_owned(), (id, update));
                id
            }
            ("receive", [process, message]) => {
                let id = parse(process)?;
                let (from, update) = self.in_flight.remove(*message).ok_or("no such message is in flight")?;
                let log = self.log(id)?;
                let before = log.records().to_vec();
                let news = log.receive(from, &update);
                let all: Vec<_> = before.into_iter().chain(news.clone()).collect();
                let gone: Vec<_> = all.into_iter().filter(|record| !log.records().contains(record)).collect();
                write!(
                    out,
                    "{process} receives {message}: new [{}], discards [{}]",
                    names(&news),
                    names(&gone)
                )?;
                id
            }
            (name, args) => return Err(format!("no such command: {name} {args:?}").into()),
        };
        let log = &self.logs[&id];
        writeln!(out, "\n    {}  log [{}]", matrix(log.clock().rows()), names(log.records()))?;
        self.check();
        Ok(out)
    }
}

impl Script {
    fn log(&mut self, id: NodeId) -> Outcome<&mut Log> {
        self.logs.get_mut(&id).ok_or_else(|| format!("no process {}", shown(id)).into())
    }

    fn check(&self) {
        claims_are_true(&self.logs.iter().map(|(id, log)| (*id, log)).collect()).expect("claims are true");
        self.logs.iter().for_each(|(id, log)| nothing_is_kept_in_vain(*id, log).expect("the log is exact"));
    }
}

fn names(records: &[(Dot, String)]) -> String {
    records.iter().map(|(_, name)| name.as_str()).collect::<Vec<_>>().join(" ")
}

fn matrix(rows: &Matrix) -> String {
    let row =
        |row: &VersionVector| rows.keys().map(|id| row.get(id).to_string()).collect::<Vec<_>>().join(",");
    rows.iter().map(|(id, of)| format!("{}[{}]", shown(*id), row(of))).collect::<Vec<_>>().join(" ")
}

#[test]
fn scripts_read_as_they_did() {
    run_all("clocks/matrix_scripts", 2, Script::default);
}

/// A matrix that names impossible numbers changes nothing but the count of events.
#[test]
fn a_matrix_that_is_full_is_not_believed() {
    let processes = [1, 2, 3].map(NodeId);
    let mut log = ReplicatedLog::new(processes[0], processes);
    LogicalClock::local(&mut log, Wall::default());
    let full: VersionVector = processes.iter().map(|id| (*id, u64::MAX)).collect();
    let matrix: Matrix = processes.iter().map(|id| (*id, full.clone())).collect();
    log.receive(processes[1], &Update { matrix, records: Vec::new() });
    assert_eq!((log.len(), log.clock().now().get(&processes[0])), (1, 2));
    assert_eq!(log.clock().now().len(), 1, "{:?}", log.clock());
}
