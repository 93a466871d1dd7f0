//! The types of a member's interface.
//!
//! A user names a member by a small *number*. Raft names it by a `NodeId`, which belongs to the
//! member's disk and contains that number.
//!
//! The first members, the *founders*, begin a group, which a random *origin* tells from all others.
//! A node finds its group with `Seeking`, `Hello` and `View` (`founding.rs`), and stores it in its
//! `Charter`. All other messages stay within one group.
//!
//! A `Job` goes to the replica, which owns the state and answers with a `Done`. Commands enter the
//! log in numbered *batches*. At a *mark*, an empty entry of the leader, each replica takes a
//! digest of its state, so that the members can compare their states.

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
    /// A random number that identifies the group.
    pub origin: u64,
    pub founders: BTreeSet<NodeId>,
}

/// A node's durable record of its group.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) struct Charter {
    pub founding: Founding,
    /// A committed index at which this node was a member; `None` while it is still joining.
    pub joined: Option<Index>,
}

#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) enum Message {
    /// From a node without a group, with the number of founders that it expects; 0 if it founds
    /// none, or objects to a founding.
    Seeking {
        founders: u32,
    },
    /// From a node with a group. `is_joining` asks the leader to add it. A node with a group
    /// answers this and `Seeking` with a `View`.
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

/// A message between the nodes of one group.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) enum Body {
    Raft(raft::Message),
    /// A batch of commands, for the leader to propose.
    Forward(Bytes),
    /// Asks the leader for a change that concerns this node id.
    Change(Change, NodeId),
    /// The digest of the sender's state at the mark with this index (`comparison.rs`).
    Digest(Index, u64),
}

/// A request to the leader that concerns one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Change {
    Remove,
    /// Transfer the leadership to the member.
    Lead,
}

/// The first two variants are those of `Replicated` in `synod_protocols`, so that a log which it
/// has written can be opened.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub(crate) enum Write {
    Raft(raft::Write),
    /// A piece of a snapshot in such a log. This crate reads them, and writes none.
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
    /// A change of the member with this number, which is tried for at most this long.
    Change(Change, u32, Duration),
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum Job {
    /// Loads the snapshot, which must include the base of the log.
    Load {
        /// The session of this process, whose batches get their outputs returned.
        session: u64,
        /// The entry after which the log begins; `None` if Raft has not written one yet.
        base: Option<SnapshotMeta>,
        pieces: Vec<Piece>,
    },
    /// Applies entries, and takes a digest after the one with this index, if one is given.
    Apply(Vec<Entry>, Option<Index>),
    Save(SnapshotMeta),
    Raft(raft::Job),
}

#[derive(Clone, Debug, Hash)]
pub(crate) enum Done<O> {
    /// The snapshot that was loaded, `None` if there is none, or why the state cannot be loaded.
    Loaded(Result<Option<Saved>, String>),
    Applied {
        /// The last entry that the state includes.
        index: Index,
        /// The number of each batch of this process, with its outputs.
        outputs: Vec<(u64, Vec<O>)>,
        /// The index of the mark, and the digest of the state there.
        digest: Option<(Index, u64)>,
    },
    Saved(Result<Saved, String>),
    /// A received snapshot has replaced the state. It includes this many batches of this process.
    Received(Saved, u64),
    /// Why a snapshot could not be sent or received.
    TransferFailed(String),
    Raft(raft::Done),
}

/// The snapshot in the file, and its size in bytes.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Saved(pub SnapshotMeta, pub u64);
