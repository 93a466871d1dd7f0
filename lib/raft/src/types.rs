//! The types of a Raft node's interface: log entries, commands, replies, events, writes and jobs.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use synod_machine::NodeId;

#[allow(deprecated)]
pub use crate::released::{Place, SnapshotPoint};

/// Number of a term, in which at most one node leads.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term(pub u64);

/// Position of an entry in the log. The first entry has 1; 0 is the position before it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Index(pub u64);

/// One entry of the replicated log.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The term of the leader that created it.
    pub term: Term,
    /// Its position in the log.
    pub index: Index,
    /// The content.
    pub payload: Payload,
}

/// The content of an entry.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Payload {
    /// The first entry of a new leader. Committing it commits all entries before it (paper,
    /// sections 5.4.2 and 8).
    Noop,
    /// A command for the state machine.
    Command(Bytes),
    /// A new configuration. Each node uses it as soon as it is in its log (paper, section 6).
    Configuration(Configuration),
}

/// Index and term of a log entry. By the Log Matching property they identify the entry and all
/// entries before it. Ordered as elections compare logs: by term, then by index (paper, section
/// 5.4.1).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    /// Term of the entry.
    pub term: Term,
    /// Index of the entry.
    pub index: Index,
}

/// The members of the group. While `outgoing` is not empty, decisions need a majority of both sets
/// of voters (joint consensus).
#[derive(Clone, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Configuration {
    /// The voters; during a joint phase the new ones.
    pub voters: BTreeSet<NodeId>,
    /// The old voters, during a joint phase only.
    pub outgoing: BTreeSet<NodeId>,
    /// Members that receive the log but do not vote.
    pub learners: BTreeSet<NodeId>,
}

/// The metadata of a snapshot: the last entry that it includes, and the configuration.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SnapshotMeta {
    /// The last entry it includes.
    pub index: Index,
    /// The term of the entry at `index`, against which the next append is checked.
    pub term: Term,
    /// The configuration as of that entry.
    pub configuration: Configuration,
}

/// A part of a snapshot. A cursor is a position in the snapshot, in a format of the worker that
/// reads it. It is empty at the beginning.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Chunk {
    /// The cursor of this chunk.
    pub cursor: Bytes,
    /// The cursor of the next chunk; `None` if this is the last.
    pub next: Option<Bytes>,
    /// The bytes, which Raft does not interpret.
    pub data: Bytes,
}

/// A request to this node.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Command {
    /// Append a command to the log. Only a leader accepts it.
    Propose(Bytes),
    /// Append several commands together. All or none are accepted.
    ProposeBatch(Vec<Bytes>),
    /// Append only if this node leads in exactly this term. This serves decisions that depend on
    /// being the leader, such as ending a lease.
    ProposeInTerm(Term, Bytes),
    /// Request an index to read at: a state that includes it is current (thesis, section 6.4). A
    /// follower forwards the request to the leader.
    ReadIndex,
    /// Wake an idle group, which has stopped its timers. This serves requests that this node does
    /// not see, such as a proposal that was sent to the leader directly: only an awake group
    /// notices that its leader is gone.
    Wake,
    /// Transfer leadership to this voter.
    Transfer(NodeId),
    /// Change the members. The leader enters and leaves the joint phase by itself.
    Configure {
        /// The new voters; not empty.
        voters: BTreeSet<NodeId>,
        /// The new learners; none of them is a voter.
        learners: BTreeSet<NodeId>,
    },
    /// The state machine durably includes everything up to this index, so the log may be cut there.
    /// Some entries are kept for followers that lag, see [`Config`](super::Config).
    Compact(SnapshotMeta),
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The command is in the leader's log. It may still be lost if the leader fails.
    Proposed {
        /// The leader's term.
        term: Term,
        /// Index of the new entry.
        index: Index,
    },
    /// As `Proposed`, for a batch with the entries `first` to `last`.
    ProposedBatch {
        /// The leader's term.
        term: Term,
        /// Index of the first entry.
        first: Index,
        /// Index of the last entry.
        last: Index,
    },
    /// A state that includes this index is current.
    ReadAt(Index),
    /// The transfer, configuration change, compaction or waking is done.
    Completed,
    /// The command was refused.
    Refused(Refusal),
}

/// Why a command was refused. Except for `Unknown`, it had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// This node does not lead; names the leader if known.
    NotLeader(Option<NodeId>),
    /// Too many requests are waiting. Try again later.
    Overloaded,
    /// A transfer or configuration change is in progress.
    Busy,
    /// The command itself is invalid: the target of a transfer is not another voter, there are no
    /// voters, there are too many members, a learner to be promoted lags too far, a command is too
    /// long, or a compaction is beyond the commit index.
    Invalid,
    /// Leadership was lost, or no majority answered, before the outcome was known.
    Unknown,
}

/// The role of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Role {
    /// Follows a leader or waits for one.
    #[default]
    Follower,
    /// Checks whether it could win an election, without entering a new term (thesis, section 9.6).
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// Orders the log.
    Leader,
}

/// A report to the program that embeds the node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// Newly committed entries, in order. Each entry is reported once per run of the node.
    Committed(Vec<Entry>),
    /// The role, the term or the known leader changed.
    Role {
        /// This node's role.
        role: Role,
        /// This node's term.
        term: Term,
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The first own entry of this leader is committed: now it knows everything that is committed.
    Established {
        /// The leader's term.
        term: Term,
        /// Index of that entry.
        index: Index,
    },
    /// The state machine was replaced by a snapshot. The next committed entries follow it.
    Restored(SnapshotMeta),
    /// The configuration changed.
    Configured(Configuration),
}

