//! The traffic of a divided keyspace between a node, its replica and its peers.
//!
//! The replica decides everything about shards (`replica/sharding/`). Its node carries its messages
//! and proposals, and gives it the time. Released programs match on all variants of [`Message`],
//! [`Job`] and [`Done`], so this traffic cannot have variants of its own. It travels as bytes in
//! existing ones, under the group id [`ROUTER`]. A driver needs to know nothing about it.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_protocols::consensus::raft::{self, Index, SnapshotMeta};
use synod_storage::kv::Span;

use crate::auth::Caller;
use crate::codec::{Codec, record, variants};
use crate::decided::Decided;
use crate::shard_map::Settlement;
use crate::{Done, GroupId, Job, Message};

/// The group id of this traffic. In a [`Job::Read`] it marks a serializable read.
pub const ROUTER: GroupId = GroupId(u32::MAX);

impl GroupId {
    /// The group that handles the traffic of this id.
    pub(crate) fn or_default_for_router(self) -> GroupId {
        if self == ROUTER { GroupId::default() } else { self }
    }
}

/// From the node to its replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ToReplica {
    /// The interval of [`Status::tick`] has passed.
    Tick {
        leader: Option<NodeId>,
    },
    /// A peer's replica has sent these encoded messages.
    Receive {
        from: NodeId,
        messages: Bytes,
    },
    Link {
        peer: NodeId,
        up: bool,
    },
}

/// From the replica to its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ToNode {
    /// The keyspace is divided. Repeated whenever it changes.
    Status(Status),
    Send {
        to: NodeId,
        messages: Bytes,
    },
    /// Propose this as the leader.
    Settle(Settlement),
    /// A call waits for this entry, which the leader may be holding back.
    Awaits(Index),
    /// Replace a pending proposal.
    Decided {
        sequence: u64,
        caller: Caller,
        decided: Box<Decided>,
    },
    /// The observers among the learners of the [`Done::Listed`] that follows, and the version of
    /// that list. A whole keyspace has this, too.
    Observers {
        version: Index,
        observers: BTreeSet<NodeId>,
    },
}

/// The facts about a divided keyspace that the node needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Status {
    /// The interval of ticks.
    pub tick: std::time::Duration,
    /// The entry that divided the keyspace.
    pub divided: Index,
    /// The last entry that may leave the log: the shards allow it, and it is durable in the store.
    pub truncation: Index,
    /// See [`ShardingConfig::log_bytes_max`](crate::ShardingConfig::log_bytes_max).
    pub log_bytes_max: u64,
    /// The shards that take no changes, with their replicas that are in touch and all of them.
    pub unavailable: Vec<(Span, (u8, u8))>,
    /// A known bug: the leader takes decisions unchecked.
    pub skips_validation: bool,
}

variants!(ToReplica { 0 => Tick { leader }, 1 => Receive { from, messages }, 2 => Link { peer, up } });
variants!(ToNode {
    0 => Status(status),
    1 => Send { to, messages },
    2 => Settle(settlement),
    3 => Decided { sequence, caller, decided },
    7 => Observers { version, observers },
    20 => Awaits(index),
});
record!(Status { tick, divided, truncation, log_bytes_max, unavailable, skips_validation });

impl ToReplica {
    pub fn into_job(self) -> Job {
        Job::Snapshot {
            group: ROUTER,
            job: raft::Job::Read { peer: NodeId(0), point: None, cursor: self.to_bytes() },
        }
    }

    pub fn of(job: &Job) -> Option<ToReplica> {
        match job {
            Job::Snapshot { group: ROUTER, job: raft::Job::Read { cursor, .. } } => {
                Codec::from_bytes(cursor.clone())
            }
            _ => None,
        }
    }
}

impl ToNode {
    pub fn into_done(self) -> Done {
        let done = raft::Done::Installed { point: SnapshotMeta::default(), next: Some(self.to_bytes()) };
        Done::Snapshot { group: ROUTER, done }
    }

    pub fn of(done: &Done) -> Option<ToNode> {
        match done {
            Done::Snapshot { group: ROUTER, done: raft::Done::Installed { next, .. } } => {
                Codec::from_bytes(next.clone()?)
            }
            _ => None,
        }
    }
}

/// The message that carries encoded messages of a replica.
pub(crate) fn carrier(messages: Bytes) -> Message {
    Message::Forward { group: ROUTER, envelopes: vec![messages] }
}
