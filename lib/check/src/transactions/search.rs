//! The search for a version order, for snapshot isolation and serializability of registers.
//!
//! # The problem
//! A register's value does not reveal what it replaced. Whether the writers of each key can be
//! ordered so that the dependencies are acyclic is NP-complete (Papadimitriou 1979 for
//! serializability, Biswas and Enea 2019 for snapshot isolation). Histories of real systems are far
//! from the worst case.
//!
//! # How it works
//! 1. *Guess*: execute the history again ([`super::schedule`]). If the store kept the model, this
//!    nearly always yields a version order that explains the history, which is then checked.
//! 2. *Read-modify-write*: a transaction that replaces what it read comes after its writer, and no
//!    two may replace the same version ([`super::read_modify_write`]). Guess again with these
//!    orders.
//! 3. *Search* for the rest, learning a clause from each cycle ([`super::version_orders`]), within
//!    a small limit.
//! 4. *Infer*: of two writers of a key one comes first, and all readers of its version come before
//!    the other. If that would close a cycle, the opposite order is certain (Tan et al., Cobra,
//!    OSDI 2020; Huang et al., PolySI, VLDB 2023). This is repeated while it yields much. If
//!    neither order is possible, the model is broken.
//! 5. Search and infer in turn, with growing limits, until the search decides.
//!
//! # What it guarantees
//! Every explanation is checked, and impossibility is proven by inference or by clauses. If a limit
//! is reached, the answer is unknown.
//!
//! # What it costs
//! The guess and the read-modify-write orders are linear, apart from sorting. Reachability is a
//! band of a bit matrix over a topological order ([`super::reachability`]): the next thousand
//! points of each point at first, and as many as fit into memory once nothing more follows from
//! those. Points that are farther apart are left to the search, which starts from the guessed
//! order; that seldom matters, since distant points are ordered through those between them. If
//! there are too many pairs of writers nothing is inferred, and everything is left to the search.

use super::Effort;
use super::graph::Graph;
use super::question::{Inferred, Precedence, Question};
use super::reachability::Reachability;
use super::read_modify_write;
use super::schedule;
use super::version_orders::{self, Outcome};
use crate::linearizability::Deadline;

/// The most words of 64 bits for reachability: 128 MB.
const REACHABILITY_WORDS_MAX: usize = 16 << 20;
/// The words per point at first: a thousand points.
const REACHABILITY_WORDS_FIRST: usize = 16;
/// The most pairs of writers of one key for which orders are inferred.
const PAIRS_MAX: usize = 4_000_000;
/// The steps of the first search: so many per point, and at least this many.
const STEPS_FIRST_PER_POINT: u64 = 4;
const STEPS_FIRST_MIN: u64 = 50_000;
/// The factor by which the limit grows from search to search.
const STEPS_FACTOR: u64 = 16;
/// Another round of inference follows at once if at least one in this many open pairs was decided.
const PROGRESS: usize = 64;

/// The result of the search.
pub(super) enum Answer {
    /// There is such an order.
    Explained,
    /// No order exists: even the certain orders form a cycle in this graph. The second field holds
    /// the inferred orders.
    Impossible(Box<Graph>, Inferred),
    /// No order exists: the search refuted every one.
    NoOrder,
    /// A limit was met.
    Unknown(String),
}

pub(super) fn answer(question: &Question<'_>, effort: &Effort<'_>) -> Answer {
    let mut inferred = Inferred::default();
    let graph = question.graph(&[]);
    if question.view(&graph).has_cycle() {
        return Answer::Impossible(Box::new(graph), inferred);
    }
    if question.is_explained_by(&schedule::guess(question, &graph, effort.time).writers) {
        return Answer::Explained;
    }
    let points = question.view(&graph).len();
    drop(graph);
    let replacements = read_modify_write::replacements(question.facts);
    let lost_update = read_modify_write::lost_update(question.facts).map(|order| vec![order]);
    for orders in [replacements].into_iter().chain(lost_update) {
        inferred.add_round(orders);
        let graph = question.graph(&inferred.known);
        if question.view(&graph).has_cycle() {
            return Answer::Impossible(Box::new(graph), inferred);
        }
    }
    if effort.is_over() {
        return Answer::Unknown(
            "the time limit was reached after a first guess at the order of versions".into(),
        );
    }
    Inference { question, inferred, open: Vec::new() }.run(points, effort)
}

/// The orders that are known, and the pairs of writers whose order is open.
struct Inference<'a> {
    question: &'a Question<'a>,
    inferred: Inferred,
    open: Vec<Precedence>,
}

