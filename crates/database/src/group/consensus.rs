//! Runs the group's Raft.
//!
//! Raft is stepped in one place, [`Group::with_raft`]. Inputs that arise while the group handles
//! Raft's outputs are queued. A step at that moment would put its outputs before the remaining ones
//! of the last step.

use synod_machine::{Context, Effects, Input, Machine, RequestId};
use synod_raft::{self as raft, Raft, Role};

use super::scope::{RaftOutput, RaftScope};
use super::{Fx, Group, RaftRequest};
use crate::{Event, Job, Level, Refusal, Reply};

impl Group {
    /// Passes an input to Raft.
    pub fn step_raft(&mut self, cx: &Context<'_>, input: Input<Raft>, fx: &mut Fx<'_, '_>) {
        if matches!(input, Input::Fire(raft::Timer::Heartbeat)) {
            self.review_votes(cx, fx);
        }
        self.detect(cx, &input, fx);
        self.raft_inputs.push_back(input);
        self.run_raft(cx, fx);
    }

    /// Steps Raft for each queued input. The outputs of a step are handled in order before the next
    /// step, so entries reach the replica in the order in which they were committed.
    pub(super) fn run_raft(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        loop {
            while let Some(output) = self.raft_outputs.pop_front() {
                match output {
                    RaftOutput::Event(event) => self.handle_raft_event(cx, event, fx),
                    RaftOutput::Reply(id, reply) => self.handle_raft_reply(cx, id, reply, fx),
                }
            }
            if self.raft_inputs.is_empty() {
                self.resume_member_changes(cx, fx);
            }
            let Some(mut input) = self.raft_inputs.pop_front() else { return self.advance_recovery(fx) };
            if let Input::Command { id, command: raft::Command::ProposeBatch(batch) } = &mut input {
                if self.is_backlogged(fx) {
                    fx.note("proposal to a node that is backlogged", 1);
                    self.handle_raft_reply(cx, *id, raft::Reply::Refused(raft::Refusal::Overloaded), fx);
                    continue;
                }
                self.validate(cx, batch, fx);
                if batch.is_empty() {
                    self.raft_requests.remove(id);
                    continue;
                }
            }
            self.with_raft(fx, |raft, fx| raft.step(cx, input, fx));
        }
    }

