//! The leader: heartbeats, check-quorum, and the state that it keeps beside its log.
//!
//! A *round* is a numbered heartbeat to the followers. It is *confirmed* when a majority has
//! answered it, which proves that this node still led when it sent the round. Reads and leases rest
//! on that (`read.rs`). *Check-quorum* makes a leader step down if no majority answers it.
//!
//! The group is *at rest* if all is committed everywhere, and nothing was appended since the last
//! heartbeat. Depending on its options, the leader then sends slower heartbeats, or *quiesces*: it
//! sends none at all (`quiescence.rs`).
//!
//! With a failure detector (`Raft::adaptive`), the leader also notes when its heartbeat timer is
//! due (`arm_with_due_time`). If that timer is `overdue` by more than half of `election_least`,
//! this node itself has stood still, so check-quorum does not count the silence of the followers
//! against them.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::{Context, Mono, NodeId, RequestId};

use super::learner_delay::DelayedEntries;
use super::read::PendingRead;
use super::read_rounds::ReadRounds;
use super::recovery::RecoveringFollower;
use super::{Event, Fx, Index, Job, Message, Mode, Payload, Progress, Raft, Refusal, State, Timer};

/// The most unconfirmed rounds whose sending times are kept, for the lease. If a majority is
/// silent, the oldest are dropped, because they are of no use.
const OPEN_ROUNDS_MAX: usize = 64;

/// The state that only a leader has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Leader {
    /// All other members, and removed ones until their removal is committed.
    pub progress: BTreeMap<NodeId, Progress>,
    /// Index of its first own entry.
    pub first: Index,
    /// Whether that entry is committed.
    pub established: bool,
    /// Bytes of its uncommitted entries.
    pub uncommitted_bytes: usize,
    /// The newest round of heartbeats.
    pub round: u64,
    /// Rounds that no majority has answered yet, the oldest first.
    pub open_rounds: VecDeque<OpenRound>,
    /// The newest round that a majority has answered.
    pub confirmed_round: u64,
    /// When that round was sent, which is when the lease began. `None` before the first such round.
    pub confirmed_sent: Option<Mono>,
    /// Whether the lease is void for the rest of the term. A successor was sent `TimeoutNow`, so
    /// the others may vote for it despite the lease.
    pub lease_void: bool,
    /// Reads that wait for a round.
    pub reads: VecDeque<PendingRead>,
    pub read_rounds: ReadRounds,
    pub delayed: DelayedEntries,
    /// The request for the configuration change in progress.
    pub change: Option<RequestId>,
    /// The last index at the last heartbeat, to see whether the log has grown since.
    pub last_at_heartbeat: Index,
    /// How long to wait for followers whose answers take longer than [`Config::retry`].
    ///
    /// [`Config::retry`]: super::Config::retry
    pub patience: BTreeMap<NodeId, Duration>,
    /// The last entry of the append with which each follower is being probed. It is kept only with
    /// a failure detector, where a retry sends the append after it instead of repeating it.
    pub probes: BTreeMap<NodeId, Index>,
    /// The followers that have asked for a barrier, until they acknowledge it.
    pub recovering: BTreeMap<NodeId, RecoveringFollower>,
}

/// A round of heartbeats that waits for a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct OpenRound {
    round: u64,
    sent: Mono,
}

impl Raft {
    pub(super) fn become_leader(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        assert!(self.vote == Some(self.me), "expected a leader's own vote, found {:?}", self.vote);
        let next = self.log.last().index.next();
        self.state = State::Leader(alloc::boxed::Box::new(Leader {
            progress: BTreeMap::new(),
            first: next,
            established: false,
            uncommitted_bytes: 0,
            round: 0,
            open_rounds: VecDeque::new(),
            confirmed_round: 0,
            confirmed_sent: None,
            lease_void: false,
            reads: VecDeque::new(),
            read_rounds: ReadRounds::default(),
            delayed: DelayedEntries::default(),
            change: None,
            last_at_heartbeat: Index(0),
            patience: BTreeMap::new(),
            probes: BTreeMap::new(),
            recovering: BTreeMap::new(),
        }));
        self.leader = Some(self.me);
        self.installing = None;
        self.quiescent = false;
        self.finish_transfer(self.me, fx);
        fx.note("raft.leader", 1);
        self.emit_role(fx);
        fx.disarm(Timer::Election);
        self.reconcile_progress(cx, next);
        self.append(Vec::from([Payload::Noop]), fx);
        self.arm_leader_timers(fx);
        self.broadcast_appends(cx, fx);
        self.serve_forwarded_reads(cx, fx);
        // Only a flaw can commit here. Otherwise even a single voter waits until its entry is
        // durable.
        self.maybe_commit(cx, fx);
    }

