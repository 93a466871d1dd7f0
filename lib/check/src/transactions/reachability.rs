//! Reachability between nearby points of a graph, as a band of a bit matrix.
//!
//! The points are sorted topologically, so a path between two points only passes points between
//! them. Whether a point reaches one of the next thousand can therefore be decided from these
//! thousand alone, and the band is exact. Points that are farther apart count as unreachable. That
//! is sound, because conclusions are drawn only from what *is* reachable.

use super::graph::View;

/// Bits of a word.
const WORD: usize = u64::BITS as usize;

/// For each point, the later points within the band that it reaches.
pub(super) struct Reachability {
    /// By point, its position in the topological order.
    rank_of: Vec<u32>,
    /// The number of words per row. The first bit of a row stands for the position of its point,
    /// rounded down to a whole word.
    words: usize,
    bits: Vec<u64>,
}

impl Reachability {
    /// Computes the band. `order` should be topological; the result is `None` if an edge
    /// contradicts it, since then there is a cycle. At most `words_max` words are used.
    pub fn new(view: &View<'_>, order: &[u32], words_max: usize) -> Option<Self> {
        let points = view.len();
        let mut rank_of = vec![0u32; points];
        order.iter().enumerate().for_each(|(rank, point)| rank_of[*point as usize] = rank as u32);
        // A row that begins within a word needs one more to have as many bits.
        let words = (points / WORD + 1).min((words_max / points.max(1)).max(2));
        let mut reached = Self { rank_of, words, bits: vec![0; words * points] };
        let mut row = vec![0u64; words];
        for (rank, &point) in order.iter().enumerate().rev() {
            row.fill(0);
            for (to, _) in view.successors(point) {
                let target = reached.rank_of[to as usize] as usize;
                if target <= rank {
                    return None;
                }
                let skipped = target / WORD - rank / WORD;
                if skipped < words {
                    row[skipped] |= 1 << (target % WORD);
                    let begin = target * words;
                    let further = &reached.bits[begin..begin + words - skipped];
                    row[skipped..].iter_mut().zip(further).for_each(|(own, other)| *own |= other);
                }
            }
            reached.bits[rank * words..(rank + 1) * words].copy_from_slice(&row);
        }
        Some(reached)
    }

    /// Whether a point is known to reach another.
    pub fn has(&self, from: u32, to: u32) -> bool {
        let (from, to) = (self.rank_of[from as usize] as usize, self.rank_of[to as usize] as usize);
        if to <= from {
            return false;
        }
        let skipped = to / WORD - from / WORD;
        skipped < self.words && self.bits[from * self.words + skipped] >> (to % WORD) & 1 == 1
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::anomaly::Dependency;
    use super::super::graph::{GraphBuilder, Kinds, Label, Points};
    use super::*;
    use crate::generate::Random;

    /// The points that a point reaches, by trying all paths.
    fn reached_from(edges: &[(u32, u32)], from: u32) -> BTreeSet<u32> {
        let (mut seen, mut left) = (BTreeSet::new(), vec![from]);
        while let Some(point) = left.pop() {
            left.extend(
                edges.iter().filter(|&&(begin, end)| begin == point && seen.insert(end)).map(|edge| edge.1),
            );
        }
        seen
    }

    #[test]
    fn a_band_is_exact_where_it_is_kept() {
        const POINTS: u32 = 400;
        let mut random = Random::new(5);
        let mut order: Vec<u32> = (0..POINTS).collect();
        for index in 0..order.len() {
            order.swap(index, random.below(u64::from(POINTS)) as usize);
        }
        let edges: Vec<(u32, u32)> = (0..600)
            .map(|_| {
                let from = random.below(u64::from(POINTS) - 1);
                let to = (from + 1 + random.below(30)).min(u64::from(POINTS) - 1);
                (order[from as usize], order[to as usize])
            })
            .collect();
        let mut builder = GraphBuilder::new(POINTS);
        for &(from, to) in &edges {
            builder.edge(from, to, Label::new(Dependency::WriteWrite, 0));
        }
        let graph = builder.finish();
        let view = View { graph: &graph, kinds: Kinds::DATA, points: Points::One };
        for (words_max, span) in [(usize::MAX, POINTS as usize), (POINTS as usize * 3, 128), (0, 64)] {
            let reached = Reachability::new(&view, &order, words_max).expect("all edges follow the order");
            for (one, &from) in order.iter().enumerate() {
                let reachable = reached_from(&edges, from);
                for (two, &to) in order.iter().enumerate() {
                    let is_kept = two.saturating_sub(one) <= span;
                    let expected = reachable.contains(&to);
                    assert!(!reached.has(from, to) || expected, "{from} does not reach {to}");
                    assert!(!is_kept || reached.has(from, to) == expected, "{from} reaches {to}: {expected}");
                }
            }
        }
        order.reverse();
        assert!(Reachability::new(&view, &order, usize::MAX).is_none());
    }
}
