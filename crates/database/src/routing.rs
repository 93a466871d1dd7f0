//! The traffic of a divided keyspace between a node, its replica and its peers.
//!
//! The replica decides everything about shards (`replica/sharding/`). Its node carries its messages
//! and proposals, and gives it the time. Released programs match on all variants of [`Message`],
//! [`Job`] and [`Done`], so this traffic cannot have variants of its own. It travels as bytes in
//! existing ones, under the group id [`ROUTER`]. A driver needs to know nothing about it.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};
use synod_raft::{self as raft, Index, SnapshotMeta};
use synod_storage::kv::Span;
use synod_storage::mvcc::{CopyCursor, RangeRequest, Revision};

use crate::auth::Caller;
use crate::codec::{Codec, record, variants};
use crate::decided::Decided;
use crate::replica::are_quick;
use crate::shard_map::{Holders, ShardChange};
use crate::{Consistency, Done, GroupId, Job, Message, Query};

/// The group id of this traffic. In a [`Job::Read`] it marks a serializable read.
pub const ROUTER: GroupId = GroupId(u32::MAX);
/// The most bytes of a job that [`is_quick`].
const QUICK_BYTES_MAX: usize = 16 << 10;
/// The first byte of an encoded [`ToNode::Decided`].
const DECIDED_TAG: u8 = 3;
/// A span without keys.
pub(crate) const NO_KEYS: Span = Span { start: Bytes::new(), end: Some(Bytes::new()) };

impl GroupId {
    /// The group that handles the traffic of this id.
    pub(crate) fn or_default_for_router(self) -> GroupId {
        if self == ROUTER { GroupId::default() } else { self }
    }
}

/// From the node to its replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ToReplica {
    /// From the driver: see [`copy_job`].
    Copy {
        id: RequestId,
        span: Span,
        cursor: CopyCursor,
        compacted: Revision,
        until: Revision,
    },
    /// The interval of [`Status::tick`] has passed.
    Tick {
        leader: Option<NodeId>,
        /// Whether the log has grown to a large share of its bound.
        is_log_large: bool,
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
    /// From the driver: see [`page_job`].
    Page {
        id: RequestId,
        span: Span,
        revision: Revision,
        limit: i64,
        keys_only: bool,
        is_serializable: bool,
    },
    /// Asks for [`ToNode::LastBoot`]. A whole keyspace has this, too.
    LastBoot,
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
    Propose(ShardChange),
    /// A call waits for this entry, which the leader may be holding back.
    Awaits(Index),
    /// No decision will follow this transaction, because its caller lacks a permission.
    Denied {
        origin: NodeId,
        boot: u64,
        sequence: u64,
    },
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
    /// The last boot of this node that has changed something.
    LastBoot(u64),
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
    /// The first keys of the shards.
    pub starts: Vec<Bytes>,
    /// The shards that take no changes, with their replicas that are in touch and all of them.
    pub unavailable: Vec<(Span, (u8, u8))>,
    /// The holders of the shards, without repetitions.
    pub holders: Vec<Holders>,
    /// Whether the members' reports confirm the complete replicas among them.
    pub are_holders_confirmed: bool,
    /// A known bug: the leader takes decisions unchecked.
    pub skips_validation: bool,
    /// A known bug: the leader's check of decisions ignores changes of users.
    pub ignores_users: bool,
}

variants!(ToReplica {
    15 => Copy { id, span, cursor, compacted, until },
    0 => Tick { leader, is_log_large },
    1 => Receive { from, messages },
    2 => Link { peer, up },
    9 => Page { id, span, revision, limit, keys_only, is_serializable },
    30 => LastBoot,
});
variants!(ToNode {
    0 => Status(status),
    1 => Send { to, messages },
    2 => Propose(change),
    3 => Decided { sequence, caller, decided },
    7 => Observers { version, observers },
    20 => Awaits(index),
    21 => Denied { origin, boot, sequence },
    30 => LastBoot(boot),
});
record!(Status {
    tick,
    divided,
    truncation,
    log_bytes_max,
    starts,
    unavailable,
    holders,
    are_holders_confirmed,
    skips_validation,
    ignores_users
});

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

/// The job that fetches the next page of a [snapshot](crate::backup) of a shared state with these
/// revisions. The reply is that of a range with one key, whose value is the page.
pub fn copy_job(id: RequestId, wanted: &(Span, CopyCursor), compacted: Revision, until: Revision) -> Job {
    let (span, cursor) = wanted.clone();
    ToReplica::Copy { id, span, cursor, compacted, until }.into_job()
}

/// The message that carries encoded messages of a replica.
pub(crate) fn carrier(messages: Bytes) -> Message {
    Message::Forward { group: ROUTER, envelopes: vec![messages] }
}

/// Whether these encoded messages are reports or calls about single keys. The pieces of a large
/// response never are: they have to arrive in order.
pub(crate) fn is_urgent(messages: &Bytes) -> bool {
    messages.len() <= QUICK_BYTES_MAX && are_quick(messages.clone())
}

/// The job with which a driver has the replica answer a query that its own view cannot. The driver
/// has waited for the consistency, and `id` is above the ids of commands.
pub fn read_job(id: RequestId, query: Query, consistency: Consistency) -> Job {
    let group = if consistency == Consistency::Serializable { ROUTER } else { GroupId::default() };
    Job::Read { group, id, query }
}

/// The same for the first keys of a range in ascending order, as many as fit into about one page.
/// The answer says whether there may be more, and has no count.
pub fn page_job(id: RequestId, request: &RangeRequest, consistency: Consistency) -> Job {
    let RangeRequest { revision, limit, keys_only, .. } = *request;
    let span = if request.count_only { NO_KEYS } else { request.range.span() };
    let is_serializable = consistency == Consistency::Serializable;
    ToReplica::Page { id, span, revision, limit, keys_only, is_serializable }.into_job()
}

/// Whether a job carries only a few messages of other replicas, which are about single keys.
pub fn is_quick(job: &Job) -> bool {
    let Job::Snapshot { job: raft::Job::Read { cursor, .. }, .. } = job else { return false };
    if cursor.len() > QUICK_BYTES_MAX {
        return false;
    }
    let Some(ToReplica::Receive { messages, .. }) = ToReplica::of(job) else { return false };
    are_quick(messages)
}

/// The sequence number of the proposal about which the replica has made this decision.
pub fn decided_sequence(done: &Done) -> Option<u64> {
    let Done::Snapshot { group: ROUTER, done: raft::Done::Installed { next: Some(bytes), .. } } = done else {
        return None;
    };
    // Most outputs are messages, which are not worth a copy.
    let (tag, sequence) = <(u8, u64)>::decode(&mut bytes.clone())?;
    (tag == DECIDED_TAG).then_some(sequence)
}

#[cfg(test)]
mod tests {
    use synod_storage::mvcc::Operation;

    use super::*;

    #[test]
    fn only_decisions_have_a_sequence_number() {
        let decided = Box::new(Decided::awaited(Operation::LeaseRevoke { id: 1 }, Vec::new()));
        let decided = ToNode::Decided { sequence: 7, caller: Caller::Nobody, decided };
        assert_eq!(decided_sequence(&decided.into_done()), Some(7));
        let message = ToNode::Send { to: NodeId(7), messages: Bytes::new() };
        assert_eq!(decided_sequence(&message.into_done()), None);
    }
}
