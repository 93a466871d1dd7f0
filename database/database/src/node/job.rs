//! The jobs that a node gives its replica, and their results.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_raft::{self as raft, Index};
use synod_storage::kv::Span;
use synod_storage::mvcc::{CopyCursor, LeaseId, RangeRequest, Revision};

use crate::auth::{Caller, Login};
use crate::change::ChangeName;
use crate::decided::Decided;
use crate::repair::message::RepairMessage;
use crate::repair::outside_copy::Offer;
use crate::shard_map::messages::ShardMessages;
use crate::shard_map::{Holders, NO_KEYS, ShardChange};
use crate::watch::WatchControl;
use crate::{Consistency, Level, Query};

/// A job for the [`Replica`](crate::replica::Replica).
///
/// A driver may give the replica reads of its own, when its view of the store lacks the keys. It
/// must already have waited as long as the read's consistency requires, and the ids of these reads
/// must be above those of commands.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Job {
    /// Apply committed entries, and answer the clients that wait for them. The first job of a boot
    /// has no entries.
    Apply {
        /// This boot's number: clients wait for its proposals.
        boot: u64,
        /// The entries, in order and without gaps. Those that are applied already are skipped.
        entries: Vec<raft::Entry>,
    },
    /// Answer a query from the current state. A driver may answer it from a view, on another
    /// thread.
    Read {
        /// The client's request.
        id: RequestId,
        /// What to read. In a divided keyspace it may need the keys of other members.
        query: Query,
        /// Without a leader, a serializable read of other members' keys may see an older state.
        consistency: Consistency,
    },
    /// Read the first keys of a span in ascending order, as many as fit into about one page. The
    /// answer says whether there may be more, and has no count. See [`Job::read_page`].
    ReadPage {
        /// The driver's request.
        id: RequestId,
        /// The keys, which may lie in several shards.
        span: Span,
        /// The revision, or 0 for the newest.
        revision: Revision,
        /// The limit of the client's request, or 0 for none. The answer may have one further key.
        limit: i64,
        /// Whether to leave the values out.
        keys_only: bool,
        /// As in [`Job::Read`].
        consistency: Consistency,
    },
    /// Read those keys of a lease in a divided keyspace that the caller may lack the permission
    /// for. Ranges in which the caller has the needed access are not read at all. So the check of a
    /// permitted request costs nothing for the keys that the caller has attached.
    #[doc(hidden)]
    DoubtfulLeaseKeys {
        /// The driver's request.
        id: RequestId,
        /// A lease that does not exist has no keys.
        lease: LeaseId,
        /// The client whose permissions count.
        caller: Caller,
        /// Whether the needed access is that to write the keys; otherwise it is that to read them.
        writes: bool,
    },
    /// Fetch the next page of a [backup](crate::backup) of a divided keyspace.
    BackupPage {
        /// The driver's request.
        id: RequestId,
        /// The keys that are still missing.
        span: Span,
        /// The position in the first shard of these keys.
        cursor: CopyCursor,
        /// The compacted revision of the backup.
        compacted: Revision,
        /// The newest revision of the backup.
        until: Revision,
    },
    /// See [`Command::Watch`](super::Command::Watch).
    Watch {
        /// The client's stream.
        stream: RequestId,
        /// What the client wants of the stream.
        control: WatchControl,
    },
    /// See [`Command::WatchTaken`](super::Command::WatchTaken).
    WatchTaken {
        /// The client's stream.
        stream: RequestId,
        /// The number of outputs with events that the client has read.
        outputs: u32,
    },
    /// See [`Command::WatchClosed`](super::Command::WatchClosed).
    WatchClosed {
        /// The client's stream.
        stream: RequestId,
    },
    /// See [`Command::AwaitCompaction`](super::Command::AwaitCompaction).
    AwaitCompaction {
        /// The client's request.
        id: RequestId,
        /// The history below it must be removed.
        revision: Revision,
    },
    /// Read or install a chunk of a snapshot.
    Snapshot(raft::Job),
    /// Make everything applied durable. [`Done::Persisted`] follows.
    Persist {
        /// The client's request, if there is one.
        id: Option<RequestId>,
    },
    /// Look this member's last boot up in the session table, for the last steps of a recovery.
    /// [`Done::LastBoot`] follows.
    LastBoot,
    /// One [tick](crate::ShardingConfig::tick) has passed in a divided keyspace.
    ShardTick {
        /// The leader that the node knows.
        leader: Option<NodeId>,
        /// Whether the log has grown to a large share of its bound.
        is_log_large: bool,
    },
    /// The replica of a peer has sent messages.
    ShardMessages {
        /// The sender, which counts as heard from now on.
        from: NodeId,
        /// Its calls, responses and reports, still encoded.
        messages: ShardMessages,
    },
    /// A link has come up or gone down in a divided keyspace.
    Link {
        /// The other end.
        peer: NodeId,
        /// `true` if the connection has opened, `false` if it has closed.
        up: bool,
    },
    /// Continue the repair of the store. A driver gives this job when one of its own reads has met
    /// damage.
    Repair,
    /// Take lost keys from a backup or a standby, or only list them.
    #[doc(hidden)]
    Offer {
        /// The driver's request.
        id: RequestId,
        /// The copy and its keys.
        offer: Box<Offer>,
    },
    /// The replica of a peer has sent a message about a repair.
    RepairMessage {
        /// The member to which a response goes.
        from: NodeId,
        /// A question, or the response to one of this replica's.
        message: RepairMessage,
    },
}

