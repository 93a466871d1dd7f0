//! The leader's care for the [votes](crate::votes): it gives those of silent members, and free
//! ones, to observers.
//!
//! A new leader counts silence from its election, because it cannot know whom the last one heard.
//! So it may replace a voter late, but never early. One vote moves at a time, and each move names
//! the version of the list that it was decided on.

use std::collections::BTreeSet;

use synod_machine::{Context, Mono, NodeId};
use synod_raft::{Index, Mode, Progress};

use super::{Fx, Group, RaftRequest};
use crate::auth::{AuthChange, Caller};
use crate::proposal::Change;
use crate::{Level, MembershipAction, Observed, VOTERS_MAX, VoteChange, VoteConfig};

/// A group's knowledge of the votes.
#[derive(Default)]
pub(super) struct Votes {
    pub config: VoteConfig,
    /// The version of the list of members, once the group may have observers.
    pub version: Index,
    /// The observers of that list.
    pub observers: BTreeSet<NodeId>,
    /// The last move that this node proposed: the version that it named, and the time.
    proposed: Option<(Index, Mono)>,
}

impl Group {
    /// Whether the list of members has this node as an observer.
    pub fn is_observer(&self) -> bool {
        self.votes.observers.contains(&self.me)
    }

    pub(crate) fn set_vote_config(&mut self, config: VoteConfig) {
        self.votes.config = config;
    }

    /// The entry that has to come before a change of the members, so that it can make an observer.
    /// A cluster of up to five members never gets it, and can still return to older programs.
    pub(super) fn preparation_for(
        &self,
        action: &MembershipAction,
        observed: &Observed,
        fx: &Fx<'_, '_>,
    ) -> Option<Change> {
        // Learners count, because a promotion may be in the log already.
        let configured = self.raft.configuration();
        let listed = self.listed.as_ref().unwrap_or(configured);
        let members = listed.members().count().max(configured.members().count());
        let needs_level = match action {
            MembershipAction::Add(_, member) => {
                !member.is_learner && members >= VOTERS_MAX && listed.voters.is_subset(&observed.in_touch)
            }
            MembershipAction::Promote(id) => members > VOTERS_MAX && observed.in_sync.contains(id),
            _ => false,
        };
        (needs_level && self.level < Level::OBSERVERS && self.may_write(Level::OBSERVERS, fx))
            .then(|| of_votes(VoteChange::Begin))
    }

    /// Proposes to move a vote, if this node leads and one is due.
    pub(super) fn review_votes(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if self.votes.observers.is_empty() || !self.knows_list() {
            return;
        }
        let version = self.votes.version;
        let is_under_way = |(named, at)| named == version && cx.now.since(at) < self.config.resend_after;
        if self.votes.proposed.is_some_and(is_under_way) {
            return;
        }
        let Some(change) = self.due_move(cx) else { return };
        self.votes.proposed = Some((version, cx.now));
        fx.note("move of a vote", 1);
        self.propose_internal(RaftRequest::Untracked, of_votes(change));
    }

    fn due_move(&self, cx: &Context<'_>) -> Option<VoteChange> {
        let (listed, peers) = (self.listed.as_ref()?, self.raft.progress()?);
        let (version, configured) = (self.votes.version, self.raft.configuration());
        let silence = |peer: &Progress| cx.now.since(peer.heard);
        let mut voters = listed.voters.iter().filter_map(|id| Some((*id, peers.get(id)?)));
        let election = self.config.raft.election_most;
        if listed != configured {
            // Consensus gives no vote to a member that lags. So one that has failed right after it
            // was chosen would hold up all further changes of the members.
            let (failed, _) =
                voters.find(|(id, peer)| configured.learners.contains(id) && silence(peer) >= election)?;
            return Some(VoteChange::Move { version, from: Some(failed), to: self.best_observer(cx) });
        }
        let from = if listed.voters.len() < VOTERS_MAX {
            None
        } else {
            let limit = self.votes.config.replace_after.max(election);
            let silent = voters.filter(|(_, peer)| silence(peer) >= limit);
            Some(silent.min_by_key(|(_, peer)| peer.heard)?.0)
        };
        Some(VoteChange::Move { version, from, to: Some(self.best_observer(cx)?) })
    }

    /// The observer that is in touch and furthest in the log, if it has nearly all of it. A voter
    /// without the log would be needed for majorities that it cannot help to form.
    fn best_observer(&self, cx: &Context<'_>) -> Option<NodeId> {
        let peers = self.raft.progress()?;
        let observers = self.votes.observers.iter().filter_map(|id| Some((*id, peers.get(id)?)));
        if self.votes.config.ignores_log {
            return observers.min_by_key(|(_, peer)| peer.matched).map(|(id, _)| id);
        }
        let recent = self.raft.last_index().0.saturating_sub(self.config.raft.promotion_lag_entries_max);
        let needed = Index(recent).max(self.votes.version).max(self.established?);
        let is_ready = |peer: &Progress| {
            self.is_in_touch(cx, peer) && peer.matched >= needed && !matches!(peer.mode, Mode::Snapshot(_))
        };
        let ready = observers.filter(|(_, peer)| is_ready(peer));
        ready.max_by_key(|(_, peer)| (peer.matched, peer.heard)).map(|(id, _)| id)
    }
}

fn of_votes(change: VoteChange) -> Change {
    Change::Auth(Caller::Member, AuthChange::Votes(change))
}