impl Inference<'_> {
    /// Searches and infers in turn. Each search has a greater limit than the previous one, and
    /// starts with more known orders.
    fn run(mut self, points: usize, effort: &Effort<'_>) -> Answer {
        let mut steps_max = STEPS_FIRST_PER_POINT * points as u64 + STEPS_FIRST_MIN;
        let mut outcome = self.search(&Effort { steps_max: steps_max.min(effort.steps_max), ..*effort });
        if let Outcome::Found = outcome {
            return Answer::Explained;
        }
        self.open = all_pairs(self.question);
        let mut words = REACHABILITY_WORDS_FIRST;
        loop {
            if effort.is_over() {
                return match outcome {
                    Outcome::Impossible => Answer::NoOrder,
                    _ => Answer::Unknown(
                        "the time limit was reached while version orders were inferred".into(),
                    ),
                };
            }
            let progress = match self.round(words.saturating_mul(points).min(REACHABILITY_WORDS_MAX), effort)
            {
                Err(graph) => return Answer::Impossible(graph, self.inferred),
                Ok(Progress::Much) => continue,
                Ok(progress) => progress,
            };
            let is_last = progress == Progress::None && words == usize::MAX;
            // Once the search has refuted the history, inference continues only to find a cycle
            // that shows why.
            if !matches!(outcome, Outcome::Impossible) {
                steps_max = if is_last { u64::MAX } else { steps_max.saturating_mul(STEPS_FACTOR) };
                outcome = self.search(&Effort { steps_max: steps_max.min(effort.steps_max), ..*effort });
            }
            match outcome {
                Outcome::Found => return Answer::Explained,
                Outcome::Impossible if is_last => return Answer::NoOrder,
                Outcome::GivenUp(reason) if is_last => return Answer::Unknown(reason),
                _ if progress == Progress::None => words = usize::MAX,
                _ => {}
            }
        }
    }

    fn search(&self, effort: &Effort<'_>) -> Outcome {
        let graph = self.question.graph(&self.inferred.known);
        let view = self.question.view(&graph);
        let guess = schedule::guess(self.question, &graph, effort.time);
        version_orders::search(self.question, &view, &guess.points, effort)
    }

    /// One round of inference with at most this many words for reachability; an error is a graph
    /// with a cycle.
    fn round(&mut self, words_max: usize, effort: &Effort<'_>) -> Result<Progress, Box<Graph>> {
        let graph = self.question.graph(&self.inferred.known);
        let view = self.question.view(&graph);
        let guess = schedule::guess(self.question, &graph, effort.time);
        let Some(reached) = Reachability::new(&view, &guess.points, words_max) else {
            return Err(Box::new(graph));
        };
        let before = self.open.len();
        let is_new = self.infer(&reached, &Deadline::new(effort.time));
        Ok(match before - self.open.len() {
            _ if !is_new => Progress::None,
            inferred if inferred * PROGRESS >= before => Progress::Much,
            _ => Progress::Little,
        })
    }

    /// Infers orders by reachability, and returns whether any is new. If neither order of a pair is
    /// possible one of them is added, which closes the cycle.
    fn infer(&mut self, reached: &Reachability, deadline: &Deadline<'_>) -> bool {
        let question = self.question;
        let closes_cycle = |order| {
            !deadline.has_passed()
                && question.edges(order).any(|(from, to)| deadline.allows(1) && reached.has(to, from))
        };
        let mut new = Vec::new();
        self.open.retain(|&forth| {
            let known = match forth {
                _ if closes_cycle(forth) => forth.reversed(),
                _ if closes_cycle(forth.reversed()) => forth,
                _ => return true,
            };
            new.extend(question.edges(known).any(|(from, to)| !reached.has(from, to)).then_some(known));
            false
        });
        let is_new = !new.is_empty();
        self.inferred.add_round(new);
        is_new
    }
}

/// How much a round of inference has yielded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Much,
    Little,
    None,
}

/// All pairs of writers of one key; none if they are too many.
fn all_pairs(question: &Question<'_>) -> Vec<Precedence> {
    let keys = question.facts.unordered.iter();
    let count: usize =
        keys.clone().map(|(_, writers)| writers.len() * writers.len().saturating_sub(1) / 2).sum();
    let mut pairs = Vec::new();
    for (key, writers) in keys.filter(|_| count <= PAIRS_MAX) {
        for (index, &before) in writers.iter().enumerate() {
            pairs.extend(writers[index + 1..].iter().map(|&after| Precedence { before, after, key }));
        }
    }
    pairs
}
