//! A search for a version order with conflict-driven clause learning.
//!
//! # How it works
//! The search keeps a topological order of all points ([`topological_order`]). If the writers of
//! each key, taken in that order, explain who read from whom, it is done. So nearly all of the
//! hundreds of thousands of pairs of writers are never examined. If a version is still to be read
//! when the next one is written, the order of these two writers becomes a variable. Deciding it
//! adds the edges that follow, and the topological order is repaired where necessary. (This is lazy
//! satisfiability modulo theories: Sebastiani 2007.)
//!
//! If an edge would close a cycle, the decisions whose edges are on the cycle contradict one
//! another. The first unique implication point of that conflict is learned as a clause, as in SAT
//! solvers (Marques-Silva and Sakallah 1999; for cycles Bayless et al., AAAI 2015). Variables of
//! recent conflicts are decided first, then those that come early in the topological order; the
//! writer that is first in that order is tried first. Backtracking keeps the topological order,
//! which remains valid for fewer edges and preserves what was found elsewhere.
//!
//! # What it guarantees
//! A topological order that explains all keys explains the history. If the search refutes the empty
//! set of decisions, there is no explanation.
//!
//! # What it costs
//! Memory is linear in the history, apart from learned clauses, which are bounded by dropping long
//! ones. If the history nearly follows the initial guess, only the keys near a change are examined
//! again.

mod topological_order;
mod versions;

use std::collections::BinaryHeap;

use super::Effort;
use super::facts::{NONE, distinct};
use super::graph::View;
use super::question::{Precedence, Question};
use crate::linearizability::Deadline;
use crate::numbering::Numbering;
use topological_order::{Literal, TopologicalOrder};
use versions::Versions;

/// The result.
pub(super) enum Outcome {
    Found,
    Impossible,
    GivenUp(String),
}

/// The work of a decision besides its steps, in the unit of a [`Deadline`].
const DECISION_WORK: usize = 256;
/// Conflicts before the first restart; Luby's sequence is multiplied by this.
const RESTART_CONFLICTS: u64 = 64;
/// Above this many literals in learned clauses, the longer half is dropped at a restart: 64 MB.
const LEARNED_LITERALS_MAX: usize = 16 << 20;

/// Searches for a version order. `order` is a topological order of the view.
pub(super) fn search(
    question: &Question<'_>,

    view: &View<'_>,
    order: &[u32],
    effort: &Effort<'_>,
) -> Outcome {
    let mut solver = Solver::new(Versions::new(question), TopologicalOrder::new(view, order));
    let (deadline, mut counted) = (Deadline::new(effort.time), 0);
    loop {
        while let Err(conflict) = solver.propagate() {
            if !solver.learn(conflict) {
                return Outcome::Impossible;
            }
        }
        let steps = solver.steps + solver.ranking.steps;
        if steps > effort.steps_max {
            let limit = effort.steps_max;
            return Outcome::GivenUp(format!(
                "the search for a version order reached its limit of {limit} steps"
            ));
        }
        if !deadline.allows(DECISION_WORK + (steps - std::mem::replace(&mut counted, steps)) as usize) {
            return Outcome::GivenUp("the search for a version order reached the time limit".into());
        }
        if !solver.restarts() && !solver.decide() {
            return Outcome::Found;
        }
    }
}

struct Solver<'a> {
    versions: Versions<'a>,
    ranking: TopologicalOrder,
    /// The variables: pairs that were decided or implied, or are to be decided.
    pairs: Numbering<Precedence>,
    /// By literal: whether it holds. By variable: its level, and the clause that implied it.
    is_true: Vec<bool>,
    level: Vec<u32>,
    reason: Vec<u32>,
    trail: Vec<Literal>,
    /// The length of the trail at each decision.
    levels: Vec<usize>,
    /// How much of the trail has its edges in the graph, and how much was propagated through
    /// clauses.
    edged: usize,
    propagated: usize,
    clauses: Vec<Vec<Literal>>,
    clause_literals: usize,
    /// By literal: clauses that watch for it to become false.
    watches: Vec<Vec<u32>>,
    activity: Vec<f64>,
    bump: f64,
    /// Variables that may have to be decided: activity, how early, number.
    queue: BinaryHeap<(u64, u32, u32)>,
    /// By variable: the last conflict that it had a part in; and how many conflicts there were.
    marked: Vec<u32>,
    conflicts: u32,
    /// Conflicts until the next restart, and how many restarts there were.
    restart_in: u64,
    restarts: u64,
    steps: u64,
}

impl<'a> Solver<'a> {
    fn new(versions: Versions<'a>, ranking: TopologicalOrder) -> Self {
        Self {
            versions,
            ranking,
            pairs: Numbering::default(),
            is_true: Vec::new(),
            level: Vec::new(),
            reason: Vec::new(),
            trail: Vec::new(),
            levels: Vec::new(),
            edged: 0,
            propagated: 0,
            clauses: Vec::new(),
            clause_literals: 0,
            watches: Vec::new(),
            activity: Vec::new(),
            bump: 1.0,
            queue: BinaryHeap::new(),
            marked: Vec::new(),
            conflicts: 0,
            restart_in: RESTART_CONFLICTS,
            restarts: 0,
            steps: 0,
        }
    }

