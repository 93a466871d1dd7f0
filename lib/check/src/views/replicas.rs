//! Causal memory, causal convergence and causal consistency: looks for replicas that give the
//! outputs.
//!
//! Each session has a replica, which receives updates of others, with everything these had seen,
//! only if its next output needs them.

use super::indexed_history::{IndexedHistory, Members};
use super::one_order::{each_session, view};
use super::order_search::{Budget, Found, NUMBERS_MAX, too_wide};
use super::visibility::{certain_causes, undecided};
use crate::history::Event;
use crate::linearizability::{Effort, Limits};
use crate::model::{Finding, Model};
use crate::specification::Specification;

/// The most nodes per output if one order settles all conflicts. Few are usually enough; if the
/// output is impossible, all subsets of the updates would have to be tried.
const NODES_ORDERED_MAX: usize = 20_000;
/// How many nodes are visited before a session's past is put into another order than the one found
/// last.
const NODES_BEHIND_MAX: usize = 2_000;

/// Decides one of the three, by a run of replicas or by a proof that no such run exists. The only
/// proof against causal convergence is that causal consistency is broken.
pub(super) fn decide<S: Specification>(
    indexed: &IndexedHistory<'_, S>,
    model: Model,
    effort: Effort<'_>,
) -> Finding {
    let sessions = indexed.sessions.len();
    let run = if sessions.saturating_mul(indexed.history.len()) > NUMBERS_MAX {
        Err(Finding::Unknown { reason: too_wide(sessions) })
    } else {
        Replicas::new(indexed, model, effort).run()
    };
    let Err(undecided) = run else { return Finding::Kept };
    match (model, undecided) {
        (Model::CausalConvergence, Finding::Unknown { reason }) => {
            let reason = format!("{reason}, where conflicts are settled in the order in which updates came");
            Finding::Unknown { reason }
        }
        (_, undecided) => match certain_causes(indexed, model, effort) {
            Err(finding) => finding,
            Ok(_) if model == Model::Causal => undecided,
            Ok(causes) => {
                match each_session(indexed, effort, &causes, "the order of each session and of causes") {
                    broken @ Finding::Broken(_) => broken,
                    _ => undecided,
                }
            }
        },
    }
}

struct Replicas<'a, 'b, S: Specification> {
    indexed: &'a IndexedHistory<'a, S>,
    budget: Budget<'b>,
    effort: Effort<'b>,
    /// Causal memory: all outputs of a session must be correct in each of its orders. Causal
    /// consistency: only the last one. Causal convergence: the same, in the order of `taken`.
    model: Model,
    /// By session and operation: whether it has been seen.
    seen: Vec<Vec<bool>>,
    /// By session: its state, in the order found last.
    states: Vec<S::State>,
    /// Operations that have taken effect, or may at any time.
    is_done: Vec<bool>,
    /// The same, in the order in which they did.
    taken: Vec<usize>,
    /// By update: the last update of each session that its author had seen.
    causes: Vec<Vec<usize>>,
}

impl<'a, 'b, S: Specification> Replicas<'a, 'b, S> {
    fn new(indexed: &'a IndexedHistory<'a, S>, model: Model, mut effort: Effort<'b>) -> Self {
        if model == Model::CausalConvergence {
            let limits = &mut effort.limits;
            limits.configurations_max = limits.configurations_max.min(NODES_ORDERED_MAX);
        }
        let count = indexed.history.len();
        Self {
            indexed,
            budget: Budget::new(effort),
            effort,
            model,
            seen: vec![vec![false; count]; indexed.sessions.len()],
            states: vec![indexed.spec.initial(); indexed.sessions.len()],
            is_done: vec![false; count],
            taken: Vec::new(),
            causes: vec![Vec::new(); count],
        }
    }

