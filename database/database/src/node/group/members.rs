//! Changes of the cluster's members.
//!
//! The replicated list names the desired members. The leader makes the configuration of consensus
//! equal to it, however many leaders that takes.
//!
//! Whether a change leaves a working majority depends on which members are alive. Silence since an
//! election says nothing about that, and an answer of a second ago may be a member's last one. So
//! the leader holds a change back, as an *inquiry*, until the members have answered a round of
//! heartbeats that began after the change arrived. It writes what it has [`Observed`] into the
//! change, and all replicas accept or refuse the change by that. It checks once more before
//! consensus gives up a voter.
//!
//! Replicas of all versions judge a change by the same rules. Where the leader wants another
//! verdict, it steers them by adjusting the set of members that it reports as in touch.
//!
//! Damaged members need a sound one for their repair. So the last sound voter is not removed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_machine::{Context, Mono, NodeId};
use synod_raft::{self as raft, Progress};

use super::consensus::{Consensus, RaftRequest, internal, is_in_touch};
use super::shards::Shards;
use super::votes::{self, Votes};
use crate::change::{Change, Envelope};
use crate::detector::Detector;
use crate::node::GroupConfig;
use crate::node::effects::Fx;
use crate::{MembershipAction, Observed, VoteConfig};

/// A learner can be promoted when it has this share of the leader's log, as in etcd.
const IN_SYNC_PERCENT: u64 = 90;
/// The election timeouts that a change waits for a member that was in contact until it arrived.
const PATIENCE_ELECTIONS: u32 = 4;

/// The desired members, and the leader's changes on the way to them.
pub(in crate::node) struct Members {
    /// The configuration that the replicated list of members requires, if there is a list.
    pub listed: Option<raft::Configuration>,
    pub votes: Votes,
    /// Raft has received a request to change its configuration, and has not answered yet.
    pub is_configuring: bool,
    /// The list drops a voter, and too few of the others are in touch for that.
    awaits_majority: bool,
    inquiries: Vec<Inquiry>,
}

/// A change of the members that waits at the leader for a round of heartbeats.
struct Inquiry {
    envelope: Envelope,
    action: MembershipAction,
    since: Mono,
    /// The first round that began after the change arrived.
    round: u64,
}

impl Members {
    pub fn new(votes: VoteConfig) -> Self {
        Members {
            listed: None,
            votes: Votes::new(votes),
            is_configuring: false,
            awaits_majority: false,
            inquiries: Vec::new(),
        }
    }

    /// Holds a change of the members back, and begins a round of heartbeats for it. Returns whether
    /// the envelope has such a change.
    pub fn inquire(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        bytes: &Bytes,
        fx: &mut Fx<'_, '_>,
    ) -> bool {
        if Envelope::is_operation(bytes) {
            return false;
        }
        let Some(envelope) = Envelope::decode(bytes.clone()) else { return false };
        let Some(change) = envelope.change.membership() else { return false };
        let action = change.action.clone();
        self.inquiries.push(Inquiry { envelope, action, since: cx.now, round: consensus.raft.round() + 1 });
        poll_members(consensus, fx);
        true
    }

    /// Repeats the round of heartbeats, if a change waits for that.
    pub fn repeat_inquiries(&self, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        if self.awaits_majority || !self.inquiries.is_empty() {
            poll_members(consensus, fx);
        }
    }

    /// Continues the changes that wait for answers of members.
    pub fn resume(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        shards: &Shards,
        detector: &Detector,
        fx: &mut Fx<'_, '_>,
    ) {
        for inquiry in std::mem::take(&mut self.inquiries) {
            let observed = self.observe(cx, fx.config, consensus, &inquiry);
            let is_map_ready =
                |observed: &Observed| shards.is_map_ready_for(consensus, &inquiry.action, observed);
            let Some(mut observed) = observed.filter(is_map_ready) else {
                self.inquiries.push(inquiry);
                continue;
            };

            // This check is only for an undivided keyspace. In a divided one, the shard map knows
            // the sound replicas of each shard.
            if let MembershipAction::Remove(id) = inquiry.action
                && shards.status().is_none()
                && is_last_sound_member(cx, fx.config, consensus, detector, id)
            {
                // With only this member in touch, replicas of all versions refuse the removal, as
                // one that costs the majority.
                observed.in_touch = [id].into();
            }
            self.conclude(consensus, inquiry, observed, fx);
        }
        if self.awaits_majority {
            self.configure(cx, consensus, fx);
        }
    }

