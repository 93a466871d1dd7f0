//! Golden scripts of the matrix clock and its log, and what they guarantee on random executions.
//!
//! `append P1 x` adds a record, `send P1 m1 P2` and `receive P2 m1` carry records to others. Each
//! line shows the matrix and the log of its process afterwards.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use goldenscript::{Command, Context};
use proptest::prelude::*;
use synod_machine::{NodeId, Wall};
use synod_protocols::clocks::matrix::invariants::{claims_are_true, nothing_is_kept_in_vain};
use synod_protocols::clocks::matrix::{Matrix, Update};
use synod_protocols::clocks::*;

use crate::clocks::random::{Act, acts, pairs, play};
use crate::clocks::scripts::{Outcome, parse, run_all, shown};

type Log = ReplicatedLog<String>;

#[derive(Default)]
struct Script {
    logs: BTreeMap<NodeId, Log>,
    under_way: BTreeMap<String, (NodeId, Update<String>)>,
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
                self.under_way.insert((*message).to_owned(), (id, update));
                id
            }
            ("receive", [process, message]) => {
                let id = parse(process)?;
                let (from, update) = self.under_way.remove(*message).ok_or("no such message is under way")?;
                let log = self.log(id)?;
                let before = log.records().to_vec();
                let news = log.receive(from, &update);
                let all: Vec<_> = before.into_iter().chain(news.clone()).collect();
                let gone: Vec<_> = all.into_iter().filter(|record| !log.records().contains(record)).collect();
                write!(
                    out,
                    "{process} receives {message}: new [{}], lets go of [{}]",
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
    run_all::<Script>("matrix_scripts", 2);
}

const NODES: usize = 4;

fn id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

fn log(me: NodeId) -> ReplicatedLog<()> {
    ReplicatedLog::new(me, (0..NODES).map(id))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// The own row is a vector clock.
    #[test]
    fn the_own_row_tells_what_happened_before(acts in acts(NODES, 80)) {
        let told = play(NODES, &acts, false, log, |_, _| Duration::ZERO);
        for (e, f) in pairs(&told.execution) {
            let before = told.execution.happened_before(e, f);
            prop_assert_eq!(told.readings[e.0] < told.readings[f.0], before);
        }
    }

    /// Messages are lost, and overtake each other. Who knows of an event has had its record, once.
    #[test]
    fn every_record_arrives_once_and_before_it_is_discarded(acts in acts(NODES, 120)) {
        let mut processes: Vec<Process> = (0..NODES).map(|node| (log(id(node)), Vec::new())).collect();
        let mut made: Vec<Dot> = Vec::new();
        let mut channels: BTreeMap<(usize, usize), Vec<Update<()>>> = BTreeMap::new();
        for act in acts {
            exchange(act, &mut processes, &mut made, &mut channels);
            let logs = processes.iter().enumerate().map(|(node, (log, _))| (id(node), log)).collect();
            prop_assert_eq!(claims_are_true(&logs), Ok(()));
            for (node, (log, had)) in processes.iter().enumerate() {
                prop_assert_eq!(nothing_is_kept_in_vain(id(node), log), Ok(()));
                let known = made.iter().filter(|event| log.clock().now().contains(event)).count();
                prop_assert_eq!(had.len(), known, "{:?} of {:?}", had, made);
            }
        }
    }
}

/// A log, and the records that were ever in it.
type Process = (ReplicatedLog<()>, Vec<Dot>);

fn exchange(
    act: Act,
    processes: &mut [Process],
    made: &mut Vec<Dot>,
    channels: &mut BTreeMap<(usize, usize), Vec<Update<()>>>,
) {
    match act {
        Act::Local { node } => {
            let event = processes[node].0.append(());
            made.push(event);
            processes[node].1.push(event);
        }
        Act::Send { node, to } if node != to => {
            channels.entry((node, to)).or_default().push(processes[node].0.send_to(id(to)));
        }
        Act::Receive { node, from, place } => {
            let Some(channel) = channels.get_mut(&(from, node)).filter(|channel| !channel.is_empty()) else {
                return;
            };
            let update = channel.remove(place % channel.len());
            let (log, had) = &mut processes[node];
            had.extend(log.receive(id(from), &update).iter().map(|(event, ())| *event));
        }
        Act::Send { .. } => {}
    }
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
