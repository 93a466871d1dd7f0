//! A history indexed by sessions and updates, and the outputs that prove which update came before.

use std::collections::BTreeMap;

use super::order_search::{Member, OrderProblem};
use crate::history::{Event, OperationId};
use crate::linearizability::Deadline;
use crate::model::{Breach, Step};
use crate::specification::{Effect, HistoryOf, Specification};
use crate::verdict::OperationSummary;

/// An indexed history.
pub(super) struct IndexedHistory<'a, S: Specification> {
    pub spec: &'a S,
    pub history: &'a HistoryOf<S>,
    /// The answered operations of each session, in its order.
    pub sessions: Vec<Vec<usize>>,
    /// Updates without a response.
    pub unanswered: Vec<usize>,
    /// All answered operations and updates without a response, in the order of their invocations.
    pub in_turn: Vec<usize>,
    /// By operation: its session.
    pub session_of: Vec<usize>,
    /// By operation: how many answered operations of its session come before.
    pub position: Vec<usize>,
    /// By operation: whether it may change the state, whatever its output.
    pub is_update: Vec<bool>,
    /// By operation: the only update that can have made its output correct.
    pub source: Vec<Option<usize>>,
    /// An operation whose output no update can have made correct.
    pub without_source: Option<usize>,
    /// By operation: the part of the object that it concerns; one for all if some operation
    /// concerns several.
    pub part: Vec<usize>,
}

/// Sources are not computed for histories with more pairs of an output and an update than this.
const PAIRS_MAX: usize = 100_000_000;

impl<'a, S: Specification> IndexedHistory<'a, S> {
    pub fn new(spec: &'a S, history: &'a HistoryOf<S>) -> Self {
        let operations = history.operations();
        let mut numbers = BTreeMap::new();
        let mut indexed = Self {
            spec,
            history,
            sessions: Vec::new(),
            unanswered: Vec::new(),
            in_turn: Vec::new(),
            session_of: vec![0; operations.len()],
            position: vec![0; operations.len()],
            is_update: operations
                .iter()
                .map(|each| spec.effect(&each.input, None) != Effect::ReadOnly)
                .collect(),
            source: vec![None; operations.len()],
            without_source: None,
            part: vec![0; operations.len()],
        };
        for event in history.events() {
            let Event::Invoked(index) = *event else { continue };
            let session = *numbers.entry(operations[index].client).or_insert_with(|| {
                indexed.sessions.push(Vec::new());
                indexed.sessions.len() - 1
            });
            indexed.session_of[index] = session;
            indexed.position[index] = indexed.sessions[session].len();
            if indexed.is_answered(index) {
                indexed.sessions[session].push(index);
            } else if indexed.is_update[index] {
                indexed.unanswered.push(index);
            } else {
                continue;
            }
            indexed.in_turn.push(index);
        }
        indexed
    }

    /// The same with the dependencies of outputs: sources and parts.
    pub fn with_dependencies(mut self, deadline: &Deadline<'_>) -> Self {
        let operations = self.history.operations();
        let parts: Option<Vec<_>> = operations.iter().map(|each| self.spec.partition(&each.input)).collect();
        let mut numbers = BTreeMap::new();
        for (index, part) in parts.into_iter().flatten().enumerate() {
            let count = numbers.len();
            self.part[index] = *numbers.entry(part).or_insert(count);
        }
        let updates: Vec<usize> = (0..operations.len()).filter(|&index| self.is_update[index]).collect();
        if operations.len().saturating_mul(updates.len()) > PAIRS_MAX {
            return self;
        }
        for &index in self.in_turn.iter().take_while(|_| deadline.allows(updates.len())) {
            let operation = &operations[index];
            let Some(output) = operation.output() else { continue };
            let is_source =
                |other: usize| self.spec.is_source(&operations[other].input, &operation.input, output);
            let Some(_) = is_source(index) else { continue };
            let mut candidates =
                updates.iter().copied().filter(|&other| other != index && is_source(other) == Some(true));
            match (candidates.next(), candidates.next()) {
                (None, _) => self.without_source = self.without_source.or(Some(index)),
                (only, None) => self.source[index] = only,
                _ => {}
            }
        }
        self
    }

    pub fn is_answered(&self, index: usize) -> bool {
        self.history.operations()[index].output().is_some()
    }

