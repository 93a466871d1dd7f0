//! The targets of an operator's command, or the reason why it is refused.
//!
//! `synod shard rebalance`, `synod shard copies` and `synod member remove` ask this. So does the
//! leader before it advises one of them, so that its advice is not refused.
//!
//! A *piece* is a shard that is to be placed, and its *target* is the members that shall hold it. A
//! zone is *out* if all its members that are to hold shards are down or away. The layout then adds
//! fewer copies in the other zones, so that these do not fill up.

use std::collections::{BTreeMap, BTreeSet};

use synod_machine::NodeId;

use super::layout::{Aim, Layout, Member, Piece, Takes, lacks_a_zone};

/// A member as a command sees it.
#[derive(Clone, Debug, Default)]
pub struct Candidate {
    /// Its zone and its room, and whether it shall be leaving. Its `takes` is ignored, and follows
    /// from the other fields here.
    pub member: Member,
    pub is_learner: bool,
    pub is_down: bool,
    pub is_away: bool,
    /// Whether it is damaged, stays behind or keeps failing.
    pub is_unreliable: bool,
}

/// Why shards cannot be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Only this number of members can hold shards.
    TooFewMembers(usize),
    /// A shard would need this member, which is announced as away.
    Away(NodeId),
    /// The remaining zones would become too full with the copies of one that is out.
    ZoneOut,
    /// No member has room for a further copy of the shard with this rank.
    NoRoom(usize),
}

/// The facts and the wishes of a command.
#[derive(Clone, Debug)]
pub struct Rebalance {
    /// All members of the cluster.
    pub candidates: BTreeMap<NodeId, Candidate>,
    pub copies: usize,
    pub leader: Option<NodeId>,
    /// The least important aim for which shards move.
    pub last_aim: Aim,
    /// Whether a pinned shard moves if the others cannot make up for it.
    pub may_unpin: bool,
}

impl Rebalance {
    /// The members that may hold shards afterwards. One that is away keeps those that it has.
    pub fn holders(&self) -> BTreeMap<NodeId, Member> {
        let mut holders = BTreeMap::new();
        for (id, candidate) in &self.candidates {
            let is_lost = candidate.is_down && !candidate.is_away;
            if candidate.is_learner || candidate.member.is_leaving || is_lost {
                continue;
            }
            let takes = if candidate.is_away {
                Takes::Never
            } else if candidate.is_unreliable {
                Takes::IfNeeded
            } else {
                Takes::Always
            };
            holders.insert(*id, Member { takes, ..candidate.member.clone() });
        }
        holders
    }

    /// Checks that enough members can hold shards: as many as there are copies, or else all that
    /// are no learners, apart from the `removed` one.
    ///
    /// # Errors
    /// [`Refusal::TooFewMembers`].
    pub fn check_members(&self, removed: Option<NodeId>) -> Result<(), Refusal> {
        let members = self.candidates.iter().filter(|(id, it)| !it.is_learner && Some(**id) != removed);
        let found = self.holders().len();
        if found < members.count().min(self.copies).max(1) {
            return Err(Refusal::TooFewMembers(found));
        }
        Ok(())
    }

    /// The members that shall hold each piece.
    ///
    /// # Errors
    /// When some piece does not get a copy for each holder, up to the number of copies.
    pub fn targets(&self, mut pieces: Vec<Piece>) -> Result<Vec<BTreeSet<NodeId>>, Refusal> {
        let holders = self.holders();
        let staying = self.candidates.values().filter(|it| !it.is_learner && !it.member.is_leaving);
        let is_zone_out = lacks_a_zone(staying.map(|it| (&it.member.zone, !it.is_down && !it.is_away)));
        let spread = |pieces: Vec<Piece>, is_zone_out| {
            let mut layout = Layout::new(pieces, holders.clone(), self.copies);
            layout.is_zone_out = is_zone_out;
            layout.spread(self.leader, self.last_aim)
        };

        let mut targets = spread(pieces.clone(), is_zone_out);
        // The second pass starts from the result of the first, and may move pinned shards too.
        if self.may_unpin && pieces.iter().any(|piece| piece.is_pinned) {
            for (piece, target) in pieces.iter_mut().zip(targets) {
                piece.target = target;
                piece.is_pinned = false;
            }
            targets = spread(pieces.clone(), is_zone_out);
        }

        let is_short = |target: &BTreeSet<NodeId>| target.len() < holders.len().min(self.copies);
        let Some(rank) = targets.iter().position(is_short) else { return Ok(targets) };
        // Some shard lacks a copy. The rest only finds out which reason to name.
        let is_missed = |id: &&NodeId| self.candidates[*id].is_away && !targets[rank].contains(*id);
        let would_fit_without_outage = |pieces: Vec<Piece>| {
            let is_zone_out = false;
            !spread(pieces, is_zone_out).iter().any(is_short)
        };
        if let Some(away) = holders.keys().find(is_missed) {
            Err(Refusal::Away(*away))
        } else if is_zone_out && would_fit_without_outage(pieces) {
            Err(Refusal::ZoneOut)
        } else {
            Err(Refusal::NoRoom(rank))
        }
    }
}
