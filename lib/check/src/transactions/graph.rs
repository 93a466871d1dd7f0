//! The dependency graph, built in linear time, and its views.
//!
//! # How it works
//! Nodes are transactions and *junctions*. A junction stands for many edges: a thousand readers of
//! a version and a thousand transactions that replaced it need two thousand edges through a
//! junction instead of a million. Real time needs junctions most. Wherever transactions complete
//! and others are invoked afterwards, a junction follows all that completed and precedes all that
//! are invoked, and the junctions form a chain. One transaction precedes another in real time if a
//! path over junctions connects them, and there are only as many edges as events.
//!
//! A [`View`] selects kinds of dependencies, and how a transaction is represented. For
//! serializability it is one point. For snapshot isolation it is two, the snapshot before the
//! commit: what a transaction depends on committed before its snapshot, and a transaction that
//! replaces what it read commits after its snapshot. So two consecutive anti-dependencies prove
//! nothing (Fekete et al. 2005, Cerone and Gotsman 2016). A cycle in the view proves that the model
//! is broken.

use super::anomaly::{Dependency, Order};
use super::facts::{NONE, distinct};
use crate::groups::Groups;

/// The dependency and the key that an edge stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Label(u32);

const KEY_BITS: u32 = 28;
/// An edge out of a junction has the dependency of the edge that led into it.
const ONWARD: u32 = 5;

impl Label {
    pub fn new(dependency: Dependency, key: u32) -> Self {
        Self((dependency as u32) << KEY_BITS | (key & ((1 << KEY_BITS) - 1)))
    }

    pub fn onward() -> Self {
        Self(ONWARD << KEY_BITS)
    }

    fn bit(self) -> u8 {
        1 << (self.0 >> KEY_BITS)
    }

    pub fn key(self) -> u32 {
        self.0 & ((1 << KEY_BITS) - 1)
    }

    /// The kind of dependency; `None` on the way out of a junction.
    pub fn dependency(self) -> Option<Dependency> {
        Dependency::ALL.get((self.0 >> KEY_BITS) as usize).copied()
    }
}

/// One edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edge {
    pub to: u32,
    pub label: Label,
}

/// Dependencies between transactions.
pub(super) struct Graph {
    /// Transactions are numbered below this, junctions from here.
    pub transactions: u32,
    edges: Groups<Edge>,
    /// In a subgraph: the number that each node has in the whole graph.
    names: Vec<u32>,
}

/// Edges to be sorted into a [`Graph`].
pub(super) struct GraphBuilder {
    transactions: u32,
    nodes: u32,
    edges: Vec<(u32, Edge)>,
}

impl GraphBuilder {
    pub fn new(transactions: u32) -> Self {
        Self { transactions, nodes: transactions, edges: Vec::new() }
    }

    pub fn junction(&mut self) -> u32 {
        self.nodes += 1;
        self.nodes - 1
    }

    pub fn edge(&mut self, from: u32, to: u32, label: Label) {
        if from != to && from != NONE && to != NONE {
            self.edges.push((from, Edge { to, label }));
        }
    }

    pub fn finish(self) -> Graph {
        let edges = Groups::new(self.nodes as usize, self.edges.iter().copied());
        Graph { transactions: self.transactions, edges, names: Vec::new() }
    }
}

impl Graph {
    pub fn nodes(&self) -> u32 {
        self.edges.len()
    }

    pub fn edges_of(&self, node: u32) -> &[Edge] {
        self.edges.get(node)
    }

    /// The number that a node has in the whole graph.
    pub fn name(&self, node: u32) -> u32 {
        self.names.get(node as usize).copied().unwrap_or(node)
    }

    pub fn view(&self, kinds: Kinds, points: Points) -> View<'_> {
        View { graph: self, kinds, points }
    }
}

/// Kinds of dependencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kinds(u8);

