//! The inputs and outputs of a database node: messages, commands, replies, writes and jobs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_raft as raft;
use synod_storage::mvcc::{
    LeaseId, Operation, Outcome, RangeRequest, RangeResponse, Revision, StoreError, TxnRequest, TxnResponse,
};

use crate::auth::{AuthChange, AuthError, Caller, Login};
use crate::detector::Probe;
use crate::routing::ROUTER;
use crate::watch::{WatchControl, WatchOutput};
use crate::{Level, MemberChange, MembershipChange, MembershipRefusal};

/// A consensus group. A node can host many; at present one has all keys.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u32);

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Message {
    /// Consensus.
    Raft {
        /// The group.
        group: GroupId,
        /// A message between the [`Raft`](raft::Raft) machines of the group.
        message: raft::Message,
    },
    /// Proposals for the leader, each an encoded [`Envelope`](crate::proposal::Envelope).
    Forward {
        /// The group.
        group: GroupId,
        /// The envelopes, in the order in which they were proposed.
        envelopes: Vec<Bytes>,
    },
    /// A request about a lease, for the leader.
    Lease {
        /// The group.
        group: GroupId,
        /// The sender's boot number. Request ids start again with each boot, and an answer to an
        /// earlier one must not be taken for an answer to this request.
        boot: u64,
        /// The client's request at the sender. It is repeated in the answer.
        id: RequestId,
        /// The lease.
        lease: LeaseId,
        /// Whether to renew it, or only to read its time.
        renew: bool,
    },
    /// The leader's answer to [`Message::Lease`].
    LeaseAnswer {
        /// The group of the request.
        group: GroupId,
        /// The group of the request.
        boot: u64,
        /// The group of the request.
        id: RequestId,
        /// The group of the request.
        lease: LeaseId,
        /// `None` if the lease does not exist or has expired.
        time: Option<LeaseTime>,
    },
    /// The answer to [`Message::Lease`] of a node that does not lead, or does not know it yet.
    LeaseRefused {
        /// The group of the request.
        group: GroupId,
        /// The group of the request.
        boot: u64,
        /// The group of the request.
        id: RequestId,
    },
    /// A message about the sender itself.
    Member(MemberMessage),
}

/// A message of a member about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberMessage {
    /// The formats that its program reads; see [`level`](crate::level).
    Reads {
        /// The sender reads all levels up to this one.
        level: Level,
        /// Whether the receiver should answer with its own level.
        asks: bool,
    },
    /// The recovery of a member that has lost data; see [`guard`](crate::guard).
    Recovery(raft::RecoveryMessage),
    /// A probe of its [`detector`](crate::detector).
    Probe(Probe),
}

impl Message {
    /// The group that it concerns.
    pub fn group(&self) -> GroupId {
        match self {
            Message::Raft { group, .. }
            | Message::Forward { group, .. }
            | Message::Lease { group, .. }
            | Message::LeaseAnswer { group, .. }
            | Message::LeaseRefused { group, .. } => *group,
            Message::Member(_) => GroupId::default(),
        }
    }

    /// Whether a driver should let it pass entries, snapshots and other bulk. Heartbeats, votes and
    /// reads are urgent. The answers to appends are not, so a busy link carries one stream.
    /// Nor is the request to take over, which must not pass the last entries.
    pub fn is_urgent(&self) -> bool {
        use raft::Message::{Append, Appended, Committed, Rejected, Snapshot, TimeoutNow};
        match self {
            Message::Raft { message, .. } => !matches!(
                message,
                Append { .. }
                    | Appended { .. }
                    | Rejected { .. }
                    | Committed { .. }
                    | Snapshot { .. }
                    | TimeoutNow { .. }
            ),
            Message::Forward { group, envelopes } => {
                *group == ROUTER && envelopes.iter().all(crate::routing::is_urgent)
            }
            _ => true,
        }
    }
}

/// The time of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct LeaseTime {
    /// Its full time to live.
    pub granted: Duration,
    /// The time until it expires, on the leader's clock when it answered.
    pub remaining: Duration,
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// A timer of a group's consensus.
    Raft(GroupId, raft::Timer),
    /// A timer of the group itself. The variant has the former name of [`Group`](crate::Group).
    Shard(GroupId, GroupTimer),
}

/// The timers of a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupTimer {
    /// The oldest pending request times out.
    Request,
    /// Unanswered requests are sent to the leader again.
    Resend,
    /// The next lease expires.
    Lease,
}

