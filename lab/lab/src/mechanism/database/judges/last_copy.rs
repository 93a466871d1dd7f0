//! [`LastCopyJudge`]: a disk that loses some keys loses no other acknowledged write.
//!
//! At a restart the judge takes a copy of the member's disk, damages it, and lets a replica apply
//! the log there without any peer: as a running member does, or as `synod salvage` does. The
//! replica may stop at any entry, and reads may fail. But its revision, and each key that it can
//! read, must be those that clients have seen. The run itself goes on with the sound disk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_database::node::{Job, Write};
use synod_database::raft::{self, Entry, EntryId};
use synod_database::replica::{Outcomes, Replica, ReplicaConfig};
use synod_machine::{Mono, NodeId, Output, Worker as _};
use synod_sim::{Plan, Stream, Violation};
use synod_storage::kv::{MemoryKv, MemorySnapshot, Space, Span};
use synod_storage::mvcc::{KeyRange, KeyValue, RangeRequest, StoreError, View};

use crate::mechanism::database::driver::entries_after;
use crate::mechanism::database::oracle::{IN_MEMORY, Oracle};
use crate::mechanism::database::properties::LAST_COPY;

/// The replica gets so many steps in a row without progress, each after this time.
const IDLE_STEPS_MAX: u32 = 24;
const STEP: Duration = Duration::from_millis(700);

/// The judge of one run.
pub struct LastCopyJudge {
    /// The last entry that each member had applied when it crashed.
    applied: BTreeMap<NodeId, EntryId>,
    draw: Stream,
    /// The replays on a damaged copy, and those of them that have reached their end.
    pub replays: u64,
    pub whole_replays: u64,
}

/// What a member finds at its start.
pub struct Disk<'d> {
    pub config: ReplicaConfig,
    pub engine: &'d MemoryKv,
    pub log: &'d [Write],
    pub outcomes: Outcomes,
}

impl LastCopyJudge {
    /// The judge of a plan.
    pub fn new(plan: &Plan) -> LastCopyJudge {
        let draw = Stream::named(plan.workload, "last copy");
        LastCopyJudge { applied: BTreeMap::new(), draw, replays: 0, whole_replays: 0 }
    }

    /// Notes how far a member has come before its crash.
    pub fn crashed(&mut self, replica: &Replica<MemoryKv>) {
        self.applied.insert(replica.node(), replica.point().last_included());
    }

    /// Replays the log on a damaged copy of the disk of a member that starts after its crash.
    pub fn judge(&mut self, disk: Disk<'_>, oracle: &Oracle) -> Result<(), Violation> {
        let node = disk.config.me;
        let Some(applied) = self.applied.remove(&node) else { return Ok(()) };
        if disk.engine.has_faults() {
            return Ok(());
        }
        let mut replica = Replica::open(disk.config, disk.engine.clone()).expect(IN_MEMORY);
        let mut entries = entries_after(replica.point().index, disk.log);
        // Entries of another term may be those that the applied ones have replaced.
        let is_applied = |entry: &Entry| entry.term == applied.term && entry.index <= applied.index;
        entries.truncate(entries.iter().rposition(is_applied).map_or(0, |last| last + 1));
        let Some(last) = entries.last().map(Entry::id) else { return Ok(()) };
        if replica.is_damaged() {
            return Ok(());
        }
        let before = keys_of(&replica.view());
        if before.is_empty() {
            return Ok(());
        }
        self.damage(replica.engine_mut(), &before);
        let log = [Write::Raft(raft::Write::Append(entries.clone()))];
        replica.recall_outcomes(disk.outcomes, &log, false);
        replica.work(Mono::ZERO, Job::Repair, &mut Output::default());
        if !replica.is_divided() && self.draw.below(2) == 0 {
            // The judgment below covers a salvage that ends early, too.
            let _ = replica.replay_last_copy(&log, last);
        } else {
            replica.replay(&log, last);
            run_alone(&mut replica, entries);
        }
        self.replays += 1;
        self.whole_replays += u64::from(replica.point().index == last.index);
        let Some(truth) = oracle.view(replica.point().index.0) else { return Ok(()) };
        match difference(&replica, truth, before) {
            None => Ok(()),
            Some(difference) => {
                let index = replica.point().index;
                let sentence =
                    format!("if {node} had lost a block at its crash, it would {difference} after {index}");
                Err(Violation::new(LAST_COPY, [node], sentence))
            }
        }
    }

    /// Loses a value, or a block with a few of the `keys`.
    fn damage(&mut self, engine: &mut MemoryKv, keys: &[Bytes]) {
        let first = self.draw.below(keys.len() as u64) as usize;
        if self.draw.below(3) > 0 || !engine.damage_value(Space::Current, &keys[first]) {
            let end = keys.get(first + 1 + self.draw.below(2) as usize).cloned();
            engine.damage_block(Space::Current, Span { start: keys[first].clone(), end });
        }
        engine.scrub();
    }
}

/// Passes entries to a replica whose questions nobody answers, until it makes no more progress.
fn run_alone(replica: &mut Replica<MemoryKv>, entries: Vec<Entry>) {
    let last = entries.last().map(|entry| entry.index);
    let mut now = Mono::ZERO;
    replica.work(now, Job::Apply { boot: u64::MAX, entries }, &mut Output::default());
    let mut idle_steps = 0;
    while idle_steps < IDLE_STEPS_MAX && Some(replica.point().index) < last {
        let before = replica.point().index;
        now = now + STEP;
        replica.work(now, Job::Repair, &mut Output::default());
        replica.idle(now, &mut Output::default());
        idle_steps = if replica.point().index == before { idle_steps + 1 } else { 0 };
    }
}

fn keys_of(view: &View<MemorySnapshot>) -> Vec<Bytes> {
    let all = RangeRequest { range: KeyRange::all(), keys_only: true, ..RangeRequest::default() };
    view.range(&all).expect(IN_MEMORY).kvs.into_iter().map(|kv| kv.key).collect()
}

/// The newest version of a key. A put of a lost key cannot know its version and its creation.
fn newest(view: &View<MemorySnapshot>, key: &Bytes) -> Result<Option<KeyValue>, StoreError> {
    let request = RangeRequest { range: KeyRange::key(key.clone()), ..RangeRequest::default() };
    let found = view.range(&request)?.kvs.pop();
    Ok(found.map(|kv| KeyValue { version: 0, create_revision: 0, ..kv }))
}

/// Says what a replica has that clients have not seen. `before` has its keys before the replay.
fn difference(
    replica: &Replica<MemoryKv>,
    truth: &View<MemorySnapshot>,
    before: Vec<Bytes>,
) -> Option<String> {
    let view = replica.view();
    if view.revision() != truth.revision() {
        return Some(format!("have revision {} instead of {}", view.revision(), truth.revision()));
    }
    let keys = BTreeSet::from_iter(before.into_iter().chain(keys_of(truth)));
    for key in keys.iter().filter(|key| !replica.is_divided() || replica.held_keys().contains(key)) {
        let expected = newest(truth, key).expect(IN_MEMORY);
        match newest(&view, key) {
            Ok(found) if found != expected => return Some(format!("have {found:?} instead of {expected:?}")),
            _ => {}
        }
    }
    None
}
