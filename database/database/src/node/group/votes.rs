//! The leader's care for the [votes](crate::membership::votes). It gives observers the votes of
//! silent members, and free ones. In a divided keyspace, whose members report their zones, it also
//! spreads the votes over the zones, and moves the votes of members that are announced as away.
//!
//! A vote moves in two steps. First an entry of the log changes the replicated *list* of members.
//! Then Raft's configuration follows the list. So `listed` is the configuration that the list asks
//! for, and `configured` is the one that Raft has. A vote is *free* while fewer than `VOTERS_MAX`
//! members vote. A move from `None` gives out a free vote, and a move to `None` frees one.
//!
//! A new leader counts silence from its election, because it cannot know whom the last one heard.
//! So it may replace a voter late, but never early. One vote moves at a time, and each move names
//! the version of the list that it was decided on.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use synod_machine::{Context, Mono, NodeId};
use synod_raft::{Configuration, Index, Mode, Progress};

use super::consensus::{Consensus, RaftRequest, is_in_touch};
use crate::auth::Caller;
use crate::change::Change;
use crate::node::GroupConfig;
use crate::node::effects::Fx;
use crate::{Level, MembershipAction, Observed, VOTERS_MAX, VoteChange, VoteConfig};

/// A node's knowledge of the votes.
pub(in crate::node) struct Votes {
    pub config: VoteConfig,
    /// The zones of the members that have one.
    pub zones: BTreeMap<NodeId, String>,
    /// The members that are announced as away.
    pub away: BTreeSet<NodeId>,
    /// The version of the list of members, once the cluster may have observers.
    version: Index,
    /// The observers of that list.
    observers: BTreeSet<NodeId>,
    /// The last move that this node proposed.
    proposed: Option<ProposedMove>,
}

#[derive(Clone, Copy)]
struct ProposedMove {
    /// The version of the list that it named.
    version: Index,
    at: Mono,
}

impl Votes {
    pub fn new(config: VoteConfig) -> Self {
        Votes {
            config,
            zones: BTreeMap::new(),
            away: BTreeSet::new(),
            version: Index(0),
            observers: BTreeSet::new(),
            proposed: None,
        }
    }

    pub fn set_observers(&mut self, version: Index, observers: BTreeSet<NodeId>) {
        self.version = version;
        self.observers = observers;
    }

    pub fn is_observer(&self, member: NodeId) -> bool {
        self.observers.contains(&member)
    }

    /// Proposes to move a vote, if this node leads and one is due.
    pub fn review(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        listed: &Configuration,
        fx: &mut Fx<'_, '_>,
    ) {
        if self.observers.is_empty() || !consensus.leads_with_state() {
            return;
        }
        let is_under_way = self.proposed.is_some_and(|proposed| {
            proposed.version == self.version && cx.now.since(proposed.at) < fx.config.resend_after
        });
        if is_under_way {
            return;
        }
        let Some(change) = self.due_move(cx, fx.config, consensus, listed) else { return };
        self.proposed = Some(ProposedMove { version: self.version, at: cx.now });
        fx.note("move of a vote", 1);
        consensus.propose_internal(RaftRequest::Untracked, Change::Votes(Caller::Member, change));
    }

    /// The move of a vote that is due, if any. The cases are tried in the order of their urgency.
    fn due_move(
        &self,
        cx: &Context<'_>,
        config: &GroupConfig,
        consensus: &Consensus,
        listed: &Configuration,
    ) -> Option<VoteChange> {
        let peers = consensus.raft.progress()?;
        let version = self.version;
        let configured = consensus.raft.configuration();
        let silence = |peer: &Progress| cx.now.since(peer.heard);
        // The leader is not among its peers, so it never takes its own vote.
        let mut voters = listed.voters.iter().filter_map(|id| Some((*id, peers.get(id)?)));
        let election_timeout = config.raft.election_most;

        if listed != configured {
            // Consensus has not reached the list yet, and gives no vote to a member that lags. So a
            // member that has failed right after it was chosen would hold up all further changes of
            // the members. Its vote moves on, or becomes free.
            let (failed, _) = voters
                .find(|(id, peer)| configured.learners.contains(id) && silence(peer) >= election_timeout)?;
            return Some(VoteChange::Move {
                version,
                from: Some(failed),
                to: self.best_observer(cx, config, consensus, listed),
            });
        }

        let to = self.best_observer(cx, config, consensus, listed)?;
        let move_from = |from| Some(VoteChange::Move { version, from, to: Some(to) });
        if listed.voters.len() < VOTERS_MAX {
            return move_from(None);
        }

        let silence_max = self.config.replace_after.max(election_timeout);
        let silent = voters.clone().filter(|(_, peer)| silence(peer) >= silence_max);
        if let Some((voter, _)) = silent.min_by_key(|(_, peer)| peer.heard) {
            return move_from(Some(voter));
        }

        // An observer that is away gets only a free vote, or that of a silent member.
        if self.away.contains(&to) {
            return None;
        }
        // A leader that is away hands over first, and its successor moves its vote.
        if let Some((voter, _)) = voters.clone().find(|(id, _)| self.away.contains(id)) {
            return move_from(Some(voter));
        }

        let crowded = self.crowded_voter(listed, consensus.me, to)?;
        let are_all_in_touch = voters.all(|(_, peer)| is_in_touch(cx, config, peer));
        if are_all_in_touch { move_from(Some(crowded)) } else { None }
    }