impl Kinds {
    pub const WRITES: Self = Self(1 << Dependency::WriteWrite as u8);
    pub const READS: Self = Self(1 << Dependency::WriteRead as u8);
    pub const ANTI: Self = Self(1 << Dependency::ReadWrite as u8);
    pub const PROCESS: Self = Self(1 << Dependency::Process as u8);
    pub const REAL_TIME: Self = Self(1 << Dependency::RealTime as u8);
    /// The dependencies from reads and writes.
    pub const DATA: Self = Self::WRITES.and(Self::READS).and(Self::ANTI);

    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub const NO_ORDER: Self = Self(0);

    /// The strongest order among them.
    pub fn order(self) -> Order {
        match self {
            _ if self.and(Self::REAL_TIME) == self => Order::RealTime,
            _ if self.and(Self::PROCESS) == self => Order::Process,
            _ => Order::Data,
        }
    }

    pub fn has(self, label: Label) -> bool {
        (self.0 | 1 << ONWARD) & label.bit() != 0
    }
}

/// How a view represents a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Points {
    /// As one point: point `node` is node `node`.
    One,
    /// As a snapshot, point `2 * node`, and a commit after it, point `2 * node + 1`.
    Two,
}

/// A graph as a model sees it. Points are numbered from 0.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub graph: &'a Graph,
    pub kinds: Kinds,
    pub points: Points,
}

impl View<'_> {
    pub fn len(&self) -> usize {
        self.graph.nodes() as usize * if self.points == Points::One { 1 } else { 2 }
    }

    pub fn node(&self, point: u32) -> u32 {
        if self.points == Points::One { point } else { point / 2 }
    }

    /// The points that the edges of a point lead to.
    pub fn successors(&self, point: u32) -> impl Iterator<Item = (u32, Label)> {
        let mut cursor = 0;
        std::iter::from_fn(move || {
            let (to, label, next) = self.next(point, cursor)?;
            cursor = next;
            Some((to, label))
        })
    }

    pub fn has_cycle(&self) -> bool {
        !components(self).is_empty()
    }

    /// By point, the number of its strongly connected component. No edge leads to a greater one.
    pub fn component_numbers(&self) -> Vec<u32> {
        let (mut numbers, mut next) = (vec![0; self.len()], 0);
        each_component(self, |points| {
            points.iter().for_each(|&point| numbers[point as usize] = next);
            next += 1;
        });
        numbers
    }

    /// The subgraph of the nodes that are on cycles, if there are any. They keep their order, so
    /// transactions stay before junctions.
    pub fn cyclic(&self) -> Option<Graph> {
        let names = distinct(components(self).concat().into_iter().map(|point| self.node(point)));
        let transactions = names.partition_point(|&node| node < self.graph.transactions) as u32;
        let within = |edge: &Edge| Some(Edge { to: names.binary_search(&edge.to).ok()? as u32, ..*edge });
        let mut edges = Groups::default();
        names.iter().for_each(|&node| edges.push(self.graph.edges_of(node).iter().filter_map(within)));
        (!names.is_empty()).then_some(Graph { transactions, edges, names })
    }

    /// The next point that an edge leads to from here, looking from edge `cursor` on; and where to
    /// look afterwards.
    fn next(&self, point: u32, cursor: u32) -> Option<(u32, Label, u32)> {
        let node = self.node(point);
        let edges = self.graph.edges_of(node);
        if self.points == Points::One {
            let skipped = edges[cursor as usize..].iter().position(|edge| self.kinds.has(edge.label))? as u32;
            let edge = edges[(cursor + skipped) as usize];
            return Some((edge.to, edge.label, cursor + skipped + 1));
        }
        let (is_commit, is_junction) = (point & 1, node >= self.graph.transactions);
        if cursor == 0 && is_commit == 0 && !is_junction {
            return Some((point + 1, Label::onward(), 1));
        }
        // For snapshots, edge `index` has cursor `index + 1`, because 0 leads to the commit.
        let shift = u32::from(is_commit == 0 && !is_junction);
        for (index, edge) in edges.iter().enumerate().skip((cursor - shift.min(cursor)) as usize) {
            if !self.kinds.has(edge.label) {
                continue;
            }
            let to = match edge.label.dependency() {
                None => is_commit,
                // The edge leads from the reader's snapshot to the commit of the transaction that
                // overwrites the version it read.
                Some(Dependency::ReadWrite) if is_commit == 0 => 1,
                Some(Dependency::ReadWrite) => continue,
                // The edge leads from a commit to a snapshot.
                Some(_) if is_commit == 1 => 0,
                Some(_) => continue,
            };
            return Some((2 * edge.to + to, edge.label, index as u32 + 1 + shift));
        }
        None
    }
}

