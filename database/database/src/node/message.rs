//! The messages between nodes.

use bytes::Bytes;
use synod_machine::RequestId;
use synod_raft as raft;
use synod_storage::mvcc::LeaseId;

use crate::detector::Probe;
use crate::repair::message::RepairMessage;
use crate::shard_map::messages::ShardMessages;
use crate::{LeaseTime, Level};

/// A message between nodes.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Message {
    /// The traffic of consensus, such as votes, entries and heartbeats.
    Raft(raft::Message),
    /// Proposals for the leader, in the order in which they were made. Each is an encoded
    /// [`Envelope`](crate::change::Envelope), and there is at least one.
    Forward(Vec<Bytes>),
    /// Asks the leader for the entries that it is holding back from this observer.
    Expedite,
    /// Calls and reports between the replicas of a divided keyspace.
    Shards(ShardMessages),
    /// A request about a lease, for the leader.
    Lease {
        /// The sender's boot number. Request ids start again with each boot, and an answer to an
        /// earlier one must not be taken for an answer to this request.
        boot: u64,
        /// The client's request at the sender.
        id: RequestId,
        /// The lease, which need not exist.
        lease: LeaseId,
        /// Whether to renew it, or only to read its time.
        renew: bool,
    },
    /// The leader's answer to [`Message::Lease`].
    LeaseAnswer {
        /// The boot number in the request.
        boot: u64,
        /// The id in the request.
        id: RequestId,
        /// The lease in the request.
        lease: LeaseId,
        /// `None` if the lease does not exist or has expired.
        time: Option<LeaseTime>,
    },
    /// The answer to [`Message::Lease`] of a node that does not lead, or does not know it yet.
    LeaseRefused {
        /// The boot number in the request.
        boot: u64,
        /// The id in the request.
        id: RequestId,
    },
    /// A message about the sender itself.
    Member(MemberMessage),
    /// A request of a member whose store or log is damaged, or the response.
    Repair(RepairMessage),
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
    /// Whether a driver should let this message overtake entries, snapshots and other bulk.
    /// Heartbeats, votes and reads are urgent. The answers to appends are not, so that a busy link
    /// carries only one stream. Nor is `TimeoutNow`, which must not overtake the last entries.
    pub fn is_urgent(&self) -> bool {
        use raft::Message::{Append, Appended, Committed, Rejected, Snapshot, TimeoutNow};
        match self {
            Message::Raft(message) => !matches!(
                message,
                Append { .. }
                    | Appended { .. }
                    | Rejected { .. }
                    | Committed { .. }
                    | Snapshot { .. }
                    | TimeoutNow { .. }
            ),
            Message::Forward(_) | Message::Expedite | Message::Repair(_) => false,
            Message::Shards(messages) => messages.are_quick(),
            _ => true,
        }
    }
}