    /// Ends leadership: stops its timers and answers the requests that wait for it.
    pub(super) fn release_leader_state(&mut self, deposed: Leader, fx: &mut Fx) {
        fx.disarm(Timer::Heartbeat);
        fx.disarm(Timer::CheckQuorum);
        for (peer, progress) in &deposed.progress {
            if progress.is_retry_armed() {
                fx.disarm(Timer::Retry(*peer));
            }
            if matches!(progress.mode, Mode::Snapshot(_)) {
                fx.work(Job::Release { peer: *peer });
            }
        }
        for waiting in deposed.reads {
            waiting.refuse(Refusal::Unknown, fx);
        }
        if let Some(id) = deposed.change {
            Self::refuse(id, Refusal::Unknown, fx);
        }
    }

    /// Becomes a follower in the same term.
    pub(super) fn step_down(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        fx.note("raft.step_down", 1);
        self.become_follower(cx, self.term, None, fx);
    }

    pub(super) fn arm_leader_timers(&mut self, fx: &mut Fx) {
        self.set_due(None);
        self.set_at_rest(false);
        let Some(leader) = self.as_leader() else { return };
        // A leader without followers sends no heartbeats.
        if leader.progress.is_empty() {
            fx.disarm(Timer::Heartbeat);
            fx.disarm(Timer::CheckQuorum);
            return;
        }
        let heartbeat = self.config.heartbeat;
        fx.arm(Timer::Heartbeat, heartbeat..=heartbeat);
        if self.config.check_quorum {
            let period = self.config.election_least;
            fx.arm(Timer::CheckQuorum, period..=period);
        }
    }

    pub(super) fn on_heartbeat_timer(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        // How long this node itself has stood still. It is measured only with a failure detector.
        let late = self.overdue(cx.now).unwrap_or_default();
        self.set_due(None);
        let last = self.log.last().index;
        let settled = self.is_settled();
        let Some(leader) = self.as_leader_mut() else { return };
        let at_rest = settled && leader.last_at_heartbeat == last;
        leader.last_at_heartbeat = last;
        if at_rest && self.config.quiesce {
            self.quiesce_leader(fx);
            return;
        }

        let heartbeat = match self.config.heartbeat_at_rest {
            Some(slower) if at_rest => slower,
            _ => self.config.heartbeat,
        };
        self.arm_with_due_time(cx, Timer::Heartbeat, heartbeat, fx);
        self.set_at_rest(heartbeat > self.config.heartbeat);
        let period = self.config.election_least;
        if self.config.check_quorum && late > period / 2 {
            // This node has stood still, so its followers had nothing to answer. The check of the
            // quorum may be overdue too, and would no longer see that. So its period begins again.
            fx.arm(Timer::CheckQuorum, period..=period);
        }
        self.start_round(cx, fx);
        // Send the entries for which the transport had no room.
        self.broadcast_appends(cx, fx);
    }

    /// Starts a round of heartbeats to all followers. An answer proves that its sender had not left
    /// this term.
    pub(super) fn start_round(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        self.start_round_among(cx, |_| true, fx);
    }

    /// Starts a round of heartbeats to the followers that `is_asked` accepts.
    pub(super) fn start_round_among(
        &mut self,
        cx: &Context<'_>,
        is_asked: impl Fn(NodeId) -> bool,
        fx: &mut Fx,
    ) {
        let Raft { term, commit, .. } = *self;
        // Here the flag tells the followers' failure detectors that heartbeats have become slower.
        let quiesce = self.adaptive.as_ref().is_some_and(|adaptive| adaptive.is_at_rest);
        let Some(leader) = self.as_leader_mut() else { return };
        leader.round += 1;
        let round = leader.round;
        if leader.open_rounds.len() == OPEN_ROUNDS_MAX {
            leader.open_rounds.pop_front();
        }
        leader.open_rounds.push_back(OpenRound { round, sent: cx.now });

        let mut heartbeats = Vec::new();
        for (peer, progress) in leader.progress.iter_mut().filter(|(peer, _)| is_asked(**peer)) {
            // Beyond `matched`, the follower's entries may differ from the committed ones.
            let commit = commit.min(progress.matched);
            progress.note_commit_sent(commit);
            heartbeats.push((*peer, Message::Heartbeat { term, commit, round, quiesce }));
        }
        for (peer, message) in heartbeats {
            self.send(peer, message, fx);
        }
        self.confirm_rounds(cx, fx);
    }

