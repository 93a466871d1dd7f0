//! The question of the search for a version order, and the orders of writers that answer it.

use super::anomaly::Dependency;
use super::edges;
use super::facts::{Facts, Read, Source, distinct};
use super::graph::{Graph, Kinds, Label, Points, View};
use super::history::History;
use crate::groups::Groups;

/// One writer of a key comes before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Precedence {
    pub before: u32,
    pub after: u32,
    pub key: u32,
}

impl Precedence {
    pub fn reversed(self) -> Self {
        Self { before: self.after, after: self.before, key: self.key }
    }
}

/// Inferred version orders. Those of one round rest on earlier rounds only.
#[derive(Clone, Debug, Default)]
pub(super) struct Inferred {
    pub known: Vec<Precedence>,
    /// The number of known orders at the start of each round.
    pub rounds: Vec<usize>,
}

impl Inferred {
    pub fn add_round(&mut self, orders: impl IntoIterator<Item = Precedence>) {
        self.rounds.push(self.known.len());
        self.known.extend(orders);
    }
}

/// The question whether the unordered writers of each key can be ordered so that a view is acyclic.
pub(super) struct Question<'a> {
    pub history: &'a History,
    pub facts: &'a Facts,
    pub kinds: Kinds,
    pub points: Points,
    /// The readers of the version of each unordered writer of each key.
    readers: Groups,
}

impl<'a> Question<'a> {
    pub fn new(history: &'a History, facts: &'a Facts, (kinds, points): (Kinds, Points)) -> Self {
        let reader = |read: &Read| match read.source {
            Source::Unordered(writer) => Some((version(facts, read.key, writer)?, read.transaction)),
            _ => None,
        };
        let readers = distinct(facts.reads.items().iter().filter_map(reader));
        let readers = Groups::new(facts.unordered.items().len(), readers.iter().copied());
        Self { history, facts, kinds, points, readers }
    }

    pub fn view<'g>(&self, graph: &'g Graph) -> View<'g> {
        graph.view(self.kinds, self.points)
    }

    /// The readers of the version of an unordered writer.
    pub fn readers(&self, key: u32, writer: u32) -> &[u32] {
        version(self.facts, key, writer).map_or(&[], |version| self.readers.get(version))
    }

    /// The transactions that an order puts before its later writer: the earlier one, and its
    /// readers.
    pub fn predecessors(&self, order: Precedence) -> impl Iterator<Item = (u32, Dependency)> {
        let readers =
            self.readers(order.key, order.before).iter().filter(move |&&reader| reader != order.after);
        let readers = readers.map(|&reader| (reader, Dependency::ReadWrite));
        std::iter::once((order.before, Dependency::WriteWrite)).chain(readers)
    }

    /// The same as edges between points.
    pub fn edges(&self, order: Precedence) -> impl Iterator<Item = (u32, u32)> {
        self.predecessors(order).map(move |(from, dependency)| match (self.points, dependency) {
            (Points::One, _) => (from, order.after),
            (Points::Two, Dependency::ReadWrite) => (2 * from, 2 * order.after + 1),
            (Points::Two, _) => (2 * from + 1, 2 * order.after),
        })
    }

    /// The graph of the certain dependencies and these orders.
    pub fn graph(&self, orders: &[Precedence]) -> Graph {
        let mut builder = edges::builder(self.history, self.facts);
        for &order in orders {
            for (from, dependency) in self.predecessors(order) {
                builder.edge(from, order.after, Label::new(dependency, order.key));
            }
        }
        builder.finish()
    }

    /// Whether the view is acyclic with this order of the writers of each key.
    pub fn is_explained_by(&self, writers: &[Vec<u32>]) -> bool {
        let orders = writers.iter().zip(0..).flat_map(|(writers, key)| neighbours(key, writers));
        !self.view(&self.graph(&Vec::from_iter(orders))).has_cycle()
    }

    /// The point at which a transaction's writes take effect.
    pub fn commit(&self, transaction: u32) -> u32 {
        if self.points == Points::One { transaction } else { 2 * transaction + 1 }
    }
}

/// The orders of each two consecutive writers of a key.
pub(super) fn neighbours(key: u32, writers: &[u32]) -> impl Iterator<Item = Precedence> {
    writers.windows(2).map(move |pair| Precedence { before: pair[0], after: pair[1], key })
}

/// The number of the version of an unordered writer, among those of all keys.
fn version(facts: &Facts, key: u32, writer: u32) -> Option<u32> {
    Some(facts.unordered.start(key) + facts.unordered.get(key).binary_search(&writer).ok()? as u32)
}