    /// Makes one step of Raft, whose outputs are queued. Earlier outputs must have been handled.
    pub(super) fn with_raft(
        &mut self,
        fx: &mut Fx<'_, '_>,
        step: impl FnOnce(&mut Raft, &mut Effects<'_, Raft>),
    ) {
        let Group { group, raft, raft_outputs, .. } = self;
        let mut scope = RaftScope { group: *group, outputs: raft_outputs, log: &mut *fx.log, write_bytes: 0 };
        fx.effects.scope(&mut scope, |fx| step(raft, fx));
        self.check_leader();
        self.send_recovery_message(fx);
    }

    /// Queues a command for Raft.
    pub(super) fn request_raft(&mut self, request: RaftRequest, command: raft::Command) {
        let id = RequestId(self.next_raft_request);
        self.next_raft_request += 1;
        self.raft_requests.insert(id, request);
        self.raft_inputs.push_back(Input::Command { id, command });
    }

    fn handle_raft_event(&mut self, cx: &Context<'_>, event: raft::Event, fx: &mut Fx<'_, '_>) {
        let (group, boot) = (self.group, self.boot);
        match event {
            raft::Event::Committed(entries) => {
                self.handle_committed(&entries);
                fx.work(Job::Apply { group, boot, entries });
            }
            raft::Event::Role { role, term, leader } => {
                assert!(term >= self.term, "expected at least {}, found {term}", self.term);
                self.detector.follow_role(cx.now, &self.raft, (role, self.leader));
                // It may be the same leader: Raft has refused reads while it suspected that one.
                let has_leader = leader.is_some();
                let leader = self.leader_for_clients(cx, (role, term, leader));
                let led = self.role == Role::Leader;
                let changed = (leader, term) != (self.leader, self.term);
                (self.role, self.term, self.leader) = (role, term, leader);
                if led && (role != Role::Leader || changed) {
                    self.established = None;
                    self.forwarded.clear();
                    self.inquiries.clear();
                    self.reservations = Default::default();
                    if !self.config.flaws.lessor_outlives_leadership {
                        self.lessor.demote();
                    }
                    self.answer_awaiting_lease_entry(cx, fx);
                    self.arm_lease_timer(cx, fx);
                }
                fx.emit(Event::Role { group, role, term, leader });
                if has_leader && leader.is_some() {
                    self.send_proposals(cx, None, fx);
                    self.request_read_index(fx);
                    self.ask_leader_again(cx, fx);
                }
            }
            raft::Event::Established { index, .. } => {
                self.established = Some(index);
                self.promote_lessor(cx, fx);
                self.configure(cx, fx);
            }
            raft::Event::Restored(point) => {
                self.committed = point.index;
                // A snapshot of a divided keyspace brings the replica further.
                self.set_applied(if self.level >= Level::SHARDS {
                    self.applied.max(point.index)
                } else {
                    point.index
                });
                self.release_reads(cx, fx);
            }
            raft::Event::Configured(configuration) => fx.emit(Event::Configured { group, configuration }),
        }
    }

    fn handle_raft_reply(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        reply: raft::Reply,
        fx: &mut Fx<'_, '_>,
    ) {
        let request = self.raft_requests.remove(&id);
        let request = request
            .unwrap_or_else(|| panic!("expected a reply to an open request, found {reply:?} to {id:?}"));
        match (request, reply) {
            (RaftRequest::ReadIndex, raft::Reply::ReadAt(index)) => {
                self.reads.confirm(id, index);
                self.release_reads(cx, fx);
                self.request_read_index(fx);
            }
            (RaftRequest::ReadIndex, _) => {
                self.reads.refuse(id);
                self.arm_resend_timer(fx);
            }
            (RaftRequest::Proposals(sequences), raft::Reply::Refused(refusal)) => {
                let overloaded = refusal == raft::Refusal::Overloaded;
                for sequence in sequences {
                    if self.proposals.refused(sequence, overloaded) {
                        fx.reply(RequestId(sequence), Reply::Refused(Refusal::Overloaded));
                    }
                }
                self.arm_resend_timer(fx);
            }
            (RaftRequest::Proposals(sequences), _) => self.proposals.mark_sent(sequences),
            (RaftRequest::Forwarded(names), raft::Reply::Refused(_)) => {
                for name @ (origin, boot, sequence) in names {
                    self.forwarded.remove(&name);
                    // It has waited for a reservation, and no other node would send it again.
                    if (origin, boot) == (self.me, self.boot) {
                        self.proposals.refused(sequence, false);
                    }
                }
            }
            (RaftRequest::Revoke(lease), raft::Reply::Refused(_)) => {
                self.lessor.retry_revoke(&[lease], cx.now + self.config.resend_after);
                self.arm_lease_timer(cx, fx);
            }
            (RaftRequest::Renew(lease), raft::Reply::Refused(_)) => {
                // The requests that wait for it are repeated, and propose it again.
                self.lessor.propose_checkpoint(lease);
                self.arm_resend_timer(fx);
            }
            (RaftRequest::Configure, reply) => {
                self.is_configuring = false;
                match reply {
                    // The list may have changed meanwhile.
                    raft::Reply::Completed => self.configure(cx, fx),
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

    /// Wakes a quiescent Raft, because something waits for the leader. A quiescent group would not
    /// notice that the leader is gone.
    pub(super) fn wake_raft(&mut self) {
        if self.raft.is_quiescent() {
            self.request_raft(RaftRequest::Untracked, raft::Command::Wake);
        }
    }
}
