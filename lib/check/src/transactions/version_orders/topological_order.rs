//! An acyclic graph with an incrementally maintained topological order.
//!
//! The algorithm is that of Pearce and Kelly ("A dynamic topological sort algorithm for directed
//! acyclic graphs", 2007): an edge that agrees with the order changes nothing, and one that does
//! not only moves points between its ends. Removing an edge leaves the order valid.

use super::super::facts::NONE;
use super::super::graph::View;

/// The literal that an edge depends on: the pair `l / 2`, in its named order if `l` is even and in
/// the opposite one if it is odd.
pub(super) type Literal = u32;

/// The graph and the order.
pub(super) struct TopologicalOrder {
    /// By point: edges out and in, each with the literal that it depends on ([`NONE`] if none).
    outgoing: Vec<Vec<(u32, Literal)>>,
    incoming: Vec<Vec<(u32, Literal)>>,
    /// By point: its position in the order.
    rank: Vec<u32>,
    /// Points that have moved since [`take_moved`](Self::take_moved).
    moved: Vec<u32>,
    /// By point: the search that visited it last, and from where.
    visited: Vec<u32>,
    parent: Vec<(u32, Literal)>,
    round: u32,
    /// Edges that were examined.
    pub steps: u64,
}

impl TopologicalOrder {
    /// The points of a view; `order` must be topological.
    pub fn new(view: &View<'_>, order: &[u32]) -> Self {
        let points = view.len();
        let mut rank = vec![0; points];
        order.iter().enumerate().for_each(|(position, point)| rank[*point as usize] = position as u32);
        let (mut outgoing, mut incoming) = (vec![Vec::new(); points], vec![Vec::new(); points]);
        for point in 0..points as u32 {
            for (to, _) in view.successors(point) {
                outgoing[point as usize].push((to, NONE));
                incoming[to as usize].push((point, NONE));
            }
        }
        let (visited, parent) = (vec![0; points], vec![(NONE, NONE); points]);
        Self { outgoing, incoming, rank, moved: Vec::new(), visited, parent, round: 0, steps: 0 }
    }

    /// The position of a point.
    pub fn rank(&self, point: u32) -> u32 {
        self.rank[point as usize]
    }

    pub fn is_before(&self, one: u32, two: u32) -> bool {
        self.rank(one) < self.rank(two)
    }

    /// Points that have moved since the last call, some of them more than once.
    pub fn take_moved(&mut self) -> Vec<u32> {
        std::mem::take(&mut self.moved)
    }

    /// Adds an edge. If it would close a cycle, the error has the literals of the other edges on
    /// that cycle.
    pub fn add(&mut self, from: u32, to: u32, literal: Literal) -> Result<(), Vec<Literal>> {
        self.make_room(from, to)?;
        self.outgoing[from as usize].push((to, literal));
        self.incoming[to as usize].push((from, literal));
        Ok(())
    }

    /// Removes the most recently added edge.
    pub fn take_back(&mut self, from: u32, to: u32) {
        self.outgoing[from as usize].pop();
        self.incoming[to as usize].pop();
    }

    /// Moves points so that `from` comes before `to`. If there is a path back, the error has its
    /// literals.
    fn make_room(&mut self, from: u32, to: u32) -> Result<(), Vec<Literal>> {
        let (low, high) = (self.rank(to), self.rank(from));
        if high < low {
            return Ok(());
        }
        let mut after = self.reached_from(to, from, high)?;
        let mut before = self.reaching(from, low);
        before.sort_unstable_by_key(|point| self.rank(*point));
        after.sort_unstable_by_key(|point| self.rank(*point));
        let mut ranks: Vec<u32> = before.iter().chain(&after).map(|point| self.rank(*point)).collect();
        ranks.sort_unstable();
        for (&point, rank) in before.iter().chain(&after).zip(ranks) {
            self.rank[point as usize] = rank;
            self.moved.push(point);
        }
        Ok(())
    }

    /// The points up to a rank that `begin` reaches. If `end` is among them, the error has the
    /// literals of a path to it.
    fn reached_from(&mut self, begin: u32, end: u32, high: u32) -> Result<Vec<u32>, Vec<Literal>> {
        self.round += 1;
        let mut found = vec![begin];
        self.visited[begin as usize] = self.round;
        let mut next = 0;
        while let Some(&point) = found.get(next) {
            next += 1;
            if point == end {
                return Err(self.path(begin, end));
            }
            for &(target, literal) in &self.outgoing[point as usize] {
                self.steps += 1;
                if self.rank[target as usize] <= high && self.visited[target as usize] != self.round {
                    self.visited[target as usize] = self.round;
                    self.parent[target as usize] = (point, literal);
                    found.push(target);
                }
            }
        }
        Ok(found)
    }

    /// The points from a rank on that reach `end`.
    fn reaching(&mut self, end: u32, low: u32) -> Vec<u32> {
        let mut found = vec![end];
        self.visited[end as usize] = self.round;
        let mut next = 0;
        while let Some(&point) = found.get(next) {
            next += 1;
            for &(source, _) in &self.incoming[point as usize] {
                self.steps += 1;
                if self.rank[source as usize] >= low && self.visited[source as usize] != self.round {
                    self.visited[source as usize] = self.round;
                    found.push(source);
                }
            }
        }
        found
    }

    fn path(&self, begin: u32, end: u32) -> Vec<Literal> {
        let mut literals = Vec::new();
        let mut point = end;
        while point != begin {
            let (parent, literal) = self.parent[point as usize];
            if literal != NONE {
                literals.push(literal);
            }
            point = parent;
        }
        literals
    }
}
