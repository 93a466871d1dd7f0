//! Changes of the group's members by joint consensus (paper, section 6).
//!
//! To change the voters, the leader appends a joint configuration, under which decisions need a
//! majority of the old and one of the new voters. Once that is committed it appends the new
//! configuration. A change of learners alone needs one entry. Each node uses a configuration as
//! soon as it is in its log. A leader begins a change only if no other is in progress and an entry
//! of its own term is committed. Without the second condition the thesis's single-server changes
//! were unsafe (raft-dev mailing list, July 2015), and joint changes follow the same rule here.
//!
//! A leader that is not in the new configuration leads until that is committed, without counting
//! itself in its majorities. Then it sends `TimeoutNow` to the voter with the longest log, and
//! steps down. Removed members are sent the commit index once. If one misses that message, it
//! requests votes in vain, because the others refuse them while they have a leader.
//!
//! A voter may be added directly. To keep the group available, add it as a learner first: its
//! promotion is refused while it lags.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use synod_machine::{Context, NodeId, RequestId};

use super::{Configuration, Fx, Job, Message, Mode, Payload, Raft, Refusal, Reply, State, Timer};

impl Raft {
    pub(super) fn configure(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        voters: BTreeSet<NodeId>,
        learners: BTreeSet<NodeId>,
        fx: &mut Fx,
    ) {
        if let Err(refusal) = self.may_configure(&voters, &learners) {
            Self::refuse(id, refusal, fx);
            return;
        }
        let present = self.log.configuration();
        if present.voters == voters && present.learners == learners {
            fx.reply(id, Reply::Completed);
            return;
        }
        // A change of learners alone needs no joint phase.
        let direct = present.voters == voters || self.config.flaws.skip_joint;
        let outgoing = if direct { BTreeSet::new() } else { present.voters.clone() };
        self.wake(cx, fx);
        if let Some(leader) = self.as_leader_mut() {
            leader.change = Some(id);
        }
        self.append_configuration(cx, Configuration { voters, outgoing, learners }, fx);
    }

    /// Refuses a change as `Busy` if it has to wait, and as `Invalid` if the members are not
    /// allowed or a learner that it promotes lags too far.
    fn may_configure(&self, voters: &BTreeSet<NodeId>, learners: &BTreeSet<NodeId>) -> Result<(), Refusal> {
        let State::Leader(leader) = &self.state else { return Err(Refusal::NotLeader(self.leader)) };
        let present = self.log.configuration();
        let is_changing =
            leader.change.is_some() || present.is_joint() || self.log.configuration_index() > self.commit;
        if !leader.established || is_changing || self.leadership_transfer.is_some() {
            return Err(Refusal::Busy);
        }
        let members = voters.len() + learners.len();
        if voters.is_empty() || members > self.config.members_max || !voters.is_disjoint(learners) {
            return Err(Refusal::Invalid);
        }
        let last = self.log.last().index;
        let lags = |node: &NodeId| {
            let matched = leader.progress.get(node).map_or(0, |progress| progress.matched.0);
            last.0.saturating_sub(matched) > self.config.promotion_lag_entries_max
        };
        if voters.intersection(&present.learners).any(lags) { Err(Refusal::Invalid) } else { Ok(()) }
    }

    fn append_configuration(&mut self, cx: &Context<'_>, configuration: Configuration, fx: &mut Fx) {
        self.assert_may_enter(&configuration);
        // New members are first probed at the entry before this one.
        let next = self.log.last().index.next();
        self.append(Vec::from([Payload::Configuration(configuration)]), fx);
        self.reconcile_progress(cx, next);
        self.arm_leader_timers(fx);
        self.broadcast_appends(cx, fx);
        self.maybe_commit(cx, fx);
    }

    /// Asserts the rules that keep the majorities of successive configurations overlapping.
    fn assert_may_enter(&self, next: &Configuration) {
        assert!(
            self.is_established(),
            "expected a leader with a committed entry of {}, found none",
            self.term
        );
        let configured = self.log.configuration_index();
        assert!(
            configured <= self.commit,
            "expected a configuration that is committed, up to {}, found one at {configured}",
            self.commit
        );
        let present = &self.log.configuration().voters;
        let keeps_voters = next.voters == *present || next.outgoing == *present;
        assert!(
            keeps_voters || !self.checks_itself(),
            "expected a configuration in which {present:?} still decide, found {next:?}"
        );
    }

    /// Continues a change after the commit index rose: leaves the joint phase, or ends the change.
    pub(super) fn advance_membership_change(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let State::Leader(leader) = &self.state else { return };
        if self.log.configuration_index() > self.commit || !leader.established {
            return;
        }
        let present = self.log.configuration();
        if present.is_joint() {
            let next = Configuration { outgoing: BTreeSet::new(), ..present.clone() };
            self.append_configuration(cx, next, fx);
            return;
        }
        self.drop_removed_members(fx);
        let Some(leader) = self.as_leader_mut() else { return };
        if let Some(id) = leader.change.take() {
            fx.note("raft.configured", 1);
            fx.reply(id, Reply::Completed);
        }
        if !self.log.configuration().is_voter(self.me) {
            self.resign(cx, fx);
        }
    }

    /// Sends the commit index to removed members, and drops their progress.
    fn drop_removed_members(&mut self, fx: &mut Fx) {
        let members: BTreeSet<NodeId> = self.log.configuration().members().collect();
        let Raft { term, commit, .. } = *self;
        let Some(leader) = self.as_leader_mut() else { return };
        if leader.progress.keys().all(|peer| members.contains(peer)) {
            return;
        }
        let (keep, removed) =
            core::mem::take(&mut leader.progress).into_iter().partition(|(peer, _)| members.contains(peer));
        leader.progress = keep;
        let is_alone = leader.progress.is_empty();
        for (peer, progress) in removed {
            let commit = commit.min(progress.matched);
            self.send(peer, Message::Committed { term, commit }, fx);
            fx.disarm(Timer::Retry(peer));
            if matches!(progress.mode, Mode::Snapshot(_)) {
                fx.work(Job::Release { peer });
            }
        }
        // For a leader without followers, this call disarms the timers for heartbeats and quorum.
        if is_alone {
            self.arm_leader_timers(fx);
        }
    }

    /// Steps down because this leader is no longer a voter. The voter with the longest log is sent
    /// `TimeoutNow`.
    fn resign(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let State::Leader(leader) = &self.state else { return };
        let voters = &self.log.configuration().voters;
        let candidates = leader.progress.iter().filter(|(peer, _)| voters.contains(peer));
        // `max_by_key` returns the last among equals, so `rev` makes it choose the lowest id.
        let successor = candidates.rev().max_by_key(|(_, progress)| progress.matched).map(|(peer, _)| *peer);
        if let Some(successor) = successor {
            self.send_timeout_now(successor, fx);
        }
        self.step_down(cx, fx);
    }

    /// A follower's configuration changed. If the node has become a voter it starts its election
    /// timer.
    pub(super) fn follow_configuration(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        if !self.is_leader() {
            self.arm_election(cx, fx);
        }
    }
}
