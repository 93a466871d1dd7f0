//! The commands of clients and operators, and their replies.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::config::{
    ACTORS_MAX, KEY_BYTES_MAX, MEMBERS_MAX, SIBLINGS_BYTES_MAX, SIBLINGS_MAX, VALUE_BYTES_MAX,
};

/// A request to a node. A quorum of `None` is a majority of the key's owners.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Reads a key.
    Get {
        /// The key.
        key: Bytes,
        /// The number of nodes that must answer.
        r: Option<u8>,
    },
    /// Writes a value.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// The context of the values that it replaces; empty to replace none.
        context: Bytes,
        /// The number of nodes that must have it on disk.
        w: Option<u8>,
    },
    /// Deletes the values that a read has returned.
    Delete {
        /// The key.
        key: Bytes,
        /// The context of that read.
        context: Bytes,
        /// The number of nodes that must have the deletion on disk.
        w: Option<u8>,
    },
    /// Reads what this node itself holds of a key. It asks no other node, and repairs nothing.
    Peek {
        /// The key.
        key: Bytes,
    },
    /// Asks for this node's [`Status`].
    Status,
    /// Makes a node without a group join that of this member. A removed node cannot join again.
    Join(NodeId),
    /// Makes a member hand over its records and leave.
    Leave(NodeId),
    /// Removes a member at once. Records that only it holds are lost.
    Remove(NodeId),
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reply {
    /// The result of a read.
    Values {
        /// The siblings; none if the key was never written or is deleted.
        values: Vec<Bytes>,
        /// The context with which a write replaces them; empty if the key was never written.
        context: Bytes,
    },
    /// W nodes have the write on disk.
    Written {
        /// The context with which the next write replaces this one. There is none if the key has
        /// siblings, which the client must read first.
        context: Option<Bytes>,
        /// Whether fewer than W of these nodes are settled owners, so that reads may miss the write
        /// for a while.
        is_sloppy: bool,
    },
    /// The node's status.
    Status(Box<Status>),
    /// The change of members has begun.
    Accepted,
    /// Too few nodes answered in time. A write may still take effect.
    TimedOut,
    /// The command had no effect.
    Refused(Refusal),
}

/// Why a command was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The key is empty or too long.
    #[error("a key must have 1 to {KEY_BYTES_MAX} bytes")]
    BadKey,
    /// The value is too long.
    #[error("a value may have at most {VALUE_BYTES_MAX} bytes")]
    ValueTooLarge,
    /// The context cannot have come from a read of this key.
    #[error("the context does not come from a read of this key")]
    BadContext,
    /// A deletion without a context would delete nothing.
    #[error("a deletion needs the context of a read, which says what to delete")]
    NoContext,
    /// R or W is out of range.
    #[error("r and w must be from 1 to {replicas}, the number of replicas")]
    BadQuorum {
        /// N.
        replicas: u8,
    },
    /// The write would leave too many siblings.
    #[error(
        "a key may have {SIBLINGS_MAX} siblings of {SIBLINGS_BYTES_MAX} bytes in all; \
         read it, and write with the context"
    )]
    TooManySiblings,
    /// The key's version vector is full.
    #[error("the version vector of this key has reached its {ACTORS_MAX} entries; use another key")]
    VectorFull,
    /// Too few of the nodes that the request needs are up.
    #[error("the request needs {needed} replicas, and found {found}")]
    Unavailable {
        /// R or W.
        needed: u8,
        /// The nodes that could take the write, or answer the read.
        found: u8,
    },
    /// The node has too much unfinished work.
    #[error("the node is overloaded; try again later")]
    Overloaded,
    /// The node has not joined a group yet, or was removed from it.
    #[error("this node is not a member of a group")]
    NotMember,
    /// The group never had this node.
    #[error("{0} is not a member of the group")]
    UnknownMember(NodeId),
    /// No member would be left to hold the data.
    #[error("the last active member cannot leave")]
    LastMember,
    /// The group has no room for this node.
    #[error("the group is full: it may have {MEMBERS_MAX} members")]
    GroupFull,
}

/// The stages of a membership, in their order. A member never returns to an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Stage {
    /// It is on the ring.
    Active,
    /// It is off the ring, and hands over its records.
    Leaving,
    /// It is no longer a member.
    Removed,
}

/// A node's view of itself and its group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// The node.
    pub node: NodeId,
    /// Its stage; none before it has joined.
    pub stage: Option<Stage>,
    /// N.
    pub replicas: u8,
    /// The members that are not removed, by id.
    pub members: Vec<MemberStatus>,
    /// The keys that it holds as an owner, deleted ones included.
    pub keys: u64,
    /// The keys that it holds for other nodes.
    pub keys_to_hand_over: u64,
    /// The partitions that it owns, and has not yet received from every member.
    pub partitions_awaited: usize,
}

/// A member, as a node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The member.
    pub node: NodeId,
    /// Its stage.
    pub stage: Stage,
    /// Whether it answers.
    pub is_up: bool,
    /// The number of partitions that it owns.
    pub partitions: usize,
}
