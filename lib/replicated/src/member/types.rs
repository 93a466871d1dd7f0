//! The types of a member's interface.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;
use synod_protocols::consensus::raft::{self, Configuration, Entry, Index, SnapshotMeta};
use synod_protocols::consensus::replicated::Piece;

/// The id of a disk is its member's number, followed by nine random digits.
pub(crate) const IDS_PER_NUMBER: u64 = 1_000_000_000;

/// The number of the member that a disk belongs to. In the first release the two were the same.
pub(crate) fn number(NodeId(id): NodeId) -> u32 {
    let number = if id < IDS_PER_NUMBER { id } else { id / IDS_PER_NUMBER };
    number.try_into().unwrap_or(u32::MAX)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// The members 1 to this number may found a group.
    pub founders: u32,
    pub election_timeout: Duration,
    pub snapshot_after_bytes: u64,
}

/// What tells a group from all others, and its configuration before the first entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Founding {
    pub origin: u64,
    pub founders: BTreeSet<NodeId>,
}

/// A node's place in its group.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) struct Charter {
    pub founding: Founding,
    /// A committed index at which this node was a member.
    pub joined: Option<Index>,
}

#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) enum Message {
    /// From a node without a group, with the number of founders that it expects; 0 if it founds
    /// none.
    Seeking {
        founders: u32,
    },
    /// From a node with a group. Both are answered with a `View`.
    Hello {
        origin: u64,
        is_joining: bool,
    },
    View(View),
    /// A message within the group of this origin.
    Within(u64, Body),
}

/// What a node knows of its group.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) struct View {
    pub founding: Founding,
    pub commit: Index,
    /// The configuration at that index.
    pub members: Configuration,
    pub leader: Option<NodeId>,
}

#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) enum Body {
    Raft(raft::Message),
    /// A batch of commands, for the leader to propose.
    Forward(Bytes),
    Change(Change, NodeId),
    Digest(Index, u64),
}

/// A request to the leader that concerns one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Change {
    Remove,
    Lead,
}

/// The first two variants are those of `synod_protocols`' `Replicated`, so that its data opens.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) enum Write {
    Raft(raft::Write),
    Piece(Piece),
    Charter(Charter),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Timer {
    Raft(raft::Timer),
    Tick,
}

/// The reply to `Apply` has an output, and all others have none.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Command<C> {
    Apply(C),
    /// Answered when the state includes all that was committed before.
    Read,
    /// Tried for this long, on the member of this number.
    Change(Change, u32, Duration),
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum Job {
    /// Loads the snapshot, which must include the base of the log.
    Load {
        session: u64,
        base: Option<SnapshotMeta>,
        pieces: Vec<Piece>,
    },
    /// Applies entries, and takes a digest after the one with this index.
    Apply(Vec<Entry>, Option<Index>),
    Save(SnapshotMeta),
    Raft(raft::Job),
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum Done<O> {
    Loaded(Result<Option<Saved>, String>),
    Applied {
        index: Index,
        /// The number of each batch of this process, with its outputs.
        outputs: Vec<(u64, Vec<O>)>,
        digest: Option<(Index, u64)>,
    },
    Saved(Result<Saved, String>),
    /// A received snapshot has replaced the state. It has this many batches of this process.
    Received(Saved, u64),
    /// Why a snapshot could not be sent or received.
    TransferFailed(String),
    Raft(raft::Done),
}

/// The snapshot in the file, and its size in bytes.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Saved(pub SnapshotMeta, pub u64);
