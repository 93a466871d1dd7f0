//! Steps Raft, and passes its outputs to the parts of the group.
//!
//! Raft is stepped in one place, [`Group::with_raft`]. Inputs that arise while the group handles
//! Raft's outputs are queued. A step at that moment would put its outputs before the remaining ones
//! of the last step.

use bytes::Bytes;
use synod_machine::{Context, Effects, Input, Machine, NodeId, RequestId};
use synod_raft::{self as raft, PeerMessage, RaftNode, Role, Term};

use super::Group;
use super::consensus::RaftRequest;
use crate::Level;
use crate::change::{Envelope, command_of};
use crate::node::effects::{Fx, RaftOutput};
use crate::node::{Event, Job, Refusal, Reply};

impl Group {
    /// Passes an input to Raft.
    pub fn step_raft(&mut self, cx: &Context<'_>, input: Input<RaftNode>, fx: &mut Fx<'_, '_>) {
        if matches!(input, Input::Fire(raft::Timer::Heartbeat)) {
            self.members.review_votes(cx, &mut self.consensus, fx);
        }
        self.detect(cx, &input, fx);
        self.consensus.inputs.push_back(input);
        self.run_raft(cx, fx);
    }

    /// Steps Raft for each queued input. The outputs of a step are handled in order before the next
    /// step, so entries reach the replica in the order in which they were committed.
    pub(super) fn run_raft(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        loop {
            while let Some(output) = self.consensus.next_output() {
                match output {
                    RaftOutput::Event(event) => self.handle_raft_event(cx, event, fx),
                    RaftOutput::Reply(id, reply) => self.handle_raft_reply(cx, id, reply, fx),
                }
            }

            let Group { consensus, shards, .. } = self;
            // Changes of the members are judged only when no queued input can still change the log.
            if consensus.inputs.is_empty() {
                self.members.resume(cx, consensus, shards, &self.detector, fx);
            }
            let Some(mut input) = consensus.inputs.pop_front() else {
                return self.recovery.advance(consensus, fx);
            };

            if let Input::Command { id, command: raft::Command::ProposeBatch(batch) } = &mut input {
                let is_admitted = self.admit_batch(cx, *id, batch, fx);
                if !is_admitted {
                    continue;
                }
            }
            self.with_raft(fx, |raft, fx| raft.step(cx, input, fx));
        }
    }

    /// Takes the proposals that have to wait for a reservation out of a batch, or refuses all of it
    /// if the node is backlogged. Returns whether Raft gets the rest. Otherwise the request `id` is
    /// over.
    fn admit_batch(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        batch: &mut Vec<Bytes>,
        fx: &mut Fx<'_, '_>,
    ) -> bool {
        if self.consensus.is_backlogged(fx) {
            fx.note("proposal to a node that is backlogged", 1);
            self.handle_raft_reply(cx, id, raft::Reply::Refused(raft::Refusal::Overloaded), fx);
            return false;
        }

        let Group { consensus, shards, proposals, reservations, .. } = self;
        let dropped =
            reservations.validate(cx, consensus, shards.status(), &mut proposals.pending, batch, fx);
        proposals.drop_forwarded(consensus, dropped);
        if batch.is_empty() {
            consensus.take_request(id);
            return false;
        }
        true
    }

