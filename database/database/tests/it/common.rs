//! Replicas, entries and changes that several tests build.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use synod_database::raft::{Chunk, Entry, Index, Payload, SnapshotMeta, Term};
use synod_machine::{NodeId, Output};
use synod_storage::kv::{Kv, MemoryKv};
use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RangeRequest};

// A glob of the crate's root would bring in the deprecated types of the same names.
pub use synod_database::change::{Change, Envelope};
pub use synod_database::node::*;
pub use synod_database::replica::*;
pub use synod_database::{
    Alarm, AlarmKind, Answer, Attributes, Consistency, Flaws, LeaseTime, Level, ListedMember, MEMBERS_MAX,
    MemberChange, MemberList, MembershipAction, MembershipChange, MembershipRefusal, Observed, Query,
    ShardFlaw, VOTERS_MAX, VoteChange, VoteConfig, raft,
};
pub use synod_machine::{Mono, Worker};

pub const ME: NodeId = NodeId(1);
pub const PEER: NodeId = NodeId(2);
/// The origin of the cluster's own changes.
pub const INTERNAL: NodeId = NodeId(0);

pub fn config(me: NodeId, voters: &[NodeId]) -> ReplicaConfig {
    ReplicaConfig::new(me, raft::Configuration::of(voters.iter().copied()))
}

/// A value with some fields changed, for types that cannot be built from their fields.
pub fn changed<T>(mut value: T, change: impl FnOnce(&mut T)) -> T {
    change(&mut value);
    value
}

/// A node that starts from the state of its replica.
pub fn node_of(replica: &Replica<MemoryKv>, raft: raft::Config) -> Node {
    Node::new(NodeConfig::new(replica.node(), GroupConfig::new(raft)), replica.start_state().unwrap())
}

/// An empty replica in memory.
pub fn open(config: ReplicaConfig) -> Replica<MemoryKv> {
    Replica::open(config, MemoryKv::new()).unwrap()
}

pub fn work<K: Kv>(replica: &mut Replica<K>, job: Job) -> Output<Node> {
    let mut out = Output::default();
    replica.work(Mono::ZERO, job, &mut out);
    out
}

/// Applies entries as one batch of the first boot.
pub fn apply(replica: &mut Replica<MemoryKv>, entries: &[Entry]) -> Output<Node> {
    work(replica, Job::Apply { boot: 1, entries: entries.to_vec() })
}

/// Does a job with a snapshot, and returns its result.
pub fn snapshot_job<K: Kv>(replica: &mut Replica<K>, job: raft::Job) -> raft::Done {
    match work(replica, Job::Snapshot(job)).done.pop() {
        Some(Done::Snapshot(done)) => done,
        other => panic!("expected the result of a snapshot job, found {other:?}"),
    }
}

/// Reads a chunk of the snapshot at `point`, or begins a snapshot.
pub fn read_chunk(
    replica: &mut Replica<MemoryKv>,
    point: Option<SnapshotMeta>,
    cursor: Bytes,
) -> (SnapshotMeta, Chunk) {
    match snapshot_job(replica, raft::Job::Read { peer: PEER, point, cursor }) {
        raft::Done::Read { point, chunk, .. } => (point, chunk),
        other => panic!("expected a chunk, found {other:?}"),
    }
}

/// All chunks of a new snapshot.
pub fn chunks(replica: &mut Replica<MemoryKv>) -> Vec<(SnapshotMeta, Chunk)> {
    let first = read_chunk(replica, None, Bytes::new());
    let next = |(point, chunk): &(SnapshotMeta, Chunk)| {
        Some(read_chunk(replica, Some(point.clone()), chunk.next.clone()?))
    };
    std::iter::successors(Some(first), next).collect()
}

/// An entry of the first term.
pub fn entry_with(index: u64, payload: Payload) -> Entry {
    Entry { term: Term(1), index: Index(index), payload }
}

/// An entry with a change of a node's first boot. Its sequence number is its index.
pub fn entry(index: u64, origin: NodeId, change: Change) -> Entry {
    let envelope = Envelope::new((origin, 1, index), 0, change);
    entry_with(index, Payload::Command(envelope.encode()))
}

pub fn put(key: impl Into<Bytes>, lease: i64) -> Operation {
    Operation::Put(PutRequest { key: key.into(), value: "v".into(), lease, ..PutRequest::default() })
}

pub fn get(key: impl Into<Bytes>) -> Query {
    Query::Range(RangeRequest { range: KeyRange::key(key.into()), ..RangeRequest::default() })
}

pub fn read(key: &'static str) -> Command {
    Command::Read { query: get(key), consistency: Consistency::Linearizable }
}

/// The message of a peer that reads this format level.
pub fn reads(level: Level) -> Message {
    Message::Member(MemberMessage::Reads { level, asks: false })
}

/// Checks that a node stops during `act`, with a message that has all these parts.
#[track_caller]
pub fn assert_stops<T>(parts: &[&str], act: impl FnOnce() -> T) {
    let stopped = catch_unwind(AssertUnwindSafe(act)).err().expect("a node must stop");
    let message = stopped.downcast_ref::<String>().expect("a message");
    for part in parts {
        assert!(message.contains(part), "expected {part:?} in: {message}");
    }
}
