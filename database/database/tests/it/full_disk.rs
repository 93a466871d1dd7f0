//! A replica whose disk has no room for the leader's snapshot, or cannot be read.

use std::cell::Cell;

use std::rc::Rc;

use bytes::Bytes;
use synod_database::raft::{self, Payload};
use synod_machine::Output;

use synod_storage::kv::{
    Batch, Direction, Entry, Kv, KvError, MemoryKv, MemorySnapshot, Reader, Space, Span, Staging,
};
use synod_storage::mvcc::Operation;

use crate::common::*;

/// An engine that can write beside its content, and complete a commit, only while there is room.
struct SmallDisk(MemoryKv, Rc<Cell<bool>>);

struct Staged(MemorySnapshot, Rc<Cell<bool>>);

macro_rules! reads {
    ($($engine:ty),*) => {$(
        impl Reader for $engine {
            fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
                self.0.get(space, key)
            }

            fn scan(
                &self,
                space: Space,
                span: Span,
                direction: Direction,
            ) -> impl Iterator<Item = Result<Entry, KvError>> {
                self.0.scan(space, span, direction)
            }
        }
    )*};
}

reads!(SmallDisk, Staged);

impl Staging for Staged {
    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        if self.1.get() {
            return Err(KvError::Failed { doing: "writing".to_owned(), cause: "no space left".to_owned() });
        }
        self.0.write(batch)
    }
}

impl Kv for SmallDisk {
    type Snapshot = MemorySnapshot;
    type Staging = Staged;

    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.0.write(batch)
    }

    fn snapshot(&self) -> MemorySnapshot {
        self.0.snapshot()
    }

    fn persist(&mut self) -> Result<(), KvError> {
        self.0.persist()
    }

    fn begin_persist(&mut self) -> Result<u64, KvError> {
        // A sequence number that is never reached.
        if self.1.get() { Ok(u64::MAX) } else { self.0.begin_persist() }
    }

    fn persisted(&mut self) -> Result<u64, KvError> {
        self.0.persisted()
    }

    fn stage(&mut self) -> Result<Staged, KvError> {
        Ok(Staged(self.0.stage()?, Rc::clone(&self.1)))
    }

    fn switch(&mut self, staged: Staged) -> Result<(), KvError> {
        self.0.switch(staged.0)
    }

    fn size_bytes(&self) -> u64 {
        self.0.size_bytes()
    }
}

/// Under load, one commit follows the other.
#[test]
fn compacted_history_leaves_the_quota_while_a_commit_is_pending() {
    let config = changed(config(ME, &[ME]), |it| it.persist_entries = 1);
    let mut replica = Replica::open(config, SmallDisk(MemoryKv::new(), Rc::new(Cell::new(true)))).unwrap();
    let operations = [put("k", 0), put("k", 0), Operation::Compact { revision: 3 }];
    let entries = (1..).zip(operations).map(|(index, it)| entry(index, ME, Change::Store(it))).collect();
    work(&mut replica, Job::Apply { boot: 1, entries });
    let before = replica.quota_bytes();
    while replica.idle(Mono::ZERO, &mut Output::default()) {}
    assert!(replica.is_persisting());
    assert_eq!((before, replica.quota_bytes()), (68, 34));
}

#[test]
fn a_follower_without_room_for_a_snapshot_tries_again_and_then_ends_with_the_reason() {
    let is_full = Rc::new(Cell::new(true));
    let mut follower =
        Replica::open(config(PEER, &[ME, PEER]), SmallDisk(MemoryKv::new(), Rc::clone(&is_full))).unwrap();
    let mut leader = open(config(ME, &[ME, PEER]));
    apply(&mut leader, &[entry_with(1, Payload::Noop)]);
    let (point, chunk) = read_chunk(&mut leader, None, Bytes::new());
    let job = raft::Job::Install { from: ME, point: point.clone(), chunk };
    let mut install = || snapshot_job(&mut follower, job.clone());
    let failed = raft::Done::Uninstallable { point: point.clone() };
    assert_eq!(install(), failed, "it may have been full for a moment");
    is_full.set(false);
    assert_eq!(install(), raft::Done::Installed { point: point.clone(), next: None });
    is_full.set(true);
    assert_eq!(install(), failed, "what succeeded in between counts");
    assert_stops(&["the leader's snapshot", "no space left", "start the member again"], install);
}