    /// Decides a pair of writers that the topological order does not explain; false if there is
    /// none.
    fn decide(&mut self) -> bool {
        for point in self.ranking.take_moved() {
            self.versions.touch(point);
        }
        let mut unexplained = Vec::new();
        self.steps += self.versions.unexplained(&self.ranking, |pair| unexplained.push(pair));
        for pair in unexplained {
            let variable = self.variable(pair);
            self.enqueue(variable);
        }
        while let Some((_, _, variable)) = self.queue.pop() {
            self.steps += 1;
            let forth = 2 * variable;
            if self.is_true[forth as usize] || self.is_true[forth as usize + 1] {
                continue;
            }
            let pair = self.pairs.values()[variable as usize];
            let ranked = self.versions.as_ranked(&self.ranking, pair);
            if !self.versions.is_followed(&self.ranking, ranked) {
                self.levels.push(self.trail.len());
                self.set(forth + u32::from(ranked != pair), NONE);
                return true;
            }
        }
        false
    }

    /// The number of a pair.
    fn variable(&mut self, pair: Precedence) -> u32 {
        let variable = self.pairs.number(pair.min(pair.reversed()));
        if (variable as usize) < self.level.len() {
            return variable;
        }
        self.is_true.extend([false, false]);
        self.watches.extend([Vec::new(), Vec::new()]);
        self.level.push(0);
        self.reason.push(NONE);
        self.activity.push(0.0);
        self.marked.push(0);
        variable
    }

    /// The variable may have to be decided.
    fn enqueue(&mut self, variable: u32) {
        // Bits of non-negative floats are in the order of the floats.
        let activity = self.activity[variable as usize].to_bits();
        let pair = self.versions.as_ranked(&self.ranking, self.pairs.values()[variable as usize]);
        let early = u32::MAX - self.ranking.rank(self.versions.question.commit(pair.before));
        self.queue.push((activity, early, variable));
    }

    fn edges(&self, literal: Literal) -> Vec<(u32, u32)> {
        let pair = self.pairs.values()[literal as usize / 2];
        self.versions.question.edges(if literal.is_multiple_of(2) { pair } else { pair.reversed() }).collect()
    }

    fn set(&mut self, literal: Literal, reason: u32) {
        let variable = literal as usize / 2;
        self.is_true[literal as usize] = true;
        self.level[variable] = self.levels.len() as u32;
        self.reason[variable] = reason;
        self.trail.push(literal);
    }

    /// Propagates; an error is a set of literals that are all true and contradict one another.
    fn propagate(&mut self) -> Result<(), Vec<Literal>> {
        loop {
            if self.propagated < self.trail.len() {
                let literal = self.trail[self.propagated];
                self.propagated += 1;
                self.visit_clauses(literal ^ 1)?;
            } else if self.edged < self.trail.len() {
                let literal = self.trail[self.edged];
                self.add_edges(literal)?;
                self.edged += 1;
            } else {
                return Ok(());
            }
        }
    }

    /// Visits the clauses that watch a literal that has become false. Each watches another literal,
    /// or implies its last one.
    fn visit_clauses(&mut self, falsified: Literal) -> Result<(), Vec<Literal>> {
        let mut watching = std::mem::take(&mut self.watches[falsified as usize]);
        let mut index = 0;
        while index < watching.len() {
            self.steps += 1;
            let number = watching[index];
            let clause = &mut self.clauses[number as usize];
            if clause[0] == falsified {
                clause.swap(0, 1);
            }
            let first = clause[0];
            if self.is_true[first as usize] {
                index += 1;
                continue;
            }
            let other = (2..clause.len()).find(|&position| !self.is_true[(clause[position] ^ 1) as usize]);
            if let Some(position) = other {
                clause.swap(1, position);
                self.watches[clause[1] as usize].push(number);
                watching.swap_remove(index);
            } else if self.is_true[(first ^ 1) as usize] {
                let conflict = clause.iter().map(|literal| literal ^ 1).collect();
                self.watches[falsified as usize].extend(watching);
                return Err(conflict);
            } else {
                self.set(first, number);
                index += 1;
            }
        }
        self.watches[falsified as usize].extend(watching);
        Ok(())
    }

    fn add_edges(&mut self, literal: Literal) -> Result<(), Vec<Literal>> {
        let edges = self.edges(literal);
        for (added, &(from, to)) in edges.iter().enumerate() {
            if let Err(mut cycle) = self.ranking.add(from, to, literal) {
                cycle.push(literal);

                edges[..added].iter().rev().for_each(|&(from, to)| self.ranking.take_back(from, to));
                return Err(distinct(cycle));
            }
        }
        Ok(())
    }