    /// Makes one step of Raft, whose outputs are queued. Earlier outputs must have been handled.
    pub(super) fn with_raft(
        &mut self,
        fx: &mut Fx<'_, '_>,
        step: impl FnOnce(&mut RaftNode, &mut Effects<'_, RaftNode>),
    ) {
        self.consensus.step(fx, step);
        self.recovery.follow_step(&self.consensus.raft);
    }

    /// Shows the detector an input for Raft, and lets it act if that is due.
    fn detect(&mut self, cx: &Context<'_>, input: &Input<RaftNode>, fx: &mut Fx<'_, '_>) {
        let Group { consensus, detector, .. } = self;
        detector.observe(cx.now, input, &consensus.raft);

        let lacks_leader = consensus.raft.leader().is_none();
        let is_due = match input {
            Input::Fire(raft::Timer::Heartbeat)
            | Input::Receive { message: PeerMessage::Log(raft::Message::Heartbeat { .. }), .. } => {
                detector.is_due(cx.now)
            }
            Input::Fire(raft::Timer::Election) => lacks_leader || detector.is_due(cx.now),
            // During an election, the vote that has just become durable may be the first write to
            // show that the disk is slow.
            Input::Durable(_) => lacks_leader,
            _ => false,
        };
        if !is_due {
            return;
        }

        if let Some(successor) = detector.review(cx, &consensus.raft, fx) {
            fx.note("hand-over", 1);
            consensus.request(RaftRequest::Untracked, raft::Command::Transfer(successor));
        }
        consensus.raft.set_timing(detector.timing());
    }

    fn handle_raft_event(&mut self, cx: &Context<'_>, event: raft::Event, fx: &mut Fx<'_, '_>) {
        let consensus = &mut self.consensus;
        match event {
            raft::Event::Committed(entries) => {
                self.handle_committed(&entries);
                fx.work(Job::Apply { boot: self.consensus.boot, entries });
            }
            raft::Event::Role { role, term, leader } => self.handle_role(cx, role, term, leader, fx),
            raft::Event::Established { index, .. } => {
                consensus.established = Some(index);
                self.leases.promote(cx, consensus, fx);
                self.members.configure(cx, consensus, fx);
            }
            raft::Event::Restored(point) => {
                consensus.skip_to(point.index);
                // In a divided keyspace a snapshot brings the replica further than the entry that
                // it names to Raft (`shards.rs`).
                let is_divided = consensus.level() >= Level::SHARDS;
                let applied = if is_divided { consensus.applied().max(point.index) } else { point.index };
                consensus.set_applied(applied);
                self.release_reads(cx, fx);
            }
            raft::Event::Configured(configuration) => fx.emit(Event::Configured(configuration)),
        }
    }

    fn handle_committed(&mut self, entries: &[raft::Entry]) {
        self.consensus.commit(entries);
        for bytes in entries.iter().filter_map(command_of) {
            self.consensus.raise_level(Envelope::peek_level(bytes).lasting());
            match Envelope::peek_name(bytes) {
                Some((origin, boot, sequence)) if origin == self.consensus.me => {
                    self.check_own_change(boot, sequence);
                    self.recovery.note_committed(boot, sequence);
                }
                Some(name) => self.proposals.forget_forwarded(name),
                None => {}
            }
        }
    }

    /// Follows a change of Raft's role, term or leader. The fields of `consensus` with these names
    /// have the earlier values. Its `leader` is the one that clients are told of, which may differ
    /// from Raft's.
    fn handle_role(
        &mut self,
        cx: &Context<'_>,
        role: Role,
        term: Term,
        raft_leader: Option<NodeId>,
        fx: &mut Fx<'_, '_>,
    ) {
        let consensus = &self.consensus;
        assert!(term >= consensus.term, "expected at least {}, found {term}", consensus.term);
        self.detector.follow_role(cx.now, &consensus.raft, (role, consensus.leader));

        let leader = self.leader_for_clients(cx, role, term, raft_leader, fx);
        let consensus = &mut self.consensus;
        let was_leader = consensus.role == Role::Leader;
        let has_changed = leader != consensus.leader || term != consensus.term;
        consensus.role = role;
        consensus.term = term;
        consensus.leader = leader;
        if was_leader && (role != Role::Leader || has_changed) {
            consensus.established = None;
            self.proposals.step_down();
            self.members.step_down();
            self.reservations = Default::default();
            self.leases.step_down(cx, consensus, fx);
        }
        fx.emit(Event::Role { role, term, leader });

        // Waiting requests are repeated even if the leader is the same, because Raft has refused
        // reads while it suspected that leader.
        if raft_leader.is_some() && leader.is_some() {
            self.send_proposals(cx, None, fx);
            self.consensus.request_read_index(fx);
            self.leases.ask_leader_again(cx, &mut self.consensus, fx);
        }
    }

    /// The leader that clients are told of after Raft has reported this role, term and leader.
    /// `consensus` must still have the earlier ones.
    fn leader_for_clients(
        &self,
        cx: &Context<'_>,
        role: Role,
        term: Term,
        raft_leader: Option<NodeId>,
        fx: &Fx<'_, '_>,
    ) -> Option<NodeId> {
        let consensus = &self.consensus;
        // A follower may suspect its leader before an election timeout has passed. Such a suspicion
        // may be false, and a true one brings a new leader soon. So clients lose their leader only
        // after an election timeout, or with the term.
        let is_early = consensus.raft.leader_silence(cx.now) < fx.config.raft.election_least;
        let is_or_was_leader = role == Role::Leader || consensus.role == Role::Leader;
        let is_only_suspected =
            raft_leader.is_none() && is_early && term == consensus.term && !is_or_was_leader;
        let leader = if is_only_suspected { consensus.leader } else { raft_leader };

        // A member that recovers tells its clients of no leader, unless it leads itself.
        if self.recovery.is_under_way() && leader != Some(consensus.me) {
            return None;
        }
        leader
    }

    fn handle_raft_reply(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        reply: raft::Reply,
        fx: &mut Fx<'_, '_>,
    ) {
        let Group { consensus, proposals, .. } = self;
        match (consensus.take_request(id), reply) {
            (RaftRequest::ReadIndex, raft::Reply::ReadAt(index)) => {
                consensus.reads.confirm(id, index);
                self.release_reads(cx, fx);
                self.consensus.request_read_index(fx);
            }
            (RaftRequest::ReadIndex, _) => {
                consensus.reads.refuse(id);
                self.arm_resend_timer(fx);
            }
            (RaftRequest::Proposals(sequences), raft::Reply::Refused(refusal)) => {
                proposals.take_refusal(sequences, refusal == raft::Refusal::Overloaded, fx);
                self.arm_resend_timer(fx);
            }
            (RaftRequest::Proposals(sequences), _) => proposals.pending.note_may_take_effect(sequences),
            (RaftRequest::Forwarded(names), raft::Reply::Refused(_)) => {
                proposals.drop_forwarded(consensus, names)
            }
            (RaftRequest::Revoke(lease), raft::Reply::Refused(_)) => {
                self.leases.retry_revocation(cx, lease, fx)
            }
            (RaftRequest::Renew(lease), raft::Reply::Refused(_)) => {
                self.leases.retry_renewal(lease);
                self.arm_resend_timer(fx);
            }
            (RaftRequest::Configure, reply) => {
                self.members.is_configuring = false;
                match reply {
                    // The list may have changed meanwhile.
                    raft::Reply::Completed => self.members.configure(cx, consensus, fx),
                    _ => self.arm_resend_timer(fx),
                }
            }
            (RaftRequest::Transfer(id), raft::Reply::Completed) => fx.reply(id, Reply::Completed),
            (RaftRequest::Transfer(id), raft::Reply::Refused(raft::Refusal::NotLeader(_))) => {
                fx.reply(id, Reply::Refused(Refusal::NotLeader));
            }
            (RaftRequest::Transfer(id), _) => fx.reply(id, Reply::Refused(Refusal::BadTarget)),
            (RaftRequest::Forwarded(_) | RaftRequest::Revoke(_) | RaftRequest::Renew(_), _) => {}
            (RaftRequest::Untracked, _) => {}
        }
    }
}
