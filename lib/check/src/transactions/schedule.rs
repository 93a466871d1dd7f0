//! A guess at the version order: a schedule that executes the history again.
//!
//! A transaction takes its snapshot when everything that it depends on has happened. Its reads are
//! current at that time, because a version is not replaced before its last reader has taken its
//! snapshot. A transaction commits when nobody waits for the versions that it replaces. Under
//! serializability snapshot and commit are one step; under snapshot isolation two writers of a key
//! do not run concurrently. Of the transactions that may proceed, the earliest by time goes first,
//! or the first in the history if times are unknown. If none may proceed, one is forced to. Then
//! the guess is wrong, which does no harm since it is checked. After the time limit nothing waits,
//! so the rest takes linear time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use super::facts::{NONE, Source};
use super::graph::{Graph, Points, View};
use super::history::{NEVER, Stored};
use super::question::Question;
use crate::linearizability::{Deadline, TimeLimit};

/// A possible execution.
pub(super) struct Guess {
    /// By key, the unordered writers in their commit order.
    pub writers: Vec<Vec<u32>>,
    /// All points in the order of execution. If the known edges are acyclic, this order is
    /// topological.
    pub points: Vec<u32>,
}

/// Computes a schedule.
pub(super) fn guess(question: &Question<'_>, graph: &Graph, time: Option<TimeLimit<'_>>) -> Guess {
    let mut run = Run::new(question, question.view(graph), Deadline::new(time));
    while run.go_on() {}
    Guess { writers: run.order, points: run.happened }
}

/// The priority of a point that is ready.
type Priority = Reverse<(u64, u32)>;

struct Run<'a> {
    view: View<'a>,
    question: &'a Question<'a>,
    /// By point, how many points must come first.
    incoming: Vec<u32>,
    ready: BinaryHeap<Priority>,
    /// By key: points that wait for readers of the current version, or for a writer to end.
    waiting: Vec<Vec<u32>>,
    /// Waiting points, the longest-waiting first. The first of them is forced when none is ready.
    stuck: VecDeque<u32>,
    has_waited: Vec<bool>,
    is_done: Vec<bool>,
    /// By key: the writer of the current version, the number of its outstanding readers, and the
    /// transaction that is about to write.
    current: Vec<u32>,
    to_come: Vec<u32>,
    running: Vec<u32>,

    order: Vec<Vec<u32>>,
    /// Points that have happened.
    happened: Vec<u32>,
    deadline: Deadline<'a>,
}

impl<'a> Run<'a> {
    fn new(question: &'a Question<'a>, view: View<'a>, deadline: Deadline<'a>) -> Self {
        let mut incoming = vec![0u32; view.len()];
        for point in 0..view.len() as u32 {
            view.successors(point).for_each(|(to, _)| incoming[to as usize] += 1);
        }
        let (facts, keys) = (question.facts, question.history.keys_count());
        let mut to_come = vec![0; keys];
        for read in facts.reads.items() {
            to_come[read.key as usize] +=
                u32::from(read.source == Source::Initial && facts.chains.get(read.key).is_empty());
        }
        let mut run = Self {
            view,
            question,
            has_waited: vec![false; incoming.len()],
            is_done: vec![false; incoming.len()],
            incoming,
            ready: BinaryHeap::new(),
            waiting: vec![Vec::new(); keys],
            stuck: VecDeque::new(),
            current: vec![NONE; keys],
            to_come,
            running: vec![NONE; keys],
            order: vec![Vec::new(); keys],
            happened: Vec::new(),
            deadline,
        };
        for point in 0..run.incoming.len() as u32 {
            if run.incoming[point as usize] == 0 {
                run.enqueue(point);
            }
        }
        run
    }

    /// Executes one point; returns false when all are done.
    fn go_on(&mut self) -> bool {
        while let Some(Reverse((_, point))) = self.ready.pop() {
            if self.is_done[point as usize] {
                continue;
            }
            if let Some(key) = self.obstacle(point) {
                self.waiting[key as usize].push(point);
                if !std::mem::replace(&mut self.has_waited[point as usize], true) {
                    self.stuck.push_back(point);
                }
                continue;
            }
            self.happen(point);
            return true;
        }
        while let Some(point) = self.stuck.pop_front() {
            if !self.is_done[point as usize] {
                self.happen(point);
                return true;
            }
        }
        false
    }

