//! Why a node stops, or keeps a link closed.

use alloc::collections::BTreeSet;
use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// Why a node must stop. A node id is that of the peer that knows better.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Refusal {
    /// The disk is empty, but the node has run before.
    EmptyDisk(NodeId),
    /// The disk lacks a part of what the node wrote, or a copy of it runs elsewhere.
    OldCopy(NodeId),
    /// Another disk has taken over the node's id.
    Replaced(NodeId),
    /// Most of the group contradicts the node, or the first member that a new node meets does.
    Conflict(NodeId, Conflict),
    /// The data was written with another list of members.
    OtherMembers {
        /// The list in the data.
        saved: BTreeSet<NodeId>,
        /// The list of this start.
        given: BTreeSet<NodeId>,
    },
    /// The log has lost its end, or is older than the ledger beside it.
    ShortLog {
        /// The number of durable records that the ledger has noted.
        noted: u64,
        /// The number of records at this start.
        found: u64,
    },
}

/// Why the link to a peer is closed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Conflict {
    /// The peer knows this node by other data, but may be the one that is wrong.
    OwnDisk,
    /// This node knows the peer by another disk.
    TheirDisk,
    /// The peer has this other list of members.
    Members(BTreeSet<NodeId>),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EmptyDisk(peer) => write!(
                f,
                "its data directory is empty, but {peer} has met this node with data; start it on that \
                 directory, or replace it with a new member; a new group needs empty directories at all nodes"
            ),
            Self::OldCopy(peer) => write!(
                f,
                "its data directory is an old copy, or a copy of it runs elsewhere: {peer} has seen newer \
                 data; start it on the newest directory, or replace it with a new member"
            ),
            Self::Replaced(peer) => {
                write!(f, "another node has replaced it, as {peer} reports; move its data directory away")
            }
            Self::Conflict(peer, Conflict::Members(list)) => {
                write!(f, "{peer} has the members {list:?}; give all nodes the same list")
            }
            Self::Conflict(peer, _) => write!(
                f,
                "its data directory belongs to another group, or was replaced: {peer} knows this node by \
                 other data; start it on its own directory"
            ),
            Self::OtherMembers { saved, given } => {
                write!(f, "expected the members {saved:?}, found {given:?}; start it with the same list")
            }
            Self::ShortLog { noted, found } => write!(
                f,
                "expected at least {noted} records in its log, found {found}: the log is damaged or an old \
                 copy; replace the node with a new member"
            ),
        }
    }
}

impl core::error::Error for Refusal {}
