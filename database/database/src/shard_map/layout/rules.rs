//! The rules that forbid a move, whatever it does to the measure: the state of its shard, a pin,
//! and the willingness and the room of its taker.
//!
//! A move takes a replica of the shard with some *rank* from a *giver* to a *taker*, or makes a
//! further copy without a giver. Its *aim* is what it is for, and the *measure* rates a layout with
//! one figure for each aim from `Room` to `Balance`. Aims compare in their order, so `aim >= Room`
//! holds for all but the first two, `Copies` and `Evacuation`.
//!
//! `pieces` are the shards, `shares` the members, and `targets` the members of each shard after the
//! moves so far. Sizes are given for `NOW`, and for the `PEAK` just before a compaction. A member's
//! *fill* is its bytes as a share of its quota. It is *tight* above its `bound`, which is at least
//! the fill `TIGHT`. The [parent module](super) has the other terms.

use std::collections::BTreeMap;

use super::Aim::{Balance, Copies, Room};
use super::{Aim, FILL_MAX, Layout, Move, NOW, PEAK, PERCENT, SPARE_FILL_MAX, TIGHT, Takes};

/// A move that is only a preference (for zones, load or a merge) must leave its taker this far from
/// being tight, or a little growth would undo the move.
const MARGIN: i128 = 3 * PERCENT;

impl Layout {
    /// Whether a replica may move for a reason that the measure does not know, zones aside.
    pub(in crate::shard_map) fn is_harmless(&self, the_move: Move) -> bool {
        if !self.may_make(the_move, Balance) || !self.leaves_margin(the_move) {
            return false;
        }
        let [(_, effect_on_room), ..] = self.effect(the_move);
        effect_on_room <= 0
    }

    /// Whether nothing forbids a move for an aim, whatever it does to the measure.
    pub(super) fn may_make(&self, the_move: Move, aim: Aim) -> bool {
        let is_down = the_move.from.is_some_and(|at| self.shares[at].member.takes == Takes::Never);
        !self.is_stuck(the_move.rank)
            && !is_down
            && !self.is_pinned(the_move, aim)
            && self.is_welcome(the_move, aim)
            && self.has_room(the_move)
    }

    /// Whether a shard is in no state to be moved for anything but its own repair.
    pub(super) fn is_stuck(&self, rank: usize) -> bool {
        self.pieces[rank].lacks_source || self.pieces[rank].lacks_majority
    }

    /// Whether a pin forbids a move. It yields to the first two aims, and to a nearly full member.
    pub(in crate::shard_map) fn is_pinned(&self, Move { rank, from, .. }: Move, aim: Aim) -> bool {
        self.pieces[rank].is_pinned && aim >= Room && !from.is_some_and(|at| self.shares[at].is_nearly_full())
    }

    /// Whether the taker accepts the shard for this aim, and the copy is of use. Room is not
    /// checked.
    pub(in crate::shard_map) fn is_welcome(&self, the_move: Move, aim: Aim) -> bool {
        self.is_taken(the_move, aim) && !self.is_spare_in_vain(the_move)
    }

    /// Whether the taker is willing to take a shard for an aim, whatever its size.
    pub(in crate::shard_map) fn is_taken(&self, the_move: Move, aim: Aim) -> bool {
        let piece = &self.pieces[the_move.rank];
        let copies_placed = self.targets[the_move.rank].len();
        // `Takes` is ordered from the most to the least willing: `Always`, `IfNeeded`,
        // `ForMajority`, `Never`. The more urgent the move, the less willing its taker may be.
        let least_willing = match aim {
            Copies if piece.lacks_majority && copies_placed <= self.copies / 2 => Takes::ForMajority,
            Copies if piece.has_one_copy && copies_placed <= 1 => Takes::ForMajority,
            Copies => Takes::IfNeeded,
            Room if the_move.from.is_some_and(|at| self.shares[at].is_nearly_full()) => Takes::IfNeeded,
            _ => Takes::Always,
        };
        self.shares[the_move.to].member.takes <= least_willing
    }

    /// Whether a copy costs more than it is worth. A zone is *out* while none of its members takes
    /// shards. Its copies would then go to the other zones, and may fill their members, which would
    /// refuse puts. So a shard that has its majority gets a *spare* copy, one in a zone that has a
    /// copy already, only at a member that stays far from full.
    pub(in crate::shard_map) fn is_spare_in_vain(&self, the_move: Move) -> bool {
        let taker = &self.shares[the_move.to];
        self.can_wait(the_move.rank)
            && self.neighbours(the_move.rank, the_move.to, the_move.from) > 0
            && taker.fill(taker.bytes[PEAK] + self.sizes[the_move.rank][PEAK]) > TIGHT - MARGIN
    }

    /// Whether a shard can do with its majority until a zone that is out returns.
    pub(super) fn can_wait(&self, rank: usize) -> bool {
        self.is_zone_out && self.targets[rank].len() > self.copies / 2 && !self.pieces[rank].lacks_majority
    }

    /// Whether the taker has room for the shard. One that is a replica already needs none, unless
    /// an earlier move has taken this shard from it to make room for another.
    pub(super) fn has_room(&self, Move { rank, to, .. }: Move) -> bool {
        let taker = &self.shares[to];
        let fits =
            !taker.member.lacks_room && taker.fill(taker.bytes[NOW] + self.sizes[rank][NOW]) <= FILL_MAX;
        let has_made_way = || self.moves.iter().any(|made| made.rank == rank && made.from == Some(to));
        fits || (self.holds(to, rank) && !has_made_way())
    }

    /// Whether the taker stays [`MARGIN`] below being tight, even at the peak.
    pub(super) fn leaves_margin(&self, Move { rank, to, .. }: Move) -> bool {
        let taker = &self.shares[to];
        let bytes = taker.bytes[PEAK] + self.sizes[rank][PEAK];
        // A preference must not cost the taker its spare copies either.
        let would_drop_spares = self.is_zone_out && taker.fill(bytes) > SPARE_FILL_MAX - MARGIN;
        taker.fill(taker.bound[PEAK] - bytes) >= MARGIN && !would_drop_spares
    }

    /// The number of first moves whose takers have room before any old replica is dropped.
    pub(in crate::shard_map) fn first_stage(&self) -> usize {
        let mut stored = BTreeMap::<usize, i128>::new();
        for (count, &Move { rank, to, .. }) in self.moves.iter().enumerate() {
            let taker = &self.shares[to];
            let size = |rank: usize| self.sizes[rank][NOW];
            let has = |rank: &usize| self.holds(to, *rank) || self.pieces[*rank].target.contains(&taker.id);
            if has(&rank) {
                continue;
            }
            let bytes = stored.entry(to).or_insert_with(|| self.ranks().filter(has).map(size).sum());
            *bytes += size(rank);
            if taker.fill(*bytes) > FILL_MAX {
                return count;
            }
        }
        self.moves.len()
    }
}