    /// Learns a clause from contradictory literals and backtracks; false if the history is refuted.
    fn learn(&mut self, conflict: Vec<Literal>) -> bool {
        let deepest = conflict.iter().map(|literal| self.level_of(*literal)).max().unwrap_or(0);
        if deepest == 0 {
            return false;
        }
        // Later decisions are not involved.
        self.undo_to(deepest as usize);
        self.conflicts += 1;
        self.restart_in = self.restart_in.saturating_sub(1);
        let mut learned: Vec<Literal> = vec![NONE];
        let mut open = 0;
        let mut pending = conflict;
        let mut position = self.trail.len();
        let point = loop {
            for literal in pending.drain(..) {
                let variable = literal as usize / 2;
                if self.marked[variable] == self.conflicts || self.level[variable] == 0 {
                    continue;
                }
                self.marked[variable] = self.conflicts;
                self.raise(variable);
                if self.level[variable] == deepest {
                    open += 1;
                } else {
                    learned.push(literal ^ 1);
                }
            }
            let literal = loop {
                position -= 1;
                let literal = self.trail[position];
                if self.marked[literal as usize / 2] == self.conflicts {
                    break literal;
                }
            };
            open -= 1;
            if open == 0 {
                break literal;
            }
            let clause = &self.clauses[self.reason[literal as usize / 2] as usize];
            pending.extend(clause.iter().filter(|other| **other != literal).map(|other| other ^ 1));
        };
        self.bump /= 0.95;
        // The literal that is concluded first, then one of the level gone back to.
        learned[0] = point ^ 1;
        learned[1..].sort_unstable_by_key(|literal| std::cmp::Reverse(self.level[*literal as usize / 2]));
        let back_to = learned.get(1).map_or(0, |literal| self.level_of(*literal));
        self.undo_to(back_to as usize);
        self.keep(learned);
        self.set(point ^ 1, self.clauses.len() as u32 - 1);
        true
    }

    fn level_of(&self, literal: Literal) -> u32 {
        self.level[literal as usize / 2]
    }

    fn keep(&mut self, clause: Vec<Literal>) {
        let number = self.clauses.len() as u32;
        if let [first, second, ..] = clause[..] {
            self.watches[first as usize].push(number);
            self.watches[second as usize].push(number);
        }
        self.clause_literals += clause.len();
        self.clauses.push(clause);
    }

    fn raise(&mut self, variable: usize) {
        self.activity[variable] += self.bump;
        if self.activity[variable] > 1e100 {
            self.activity.iter_mut().for_each(|activity| *activity *= 1e-100);
            self.bump *= 1e-100;
        }
    }

    /// Backtracks to a level. Pairs that become unexplained may have to be decided again.
    fn undo_to(&mut self, level: usize) {
        if self.levels.len() <= level {
            return;
        }
        let length = self.levels[level];
        self.levels.truncate(level);
        while self.trail.len() > length {
            let literal = self.trail.pop().expect("the trail is longer than that");
            if self.trail.len() < self.edged {
                for (from, to) in self.edges(literal).into_iter().rev() {
                    self.ranking.take_back(from, to);
                }
                self.edged = self.trail.len();
            }
            self.is_true[literal as usize] = false;
            self.enqueue(literal / 2);
        }
        self.propagated = self.propagated.min(length);
    }

    /// Restarts now and then, to begin with the variables of recent conflicts; returns whether it
    /// did.
    fn restarts(&mut self) -> bool {
        if self.restart_in > 0 {
            return false;
        }
        self.restarts += 1;
        self.restart_in = RESTART_CONFLICTS * luby(self.restarts);
        self.undo_to(0);
        self.queue.clear();
        (0..self.level.len() as u32).for_each(|variable| self.enqueue(variable));
        if self.clause_literals > LEARNED_LITERALS_MAX {
            self.forget_clauses();
        }
        true
    }

    /// Drops the longer half of the clauses, at a time when none of them is needed as a reason. The
    /// others are simplified by what is certain, and watched anew.
    fn forget_clauses(&mut self) {
        let mut clauses = std::mem::take(&mut self.clauses);
        self.clause_literals = 0;
        self.watches.iter_mut().for_each(Vec::clear);
        clauses.sort_by_key(Vec::len);
        let (mut kept, mut seen) = (0, 0);
        let half = clauses.iter().map(Vec::len).sum::<usize>() / 2;
        while seen < half {
            seen += clauses[kept].len();
            kept += 1;
        }
        for mut clause in clauses.into_iter().take(kept) {
            let holds = clause.iter().any(|literal| self.is_true[*literal as usize]);
            clause.retain(|literal| !self.is_true[(*literal ^ 1) as usize]);
            if !holds && clause.len() > 1 {
                self.keep(clause);
            }
        }
    }
}

/// The sequence 1, 1, 2, 1, 1, 2, 4, ... from index 1 (Luby, Sinclair and Zuckerman 1993).
fn luby(mut index: u64) -> u64 {
    loop {
        let power = (index + 1).next_power_of_two();
        if power == index + 1 {
            return power / 2;
        }
        index -= power / 2 - 1;
    }
}

#[cfg(test)]
mod tests;