    /// Makes consensus adopt the members of the list. A removed voter stays while the others lack a
    /// majority without it: one of them may have failed since the removal was accepted, or may be
    /// receiving a snapshot.
    pub fn configure(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        self.awaits_majority = false;
        self.review_votes(cx, consensus, fx);
        if !self.must_configure(consensus) || self.is_configuring {
            return;
        }
        let Some(listed) = &self.listed else { return };
        let Some(peers) = consensus.raft.progress() else { return };
        let takes_entries = |peer: &Progress| {
            is_in_touch(cx, fx.config, peer) && !matches!(peer.mode, raft::Mode::Snapshot(_))
        };
        // Neither this node nor one that consensus has yet to add is among the peers. Both count.
        let counts = |id: &&NodeId| peers.get(id).is_none_or(takes_entries);
        let has_majority = listed.voters.iter().filter(counts).count() > listed.voters.len() / 2;
        let drops_voter = !consensus.raft.configuration().voters.is_subset(&listed.voters);
        if drops_voter && !has_majority && !fx.config.flaws.silence_counts_as_absence {
            self.awaits_majority = true;
            return fx.arm_resend_timer();
        }

        let raft::Configuration { voters, learners, .. } = listed.clone();
        self.is_configuring = true;
        consensus.request(RaftRequest::Configure, raft::Command::Configure { voters, learners });
    }

    /// Proposes to move a vote, if this node leads and one is due.
    pub fn review_votes(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        if let Some(listed) = &self.listed {
            self.votes.review(cx, consensus, listed, fx);
        }
    }

    /// Whether a change waits for answers of members, or for Raft.
    pub fn has_work(&self, consensus: &Consensus) -> bool {
        !self.inquiries.is_empty() || self.must_configure(consensus)
    }

    /// Drops the changes that wait. Their origins send them to the next leader.
    pub fn step_down(&mut self) {
        self.inquiries.clear();
    }

    /// Whether this node leads a cluster whose configuration differs from the list.
    fn must_configure(&self, consensus: &Consensus) -> bool {
        consensus.leads_with_state()
            && self.listed.as_ref().is_some_and(|listed| listed != consensus.raft.configuration())
    }

    /// Proposes a change whose members have answered or were waited for long enough.
    fn conclude(&self, consensus: &mut Consensus, inquiry: Inquiry, observed: Observed, fx: &Fx<'_, '_>) {
        // If the change is to make the cluster's first observer, an entry that raises the format
        // level must come before it.
        let preparation = votes::preparation(consensus, self.listed.as_ref(), &inquiry.action, &observed, fx);
        let mut envelope = inquiry.envelope;
        if let Change::Membership(_, change) | Change::FurtherLearner { change, .. } = &mut envelope.change {
            change.observed = observed;
        }
        let request = if envelope.origin == consensus.me {
            RaftRequest::Proposals(vec![envelope.sequence])
        } else {
            RaftRequest::Forwarded(vec![envelope.name()])
        };
        let command = match preparation {
            Some(first) => raft::Command::ProposeBatch(vec![internal(first), envelope.encode()]),
            None => raft::Command::Propose(envelope.encode()),
        };
        consensus.request(request, command);
    }