/// A request of this node's clients. The ids of commands grow, and stay below 2^62. A driver should
/// begin them at random: a node on an older copy of its disk then notices its former changes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Command {
    /// Several commands. The first has the id of the batch, the others the ids that follow.
    Batch(Vec<Command>),
    /// A change.
    Propose(Operation),
    /// A change by a caller who needs permission. Without it the answer is [`Reply::Denied`].
    ProposeFor(Caller, Operation),
    /// A change that needs the role root. Answered by [`Reply::Completed`] or [`Reply::Denied`], or
    /// by [`Refusal::Outdated`] as long as some member cannot read the new entry.
    Auth(Caller, AuthChange),
    /// Publish a member's name and client URLs.
    Publish(Attributes),
    /// A read.
    Read {
        /// The query.
        query: Query,
        /// The consistency.
        consistency: Consistency,
    },
    /// Renew a lease for its full time to live.
    LeaseRenew(LeaseId),
    /// Read the remaining time of a lease.
    LeaseTime(LeaseId),
    /// Create, cancel or query watches of a stream.
    Watch {
        /// The stream's id. Its outputs are replies to this id. The first control opens it.
        stream: RequestId,
        /// The control.
        control: WatchControl,
    },
    /// The client of a stream has read some outputs.
    WatchTaken {
        /// The stream.
        stream: RequestId,
        /// The number of outputs with events, since the last such command.
        outputs: u32,
    },
    /// A stream is closed, with all its watches.
    WatchClosed {
        /// The stream.
        stream: RequestId,
    },
    /// Answer when this node has physically removed the history below `revision`.
    AwaitCompaction(Revision),
    /// Change the cluster's own state. Answered by [`Reply::Completed`], or by
    /// [`Refusal::Outdated`] as long as some member cannot read the new entry.
    Member(MemberChange),
    /// Change the members, without a caller; clients' changes are an [`AuthChange`]. Answered by
    /// [`Reply::Membership`], or by [`Refusal::Outdated`].
    Membership(MembershipChange),
    /// Transfer leadership to another member.
    Transfer(NodeId),
    /// Make everything applied durable now, before a graceful stop.
    Persist,
}

/// The attributes that a member publishes when it starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Attributes {
    /// The member.
    pub member: NodeId,
    /// Identifies its data directory, to notice a member that was started on another one.
    pub home: u64,
    /// Its name.
    pub name: String,
    /// Its client URLs, at most [`CLIENT_URLS_MAX`](crate::proposal::CLIENT_URLS_MAX).
    pub client_urls: Vec<String>,
}

/// A read.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Query {
    /// Keys.
    Range(RangeRequest),
    /// A transaction that only reads.
    Txn(TxnRequest),
    /// The attributes that members have published, by ascending id.
    Members,
    /// Every lease.
    Leases,
    /// The keys of one lease.
    LeaseKeys(LeaseId),
    /// Only the current revision.
    Revision,
    /// A hash of all keys at a revision, 0 for the newest.
    HashKv(Revision),
    /// A hash of the whole store.
    Hash,
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it began.
    #[default]
    Linearizable,
    /// The read sees what this member has applied.
    Serializable,
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The change was applied.
    Applied {
        /// The store's revision after the change.
        revision: Revision,
        /// The result, or why the store refused the change.
        outcome: Result<Outcome, StoreError>,
    },
    /// The result of a query.
    Read {
        /// The store's newest revision, not the requested one.
        revision: Revision,
        /// The answer, or why there is none.
        answer: Result<Answer, StoreError>,
    },
    /// The time of a lease; `None` if it does not exist.
    Lease(Option<LeaseTime>),
    /// An output of a watch stream.
    Watch(WatchOutput),
    /// The members were changed, or why not.
    Membership(Result<(), MembershipRefusal>),
    /// The command is done.
    Completed,
    /// The change was not permitted, or is impossible.
    Denied(AuthError),
    /// The command was refused, or its result is unknown.
    Refused(Refusal),
}

/// The answer to a [`Query`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// The answer to [`Query::Range`].
    Range(RangeResponse),
    /// The answer to [`Query::Txn`].
    Txn(TxnResponse),
    /// The members by ascending id, without those that have never started.
    Members(Vec<Attributes>),
    /// The leases by ascending id.
    Leases(Vec<LeaseId>),
    /// The keys of the lease, in order.
    LeaseKeys(Vec<Bytes>),
    /// The answer to [`Query::Revision`]; the revision is in the reply.
    Revision,
    /// Equal at all replicas with the same revision and compacted revision.
    HashKv {
        /// The hash of all versions from `compacted` up to `revision`.
        hash: u64,
        /// The newest revision in the hash.
        revision: Revision,
        /// The compacted revision.
        compacted: Revision,
    },
    /// The hash of the whole store, leases included.
    Hash(u64),
}

/// Why a command was refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// There was no answer in time, and a change may still take effect. Or the change was applied,
    /// but its result is unknown, because this node received it in a snapshot.
    TimedOut {
        /// Whether a leader was known at that time. If not, the cluster is at fault.
        leader_known: bool,
    },
    /// Too many requests are pending. Nothing was done.
    Overloaded,
    /// The target of a transfer cannot lead, or another transfer is in progress.
    BadTarget,
    /// This node does not lead.
    NotLeader,
    /// This member runs a program that does not know the change. Nothing was done.
    Outdated(NodeId),
}

