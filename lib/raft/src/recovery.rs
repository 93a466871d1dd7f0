//! Recovery of a node that has lost votes and entries: it follows, and has no vote until it has
//! caught up.
//!
//! The program finds out about the loss, and starts the node with
//! [`Options::has_lost_data`](super::Options::has_lost_data). The node then keeps these rules:
//!
//! 1. It says nothing that counts for a majority. It grants no vote, stands for no election,
//!    answers no heartbeat, forwards no read, and acknowledges only entries that it knows to be
//!    committed.
//! 2. It asks the leader for a *barrier*: an empty entry that is appended after this start.
//! 3. It has recovered when the barrier is committed, and is durable in its own log.
//!
//! By rule 1 a majority has the barrier without this node. All that the node acknowledged before
//! its loss lies before the barrier, so it has these entries again. A candidate that got the node's
//! forgotten vote has a log without the barrier, and that majority refuses it. So a second vote in
//! the same term does no harm. Asking a majority for its term would not be enough, since that
//! leaves such a candidate able to win.
//!
//! The log of the node must be one that it really had in this group, however old. Safety rests on
//! the node alone: the leader only has to forget how far the two logs matched.

use alloc::vec::Vec;

use synod_machine::{Context, Mono, NodeId};

use super::{EntryId, Fx, Index, Job, Message, Mode, Payload, Progress, Raft, Term};

/// A message between a recovering node and its leader. It may be lost, repeated and delayed.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RecoveryMessage {
    /// Requests a barrier. It also takes the place of the answer to a heartbeat.
    Request {
        /// The term of the leader.
        term: Term,
        /// A random number that the node has drawn at its start.
        nonce: u64,
    },
    /// The answer to `Request`.
    Barrier {
        /// As in the request.
        nonce: u64,
        /// An entry that the leader appended after it received that nonce.
        entry: EntryId,
    },
}

/// Known bugs of recovery, which tests switch on.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RecoveryFlaw {
    /// The node votes before it has caught up.
    VotesAtOnce,
    /// The node acknowledges every entry, so it helps to commit its own barrier.
    AcknowledgesUncommitted,
}

/// A node's own recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Recovery {
    stage: Stage,
    pub flaw: Option<RecoveryFlaw>,
    /// The message that [`RaftNode`](super::RaftNode) sends at the end of the step.
    pub outgoing: Option<(NodeId, RecoveryMessage)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    /// The node was started without a loss of data.
    #[default]
    Sound,
    Recovering {
        /// The random number of this start, which ties a barrier to it.
        nonce: u64,
        /// The barrier that a leader has named, which may be of an earlier term.
        barrier: Option<EntryId>,
    },
    /// The node has caught up with the barrier at this index.
    Recovered(Index),
}

/// A leader's view of a recovering follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct RecoveringFollower {
    nonce: u64,
    barrier: Index,
    /// When it last answered. This is kept apart from [`Progress::heard`], by which the leader
    /// decides whether it still has a majority.
    heard: Mono,
}

impl Raft {
    /// Marks the node as recovering, before its start. `start_recovery` then draws the nonce.
    pub(super) fn begin_recovery(&mut self) {
        self.recovery.stage = Stage::Recovering { nonce: 0, barrier: None };
    }

    /// Whether this node follows without a vote, because it has lost data and not caught up yet.
    pub fn is_recovering(&self) -> bool {
        matches!(self.recovery.stage, Stage::Recovering { .. })
    }

    /// The index of the barrier, once this node has recovered. A later recovery has a higher one.
    pub fn recovered_at(&self) -> Option<Index> {
        match self.recovery.stage {
            Stage::Recovered(index) => Some(index),
            _ => None,
        }
    }

    pub(super) fn on_recovery_message(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: RecoveryMessage,
        fx: &mut Fx,
    ) {
        let before = self.marks();
        match message {
            RecoveryMessage::Request { term, nonce } if term == self.term => {
                self.on_barrier_request(cx, from, nonce, fx)
            }
            RecoveryMessage::Request { .. } => {}
            RecoveryMessage::Barrier { nonce, entry } => self.on_barrier(from, nonce, entry),
        }
        self.finish_step(cx, before, fx);
    }

    pub(super) fn start_recovery(&mut self, fx: &mut Fx) {
        if let Stage::Recovering { nonce, .. } = &mut self.recovery.stage {
            *nonce = fx.entropy();
        }
    }

    /// The barrier of the present term. One of an earlier term may never be committed.
    fn barrier(&self) -> Option<EntryId> {
        let Stage::Recovering { barrier, .. } = self.recovery.stage else { return None };
        barrier.filter(|entry| entry.term == self.term)
    }

