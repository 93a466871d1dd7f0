//! The ranges that move when the ring changes.

use alloc::vec::Vec;

use synod_machine::NodeId;

use super::{HashRing, WHOLE};

/// A range of positions whose owner changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Move {
    /// The range begins after this position …
    pub after: u64,
    /// … and ends with this one. If both are equal it is the whole ring.
    pub upto: u64,
    /// The old owner, if there was one.
    pub from: Option<NodeId>,
    /// The new owner, if there is one.
    pub to: Option<NodeId>,
}

impl Move {
    /// Whether a key at `position` is in the range.
    pub fn covers(&self, position: u64) -> bool {
        let offset = position.wrapping_sub(self.after);
        self.after == self.upto || (offset > 0 && offset <= self.upto.wrapping_sub(self.after))
    }

    /// The share of the ring that moves, between 0 and 1.
    pub fn share(&self) -> f64 {
        length(self.after, self.upto) as f64 / WHOLE as f64
    }
}

impl HashRing {
    /// The ranges that move when this ring becomes `next`, in the order of the ring. Adjacent
    /// ranges with the same owners are joined.
    ///
    /// # Panics
    /// If the rings have different seeds.
    pub fn moves_to(&self, next: &HashRing) -> Vec<Move> {
        let seed = self.config.seed;
        let next_seed = next.config.seed;
        assert!(seed == next_seed, "expected rings of one seed, found {seed} and {next_seed}");

        // Between two adjacent points of either ring, all positions have one old and one new owner.
        let mut ends: Vec<u64> =
            self.points.iter().chain(&next.points).map(|(position, _)| *position).collect();
        ends.sort_unstable();
        ends.dedup();

        let mut moves: Vec<Move> = Vec::new();
        // The first range wraps around, so it begins after the last point.
        let Some(mut after) = ends.last().copied() else { return moves };
        for upto in ends {
            let from = self.owner(upto);
            let to = next.owner(upto);
            if from != to {
                let is_continued = |last: &Move| last.upto == after && last.from == from && last.to == to;
                match moves.last_mut() {
                    Some(last) if is_continued(last) => last.upto = upto,
                    _ => moves.push(Move { after, upto, from, to }),
                }
            }
            after = upto;
        }
        moves
    }
}

/// The range of positions that one point gives to its node: after `after`, up to and including
/// `upto`.
pub(super) struct Arc {
    pub after: u64,
    pub upto: u64,
    pub owner: NodeId,
}

/// The ranges of the ring with their owners.
pub(super) fn arcs(ring: &HashRing) -> Vec<Arc> {
    let mut arcs = Vec::new();
    let Some(&(mut after, _)) = ring.points.last() else { return arcs };
    for &(upto, owner) in &ring.points {
        // A second node at the same position owns nothing there.
        let is_shadowed = after == upto && !arcs.is_empty();
        if !is_shadowed {
            arcs.push(Arc { after, upto, owner });
        }
        after = upto;
    }
    arcs
}

/// The number of positions in a range. A range that ends where it begins is the whole ring.
pub(super) fn length(after: u64, upto: u64) -> u128 {
    if after == upto { WHOLE } else { u128::from(upto.wrapping_sub(after)) }
}