    /// The order problem of some operations. `is_visible` returns whether the output has to be
    /// correct, in which case the operation is required, or nothing if the operation is left out.
    pub fn problem(&self, is_visible: impl Fn(usize) -> Option<bool>) -> Members {
        let mut problem = OrderProblem::default();
        let mut member_of = BTreeMap::new();
        let mut add = |problem: &mut OrderProblem, index: usize, is_visible: bool| {
            member_of.insert(index, problem.members.len());
            problem.members.push(Member { index, is_visible, is_required: is_visible, before: Vec::new() });
            problem.members.len() - 1
        };
        for session in &self.sessions {
            let chain =
                session.iter().filter_map(|&index| Some(add(&mut problem, index, is_visible(index)?)));
            let chain = chain.collect();
            problem.chains.push(chain);
        }
        for &index in self.unanswered.iter().filter(|&&index| is_visible(index).is_some()) {
            let session = self.session_of[index];
            let is_before =
                |&member: &usize| self.position[problem.members[member].index] < self.position[index];
            let before = problem.chains[session].partition_point(is_before);
            let member = add(&mut problem, index, false);
            problem.loose.push((member, session, before));
        }
        Members { problem, member_of }
    }

    /// The order problem of some updates, whatever they were answered.
    pub fn updates(&self, is_taken_in: impl Fn(usize) -> bool) -> Members {
        self.problem(|index| (self.is_update[index] && is_taken_in(index)).then_some(false))
    }

    /// The answered operations of an operation's session before it.
    pub fn session_before(&self, index: usize) -> &[usize] {
        &self.sessions[self.session_of[index]][..self.position[index]]
    }

    /// The answered updates of an operation's session before it.
    pub fn own_before(&self, index: usize) -> impl Iterator<Item = usize> {
        self.session_before(index).iter().copied().filter(|&other| self.is_update[other])
    }

    pub fn describe(&self, index: usize) -> OperationSummary {
        let operation = &self.history.operations()[index];
        let id = OperationId(index as u64);
        let what = self.spec.describe_operation(&operation.input, operation.output());
        OperationSummary { id, text: format!("{id} {what} of {}", operation.client) }
    }

    /// Why an operation cannot be next where a search ended.
    pub fn objection(&self, index: usize, state: &S::State) -> Step {
        let operation = &self.history.operations()[index];
        let id = OperationId(index as u64);
        let output = operation.output();
        let wrong = output.filter(|_| self.spec.step(state, &operation.input, output).is_none());
        let text = match wrong {
            None => format!("{id} could go on, but then others never can."),
            Some(output) => format!(
                "{id} cannot: where the state is {}, {}.",
                self.spec.describe_state(state),
                self.spec.objection(state, &operation.input, output)
            ),
        };
        Step { text, operations: vec![id] }
    }

    /// A breach with these operations as its witness.
    pub fn breach(&self, sentence: String, witness: impl IntoIterator<Item = usize>) -> Breach {
        let mut indices: Vec<usize> = witness.into_iter().collect();
        indices.sort_unstable();
        indices.dedup();
        let witness = indices.into_iter().map(|index| self.describe(index)).collect();
        Breach { anomaly: None, sentence, witness, steps: Vec::new() }
    }
}

/// An order problem, and the member of each operation.
pub(super) struct Members {
    pub problem: OrderProblem,
    pub member_of: BTreeMap<usize, usize>,
}

impl Members {
    /// Requires these operations, if they are members.
    pub fn require(&mut self, indices: impl IntoIterator<Item = usize>) {
        for index in indices {
            if let Some(&member) = self.member_of.get(&index) {
                self.problem.members[member].is_required = true;
            }
        }
    }

    /// Sets which operations must precede which; those that are not members are assumed to.
    pub fn set_before(&mut self, before: &[Vec<usize>]) {
        for member in &mut self.problem.members {
            let members = before[member.index].iter().filter_map(|other| self.member_of.get(other).copied());
            member.before = members.collect();
        }
    }

    /// Adds an operation whose output has to be correct after all required ones.
    pub fn aim(&mut self, target: usize) {
        let required = |member: &usize| self.problem.members[*member].is_required;
        let before = (0..self.problem.members.len()).filter(required).collect();
        let member = Member { index: target, is_visible: true, is_required: true, before };
        self.problem.chains.push(vec![self.problem.members.len()]);
        self.problem.members.push(member);
    }
}