/// An event for the driver.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// The role, term or leader of a group has changed.
    Role {
        /// The group.
        group: GroupId,
        /// This node's role.
        role: raft::Role,
        /// The newest known term.
        term: raft::Term,
        /// The leader of that term, if it is known.
        leader: Option<NodeId>,
    },
    /// The membership of a group has changed.
    Configured {
        /// The group.
        group: GroupId,
        /// The newest configuration in the log. It takes effect before it is committed.
        configuration: raft::Configuration,
    },
}

/// A record of the log on disk.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Write {
    /// Votes, entries and log positions of a group.
    Raft {
        /// The group.
        group: GroupId,
        /// The write of its consensus.
        write: raft::Write,
    },
    /// The start of a node. The number distinguishes its session from earlier ones.
    Boot {
        /// The number of this start, from 1.
        number: u64,
    },
}

/// A job for [`Replicas`](crate::Replicas).
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Job {
    /// Apply committed entries, and answer the clients that wait for them. The first job of a boot
    /// has no entries.
    Apply {
        /// The group.
        group: GroupId,
        /// This boot's number: clients wait for its proposals.
        boot: u64,
        /// The entries, in order and without gaps. Those that are applied already are skipped.
        entries: Vec<raft::Entry>,
    },
    /// Answer a query from the current state: the machine has already waited for the requested
    /// consistency. A driver may answer it from a view, on another thread.
    Read {
        /// The group.
        group: GroupId,
        /// The client's request.
        id: RequestId,
        /// The query.
        query: Query,
    },
    /// See [`Command::Watch`].
    Watch {
        /// The group.
        group: GroupId,
        /// The client's stream.
        stream: RequestId,
        /// The control.
        control: WatchControl,
    },
    /// See [`Command::WatchTaken`].
    WatchTaken {
        /// The group.
        group: GroupId,
        /// The client's stream.
        stream: RequestId,
        /// The number of outputs with events that the client has read.
        outputs: u32,
    },
    /// See [`Command::WatchClosed`].
    WatchClosed {
        /// The group.
        group: GroupId,
        /// The client's stream.
        stream: RequestId,
    },
    /// See [`Command::AwaitCompaction`].
    AwaitCompaction {
        /// The group.
        group: GroupId,
        /// The client's request.
        id: RequestId,
        /// The history below it must be removed.
        revision: Revision,
    },
    /// Read or install a chunk of a snapshot.
    Snapshot {
        /// The group.
        group: GroupId,
        /// The job of its consensus.
        job: raft::Job,
    },
    /// Make everything applied durable. [`Done::Persisted`] follows.
    Persist {
        /// The group.
        group: GroupId,
        /// The client's request, if there is one.
        id: Option<RequestId>,
    },
}

/// The result of a [`Job`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Done {
    /// Entries were applied and are visible to readers.
    Applied {
        /// The group.
        group: GroupId,
        /// The changes that a group needs.
        applied: Applied,
    },
    /// Applied entries are durable in the store, so the log does not need them any more.
    Persisted {
        /// The group.
        group: GroupId,
        /// The last of these entries, with the membership at that entry.
        point: raft::SnapshotMeta,
    },
    /// A snapshot was installed.
    Restored {
        /// The group.
        group: GroupId,
        /// All leases, with their times to live.
        leases: Vec<(LeaseId, Duration)>,
        /// The format level that the group has reached.
        level: Level,
    },
    /// The replicated list of members has changed, or the node has started with one.
    Listed {
        /// The group.
        group: GroupId,
        /// The configuration that the list asks for.
        configuration: raft::Configuration,
    },
    /// The result of a [`Job::Snapshot`].
    Snapshot {
        /// The group.
        group: GroupId,
        /// The result for its consensus.
        done: raft::Done,
    },
}

/// The results of applied entries that a group needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Applied {
    /// The last applied entry.
    pub index: raft::Index,
    /// The sequence numbers of this node's applied proposals.
    pub sequences: Vec<u64>,
    /// Changed leases, in order: granted with their time to live, or revoked (`None`).
    pub leases: Vec<(LeaseId, Option<Duration>)>,
    /// Leases whose remaining time was recorded, after the changes above; `None` for all of it.
    pub checkpoints: BTreeMap<LeaseId, Option<Duration>>,
    /// Logins, for the driver: a machine does not know for how long they are used.
    pub logins: Vec<Login>,
}

impl Done {
    /// The group that it concerns.
    pub fn group(&self) -> GroupId {
        match self {
            Done::Applied { group, .. }
            | Done::Persisted { group, .. }
            | Done::Restored { group, .. }
            | Done::Listed { group, .. }
            | Done::Snapshot { group, .. } => *group,
        }
    }
}