/// The result of a [`Job`].
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Done {
    /// Entries were applied and are visible to readers.
    Applied(Applied),
    /// The entries up to this one are durable in the store, so the log does not need them any more.
    Persisted(raft::SnapshotMeta),
    /// A snapshot was installed.
    Restored {
        /// All leases, with their times to live.
        leases: Vec<(LeaseId, Duration)>,
        /// The format level that the cluster has reached.
        level: Level,
    },
    /// The observers among the learners of the [`Done::Listed`] that follows.
    Observers {
        /// The version of that list.
        version: Index,
        /// The learners that may get the vote of a silent member.
        observers: BTreeSet<NodeId>,
    },
    /// The list of members has changed, or the node has started with one. This is the configuration
    /// of Raft that the list requires.
    Listed(raft::Configuration),
    /// The result of a [`Job::Snapshot`].
    Snapshot(raft::Done),
    /// The number of the last boot of this node from which a change was applied.
    LastBoot(u64),
    /// The keyspace is divided. This is repeated whenever the status changes.
    ShardStatus(Box<ShardStatus>),
    /// Messages for the replica of a peer.
    ShardMessages {
        /// The receiver, which is never this member.
        to: NodeId,
        /// One frame of encoded calls, responses and reports.
        messages: ShardMessages,
    },
    /// A change of the map, for the node to propose if it leads.
    ShardChange(ShardChange),
    /// A request of a peer's replica waits until this member has applied this entry. The leader may
    /// be holding the entry back from an observer.
    Awaited(Index),
    /// The decision about a pending transaction over several shards, which is proposed again.
    Decided {
        /// The sequence number of the proposal.
        sequence: u64,
        /// The client whose permissions count when the decision is applied.
        caller: Caller,
        /// The transaction with its decision.
        decided: Box<Decided>,
    },
    /// No decision will follow this transaction, because its caller lacks a permission. So the
    /// leader can release the keys that it has reserved for it.
    Denied(ChangeName),
    /// A move from another cluster has a new phase. The times of all leases begin anew.
    MovePhase {
        /// Whether this cluster decides when leases end.
        ends_leases: bool,
    },
    /// The store is damaged or intact again, or its repair needs a further job at a certain time.
    Damage {
        /// `true` while the store needs a repair, `false` once it is intact.
        is_damaged: bool,
        /// The time after which the node gives the replica a job, in place of an earlier such
        /// order. With `None`, the node's timer stays as it is.
        tick_in: Option<Duration>,
    },
    /// The damage of the only member has ended, and its store is durable. It may have given up
    /// keys that its log still has. So a later member needs its snapshot, not its whole log.
    #[doc(hidden)]
    DamageEndedAlone,
    /// A message about a repair, for the replica of a peer.
    RepairMessage {
        /// The receiver. If it cannot get a request, the node answers in its place.
        to: NodeId,
        /// A question, or the response to one of that replica's.
        message: RepairMessage,
    },
}

/// The results of applied entries that the node needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Applied {
    /// The last applied entry.
    pub index: Index,
    /// The sequence numbers of this node's applied proposals.
    pub sequences: Vec<u64>,
    /// Changed leases, in order: granted with their time to live, or revoked (`None`).
    pub leases: Vec<(LeaseId, Option<Duration>)>,
    /// Leases whose remaining time was recorded, after the changes above. `None` means that a lease
    /// has its full time to live again.
    pub checkpoints: BTreeMap<LeaseId, Option<Duration>>,
    /// The logins. They are for the driver, because a machine does not know how long they are used.
    pub logins: Vec<Login>,
}

/// The facts about a divided keyspace that the node needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ShardStatus {
    /// The interval of ticks.
    pub(crate) tick: Duration,
    /// The interval of reports.
    pub(crate) report_every: Duration,
    /// The entry that divided the keyspace.
    pub(crate) divided: Index,
    /// The last entry that may leave the log: the shards allow it, and it is durable in the store.
    pub(crate) truncation: Index,
    /// See [`ShardingConfig::log_bytes_max`](crate::ShardingConfig::log_bytes_max).
    pub(crate) log_bytes_max: u64,
    /// The first keys of the shards.
    pub(crate) starts: Vec<Bytes>,
    /// The shards that take no changes, because no majority of their replicas is in touch. The
    /// numbers are those of the replicas in touch and of all replicas.
    pub(crate) unavailable: Vec<(Span, (u8, u8))>,
    /// For each shard, in the order of `starts`, the entry from which on its changes wait for its
    /// replicas to catch up.
    pub(crate) limits: Vec<Index>,
    /// The zones of the members that have one.
    pub(crate) zones: BTreeMap<NodeId, String>,
    /// The members that are announced as away.
    pub(crate) away: BTreeSet<NodeId>,
    /// The replicas of the shards, and the complete ones among them. Equal sets are listed once.
    pub(crate) holders: Vec<Holders>,
    /// Whether the members' reports confirm all replicas that `holders` lists as complete.
    pub(crate) are_holders_confirmed: bool,
    /// A known bug: the leader takes decisions unchecked.
    pub(crate) skips_validation: bool,
    /// A known bug: the leader's check of decisions ignores changes of users.
    pub(crate) ignores_users: bool,
}

impl Job {
    /// The [`Job::ReadPage`] for the first page of a range.
    pub fn read_page(id: RequestId, request: &RangeRequest, consistency: Consistency) -> Job {
        let RangeRequest { revision, limit, keys_only, .. } = *request;
        // A page has no count, so a request that wants only the count reads no keys.
        let span = if request.count_only { NO_KEYS } else { request.range.span() };
        Job::ReadPage { id, span, revision, limit, keys_only, consistency }
    }
}