    /// Whether to process a message of the leader. A recovering node takes only appends and
    /// snapshots, and only once it knows its barrier. Until then it answers them with a request for
    /// the barrier, as it answers every heartbeat. The commit index of a heartbeat is not safe to
    /// use: it rests on acknowledgements of entries that this node may have lost.
    pub(super) fn follows(&mut self, leader: NodeId, message: &Message) -> bool {
        let Stage::Recovering { nonce, .. } = self.recovery.stage else { return true };
        match message {
            Message::Append { .. } | Message::Snapshot { .. } if self.barrier().is_some() => return true,
            Message::Append { .. } | Message::Snapshot { .. } | Message::Heartbeat { .. } => {
                self.recovery.outgoing = Some((leader, RecoveryMessage::Request { term: self.term, nonce }));
            }
            _ => {}
        }
        false
    }

    fn on_barrier(&mut self, from: NodeId, answered: u64, entry: EntryId) {
        let is_due = self.leader == Some(from) && entry.term == self.term && self.barrier().is_none();
        if let Stage::Recovering { nonce, barrier } = &mut self.recovery.stage
            && *nonce == answered
            && is_due
        {
            *barrier = Some(entry);
        }
    }

    /// Whether this node refuses every vote.
    pub(super) fn abstains(&self) -> bool {
        self.is_recovering() && self.recovery.flaw != Some(RecoveryFlaw::VotesAtOnce)
    }

    /// The last entry that this node may acknowledge, if the leader has committed up to `commit`.
    pub(super) fn acknowledgeable(&self, matched: Index, commit: Index) -> Index {
        let is_capped =
            self.is_recovering() && self.recovery.flaw != Some(RecoveryFlaw::AcknowledgesUncommitted);
        if is_capped { matched.min(commit) } else { matched }
    }

    pub(super) fn maybe_finish_recovery(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let Some(barrier) = self.barrier() else { return };
        if self.commit.min(self.log.durable()) >= barrier.index {
            self.recovery.stage = Stage::Recovered(barrier.index);
            fx.note("raft.recovered", 1);
            self.arm_election(cx, fx);
        }
    }

    fn on_barrier_request(&mut self, cx: &Context<'_>, from: NodeId, nonce: u64, fx: &mut Fx) {
        let Some(leader) = self.as_leader().filter(|leader| leader.progress.contains_key(&from)) else {
            return;
        };
        // A repeated request gets its earlier barrier. A new nonce means a new start, which needs a
        // new one.
        let known = leader.recovering.get(&from).filter(|follower| follower.nonce == nonce);
        let known = known.map(|follower| follower.barrier);
        if known.is_none() && self.leadership_transfer.is_some() {
            // The leadership is being transferred, and the successor would lack the new entry. The
            // request comes again.
            return;
        }
        self.wake(cx, fx);
        let barrier = match known {
            Some(barrier) => barrier,
            None => self.append_barrier(cx, from, fx),
        };
        if let Some(leader) = self.as_leader_mut() {
            leader.recovering.insert(from, RecoveringFollower { nonce, barrier, heard: cx.now });
        }
        let entry = EntryId { term: self.term, index: barrier };
        self.recovery.outgoing = Some((from, RecoveryMessage::Barrier { nonce, entry }));
        self.hear(from, cx.now);
        if known.is_none() {
            self.broadcast_appends(cx, fx);
        } else {
            self.resume_appends(cx, from, fx);
        }
    }

    /// Appends a barrier, and forgets what the follower has acknowledged and answered.
    fn append_barrier(&mut self, cx: &Context<'_>, follower: NodeId, fx: &mut Fx) -> Index {
        let (barrier, _) = self.append(Vec::from([Payload::Noop]), fx);
        if let Some(progress) = self.progress_mut(follower) {
            if matches!(progress.mode, Mode::Snapshot(_)) {
                fx.work(Job::Release { peer: follower });
            }
            // The time of its last answer stays, and so does the state of its retry timer.
            let Progress { heard, watched, .. } = *progress;
            *progress = Progress { heard, watched, ..Progress::new(barrier, cx.now) };
        }
        barrier
    }

    /// Whether this node leads, and knows that this follower is recovering.
    pub fn is_follower_recovering(&self, follower: NodeId) -> bool {
        self.as_leader().is_some_and(|leader| leader.recovering.contains_key(&follower))
    }

    /// Records an acknowledgement. A follower that acknowledges its barrier has recovered.
    pub(super) fn note_acknowledged(&mut self, follower: NodeId, matched: Index) {
        if let Some(leader) = self.as_leader_mut()
            && leader.recovering.get(&follower).is_some_and(|known| known.barrier <= matched)
        {
            leader.recovering.remove(&follower);
        }
    }

    /// Records that a follower has answered.
    pub(super) fn hear(&mut self, follower: NodeId, now: Mono) {
        let Some(leader) = self.as_leader_mut() else { return };
        let Some(progress) = leader.progress.get_mut(&follower) else { return };
        progress.down = false;
        match leader.recovering.get_mut(&follower) {
            Some(recovering) => recovering.heard = now,
            None => progress.heard = now,
        }
    }

    /// When a follower last answered, with or without a vote.
    pub(super) fn last_heard(&self, follower: NodeId) -> Option<Mono> {
        let leader = self.as_leader()?;
        let recovering = leader.recovering.get(&follower).map(|follower| follower.heard);
        recovering.or(leader.progress.get(&follower).map(|progress| progress.heard))
    }
}