    /// What the leader has observed for a change; `None` while further answers may change the
    /// verdict.
    fn observe(
        &self,
        cx: &Context<'_>,
        config: &GroupConfig,
        consensus: &Consensus,
        inquiry: &Inquiry,
    ) -> Option<Observed> {
        let peers = consensus.raft.progress()?;
        if config.flaws.silence_counts_as_absence {
            // A planted bug: the leader does not wait for the round.
            return Some(observed_among(consensus, peers, |peer| is_in_touch(cx, config, peer)));
        }
        let has_answered = |peer: &Progress| peer.round >= inquiry.round && !peer.down;
        let mut observed = observed_among(consensus, peers, has_answered);
        // A member is known once it has answered, or has been waited for long enough.
        let is_known = |id: &NodeId| {
            observed.in_touch.contains(id)
                || peers.get(id).is_none_or(|peer| is_absent(cx, config, inquiry, peer))
        };

        let voters = &self.listed.as_ref().unwrap_or(consensus.raft.configuration()).voters;
        let is_decided = match &inquiry.action {
            MembershipAction::Add(..) => {
                // As in etcd, a majority must be in touch even if the new member votes and is down.
                // The replicas of all versions demand that every voter is in touch, so with that
                // majority the leader lists the rest too.
                let voters_afterwards = voters.len() + 1;
                if voters.intersection(&observed.in_touch).count() > voters_afterwards / 2 {
                    observed.in_touch.extend(voters);
                    true
                } else {
                    voters.iter().all(is_known)
                }
            }
            MembershipAction::Remove(id) if voters.contains(id) => {
                let left: BTreeSet<NodeId> = voters.iter().copied().filter(|voter| voter != id).collect();
                let has_majority = left.intersection(&observed.in_touch).count() > left.len() / 2;
                let is_decided = has_majority || left.iter().all(is_known);
                // The replicas demand a majority of the others only if the removed member is in
                // touch. So it is listed even if it is down.
                observed.in_touch.insert(*id);
                is_decided
            }
            MembershipAction::Promote(id) => is_known(id),
            MembershipAction::Remove(_) | MembershipAction::Update(..) | MembershipAction::Retain(_) => true,
        };
        (is_decided && consensus.raft.is_established()).then_some(observed)
    }
}

/// An observation in which the leader is in touch, and each peer that `has_answered`.
fn observed_among(
    consensus: &Consensus,
    peers: &BTreeMap<NodeId, Progress>,
    has_answered: impl Fn(&Progress) -> bool,
) -> Observed {
    let mut observed = Observed { in_touch: [consensus.me].into(), in_sync: [consensus.me].into() };
    let last = consensus.raft.last_index().0;
    for (id, peer) in peers.iter().filter(|(_, peer)| has_answered(peer)) {
        observed.in_touch.insert(*id);
        if peer.matched.0.saturating_mul(100) >= last.saturating_mul(IN_SYNC_PERCENT) {
            observed.in_sync.insert(*id);
        }
    }
    observed
}

/// Whether an inquiry stops waiting for a peer that has not answered. A peer that had been silent
/// for an election timeout when the change arrived gets only the time until the round is repeated.
fn is_absent(cx: &Context<'_>, config: &GroupConfig, inquiry: &Inquiry, peer: &Progress) -> bool {
    let election = config.raft.election_least;
    let was_silent = inquiry.since.since(peer.heard) >= election;
    let patience = if was_silent { config.resend_after } else { election * PATIENCE_ELECTIONS };
    let waited = cx.now.since(inquiry.since);
    peer.down || waited >= patience.min(config.request_time / 2)
}

/// Whether a member is sound, and all others that are in touch are damaged or stalled.
fn is_last_sound_member(
    cx: &Context<'_>,
    config: &GroupConfig,
    consensus: &Consensus,
    detector: &Detector,
    member: NodeId,
) -> bool {
    let peers = consensus.raft.progress().into_iter().flatten();
    let in_touch = peers.filter(|(_, peer)| is_in_touch(cx, config, peer)).map(|(id, _)| *id);
    let (impaired, sound): (Vec<NodeId>, Vec<NodeId>) =
        in_touch.chain([consensus.me]).partition(|id| detector.is_impaired(*id, cx.now));
    sound == [member] && !impaired.is_empty()
}

/// Begins a round of heartbeats that goes to all members, and repeats it later.
fn poll_members(consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
    consensus.raft.poll_all_members();
    // A read index is what makes Raft begin a round. Its result is not needed.
    consensus.request(RaftRequest::Untracked, raft::Command::ReadIndex);
    fx.arm_resend_timer();
}