/// A change of the state that must survive a crash.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Write {
    /// Term and vote. The newest write counts.
    Vote {
        /// The term this node is in.
        term: Term,
        /// The candidate that got its vote in this term.
        vote: Option<NodeId>,
    },
    /// New entries. They replace everything from the index of the first one on. Never empty.
    Append(Vec<Entry>),
    /// The log begins after this snapshot. Earlier entries are void, later ones stay. Written
    /// before older writes are forgotten.
    Base(SnapshotMeta),
    /// As `Base`, but every entry written before is void, even a later one: the log conflicted with
    /// the snapshot that replaced it.
    Reset(SnapshotMeta),
}

/// Work for the owner of the state machine.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Job {
    /// Read a chunk of a snapshot for `peer`. An empty cursor begins a new snapshot of the current
    /// state.
    Read {
        /// The receiver. Each peer has at most one snapshot at a time.
        peer: NodeId,
        /// The snapshot that is being read. `None` for a new one, which must include at least what
        /// this node has reported as committed and had applied when the job is done.
        point: Option<SnapshotMeta>,
        /// The cursor at which to begin.
        cursor: Bytes,
    },
    /// Release the snapshot for this peer, which has received it or does not need it any more.
    Release {
        /// The receiver.
        peer: NodeId,
    },
    /// Store a received chunk. After the last one, replace the state durably.
    Install {
        /// The leader that sent it.
        from: NodeId,
        /// The metadata of the snapshot. A chunk with an empty cursor begins a new installation.
        point: SnapshotMeta,
        /// What the leader's worker has read. This node's worker must check it before storing it.
        chunk: Chunk,
    },
}

/// The result of a [`Job`].
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Done {
    /// A chunk of a snapshot.
    Read {
        /// The receiver.
        peer: NodeId,
        /// The metadata of the snapshot.
        point: SnapshotMeta,
        /// The bytes from the requested cursor on, with the cursor of the next chunk.
        chunk: Chunk,
    },
    /// The chunk could not be read, because the snapshot is gone. Begin with a new one.
    Unreadable {
        /// The receiver.
        peer: NodeId,
    },
    /// The chunk is stored. If `next` is `None` the snapshot is complete and durable, and has
    /// replaced the state machine.
    Installed {
        /// As in the [`Job::Install`] that this answers.
        point: SnapshotMeta,
        /// The cursor of the next chunk.
        next: Option<Bytes>,
    },
    /// The chunk is unusable: a gap or a bad checksum. Begin again with an empty cursor.
    Uninstallable {
        /// As in the [`Job::Install`] that this answers.
        point: SnapshotMeta,
    },
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// A follower has had no message from a leader for too long, or a candidate has not won.
    Election,
    /// A leader sends heartbeats.
    Heartbeat,
    /// A leader checks whether a majority still answers.
    CheckQuorum,
    /// A transfer of leadership took too long.
    Transfer,
    /// An append or a chunk sent to this peer may be lost. With a leader's own id, it means that
    /// the entries which are held back for learners have waited long enough.
    Retry(NodeId),
    /// The leader has not answered a forwarded read. At a leader, it means that a round of
    /// heartbeats for reads is due or late.
    Read,
}

impl SnapshotMeta {
    /// Index and term of the last entry that the snapshot includes.
    pub fn last_included(&self) -> EntryId {
        EntryId { term: self.term, index: self.index }
    }
}

impl Entry {
    /// Its index and term.
    pub fn id(&self) -> EntryId {
        EntryId { term: self.term, index: self.index }
    }

    /// Its size for all limits in bytes: the payload, and a fixed share for the rest.
    pub fn bytes(&self) -> usize {
        const FRAME_BYTES: usize = 24;
        const MEMBER_BYTES: usize = 9;
        let payload = match &self.payload {
            Payload::Noop => 0,
            Payload::Command(bytes) => bytes.len(),
            Payload::Configuration(Configuration { voters, outgoing, learners }) => {
                (voters.len() + outgoing.len() + learners.len()).saturating_mul(MEMBER_BYTES)
            }
        };
        FRAME_BYTES + payload
    }
}

impl Term {
    /// The next term; `None` after the highest.
    pub(super) fn next(self) -> Option<Term> {
        self.0.checked_add(1).map(Term)
    }
}

impl Index {
    /// The next index.
    pub fn next(self) -> Index {
        Index(self.0.saturating_add(1))
    }

    /// The previous index; 0 stays 0.
    pub fn previous(self) -> Index {
        Index(self.0.saturating_sub(1))
    }
}

impl core::fmt::Display for Term {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "term {}", self.0)
    }
}

impl core::fmt::Display for Index {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "index {}", self.0)
    }
}

impl Configuration {
    /// A configuration with these voters and no learners.
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Self {
        Configuration { voters: voters.into_iter().collect(), ..Configuration::default() }
    }

    /// All members that receive the log; some may occur twice.
    pub fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters.iter().chain(&self.outgoing).chain(&self.learners).copied()
    }

    /// Whether this node is a voter, new or old.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.outgoing.contains(&node)
    }

    /// Whether this is a joint configuration, in which two majorities decide.
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }
}
