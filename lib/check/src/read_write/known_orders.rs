//! Which operation precedes which, and how that is known: by the order of a session, by a read that
//! returned a write, or by inference from these.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::graph::Graph;
use super::reads_from::NONE;
use crate::groups::Groups;
use crate::model::Breach;

/// The orders that are known.
pub(super) struct KnownOrders<'g, 't, 'h> {
    pub(super) graph: &'g Graph<'t, 'h>,
    pub(super) observers: Observers,
    pub(super) inferred: Vec<Inferred>,
    /// By operation: the latest inferred order that ends in it, or [`NONE`].
    latest: Vec<u32>,
}

/// The reads that have the write that they returned in their past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Observers {
    /// No reads: only sessions count.
    Nobody,
    /// The reads of one chain.
    Chain(u32),
    /// All reads, which gives causality.
    Everybody,
}

/// An inferred order of two operations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Inferred {
    pub(super) before: u32,
    pub(super) after: u32,
    pub(super) rule: Rule,
    /// How many of the earlier inferred orders it may rest on.
    pub(super) premises: u32,
    /// The one before it that ends in the same operation, or [`NONE`].
    previous: u32,
}

/// The rule that it was inferred by.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rule {
    /// `before` writes the key of the read and precedes it; `after` is the write that the read
    /// returned.
    BeforeSource {
        /// The index of the read.
        read: u32,
    },
    /// `before` is a read, and `after` overwrites the value that it returned.
    BeforeOverwrite,
}

/// How it is known that one operation precedes another.
#[derive(Clone, Copy)]
pub(super) enum Why {
    Session,
    ReadsFrom,
    Inferred(u32),
}

impl<'g, 't, 'h> KnownOrders<'g, 't, 'h> {
    pub(super) fn new(graph: &'g Graph<'t, 'h>, observers: Observers) -> Self {
        Self { graph, observers, inferred: Vec::new(), latest: vec![NONE; graph.trace.len()] }
    }

    /// Adds an order that rests on this many of those inferred before.
    pub(super) fn infer(&mut self, before: u32, after: u32, rule: Rule, premises: usize) {
        let number = self.inferred.len() as u32;
        let previous = std::mem::replace(&mut self.latest[after as usize], number);
        self.inferred.push(Inferred { before, after, rule, premises: premises as u32, previous });
    }

    /// The direct predecessors of an operation, by the first `known` inferred orders.
    pub(super) fn before(&self, operation: u32, known: u32) -> impl Iterator<Item = (u32, Why)> + Clone {
        let graph = self.graph;
        let is_observed = match self.observers {
            Observers::Nobody => false,
            Observers::Chain(chain) => graph.chain_of[operation as usize] == chain,
            Observers::Everybody => true,
        };
        let source = graph.written_source(operation).filter(|_| is_observed);
        let some = |number: u32| Some(number).filter(|&number| number != NONE);
        let inferred = std::iter::successors(some(self.latest[operation as usize]), move |&number| {
            some(self.inferred[number as usize].previous)
        });
        let inferred = inferred.filter(move |&number| number < known);
        let parent = some(graph.parent[operation as usize]);
        source
            .map(|source| (source, Why::ReadsFrom))
            .into_iter()
            .chain(inferred.map(|number| (self.inferred[number as usize].before, Why::Inferred(number))))
            .chain(parent.map(|parent| (parent, Why::Session)))
    }

    /// All operations in an order that respects what is known, as close to that of their
    /// invocations as it may be.
    ///
    /// # Errors
    /// Fails if some operation precedes itself.
    pub(super) fn topological(&self) -> Result<Vec<u32>, Breach> {
        let graph = self.graph;
        let count = graph.trace.len();
        let all = (0..count as u32).filter(|&operation| graph.chain_of[operation as usize] != NONE);
        let pairs = all
            .clone()
            .flat_map(|operation| self.before(operation, NONE).map(move |(before, _)| (before, operation)));
        let after = Groups::new(count, pairs.clone());
        let mut waits_for = vec![0_u32; count];
        pairs.for_each(|(_, operation)| waits_for[operation as usize] += 1);
        let mut free: BinaryHeap<Reverse<u32>> =
            all.clone().filter(|&operation| waits_for[operation as usize] == 0).map(Reverse).collect();
        let mut order = Vec::with_capacity(count);
        while let Some(Reverse(operation)) = free.pop() {
            order.push(operation);
            for &next in after.get(operation) {
                waits_for[next as usize] -= 1;
                if waits_for[next as usize] == 0 {
                    free.push(Reverse(next));
                }
            }
        }
        let is_left = |operation: u32| waits_for[operation as usize] > 0;
        let Some(left) = all.clone().find(|&operation| is_left(operation)) else { return Ok(order) };
        let back = |operation: u32| {
            let mut before = self.before(operation, NONE).map(|(before, _)| before);
            before.find(|&before| is_left(before)).expect("it waits for another one that is left")
        };
        // Going back for as many steps as there are operations ends on a cycle.
        let on_cycle = (0..count).fold(left, |operation, _| back(operation));
        let others = std::iter::successors(Some(back(on_cycle)), |&operation| {
            (operation != on_cycle).then(|| back(operation))
        });
        Err(self.cycle(others.min().unwrap_or(on_cycle)))
    }
}
