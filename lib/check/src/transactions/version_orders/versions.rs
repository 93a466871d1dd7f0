//! The writers of each key in topological order, and where that order does not explain who read
//! from whom.

use super::super::facts::{Read, Source};
use super::super::graph::Points;
use super::super::question::{Precedence, Question, neighbours};
use super::topological_order::TopologicalOrder;
use crate::groups::Groups;

/// Writers by key, and which keys have to be examined again.
pub(super) struct Versions<'a> {
    pub question: &'a Question<'a>,
    /// By key: its unordered writers as they were ordered when it was examined last.
    writers: Vec<Vec<u32>>,
    /// By transaction: keys of which it is an unordered writer, or read one.
    keys: Groups,
    is_pending: Vec<bool>,
    pending: Vec<u32>,
}

impl<'a> Versions<'a> {
    pub fn new(question: &'a Question<'a>) -> Self {
        let unordered = &question.facts.unordered;
        let writers: Vec<Vec<u32>> = unordered.iter().map(|(_, writers)| writers.to_vec()).collect();
        let written =
            unordered.iter().flat_map(|(key, writers)| writers.iter().map(move |&writer| (writer, key)));
        let is_unordered = |read: &&Read| matches!(read.source, Source::Unordered(_));
        let read =
            question.facts.reads.items().iter().filter(is_unordered).map(|read| (read.transaction, read.key));
        let keys = Groups::new(question.history.len(), written.chain(read)).sorted();
        let (is_pending, pending) = (vec![true; writers.len()], (0..unordered.len()).rev().collect());
        Self { question, writers, keys, is_pending, pending }
    }

    /// Marks the keys of this point to be examined again.
    pub fn touch(&mut self, point: u32) {
        let node = if self.question.points == Points::One { point } else { point / 2 };
        if node >= self.keys.len() {
            return;
        }
        for &key in self.keys.get(node) {
            if !std::mem::replace(&mut self.is_pending[key as usize], true) {
                self.pending.push(key);
            }
        }
    }

    /// Looks at all changed keys. Passes on every two consecutive writers of which the first is
    /// still to be read when the second writes. If there are no such writers, the order explains
    /// all keys.
    pub fn unexplained(&mut self, ranking: &TopologicalOrder, mut with: impl FnMut(Precedence)) -> u64 {
        let mut steps = 0;
        while let Some(key) = self.pending.pop() {
            self.is_pending[key as usize] = false;
            let mut writers = std::mem::take(&mut self.writers[key as usize]);
            steps += writers.len() as u64;
            writers.sort_by_key(|writer| ranking.rank(self.question.commit(*writer)));
            neighbours(key, &writers).filter(|&pair| !self.is_followed(ranking, pair)).for_each(&mut with);
            self.writers[key as usize] = writers;
        }
        steps
    }

    /// Whether the topological order agrees with all edges of this order of two writers.
    pub fn is_followed(&self, ranking: &TopologicalOrder, pair: Precedence) -> bool {
        self.question.edges(pair).all(|(from, to)| ranking.is_before(from, to))
    }

    /// The pair in topological order.
    pub fn as_ranked(&self, ranking: &TopologicalOrder, pair: Precedence) -> Precedence {
        let is_before =
            ranking.is_before(self.question.commit(pair.before), self.question.commit(pair.after));
        if is_before { pair } else { pair.reversed() }
    }
}