    fn enqueue(&mut self, point: u32) {
        let node = self.view.node(point);
        let priority = if node < self.view.graph.transactions {
            let record = self.question.history.records()[node as usize];
            let times = (record.invoked, record.completed);
            let is_commit = self.view.points == Points::One || point % 2 == 1;
            match times {
                (NEVER, NEVER) => u64::from(node),
                (begin, NEVER) => begin,
                (_, end) if is_commit => end,
                (begin, _) => begin,
            }
        } else {
            0
        };
        self.ready.push(Reverse((priority, point)));
    }

    /// The transaction of a point, whether its reads happen here, and whether its writes do.
    fn meaning(&self, point: u32) -> Option<(u32, bool, bool)> {
        let node = self.view.node(point);
        if node >= self.view.graph.transactions || !self.question.facts.counts[node as usize] {
            return None;
        }
        Some(match self.view.points {
            Points::One => (node, true, true),
            Points::Two => (node, point.is_multiple_of(2), point % 2 == 1),
        })
    }

    /// The key that the point has to wait for.
    fn obstacle(&self, point: u32) -> Option<u32> {
        let (transaction, reads, writes) = self.meaning(point)?;
        let work = 1 + self.question.facts.reads.get(transaction).len();
        self.writes(transaction).take_while(|_| self.deadline.allows(work)).find(|&key| {
            let index = key as usize;
            let own = u32::from(writes && reads && self.reads_current(transaction, key));
            let is_read = writes && self.to_come[index] > own && self.current[index] != transaction;
            let is_taken =
                reads && !writes && self.running[index] != NONE && self.running[index] != transaction;
            is_read || is_taken
        })
    }

    fn reads_current(&self, transaction: u32, key: u32) -> bool {
        self.reads(transaction).any(|(other, writer)| other == key && writer == self.current[key as usize])
    }

    /// The keys whose unordered versions a transaction read, with the writer or [`NONE`] for the
    /// beginning.
    fn reads(&self, transaction: u32) -> impl Iterator<Item = (u32, u32)> + use<'a> {
        self.question.facts.reads.get(transaction).iter().filter_map(|read| match read.source {
            Source::Initial => Some((read.key, NONE)),
            Source::Unordered(writer) => Some((read.key, writer)),
            Source::Chain(_) => None,
        })
    }

    /// The keys of which a transaction is an unordered writer, once for each write.
    fn writes(&self, transaction: u32) -> impl Iterator<Item = u32> + use<'a> {
        let (facts, stored) = (self.question.facts, self.question.history.stored(transaction));
        stored.iter().filter_map(move |operation| {
            let Stored::Write { key, .. } = *operation else { return None };
            facts.is_unordered(key, transaction).then_some(key)
        })
    }

    fn happen(&mut self, point: u32) {
        self.is_done[point as usize] = true;
        self.happened.push(point);
        if let Some((transaction, reads, writes)) = self.meaning(point) {
            for (key, writer) in self.reads(transaction).filter(|_| reads) {
                if self.current[key as usize] == writer && self.to_come[key as usize] > 0 {
                    self.to_come[key as usize] -= 1;
                    self.wake(key);
                }
            }
            for key in self.writes(transaction) {
                let index = key as usize;
                if !writes {
                    self.running[index] = transaction;
                    continue;
                }
                if self.current[index] == transaction {
                    continue;
                }
                self.running[index] = NONE;
                self.current[index] = transaction;
                self.to_come[index] = self.question.readers(key, transaction).len() as u32;
                self.order[index].push(transaction);
                self.wake(key);
            }
        }
        let view = self.view;
        for (to, _) in view.successors(point) {
            self.incoming[to as usize] -= 1;
            if self.incoming[to as usize] == 0 {
                self.enqueue(to);
            }
        }
    }

    fn wake(&mut self, key: u32) {
        for point in std::mem::take(&mut self.waiting[key as usize]) {
            self.enqueue(point);
        }
    }
}