/// The strongly connected components of a view that contain a cycle, each as its points.
fn components(view: &View<'_>) -> Vec<Vec<u32>> {
    let mut found = Vec::new();
    each_component(view, |points| found.extend((points.len() > 1).then(|| points.to_vec())));
    found
}

/// Visits each strongly connected component after those that it leads to (Tarjan 1972). Linear
/// time, without recursion.
fn each_component(view: &View<'_>, mut visit: impl FnMut(&[u32])) {
    const UNSEEN: u32 = 0;
    const DONE: u32 = u32::MAX;
    let count = view.len();
    // Numbers are given from 1 in the order of discovery; a point whose component is known is DONE.
    let mut low = vec![UNSEEN; count];
    let mut stack: Vec<u32> = Vec::new();
    // The path of the search: point, cursor, own number.
    let mut path: Vec<(u32, u32, u32)> = Vec::new();
    let mut number = 0;
    for root in 0..count as u32 {
        if low[root as usize] != UNSEEN {
            continue;
        }
        number += 1;
        low[root as usize] = number;
        stack.push(root);
        path.push((root, 0, number));
        while let Some((point, cursor, own)) = path.last_mut() {
            if let Some((to, _, next)) = view.next(*point, *cursor) {
                *cursor = next;
                match low[to as usize] {
                    UNSEEN => {
                        number += 1;
                        low[to as usize] = number;
                        stack.push(to);
                        path.push((to, 0, number));
                    }
                    DONE => {}
                    lower => low[*point as usize] = low[*point as usize].min(lower),
                }
                continue;
            }
            let (point, own) = (*point, *own);
            path.pop();
            let lowest = low[point as usize];
            if let Some((parent, _, _)) = path.last() {
                low[*parent as usize] = low[*parent as usize].min(lowest);
            }
            if lowest == own {
                let begin =
                    stack.iter().rposition(|&member| member == point).expect("a root is on the stack");
                for &member in &stack[begin..] {
                    low[member as usize] = DONE;
                }
                visit(&stack[begin..]);
                stack.truncate(begin);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(transactions: u32, edges: &[(u32, u32, Dependency)]) -> Graph {
        let mut builder = GraphBuilder::new(transactions);
        for &(from, to, dependency) in edges {
            builder.edge(from, to, Label::new(dependency, 0));
        }
        builder.finish()
    }

    #[test]
    fn two_anti_dependencies_in_a_row_are_no_cycle_of_snapshots() {
        use Dependency::{ReadWrite as Rw, WriteRead as Wr};
        for (edges, of_snapshots) in [
            (&[(0, 1, Rw), (1, 0, Rw)][..], false),
            (&[(0, 1, Rw), (1, 0, Wr)], true),
            (&[(0, 1, Rw), (1, 2, Wr), (2, 3, Rw), (3, 0, Wr)], true),
            (&[(0, 1, Rw), (1, 2, Wr), (2, 0, Rw)], false),
        ] {
            let graph = graph(4, edges);
            assert!(graph.view(Kinds::DATA, Points::One).has_cycle(), "{edges:?}");
            assert_eq!(graph.view(Kinds::DATA, Points::Two).has_cycle(), of_snapshots, "{edges:?}");
            assert!(!graph.view(Kinds::READS, Points::Two).has_cycle(), "{edges:?}");
        }
    }

    #[test]
    fn components_are_told_apart() {
        let edges = [(0, 1), (1, 0), (1, 2), (2, 3), (4, 5), (5, 4), (3, 4)];
        let graph = graph(6, &edges.map(|(from, to)| (from, to, Dependency::WriteWrite)));
        let found = components(&graph.view(Kinds::DATA, Points::One));
        assert_eq!(distinct(found.into_iter().map(distinct)), [[0, 1], [4, 5]]);
    }
}