    pub(super) fn on_alive(&mut self, cx: &Context<'_>, from: NodeId, round: u64, fx: &mut Fx) {
        let Some(leader) = self.as_leader_mut() else { return };
        if round > leader.round {
            return;
        }
        let Some(progress) = leader.progress.get_mut(&from) else { return };
        progress.round = progress.round.max(round);
        self.hear(from, cx.now);
        self.resume_appends(cx, from, fx);
        self.confirm_rounds(cx, fx);
    }

    /// Continues to send entries to a follower that has shown that it is alive. If its retry timer
    /// is armed, that timer does so instead.
    pub(super) fn resume_appends(&mut self, cx: &Context<'_>, follower: NodeId, fx: &mut Fx) {
        let Some(progress) = self.progress_mut(follower) else { return };
        if progress.is_retry_armed() {
            return;
        }
        if progress.is_idle() {
            self.send_appends(cx, follower, fx);
        } else {
            // The retries ended because the follower was silent for too long. Begin again.
            self.retry(cx, follower, fx);
        }
    }

    /// Finds the newest round that a majority has answered, this node included, and serves the
    /// reads that waited for it.
    pub(super) fn confirm_rounds(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let me = self.me;
        let State::Leader(leader) = &self.state else { return };
        let answered = self.voters().reached(|node| match leader.progress.get(&node) {
            _ if node == me => leader.round,
            Some(progress) => progress.round,
            None => 0,
        });
        let Some(leader) = self.as_leader_mut() else { return };
        if let Some(round) = answered
            && round > leader.confirmed_round
        {
            while let Some(open) = leader.open_rounds.pop_front_if(|open| open.round <= round) {
                leader.confirmed_sent = Some(open.sent);
            }
            leader.confirmed_round = round;
            if self.leads_large_group() {
                // In a large group, the next round for reads may go only to these voters.
                self.note_quickest(round);
            }
        }
        self.serve_reads(cx, fx);
    }

    pub(super) fn on_check_quorum_timer(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let period = self.config.election_least;
        let State::Leader(leader) = &self.state else { return };
        let has_answered =
            |node| leader.progress.get(&node).is_some_and(|progress| cx.now.since(progress.heard) < period);
        let in_touch = self.voters().decided_by(|node| node == self.me || has_answered(node));
        // A long overdue heartbeat shows that this node has stood still, so its followers had
        // nothing to answer.
        if in_touch || self.overdue(cx.now).is_some_and(|late| late > period / 2) {
            fx.arm(Timer::CheckQuorum, period..=period);
        } else {
            fx.note("raft.quorum_lost", 1);
            self.step_down(cx, fx);
        }
    }

    /// A leader's connection to a follower broke or came back.
    pub(super) fn on_follower_link(&mut self, cx: &Context<'_>, peer: NodeId, up: bool, fx: &mut Fx) {
        let first = self.log.first();
        let Some(progress) = self.progress_mut(peer) else { return };
        progress.down = !up;
        if progress.mode_is_stream() {
            // The messages in flight are lost with the connection.
            progress.probe_in(first);
        }
        if let Some(leader) = self.as_leader_mut() {
            leader.patience.remove(&peer);
        }
        if up {
            self.wake(cx, fx);
            self.resend(cx, peer, fx);
            if self.adaptive.is_some() {
                // The follower's failure detector may be about to suspect this leader.
                self.start_round_among(cx, |follower| follower == peer, fx);
            }
        }
    }

    /// Adds the new members of the current configuration to `progress`; they are first probed at
    /// `next`. Removed members stay until the configuration without them is committed.
    pub(super) fn reconcile_progress(&mut self, cx: &Context<'_>, next: Index) {
        let State::Leader(leader) = &mut self.state else { return };
        for member in self.log.configuration().members().filter(|node| *node != self.me) {
            leader.progress.entry(member).or_insert_with(|| {
                let down = self.down.contains(&member);
                Progress { down, ..Progress::new(next, cx.now) }
            });
        }
    }

    /// Reports once that this leader's first own entry is committed.
    pub(super) fn establish(&mut self, fx: &mut Fx) {
        if let State::Leader(leader) = &mut self.state
            && !leader.established
            && leader.first <= self.commit
        {
            leader.established = true;
            fx.emit(Event::Established { term: self.term, index: leader.first });
        }
    }
}
