//! Sequential consistency of reads and writes whose values identify their writes.
//!
//! First comes saturation: it infers which operations must precede which in one order for all, and
//! finds most violations. The rest is a depth-first search over frontiers (how far each session has
//! come). Since the source of each read is known, four rules keep it narrow:
//!
//! 1. A write cannot be overwritten before all its reads have been placed. So the value of a key
//!    with outstanding reads is the same however a frontier was reached, and other values do not
//!    matter. It is enough to remember the visited frontiers.
//! 2. A legal read is placed at once.
//! 3. A write that nobody reads is placed as soon as it may be.
//! 4. A write waits for everything that must precede it by saturation.
//!
//! The problem is NP-complete even for such histories (Gibbons and Korach 1997), so the search has
//! limits.

use std::collections::HashSet;
use std::hash::BuildHasherDefault;

use super::graph::{Clocks, Graph};
use super::saturation::one_order;
use crate::groups::Groups;
use crate::hashing::FastHasher;
use crate::linearizability::Effort;
use crate::model::{Breach, Finding, Step};
use crate::views::{Budget, sequential_breach};

/// Decides sequential consistency.
pub(super) fn decide(graph: &Graph<'_, '_>, effort: Effort<'_>) -> Finding {
    match (one_order(graph), graph.limit()) {
        (Err(breach), _) => breach.into(),
        (Ok(_), Some(reason)) => Finding::Unknown { reason },
        (Ok(clocks), None) => Search::new(graph, clocks).run(Budget::new(effort)),
    }
}

/// A decision of the search, and how to undo it.
#[derive(Default)]
struct Choice {
    /// The chains whose next operation was placed, in order: the chosen write and everything that
    /// followed at once.
    taken: Vec<u32>,
    /// The keys that were overwritten, with their previous versions.
    replaced: Vec<(u32, u32)>,
    /// The chains whose writes are still to be tried here, in reverse order.
    untried: Vec<u32>,
}

struct Search<'g, 't, 'h> {
    graph: &'g Graph<'t, 'h>,
    clocks: Clocks,
    last_readers: Groups,
    frontier: Vec<u32>,
    /// The version that each key has.
    current: Vec<u32>,
    left: usize,
    /// The fewest operations that were ever left, and the frontier then.
    best: (usize, Vec<u32>),
}

impl<'g, 't, 'h> Search<'g, 't, 'h> {
    fn new(graph: &'g Graph<'t, 'h>, clocks: Clocks) -> Self {
        let left = graph.chains.iter().map(Vec::len).sum();
        Self {
            graph,
            clocks,
            last_readers: graph.last_readers(),
            frontier: vec![0; graph.width()],
            current: (0..graph.trace.keys_count as u32).map(|key| graph.initial_version(key)).collect(),
            left,
            best: (left, vec![0; graph.width()]),
        }
    }

    fn run(mut self, mut budget: Budget<'_>) -> Finding {
        let mut visited: HashSet<Box<[u32]>, BuildHasherDefault<FastHasher>> = HashSet::default();
        let total = self.left;
        let mut first = Choice::default();
        self.settle(&mut first);
        first.untried = self.enabled();
        let mut stack = vec![first];
        while self.left > 0 {
            if let Some(reason) = self.graph.deadline.reason() {
                return Finding::Unknown { reason };
            }
            let Some(top) = stack.last_mut() else { return self.stuck(total).into() };
            let Some(chain) = top.untried.pop() else {
                let done = stack.pop().expect("there is a top");
                self.undo(&done);
                continue;
            };
            let mut choice = Choice::default();
            self.take(chain, &mut choice);
            self.settle(&mut choice);
            budget.steps += choice.taken.len() as u64;
            if let Some(reason) = budget.limit_of_width(visited.len(), self.graph.width()) {
                return Finding::Unknown { reason };
            }
            if !visited.insert(self.frontier.clone().into_boxed_slice()) {
                self.undo(&choice);
                continue;
            }
            if let Some(reason) = budget.limit(visited.len()) {
                return Finding::Unknown { reason };
            }
            choice.untried = self.enabled();
            stack.push(choice);
        }
        Finding::Kept
    }

