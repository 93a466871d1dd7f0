//! Connects the group with its [detector](crate::detector).

use std::time::Duration;

use synod_machine::{Context, Input, Mono, NodeId};
use synod_raft::{self as raft, Raft, Role};

use super::{Fx, Group, RaftRequest};
use crate::detector::{Detector, Link, Probe};

impl Group {
    /// What the failure detector has measured of each peer. `now` is the node's own time.
    pub fn links(&self, now: Mono) -> impl Iterator<Item = (NodeId, Link)> {
        self.detector.links(now, &self.raft)
    }

    /// The voter that should lead after this node; `None` if this node does not lead, or has no
    /// link to one.
    pub fn successor(&self, now: Mono) -> Option<NodeId> {
        self.detector.successor(now, &self.raft)
    }

    /// Whether this member is stalled while a majority without it is sound. Its clients are then
    /// better off elsewhere.
    pub fn sheds_clients(&self) -> bool {
        self.detector.sheds_clients()
    }

    pub(crate) fn detector_mut(&mut self) -> &mut Detector {
        &mut self.detector
    }

    /// Notes the beginning of a step. No client could renew a lease while the leader stood still.
    pub(crate) fn begin_step(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        // A leader without followers has no heartbeats. If its lease timer is late, it may have
        // stood still since its last step.
        let is_late = |due: Mono| cx.now.since(due) >= self.config.raft.election_least;
        let overdue =
            self.raft.overdue(cx.now).or(self.lease_timer.is_some_and(is_late).then_some(Duration::MAX));
        let stood_still = self.detector.begin_step(cx.now, overdue.unwrap_or_default());
        if stood_still >= self.config.raft.election_least && self.lessor.leads() {
            self.lessor.postpone(stood_still, cx.now);
            self.arm_lease_timer(cx, fx);
        }
    }

    pub(crate) fn receive_probe(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        probe: Probe,
        fx: &mut Fx<'_, '_>,
    ) {
        self.detector.receive(cx, (from, probe), &self.raft, fx);
    }

    /// Shows the detector an input for Raft, and lets it act if that is due.
    pub(super) fn detect(&mut self, cx: &Context<'_>, input: &Input<Raft>, fx: &mut Fx<'_, '_>) {
        self.detector.observe(cx.now, input, &self.raft);
        let is_due = match input {
            Input::Fire(raft::Timer::Heartbeat)
            | Input::Receive { message: raft::Message::Heartbeat { .. }, .. } => self.detector.is_due(cx.now),
            Input::Fire(raft::Timer::Election) => {
                self.raft.leader().is_none() || self.detector.is_due(cx.now)
            }
            // The vote that has become durable may be the first slow write.
            Input::Durable(_) => self.raft.leader().is_none(),
            _ => false,
        };
        if is_due {
            self.review_detector(cx, fx);
        }
    }

    pub(super) fn review_detector(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if let Some(successor) = self.detector.review(cx, &self.raft, fx) {
            fx.note("hand-over", 1);
            self.request_raft(RaftRequest::Untracked, raft::Command::Transfer(successor));
        }
        self.raft.set_timing(self.detector.timing());
    }

    /// The leader that clients are told of. An early suspicion may be false, and a true one brings
    /// a new leader soon. So they lose theirs only after an election timeout, or with the term.
    pub(super) fn leader_for_clients(
        &self,
        cx: &Context<'_>,
        (role, term, leader): (Role, raft::Term, Option<NodeId>),
    ) -> Option<NodeId> {
        let is_early = self.raft.leader_silence(cx.now) < self.config.raft.election_least;
        let is_suspected = is_early && term == self.term && role != Role::Leader && self.role != Role::Leader;
        let leader = leader.or(self.leader.filter(|_| is_suspected));
        leader.filter(|leader| *leader == self.me || !self.is_recovering())
    }

    /// The time that a forwarded change may need on links and disks that are only slow.
    pub(super) fn forwarding_time(&mut self, cx: &Context<'_>) -> Duration {
        let transit = self.leader.map_or(Duration::ZERO, |leader| cx.credit.transit(leader));
        self.detector.forwarding_time(cx.now, transit)
    }
}
