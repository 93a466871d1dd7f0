//! Changes of the cluster's members.
//!
//! The replicated list names the desired members. The leader makes the configuration of consensus
//! equal to it, however many leaders that takes.
//!
//! Whether a change leaves a working majority depends on which members are alive. Silence since an
//! election says nothing about that, and an answer of a second ago may be a member's last one. So
//! the leader holds a change back until the members have answered a round of heartbeats that began
//! after the change arrived. It checks once more before consensus gives up a voter.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_machine::{Context, Mono, NodeId};
use synod_raft::{self as raft, Progress};

use super::leases::internal;
use super::{Fx, Group, RaftRequest};
use crate::proposal::Envelope;
use crate::{Level, MembershipAction, Observed};

/// A learner can be promoted when it has this share of the leader's log, as in etcd.
const IN_SYNC_PERCENT: u64 = 90;
/// The election timeouts that a change waits for a member that was in contact until it arrived.
const PATIENCE_ELECTIONS: u32 = 4;

/// A change of the members that waits at the leader for a round of heartbeats.
pub(super) struct Inquiry {
    envelope: Envelope,
    action: MembershipAction,
    since: Mono,
    /// The first round that began after the change arrived.
    round: u64,
}

impl Group {
    /// A member that keeps changes of this level from being written, because it does not read them
    /// as far as this node knows.
    pub(super) fn outdated_member(&self, level: Level, fx: &Fx<'_, '_>) -> Option<NodeId> {
        if level <= self.level {
            return None;
        }
        let mut others = self.raft.configuration().members().filter(|member| *member != self.me);
        others.find(|member| {
            // A lost member never answers, and must be removable.
            let counts = !matches!(level, Level::MEMBERS | Level::CALLERS) || fx.peers.is_connected(*member);
            counts && !fx.peers.reads(*member, level)
        })
    }

    /// A change in a form that all members read, if there is one. While a member of an older
    /// version is left, changes of members and alarms go without their callers.
    pub(super) fn readable_form(&self, bytes: Bytes, fx: &Fx<'_, '_>) -> Option<Bytes> {
        let level = Envelope::peek_level(&bytes);
        let is_older = |member| fx.peers.reads_less(member, level);
        if level == Level::CALLERS && level > self.level && self.raft.configuration().members().any(is_older)
        {
            let envelope = Envelope::decode(bytes)?;
            let envelope = Envelope { change: envelope.change.without_caller(), ..envelope };
            return self.may_write(envelope.change.level(), fx).then(|| envelope.encode());
        }
        self.may_write(level, fx).then_some(bytes)
    }

    /// Holds a change of the members back, and begins a round of heartbeats for it. Returns whether
    /// the envelope has such a change.
    pub(super) fn inquire(&mut self, cx: &Context<'_>, bytes: &Bytes, fx: &mut Fx<'_, '_>) -> bool {
        if Envelope::is_operation(bytes) {
            return false;
        }
        let Some(envelope) = Envelope::decode(bytes.clone()) else { return false };
        let Some(action) = envelope.change.membership().map(|change| change.action.clone()) else {
            return false;
        };
        self.inquiries.push(Inquiry { envelope, action, since: cx.now, round: self.raft.round() + 1 });
        self.poll_members();
        self.arm_resend_timer(fx);
        true
    }

    /// Begins a round of heartbeats that goes to all members.
    fn poll_members(&mut self) {
        self.raft.poll_all_members();
        self.request_raft(RaftRequest::Untracked, raft::Command::ReadIndex);
    }

    /// Proposes the changes whose members have answered or were waited for long enough.
    pub(super) fn conclude_inquiries(&mut self, cx: &Context<'_>, fx: &Fx<'_, '_>) {
        for inquiry in std::mem::take(&mut self.inquiries) {
            let observed = self.observe(cx, &inquiry);
            let Some(observed) = observed.filter(|it| self.is_map_ready_for(&inquiry.action, it)) else {
                self.inquiries.push(inquiry);
                continue;
            };
            let preparation = self.preparation_for(&inquiry.action, &observed, fx).map(internal);
            let mut envelope = inquiry.envelope;
            if let Some(change) = envelope.change.membership_mut() {
                change.observed = observed;
            }
            let request = if envelope.origin == self.me {
                RaftRequest::Proposals(vec![envelope.sequence])
            } else {
                RaftRequest::Forwarded(vec![envelope.name()])
            };
            let command = match preparation {
                Some(first) => raft::Command::ProposeBatch(vec![first, envelope.encode()]),
                None => raft::Command::Propose(envelope.encode()),
            };
            self.request_raft(request, command);
        }
    }

