//! The requests of a node's clients, and their replies.

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_storage::mvcc::{LeaseId, Outcome, Revision, StoreError};

use crate::auth::AuthError;
use crate::change::Change;
use crate::repair::outside_copy::Receipt;
use crate::shard_map::ShardError;
use crate::watch::{WatchControl, WatchOutput};
use crate::{Answer, Consistency, LeaseTime, MembershipRefusal, Query};

/// A request of this node's clients. The ids of commands grow, and stay below 2^62. A driver should
/// begin them at random. A node on an older copy of its disk uses a boot number again, and can then
/// tell by their ids that changes in the log are not of this life.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Command {
    /// Several commands. The first has the id of the batch, and the others have the ids that
    /// follow.
    Batch(Vec<Command>),
    /// A change. An operation is answered by [`Reply::Applied`], a change of the members by
    /// [`Reply::Membership`], and any other by [`Reply::Completed`].
    Propose(Change),
    /// A read, which never enters the log. It is answered by [`Reply::Read`].
    Read {
        /// What to read.
        query: Query,
        /// Whether it waits for a read index, or takes this member's present state.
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
        /// What the client wants of the stream.
        control: WatchControl,
    },
    /// The client of a stream has read some outputs.
    WatchTaken {
        /// The id that [`Command::Watch`] has given the stream.
        stream: RequestId,
        /// The number of outputs with events, since the last such command.
        outputs: u32,
    },
    /// A stream is closed, with all its watches.
    WatchClosed {
        /// The id that [`Command::Watch`] has given the stream.
        stream: RequestId,
    },
    /// Answer when this node has physically removed the history below `revision`.
    AwaitCompaction(Revision),
    /// Transfer leadership to another member.
    Transfer(NodeId),
    /// Make everything applied durable now, before a graceful stop.
    Persist,
}

/// The answer to a [`Command`], or to a [`Job`](super::Job) that a driver has given the replica.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Reply {
    /// The operation was applied.
    Applied {
        /// The store's revision after the operation.
        revision: Revision,
        /// The result, or why the store refused the operation.
        outcome: Result<Outcome, StoreError>,
    },
    /// The result of a query.
    Read {
        /// The store's newest revision, not the requested one.
        revision: Revision,
        /// The answer, or why there is none.
        answer: Result<Answer, StoreError>,
    },
    /// The result of [`Job::BackupPage`](super::Job::BackupPage).
    BackupPage {
        /// The store's newest revision.
        revision: Revision,
        /// The encoded page, or [`StoreError::Compacted`].
        page: Result<Bytes, StoreError>,
    },
    /// The result of [`Job::Offer`](super::Job::Offer), or why it was refused.
    #[doc(hidden)]
    Receipt(Result<Box<Receipt>, String>),
    /// The time of a lease; `None` if it does not exist.
    Lease(Option<LeaseTime>),
    /// An output of a watch stream.
    Watch(WatchOutput),
    /// The members were changed, or why not.
    Membership(Result<(), MembershipRefusal>),
    /// The command is done.
    Completed,
    /// The caller lacks a permission, or the change of users and roles is impossible.
    Denied(AuthError),
    /// The request does not fit the shards, or their replicas cannot serve it.
    ShardError(ShardError),
    /// The command was refused, or its result is unknown.
    Refused(Refusal),
}

/// Why a command was refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Refusal {
    /// There was no answer in time, and a change may still take effect. Or the change was applied,
    /// but its result is unknown, because this node received it in a snapshot.
    TimedOut {
        /// Whether a leader was known at that time. If not, the cluster is at fault.
        leader_known: bool,
    },
    /// Too many requests are pending. Nothing was done.
    Overloaded,
    /// The change is larger than an entry of the log can be. Nothing was done.
    TooLarge,
    /// The target of a transfer cannot lead, or another transfer is in progress.
    BadTarget,
    /// This node does not lead.
    NotLeader,
    /// The named member is not known to run a program that reads the change. Nothing was done.
    Outdated(NodeId),
    /// The present phase of a move from another cluster does not allow it. Nothing was done.
    Moving,
}
