//! The commands of clients and operators, and their replies.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::config::{
    ELEMENTS_MAX, KEY_BYTES_MAX, MEMBERS_MAX, NAME_BYTES_MAX, SIBLINGS_BYTES_MAX, SIBLINGS_MAX,
    VALUE_BYTES_MAX,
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
    /// Makes a member hand over its records and leave, if a majority of the members answers.
    Leave(NodeId),
    /// Removes a member, if a majority of the members answers. Records that only it holds are
    /// missing until it runs again, and hands them over.
    Remove(NodeId),
    /// Removes a member without asking any other.
    ForceRemove(NodeId),
    /// Changes a counter or a set. [`Command::Get`] reads it.
    Update {
        /// Its key, from [`Kind::key`].
        key: Bytes,
        /// The change.
        update: Update,
        /// The number of nodes that must say what there is to remove.
        r: Option<u8>,
        /// The number of nodes that must have the change on disk.
        w: Option<u8>,
    },
    /// Lists a page of names, in no useful order. A page may be empty and still not be the last.
    List {
        /// What to list.
        kind: Kind,
        /// The beginning of the names.
        prefix: Bytes,
        /// The `next` of the page before; empty for the first one.
        after: Bytes,
        /// The most names in the page. Zero counts as one.
        limit: u16,
        /// The number of nodes that must answer for each name.
        r: Option<u8>,
    },
    /// Tells the node that it has started on an old copy of its disk. It counts as a new owner
    /// until all members have handed it their records.
    CatchUp,
}

/// What a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Kind {
    /// Bytes, whose siblings a client merges.
    Value,
    /// A number: the [`total`](crate::total) of the values that a read returns.
    Counter,
    /// The values that a read returns, where one may come more than once.
    Set,
}

/// A change of a counter or a set.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Update {
    /// Adds to a counter.
    Add(i64),
    /// Removes elements from a set, and then adds others.
    Elements {
        /// The elements to add.
        add: Vec<Bytes>,
        /// The elements to remove. A read must find them all.
        remove: Vec<Bytes>,
    },
    /// Removes all that a read finds. A node that adds to a counter before it has heard of this
    /// brings back its own earlier additions.
    Clear,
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
    /// A page of a listing.
    Keys {
        /// The names.
        names: Vec<Bytes>,
        /// Where the next page begins; none after the last one.
        next: Option<Bytes>,
    },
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
    /// The key's version vector is full for a coordinator of an earlier version.
    #[error("the version vector of this key is too long for one of its nodes; upgrade all nodes")]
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
    /// The node may be cut off, so the member that seems down may be serving.
    #[error("expected answers from more than half of the {members} members, found {found}")]
    NoMajority {
        /// The members that answered, with this node.
        found: u8,
        /// All members.
        members: u8,
    },
    /// The command does not fit the [`Kind`] of its key.
    #[error("this key is reserved for another kind of data")]
    WrongKind,
    /// A name or an element is empty or too long.
    #[error("an element, or the name of a counter or a set, must have 1 to {NAME_BYTES_MAX} bytes")]
    BadName,
    /// The set would be too large.
    #[error("a set may have {ELEMENTS_MAX} elements of {SIBLINGS_BYTES_MAX} bytes in all; remove some")]
    SetFull,
    /// The counter would leave its range.
    #[error("a counter must stay between {} and {}", i64::MIN, i64::MAX)]
    Overflow,
    /// A read has not found what was to be removed.
    #[error("a read does not find what is to be removed")]
    NotFound,
    /// The request needs a member that runs an earlier version.
    #[error("{0} runs an earlier version, which cannot answer this request; upgrade it")]
    Outdated(NodeId),
}

/// The stages of a membership, in their order. A member never returns to an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Stage {
    /// It is on the ring.
    Active,
    /// It is off the ring, and hands over its records. It stays on it while no member is active.
    Leaving,
    /// It is no longer a member. If it still has records, it hands them over.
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