    /// The next operation of a chain, if there is one.
    fn head(&self, chain: u32) -> Option<u32> {
        self.graph.chains[chain as usize].get(self.frontier[chain as usize] as usize).copied()
    }

    /// Whether the operation may be next.
    fn is_enabled(&self, operation: u32) -> bool {
        let current = self.current[self.graph.key(operation) as usize];
        if let Some(version) = self.graph.version_read(operation) {
            return current == version;
        }
        let own = self.graph.chain_of[operation as usize] as usize;
        let mut due = self.clocks.of(operation).iter().zip(&self.frontier).enumerate();
        due.all(|(chain, (due, reached))| due <= reached || chain == own)
            && self.last_readers.get(current).iter().all(|&read| self.graph.has(&self.frontier, read))
    }

    fn take(&mut self, chain: u32, choice: &mut Choice) {
        let operation = self.head(chain).expect("the chain is not at its end");
        if self.graph.is_write(operation) {
            let key = self.graph.key(operation);
            choice.replaced.push((key, std::mem::replace(&mut self.current[key as usize], operation)));
        }
        self.frontier[chain as usize] += 1;
        self.left -= 1;
        choice.taken.push(chain);
    }

    fn undo(&mut self, choice: &Choice) {
        self.left += choice.taken.len();
        choice.taken.iter().for_each(|&chain| self.frontier[chain as usize] -= 1);
        choice.replaced.iter().rev().for_each(|&(key, before)| self.current[key as usize] = before);
    }

    /// Places all legal reads and all writes that nobody reads, until there are none.
    fn settle(&mut self, choice: &mut Choice) {
        let mut idle = 0;
        let width = self.graph.width();
        let mut chain = 0;
        while idle < width && self.graph.deadline.allows(1) {
            idle += 1;
            while let Some(operation) = self.head(chain as u32)
                && self.last_readers.get(operation).is_empty()
                && self.is_enabled(operation)
            {
                self.take(chain as u32, choice);
                idle = 0;
            }
            chain = (chain + 1) % width;
        }
        if self.left < self.best.0 {
            self.best = (self.left, self.frontier.clone());
        }
    }

    /// The chains whose writes may be next, the one that was invoked first at the end.
    fn enabled(&self) -> Vec<u32> {
        let heads = (0..self.graph.width() as u32).filter_map(|chain| Some((self.head(chain)?, chain)));
        let mut writes: Vec<(u32, u32)> = heads
            .filter(|&(operation, _)| self.graph.is_write(operation) && self.is_enabled(operation))
            .collect();
        // Operations are numbered in the order of their invocation.
        writes.sort_unstable_by(|a, b| b.cmp(a));
        writes.into_iter().map(|(_, chain)| chain).collect()
    }

    /// Explains the longest order that was found, and what blocks a longer one.
    fn stuck(&self, total: usize) -> Breach {
        let trace = self.graph.trace;
        let heads = self.graph.chains.iter().zip(&self.best.1);
        let heads = heads.filter_map(|(chain, &count)| chain.get(count as usize).copied());
        let step = |operation: u32| {
            let id = trace.id(operation);
            let mut operations = vec![id];
            operations.extend(self.graph.written_source(operation).map(|source| trace.id(source)));
            let text = match (self.graph.is_write(operation), operations.get(1)) {
                (true, _) => format!("{id} would overwrite what is still to be read."),
                (false, None) => format!("{id} returned the first value, which has been overwritten."),
                (false, Some(source)) => format!("{id} needs the value of {source}, which is not there."),
            };
            (trace.summary(operation), Step { text, operations })
        };
        sequential_breach(total - self.best.0, total, heads.map(step))
    }
}
