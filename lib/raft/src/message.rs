//! The messages between the nodes of a Raft group.
//!
//! Each message carries the term of its sender. A receiver in an older term enters the newer one
//! first. A request from an older term is answered with [`Message::Outdated`], so that a deposed
//! leader or a late candidate learns of the newer term.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Chunk, Entry, EntryId, Index, SnapshotMeta, Term};

/// A message between the nodes of one group.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Message {
    /// Requests a vote in `term` (paper, figure 2: RequestVote). A pre-vote only checks whether the
    /// vote would be granted (thesis, section 9.6).
    Vote {
        /// The term of the election. A pre-candidate is still in the term before.
        term: Term,
        /// The last entry in the candidate's log.
        last: EntryId,
        /// Whether this is a pre-vote, which changes no state on either side.
        pre: bool,
        /// Whether the leader requested this election, so that voters grant it although the leader
        /// is alive.
        transfer: bool,
    },
    /// The answer to `Vote`.
    Voted {
        /// The voter's own term.
        term: Term,
        /// The term of the election.
        ballot: Term,
        /// As in the request.
        pre: bool,
        /// Whether the vote is granted.
        granted: bool,
    },
    /// Consecutive entries that follow `previous` (paper, figure 2: AppendEntries).
    Append {
        /// The leader's term.
        term: Term,
        /// The entry before them, which the receiver's log must contain.
        previous: EntryId,
        /// The entries from `previous.index + 1` on.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: Index,
    },
    /// The answer to an accepted `Append`: the follower's log matches the leader's up to `matched`,
    /// and is durable up to there.
    Appended {
        /// The follower's term.
        term: Term,
        /// Index of the last matching entry.
        matched: Index,
    },
    /// The answer to an `Append` whose `previous` entry the follower's log does not contain.
    Rejected {
        /// The follower's term.
        term: Term,
        /// The `previous.index` of the append that this answers.
        previous: Index,
        /// Where the two logs may agree: the last entry in the follower's log whose index and term
        /// are not above those of `previous`. This skips a whole conflicting term at once (paper,
        /// end of section 5.3).
        hint: EntryId,
    },
    /// Shows that the leader is alive, and starts a round that reads wait for.
    Heartbeat {
        /// The leader's term.
        term: Term,
        /// The commit index, at most up to the last entry that the receiver is known to have.
        commit: Index,
        /// Number of the round.
        round: u64,
        /// The group is idle and the receiver has all entries. With `Config::quiesce` no more
        /// heartbeats follow until something happens; otherwise the next follows only after
        /// `Config::heartbeat_at_rest`.
        quiesce: bool,
    },
    /// The answer to `Heartbeat`. Its sender had not left `term` when it received the heartbeat.
    Alive {
        /// The follower's term.
        term: Term,
        /// The `round` of the heartbeat.
        round: u64,
    },
    /// A new commit index for a follower that has no append in flight which would carry it. Not
    /// answered.
    Committed {
        /// The leader's term.
        term: Term,
        /// The commit index, at most up to the last entry that the receiver is known to have.
        commit: Index,
    },
    /// A follower requests an index to read at from the leader.
    ReadRequest {
        /// The follower's term.
        term: Term,
        /// Identifies the request. Never used twice, not even after a restart of the follower.
        token: u64,
    },
    /// The answer to `ReadRequest`: a state that includes `index` is current.
    ReadAnswer {
        /// The leader's term.
        term: Term,
        /// As in the request.
        token: u64,
        /// The index to read at.
        index: Index,
    },
    /// A chunk of a snapshot, for a follower that needs entries which the leader no longer has
    /// (paper, section 7).
    Snapshot {
        /// The leader's term.
        term: Term,
        /// The metadata of the snapshot.
        point: SnapshotMeta,
        /// The bytes that the leader's worker has read, which Raft passes on without decoding them.
        chunk: Chunk,
    },
    /// The answer to `Snapshot`.
    SnapshotProgress {
        /// The follower's term.
        term: Term,
        /// Index of the last entry that the snapshot includes.
        index: Index,
        /// The cursor at which the next chunk must begin. `None`: the snapshot is complete and
        /// durable.
        next: Option<Bytes>,
    },
    /// The leader makes its successor start an election at once (thesis, section 3.10).
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// The receiver sent a message of an older term. A learner or a recovering node also sends this
    /// to wake a leader that has stopped its heartbeats (`Config::quiesce`).
    Outdated {
        /// The sender's term.
        term: Term,
    },
}

impl Message {
    /// The term of its sender. A pre-vote names the term after its sender's.
    pub fn term(&self) -> Term {
        match self {
            Message::Vote { term, .. }
            | Message::Voted { term, .. }
            | Message::Append { term, .. }
            | Message::Appended { term, .. }
            | Message::Rejected { term, .. }
            | Message::Heartbeat { term, .. }
            | Message::Alive { term, .. }
            | Message::Committed { term, .. }
            | Message::ReadRequest { term, .. }
            | Message::ReadAnswer { term, .. }
            | Message::Snapshot { term, .. }
            | Message::SnapshotProgress { term, .. }
            | Message::TimeoutNow { term }
            | Message::Outdated { term } => *term,
        }
    }

    /// Whether only the leader of the term sends this kind of message.
    pub fn is_from_leader(&self) -> bool {
        matches!(
            self,
            Message::Append { .. }
                | Message::Heartbeat { .. }
                | Message::Committed { .. }
                | Message::ReadAnswer { .. }
                | Message::Snapshot { .. }
                | Message::TimeoutNow { .. }
        )
    }

    /// The name of its kind in traces and counters.
    pub fn name(&self) -> &'static str {
        match self {
            Message::Vote { pre: true, .. } => "pre-vote",
            Message::Vote { .. } => "vote",
            Message::Voted { pre: true, .. } => "pre-voted",
            Message::Voted { .. } => "voted",
            Message::Append { .. } => "append",
            Message::Appended { .. } => "appended",
            Message::Rejected { .. } => "rejected",
            Message::Heartbeat { .. } => "heartbeat",
            Message::Alive { .. } => "alive",
            Message::Committed { .. } => "committed",
            Message::ReadRequest { .. } => "read request",
            Message::ReadAnswer { .. } => "read answer",
            Message::Snapshot { .. } => "snapshot",
            Message::SnapshotProgress { .. } => "snapshot progress",
            Message::TimeoutNow { .. } => "timeout now",
            Message::Outdated { .. } => "outdated",
        }
    }
}