    /// The members that have answered; `None` while further answers may change the verdict.
    fn observe(&self, cx: &Context<'_>, inquiry: &Inquiry) -> Option<Observed> {
        let peers = self.raft.progress()?;
        let is_hasty = self.config.flaws.silence_counts_as_absence;
        let has_answered = |peer: &Progress| {
            if is_hasty { self.is_in_touch(cx, peer) } else { peer.round >= inquiry.round && !peer.down }
        };
        let mut observed = Observed { in_touch: [self.me].into(), in_sync: [self.me].into() };
        let last = self.raft.last_index().0;
        for (id, peer) in peers.iter().filter(|(_, peer)| has_answered(peer)) {
            observed.in_touch.insert(*id);
            if peer.matched.0.saturating_mul(100) >= last.saturating_mul(IN_SYNC_PERCENT) {
                observed.in_sync.insert(*id);
            }
        }
        if is_hasty {
            return Some(observed);
        }
        let election = self.config.raft.election_least;
        let waited = cx.now.since(inquiry.since);
        let is_absent = |peer: &Progress| {
            let was_silent = inquiry.since.since(peer.heard) >= election;
            let patience = if was_silent { self.config.resend_after } else { election * PATIENCE_ELECTIONS };
            peer.down || waited >= patience.min(self.config.request_time / 2)
        };
        let is_known = |id: &NodeId| observed.in_touch.contains(id) || peers.get(id).is_none_or(is_absent);
        let voters = &self.listed.as_ref().unwrap_or(self.raft.configuration()).voters;
        let is_decided = match &inquiry.action {
            MembershipAction::Add(..) => voters.iter().all(is_known),
            MembershipAction::Remove(id) if voters.contains(id) => {
                let left: BTreeSet<NodeId> = voters.iter().copied().filter(|voter| voter != id).collect();
                let is_decided = left.intersection(&observed.in_touch).count() > left.len() / 2
                    || left.iter().all(is_known);
                // The check of a member that is in touch demands a majority of the others.
                observed.in_touch.insert(*id);
                is_decided
            }
            MembershipAction::Promote(id) => is_known(id),
            MembershipAction::Remove(_) | MembershipAction::Update(..) | MembershipAction::Retain(_) => true,
        };
        (is_decided && self.raft.is_established()).then_some(observed)
    }

    /// Whether a member has answered in this term, and lately.
    pub(super) fn is_in_touch(&self, cx: &Context<'_>, peer: &Progress) -> bool {
        let has_answered = peer.round > 0 || peer.matched.0 > 0;
        has_answered && cx.now.since(peer.heard) < self.config.raft.election_least && !peer.down
    }

    /// Whether this node leads, and has applied all that was committed before its term.
    pub(super) fn knows_list(&self) -> bool {
        self.established.is_some_and(|index| self.applied >= index)
    }

    /// Whether this node leads a group whose configuration differs from the list.
    pub(super) fn must_configure(&self) -> bool {
        self.knows_list() && self.listed.as_ref().is_some_and(|listed| listed != self.raft.configuration())
    }

    /// Makes consensus adopt the members of the list. A removed voter stays while the others lack a
    /// majority without it: one of them may have failed since the removal was accepted.
    pub(super) fn configure(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        self.awaits_majority = false;
        self.review_votes(cx, fx);
        if !self.must_configure() || self.is_configuring {
            return;
        }
        let (Some(listed), Some(peers)) = (&self.listed, self.raft.progress()) else { return };
        // Neither this node nor one that consensus has yet to add is among the peers.
        let counts = |id: &&NodeId| peers.get(id).is_none_or(|peer| self.is_in_touch(cx, peer));
        let has_majority = listed.voters.iter().filter(counts).count() > listed.voters.len() / 2;
        let drops_voter = !self.raft.configuration().voters.is_subset(&listed.voters);
        if drops_voter && !has_majority && !self.config.flaws.silence_counts_as_absence {
            self.awaits_majority = true;
            self.arm_resend_timer(fx);
            return;
        }
        let raft::Configuration { voters, learners, .. } = listed.clone();
        self.is_configuring = true;
        self.request_raft(RaftRequest::Configure, raft::Command::Configure { voters, learners });
    }

    /// Continues the changes that wait for answers of members.
    pub(super) fn resume_member_changes(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if !self.inquiries.is_empty() {
            self.conclude_inquiries(cx, fx);
        }
        if self.awaits_majority {
            self.configure(cx, fx);
        }
    }

    /// Repeats the round of heartbeats, if a change waits for that.
    pub(super) fn repeat_inquiries(&mut self, fx: &mut Fx<'_, '_>) {
        if self.awaits_majority || !self.inquiries.is_empty() {
            self.poll_members();
            self.arm_resend_timer(fx);
        }
    }
}
