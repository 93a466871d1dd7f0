//! A replica whose disk has no room for the leader's snapshot, or cannot be read.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use bytes::Bytes;
use synod_database::raft::{self, Chunk, Index, SnapshotMeta, Term};
use synod_database::*;
use synod_machine::{NodeId, Output};
use synod_storage::kv::{
    Batch, Direction, Entry, Kv, KvError, MemoryKv, MemorySnapshot, Reader, Space, Span, Staging,
};

const GROUP: GroupId = GroupId(0);
const LEADER: NodeId = NodeId(1);
const FOLLOWER: NodeId = NodeId(2);

/// An engine that can write beside its content only while there is room.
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
        self.0.begin_persist()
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

fn open<K: Kv>(me: NodeId, engine: K) -> Replica<K> {
    let bootstrap = raft::Configuration { voters: [LEADER, FOLLOWER].into(), ..Default::default() };
    Replica::open(ReplicaConfig::new(me, GROUP, bootstrap), engine).unwrap()
}

fn work<K: Kv>(replica: &mut Replica<K>, job: raft::Job) -> raft::Done {
    let mut out = Output::default();
    replica.work(Job::Snapshot { group: GROUP, job }, &mut out);
    match out.done.pop() {
        Some(Done::Snapshot { done, .. }) => done,
        other => panic!("expected the result of a snapshot job, found {other:?}"),
    }
}

/// The first chunk of the leader's snapshot.
fn first_chunk() -> (SnapshotMeta, Chunk) {
    let mut leader = open(LEADER, MemoryKv::new());
    let entry = raft::Entry { term: Term(1), index: Index(1), payload: raft::Payload::Noop };
    leader.work(Job::Apply { group: GROUP, boot: 1, entries: vec![entry] }, &mut Output::default());
    let job = raft::Job::Read { peer: FOLLOWER, point: None, cursor: Bytes::new() };
    match work(&mut leader, job) {
        raft::Done::Read { point, chunk, .. } => (point, chunk),
        other => panic!("expected a chunk, found {other:?}"),
    }
}

#[test]
fn a_follower_without_room_for_a_snapshot_tries_again_and_then_ends_with_the_reason() {
    let is_full = Rc::new(Cell::new(true));
    let mut follower = open(FOLLOWER, SmallDisk(MemoryKv::new(), Rc::clone(&is_full)));
    let (point, chunk) = first_chunk();
    let install = || raft::Job::Install { from: LEADER, point: point.clone(), chunk: chunk.clone() };
    let failed = raft::Done::Uninstallable { point: point.clone() };
    assert_eq!(work(&mut follower, install()), failed, "it may have been full for a moment");
    is_full.set(false);
    assert_eq!(work(&mut follower, install()), raft::Done::Installed { point: point.clone(), next: None });
    is_full.set(true);
    assert_eq!(work(&mut follower, install()), failed, "what succeeded in between counts");
    let ended = catch_unwind(AssertUnwindSafe(|| work(&mut follower, install())));
    let reason = ended.expect_err("it cannot go on").downcast::<String>().expect("a sentence");
    for part in ["the leader's snapshot", "no space left", "start the member again"] {
        assert!(reason.contains(part), "expected {part:?} in: {reason}");
    }
}
