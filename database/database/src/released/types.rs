//! The released inputs and outputs of a node.

#![allow(missing_docs, reason = "the variants are documented at their successors in `node`")]

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_raft as raft;
use synod_storage::mvcc::{LeaseId, Operation, Outcome, Revision, StoreError};

use super::auth::AuthChange;
use crate::auth::{AuthError, Caller};
use crate::watch::{WatchControl, WatchOutput};
use crate::{
    Answer, Applied, Attributes, Consistency, LeaseTime, Level, MemberChange, MemberMessage,
    MembershipChange, MembershipRefusal, Query,
};

/// A consensus group. The first has all keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[deprecated(note = "`node::Node` has one group")]
pub struct GroupId(pub u32);

/// The id that marks the traffic of shards; no real group has it. In a [`Job::Read`] it marks a
/// serializable read.
#[deprecated(note = "the types in `node` have variants for the traffic of shards")]
pub const ROUTER: GroupId = GroupId(u32::MAX);

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Message`")]
pub enum Message {
    Raft { group: GroupId, message: raft::Message },
    Forward { group: GroupId, envelopes: Vec<Bytes> },
    Lease { group: GroupId, boot: u64, id: RequestId, lease: LeaseId, renew: bool },
    LeaseAnswer { group: GroupId, boot: u64, id: RequestId, lease: LeaseId, time: Option<LeaseTime> },
    LeaseRefused { group: GroupId, boot: u64, id: RequestId },
    Member(MemberMessage),
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[deprecated(note = "use `node::Timer`")]
pub enum Timer {
    Raft(GroupId, raft::Timer),
    Shard(GroupId, GroupTimer),
}

/// The timers of a group in the released form, in which each group had its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[deprecated(note = "use `node::Timer`")]
pub enum GroupTimer {
    Request,
    Resend,
    Lease,
}

/// A request of this node's clients. The ids of commands grow, and stay below 2^62. A driver should
/// begin them at random: a node on an older copy of its disk then notices its former changes.
#[derive(Clone, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Command`")]
pub enum Command {
    Batch(Vec<Command>),
    Propose(Operation),
    ProposeFor(Caller, Operation),
    Auth(Caller, AuthChange),
    Publish(Attributes),
    Read { query: Query, consistency: Consistency },
    LeaseRenew(LeaseId),
    LeaseTime(LeaseId),
    Watch { stream: RequestId, control: WatchControl },
    WatchTaken { stream: RequestId, outputs: u32 },
    WatchClosed { stream: RequestId },
    AwaitCompaction(Revision),
    Member(MemberChange),
    Membership(MembershipChange),
    Transfer(NodeId),
    Persist,
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Reply`")]
pub enum Reply {
    Applied { revision: Revision, outcome: Result<Outcome, StoreError> },
    Read { revision: Revision, answer: Result<Answer, StoreError> },
    Lease(Option<LeaseTime>),
    Watch(WatchOutput),
    Membership(Result<(), MembershipRefusal>),
    Completed,
    Denied(AuthError),
    Refused(Refusal),
}

/// Why a command was refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Refusal`")]
pub enum Refusal {
    TimedOut { leader_known: bool },
    Overloaded,
    BadTarget,
    NotLeader,
    Outdated(NodeId),
}

/// An event for the driver.
#[derive(Clone, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Event`")]
pub enum Event {
    Role { group: GroupId, role: raft::Role, term: raft::Term, leader: Option<NodeId> },
    Configured { group: GroupId, configuration: raft::Configuration },
}

/// A record of the log on disk.
#[derive(Clone, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Write`")]
pub enum Write {
    Raft { group: GroupId, write: raft::Write },
    Boot { number: u64 },
}

/// A job for [`Replicas`](crate::Replicas).
#[derive(Clone, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Job`")]
pub enum Job {
    Apply { group: GroupId, boot: u64, entries: Vec<raft::Entry> },
    Read { group: GroupId, id: RequestId, query: Query },
    Watch { group: GroupId, stream: RequestId, control: WatchControl },
    WatchTaken { group: GroupId, stream: RequestId, outputs: u32 },
    WatchClosed { group: GroupId, stream: RequestId },
    AwaitCompaction { group: GroupId, id: RequestId, revision: Revision },
    Snapshot { group: GroupId, job: raft::Job },
    Persist { group: GroupId, id: Option<RequestId> },
}

/// The result of a [`Job`].
#[derive(Clone, PartialEq, Eq, Hash)]
#[deprecated(note = "use `node::Done`")]
pub enum Done {
    Applied { group: GroupId, applied: Applied },
    Persisted { group: GroupId, point: raft::SnapshotMeta },
    Restored { group: GroupId, leases: Vec<(LeaseId, Duration)>, level: Level },
    Listed { group: GroupId, configuration: raft::Configuration },
    Snapshot { group: GroupId, done: raft::Done },
}