    /// A voter other than `me` whose zone has at least two votes more than that of an `observer`.
    fn crowded_voter(&self, listed: &Configuration, me: NodeId, observer: NodeId) -> Option<NodeId> {
        // A member that has not named a zone may be in any.
        let are_zones_known = listed.voters.iter().chain([&observer]).all(|id| self.zones.contains_key(id));
        if !are_zones_known {
            return None;
        }

        let votes = |id: &NodeId| self.votes_in_zone(listed, *id);
        let others = listed.voters.iter().copied().filter(|id| *id != me);
        others.filter(|id| votes(id) > votes(&observer) + 1).max_by_key(votes)
    }

    /// The number of voters in a member's zone. A member without a zone is a zone by itself.
    fn votes_in_zone(&self, listed: &Configuration, member: NodeId) -> usize {
        let zone = self.zones.get(&member);
        let is_in_zone = |id: &&NodeId| **id == member || (zone.is_some() && self.zones.get(id) == zone);
        listed.voters.iter().filter(is_in_zone).count()
    }

    /// The observer that should get a vote. It must be in touch and have nearly all of the log,
    /// because a voter without the log would be needed for majorities that it cannot help to form.
    /// Of those, one that is not away comes first, then one in the zone with the fewest votes, and
    /// then the one with the most entries.
    fn best_observer(
        &self,
        cx: &Context<'_>,
        config: &GroupConfig,
        consensus: &Consensus,
        listed: &Configuration,
    ) -> Option<NodeId> {
        let peers = consensus.raft.progress()?;
        let observers = self.observers.iter().filter_map(|id| Some((*id, peers.get(id)?)));
        if self.config.ignores_log {
            // This is a planted bug, which only tests switch on.
            return observers.min_by_key(|(_, peer)| peer.matched).map(|(id, _)| id);
        }

        // The observer must be close to the end of the log. It must also have the entry of the
        // present list, and the one with which this leader was established.
        let established = consensus.established?;
        let recent = consensus.raft.last_index().0.saturating_sub(config.raft.promotion_lag_entries_max);
        let needed = Index(recent).max(self.version).max(established);
        let is_ready = |peer: &Progress| {
            is_in_touch(cx, config, peer) && peer.matched >= needed && !matches!(peer.mode, Mode::Snapshot(_))
        };
        let ready = observers.filter(|(_, peer)| is_ready(peer));
        ready
            .max_by_key(|(id, peer)| {
                (!self.away.contains(id), Reverse(self.votes_in_zone(listed, *id)), peer.matched, peer.heard)
            })
            .map(|(id, _)| id)
    }
}

/// The entry that has to come before a change of the members, so that the change can make an
/// observer. It raises the format level. A cluster of up to five members never gets it, and can
/// still return to older programs.
pub(super) fn preparation(
    consensus: &Consensus,
    listed: Option<&Configuration>,
    action: &MembershipAction,
    observed: &Observed,
    fx: &Fx<'_, '_>,
) -> Option<Change> {
    let configured = consensus.raft.configuration();
    let listed = listed.unwrap_or(configured);
    // Learners count as if they voted, because a promotion may be in the log already.
    let members = listed.members().count().max(configured.members().count());
    // The change may make an observer if there are more than `VOTERS_MAX` members after it. A new
    // member is not among `members` yet, while a learner is. The conditions on `observed` repeat
    // checks that the change must pass when it is applied. Without them, a change that is certain
    // to be refused for these reasons would still raise the level.
    let needs_level = match action {
        MembershipAction::Add(_, member) => {
            !member.is_learner && members >= VOTERS_MAX && listed.voters.is_subset(&observed.in_touch)
        }
        MembershipAction::Promote(id) => members > VOTERS_MAX && observed.in_sync.contains(id),
        _ => false,
    };

    let raises_level =
        needs_level && consensus.level() < Level::OBSERVERS && consensus.may_write(Level::OBSERVERS, fx);
    raises_level.then(|| Change::Votes(Caller::Member, VoteChange::Begin))
}