    /// Runs the replicas; an error says why that failed.
    fn run(&mut self) -> Result<(), Finding> {
        let indexed = self.indexed;
        let mut is_waiting = vec![false; indexed.history.len()];
        for event in indexed.history.events() {
            let (Event::Invoked(index) | Event::Returned(index)) = *event;
            let session = indexed.session_of[index];
            let operation = &indexed.history.operations()[index];
            let is_answered = indexed.is_answered(index);
            match event {
                // A correct output takes effect at once. Any other waits as long as it may.
                Event::Invoked(_) if is_answered => {
                    let state = &self.states[session];
                    let after = indexed.spec.step(state, &operation.input, operation.output());
                    is_waiting[index] = after.is_none();
                    let Some(after) = after else { continue };
                    self.states[session] = after;
                }
                Event::Returned(_) if is_waiting[index] => self.answer(session, index)?,
                Event::Returned(_) => continue,
                Event::Invoked(_) => {}
            }
            if indexed.is_update[index] {
                if let Some(reason) = self.budget.lateness() {
                    return Err(Finding::Unknown { reason });
                }
                self.causes[index] = self.latest(session);
                self.seen[session][index] |= is_answered;
            }
            self.is_done[index] = true;
            self.taken.push(index);
        }
        Ok(())
    }

    /// Produces an output of a session, after receiving the updates that it needs.
    fn answer(&mut self, session: usize, index: usize) -> Result<(), Finding> {
        let (spec, history) = (self.indexed.spec, self.indexed.history);
        let mut behind = None;
        if self.model != Model::CausalConvergence {
            // First, only new updates are appended to what the session has seen.
            let (seen, is_done) = (&self.seen[session], &self.is_done);
            let mut updates = self.indexed.updates(|other| is_done[other] && !seen[other]);
            updates.set_before(&self.causes);
            updates.require(self.indexed.source[index]);
            updates.aim(index);
            let limits = Limits { configurations_max: NODES_BEHIND_MAX, ..self.effort.limits };
            let mut little = Budget::new(Effort { limits, ..self.effort });
            behind = Some(updates.problem.search(spec, history, self.states[session].clone(), &mut little));
        }
        let found = match behind {
            Some(found @ Found::Order(..)) => found,
            _ => {
                let past = self.past(session, index);
                past.problem.search(spec, history, spec.initial(), &mut self.budget)
            }
        };
        match found {
            Found::Order(order, state) => {
                let is_update = |other: &usize| self.indexed.is_update[*other] && *other != index;
                order.into_iter().filter(is_update).for_each(|other| self.seen[session][other] = true);
                self.states[session] = state;
                Ok(())
            }
            Found::Nothing { .. } => Err(undecided(index)),
            Found::Limit(reason) => Err(Finding::Unknown { reason }),
        }
    }

    /// The operations that an operation may have in its past, in any order that the model allows.
    fn past(&self, session: usize, index: usize) -> Members {
        let indexed = self.indexed;
        let all_seen = || (0..indexed.history.len()).filter(|&index| self.seen[session][index]);
        let is_done = |other: usize| self.is_done[other];
        if self.model == Model::CausalMemory {
            let own = &indexed.sessions[session][..=indexed.position[index]];
            let mut members = view(indexed, own, is_done, &self.causes);
            members.require(all_seen());
            // Everything that was seen precedes this operation.
            let before = all_seen().filter_map(|other| members.member_of.get(&other).copied()).collect();
            let member = members.member_of[&index];
            members.problem.members[member].before = before;
            return members;
        }
        let mut members = indexed.updates(is_done);
        members.set_before(&self.causes);
        members.require(all_seen());
        members.aim(index);
        if self.model == Model::CausalConvergence {
            // A part of the order in which all updates took effect.
            let Members { problem, member_of } = &mut members;
            let target = problem.chains.pop().expect("the answer is the last chain");
            let in_order = self.taken.iter().filter_map(|update| member_of.get(update).copied()).collect();
            problem.chains = vec![in_order, target];
            problem.loose.clear();
            problem.may_skip = true;
        }
        members
    }

    /// The last update of each session that this one has seen, and all seen updates without a
    /// response.
    fn latest(&self, session: usize) -> Vec<usize> {
        let seen = |index: &usize| self.seen[session][*index];
        let last = self.indexed.sessions.iter().filter_map(|others| others.iter().copied().rev().find(seen));
        last.chain(self.indexed.unanswered.iter().copied().filter(seen)).collect()
    }
}
