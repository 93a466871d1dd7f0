//! The measure of a layout: what a move is worth, and which of several moves is the best.
//!
//! The measure has one figure for each of four aims, and an earlier aim outweighs all later ones:
//! no member is tight (`Room`), none is tight just before a compaction (`RoomAtPeak`), few copies
//! of a shard share a zone (`Zones`), and the members are equally full (`Balance`). The figure for
//! `Zones` is the number of pairs of copies that share a zone. Each of the others is a sum of
//! squares, with one square for each member.
//!
//! A move takes a replica from a *giver* to a *taker*. A member's *fill* is the size of its shards
//! as a share of its quota, and the *gap* between two members is the difference of their fills. The
//! layout is made either for the planner or for a *command* of an operator, which asks for a more
//! even result. The [parent module](super) has the other terms.

use super::Aim::{Balance, Room, RoomAtPeak, Zones};
use super::{Aim, GAP_MIN, Layout, Move, Share};
use crate::ShardFlaw;

impl Layout {
    /// The change that a move makes to the figure of each of the four aims, which follow `Copies`
    /// and `Evacuation`. A negative change is an improvement.
    pub(super) fn effect(&self, the_move: Move) -> [(Aim, i128); 4] {
        let Move { rank, from, to } = the_move;
        let change = |aim: Aim| {
            let size = self.sizes[rank][aim.when()];
            let taker = &self.shares[to];
            let at_taker = change_of_square(taker, aim, self.bytes_as_taker(taker, aim), size);
            let at_giver = from.map_or(0, |at| {
                let giver = &self.shares[at];
                change_of_square(giver, aim, self.bytes_as_giver(giver, aim), -size)
            });
            at_taker + at_giver
        };
        [Room, RoomAtPeak, Zones, Balance].map(|aim| match aim {
            Zones => (aim, self.crowding(the_move)),
            Room | RoomAtPeak if self.flaw == Some(ShardFlaw::PlannerPrefersZones) => (aim, 0),
            _ => (aim, change(aim)),
        })
    }

    /// Among the moves to the most willing takers, the one that lowers the measure most, and copies
    /// least. It leaves all copies in one zone only if there is no other.
    pub(super) fn best(&self, moves: impl Iterator<Item = Move>) -> Option<Move> {
        // In this key, an earlier part outweighs all later ones.
        moves.min_by_key(|&Move { rank, from, to }| {
            let taker = &self.shares[to];
            // `neighbours` counts the other copies in the taker's zone, and the 1 is the moved
            // copy.
            let is_one_zone = self.neighbours(rank, to, from) + 1 >= self.copies as i128;
            let [effect_on_needs @ .., effect_on_balance] = self.effect(Move { rank, from, to });

            let held = |at| i8::from(self.holds(at, rank));
            // -1 if the move saves a copy over the network, and 1 if it costs a further one.
            let further_copies = from.map_or(0, held) - held(to);

            // The gap is the taker's load before the move, less the giver's load after it. Its
            // product with the moved load is half of the change in the sum of their squared loads.
            let changes = self.shared_changes(rank);
            let load_gap = taker.changes - from.map_or(0, |at| self.shares[at].changes - changes);
            let effect_on_load = load_gap.saturating_mul(changes);

            (
                taker.member.takes,
                is_one_zone,
                effect_on_needs,
                further_copies,
                effect_on_load,
                effect_on_balance,
            )
        })
    }

    /// Whether a replica may move, and lowers the measure by enough to be copied for that. Aims
    /// compare in their order, and only those up to `last` count.
    pub(super) fn is_worthwhile(&self, the_move: Move, last: Aim) -> bool {
        let Some(from) = the_move.from else { return false };
        // The most important aim that it touches decides.
        let Some((aim, change)) = self.effect(the_move).into_iter().find(|(_, change)| *change != 0) else {
            return false;
        };

        let giver = &self.shares[from];
        let taker = &self.shares[the_move.to];
        let size = self.sizes[the_move.rank][aim.when()];
        let gap = self.gap(giver, taker, aim);
        // The gap shrinks by this much, and may then open on the other side.
        let shrinks = giver.fill(size) + taker.fill(size);
        // The taker stays below the giver's former fill, and at most half of the gap opens again.
        // With equal quotas and fills of 50% and 30%, a shard of up to 15% passes: 35% and 45%.
        let narrows = taker.fill(size) < gap && shrinks <= gap + gap / 2;
        let is_cheap = taker.is_receiving || taker.ranks.is_empty() || self.holds(the_move.to, the_move.rank);
        let is_enough = match (aim, self.largest_peak) {
            (Zones, _) => self.leaves_margin(the_move),
            // The planner does not copy a shard that would hardly change the gap.
            (Balance, None) => narrows && gap > self.tolerance && shrinks >= gap / 256,
            // A command makes a cheap move for any gap. Otherwise the gap must exceed the tolerance
            // or the largest shard. Fills are rounded down, so a gap of exactly that shard may come
            // out higher by 1.
            (Balance, Some(largest)) => is_cheap || gap > self.tolerance.min(taker.fill(largest) + 1),
            // A move for room needs twice the gap if it costs a zone.
            _ => narrows && gap > GAP_MIN * (1 + self.crowding(the_move).clamp(0, 1)),
        };

        let is_planted_overshoot =
            aim == Balance && gap > 0 && self.flaw == Some(ShardFlaw::PlannerOvershoots);
        aim <= last && ((change < 0 && is_enough) || is_planted_overshoot) && self.may_make(the_move, aim)
    }

    /// The change that a move makes to the number of pairs of copies that share a zone.
    pub(in crate::shard_map) fn crowding(&self, Move { rank, from, to }: Move) -> i128 {
        self.neighbours(rank, to, from) - from.map_or(0, |at| self.neighbours(rank, at, from))
    }

    /// The changes of a shard that count for its place. A command spreads them over the members.
    /// For the planner they are 0, because it moves shards by load only when a load has lasted.
    pub(super) fn shared_changes(&self, rank: usize) -> i128 {
        if self.is_for_command() { self.pieces[rank].changes.into() } else { 0 }
    }

    /// The bytes of a taker for an aim. For the balance they include the leader's work for the log.
    fn bytes_as_taker(&self, share: &Share, aim: Aim) -> i128 {
        share.bytes[aim.when()] + if aim == Balance { share.log_work } else { 0 }
    }

    /// The bytes of a giver for an aim. The planner counts the leader's work for the log only
    /// against a taker, so that it neither fills the leader nor empties each new leader.
    pub(super) fn bytes_as_giver(&self, share: &Share, aim: Aim) -> i128 {
        if self.is_for_command() { self.bytes_as_taker(share, aim) } else { share.bytes[aim.when()] }
    }

    /// By how much the giver's fill is above the taker's.
    pub(super) fn gap(&self, giver: &Share, taker: &Share, aim: Aim) -> i128 {
        giver.fill(self.bytes_as_giver(giver, aim)) - taker.fill(self.bytes_as_taker(taker, aim))
    }
}

/// The change of a member's square in the figure of an aim, if its `bytes` grow by `added`. For
/// the balance all bytes count, and for room only those beyond the bound of a tight member.
fn change_of_square(share: &Share, aim: Aim, bytes: i128, added: i128) -> i128 {
    let bound = if aim == Balance { 0 } else { share.bound[aim.when()] };
    // A sum of such squares is least when the fills are equal. The shift keeps precision.
    let square = |bytes: i128| ((bytes - bound).max(0).pow(2) << 12) / share.quota;
    square(bytes + added) - square(bytes)
}
