//! A replica waits at an entry for keys that the others have compacted, and fetches a snapshot.

use std::collections::VecDeque;
use std::time::Duration;

use synod_database::raft::Entry;
use synod_machine::{NodeId, Output};
use synod_storage::kv::{MemoryKv, Space, Span};
use synod_storage::mvcc::Operation;

use crate::common::*;

const MEMBERS: [NodeId; 3] = [ME, PEER, NodeId(3)];
const TICK: Duration = Duration::from_millis(100);
/// A little longer than all waits of one transfer.
const ONE_TRANSFER: Duration = Duration::from_secs(40);

/// Three replicas. The first one has lost its keys, and the others have applied the whole log.
struct Group {
    replicas: Vec<Replica<MemoryKv>>,
    now: Mono,
}

/// Four puts of one key, and a compaction of all but the last.
fn log() -> Vec<Entry> {
    let operations = std::iter::repeat_n(put("k", 0), 4).chain([Operation::Compact { revision: 5 }]);
    (1..).zip(operations).map(|(index, operation)| entry(index, INTERNAL, Change::Store(operation))).collect()
}

impl Group {
    /// The damaged replica waits at the second entry, and has no later one.
    fn stalled() -> Group {
        let open = |id, engine| Replica::open(config(id, &MEMBERS), engine).unwrap();
        let mut replicas = Vec::from(MEMBERS.map(|id| open(id, MemoryKv::new())));
        for sound in &mut replicas[1..] {
            apply(sound, &log());
            while sound.idle(Mono::ZERO, &mut Output::default()) {}
        }
        apply(&mut replicas[0], &log()[..1]);
        // A restart empties the cache, which has the key too.
        let mut damaged = open(ME, replicas.remove(0).into_engine());
        damaged.engine_mut().damage_block(Space::Current, Span::ALL);
        replicas.insert(0, damaged);
        let mut group = Group { replicas, now: Mono::ZERO };
        group.pass(&log()[1..2]);
        group
    }

    /// Gives the damaged replica further entries.
    fn pass(&mut self, entries: &[Entry]) {
        self.work(Job::Apply { boot: 1, entries: entries.to_vec() });
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.now + TICK;
            self.work(Job::Repair);
        }
    }

    /// Gives the damaged replica a job, and delivers all messages that follow from it.
    fn work(&mut self, job: Job) {
        let mut jobs = VecDeque::from([(ME, job)]);
        while let Some((from, job)) = jobs.pop_front() {
            let replica = &mut self.replicas[from.0 as usize - 1];
            let mut out = Output::default();
            replica.work(self.now, job, &mut out);
            while replica.idle(self.now, &mut out) {}
            for done in out.done {
                if let Done::RepairMessage { to, message } = done {
                    jobs.push_back((to, Job::RepairMessage { from, message }));
                }
            }
        }
    }

    fn damage(&self) -> DamageReport {
        self.replicas[0].damage()
    }
}

#[test]
fn a_member_recovers_after_one_transfer_whose_snapshot_it_cannot_reach() {
    let mut group = Group::stalled();
    group.wait(ONE_TRANSFER / 2);
    assert!(group.damage().is_being_replaced, "{:?}", group.damage());
    assert!(!group.damage().must_recover);
    group.wait(ONE_TRANSFER / 2);
    assert!(group.damage().must_recover, "{:?}", group.damage());
}

#[test]
fn a_member_that_still_gets_entries_keeps_its_directory_and_takes_the_snapshot() {
    let mut group = Group::stalled();
    group.wait(ONE_TRANSFER / 2);
    group.pass(&log()[2..3]);
    group.wait(ONE_TRANSFER / 2);
    assert!(!group.damage().must_recover, "{:?}", group.damage());
    assert_eq!(group.damage().replaced, 0);
    group.pass(&log()[3..]);
    group.wait(TICK * 10);
    assert_eq!(group.damage().replaced, 1);
    assert!(!group.replicas[0].is_damaged());
    assert_eq!(group.replicas[0].view().hash().unwrap(), group.replicas[1].view().hash().unwrap());
}
