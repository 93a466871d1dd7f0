//! The log as Raft sees it. The core makes this copy when it is asked.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use synod_database::node::Node;
use synod_database::raft::{Index, Mode, Raft};
use synod_machine::Mono;

use super::{hex, millis};

/// The most runs of terms that are shown. They are the newest.
const RUNS_MAX: usize = 16;

/// The positions in the log at one moment, for the service Inspect.
#[derive(Clone)]
pub struct LogView {
    taken: Instant,
    first: u64,
    last: u64,
    durable: u64,
    commit: u64,
    applied: u64,
    bytes: usize,
    terms: Vec<TermRun>,
    /// The progress of the other members. It is empty unless this member leads.
    followers: Vec<Follower>,
    /// The number of leases.
    pub leases: usize,
}

/// Consecutive entries of one term.
#[derive(Clone, Copy)]
pub struct TermRun {
    pub first: u64,
    pub last: u64,
    pub term: u64,
}

#[derive(Clone)]
struct Follower {
    id: u64,
    matched: u64,
    next: u64,
    state: &'static str,
    in_flight: usize,
    since_heard: Duration,
}

impl LogView {
    pub fn of(node: &Node, now: Mono) -> LogView {
        let raft = node.raft();
        let followers = raft.progress().into_iter().flatten().filter(|(id, _)| **id != raft.id());
        let followers = followers.map(|(id, progress)| Follower {
            id: id.0,
            matched: progress.matched.0,
            next: progress.next.0,
            state: match progress.mode {
                Mode::Probe { .. } => "probe",
                Mode::Replicate(_) => "replicate",
                Mode::Snapshot(_) => "snapshot",
            },
            in_flight: progress.inflight(),
            since_heard: now.since(progress.heard),
        });
        LogView {
            taken: Instant::now(),
            first: raft.first_index().0,
            last: raft.last_index().0,
            durable: raft.durable_index().0,
            commit: raft.commit().0,
            applied: node.applied().0,
            bytes: raft.log().bytes(),
            terms: term_runs(raft),
            followers: followers.collect(),
            leases: node.lease_count(),
        }
    }

    pub fn to_json(&self, now: Instant, name: &dyn Fn(u64) -> String) -> Value {
        let terms =
            self.terms.iter().map(|run| json!({ "first": run.first, "last": run.last, "term": run.term }));
        let followers = self.followers.iter().map(|follower| {
            json!({
                "id": hex(follower.id),
                "name": name(follower.id),
                "match": follower.matched,
                "next": follower.next,
                "state": follower.state,
                "in_flight": follower.in_flight,
                "heard_ms": millis(follower.since_heard),
            })
        });
        json!({
            "age_ms": millis(now - self.taken),
            "first": self.first,
            "last": self.last,
            "durable": self.durable,
            "commit": self.commit,
            "applied": self.applied,
            "bytes": self.bytes,
            "terms": terms.collect::<Value>(),
            "followers": followers.collect::<Value>(),
        })
    }
}

/// The newest runs of the log, oldest first. Terms never decrease, so each is found by bisection.
pub fn term_runs(raft: &Raft) -> Vec<TermRun> {
    let log = raft.log();
    let mut runs = Vec::new();
    let mut last = raft.last_index().0;
    while last >= log.first().0 && runs.len() < RUNS_MAX {
        let term = log.term(Index(last));
        // The run begins somewhere in `low..=first`.
        let mut low = log.first().0;
        let mut first = last;
        while low < first {
            let middle = low + (first - low) / 2;
            if log.term(Index(middle)) == term {
                first = middle;
            } else {
                low = middle + 1;
            }
        }
        runs.push(TermRun { first, last, term: term.unwrap_or_default().0 });
        last = first - 1;
    }
    runs.reverse();
    runs
}
