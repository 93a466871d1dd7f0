//! The interface between the searches and a typed history.
//!
//! Operations are named by their index, states and actions by number. So the searches are compiled
//! once, and only this interface is compiled for each specification.

use crate::history::Event;
use crate::specification::{Effect, HistoryOf, Specification};
use crate::verdict::{CONCURRENT_SHOWN_MAX, POSSIBILITIES_SHOWN_MAX, Possibility, Violation};

use super::automaton::{Automaton, TransitionTable};
use super::fifo_queue::FifoQueue;
use super::flight::Label;
use super::grow_only_set::GrowOnlySet;
use super::reachable_states;
use super::zones::Accesses;

/// How many of the latest writes are considered as possible states if there are too many
/// configurations to keep.
const STATES_TRIED_MAX: usize = 64;

/// A history and the specification of its object.
pub(super) trait Problem {
    /// The automaton of the object, or of one part of it.
    fn automaton<'a>(&'a self, is_partition: bool) -> Box<dyn HistoryAutomaton<'a> + 'a>;

    /// The client and the times of an operation.
    fn label(&self, index: usize) -> Label;

    /// If the events need no search: a function that decides their prefixes, by length.
    fn prefix_check(&self, events: &[Event]) -> Option<Box<dyn Fn(usize) -> bool>>;

    /// The position of the first return that no reachable state explains.
    fn first_unreachable(&self, events: &[Event]) -> Option<usize>;

    /// Why a grow-only set is impossible.
    fn set_objection(&self, events: &[Event]) -> Option<Possibility>;

    /// Why a queue with distinct values is impossible.
    fn queue_objection(&self, events: &[Event]) -> Option<Possibility>;

    /// Why events that end with an impossible return have no explanation, if there are too many
    /// configurations before it. Only their states are known, if anything.
    fn violation(&self, events: &[Event]) -> Violation;
}

/// An automaton whose actions are the operations of a history.
pub(super) trait HistoryAutomaton<'a> {
    fn automaton(&mut self) -> &mut dyn Automaton;

    /// The number of the action of an operation.
    fn action(&mut self, index: usize) -> u32;

    fn boxed_clone(&self) -> Box<dyn HistoryAutomaton<'a> + 'a>;
}

impl<'a> Clone for Box<dyn HistoryAutomaton<'a> + 'a> {
    fn clone(&self) -> Self {
        self.boxed_clone()
    }
}

/// The problem of a typed history.
pub(super) struct HistoryProblem<'a, S: Specification> {
    spec: &'a S,
    history: &'a HistoryOf<S>,
    positions: Vec<(usize, usize)>,
}

impl<'a, S: Specification> HistoryProblem<'a, S> {
    pub fn new(spec: &'a S, history: &'a HistoryOf<S>) -> Self {
        Self { spec, history, positions: history.positions() }
    }
}

impl<S: Specification> Problem for HistoryProblem<'_, S> {
    fn automaton<'a>(&'a self, is_partition: bool) -> Box<dyn HistoryAutomaton<'a> + 'a> {
        Box::new(Operations { table: TransitionTable::new(self.spec, is_partition), history: self.history })
    }

    fn label(&self, index: usize) -> Label {
        Label::new(index, &self.history.operations()[index], self.positions[index].1)
    }

    fn prefix_check(&self, events: &[Event]) -> Option<Box<dyn Fn(usize) -> bool>> {
        if let Some(accesses) = Accesses::new(self.spec, self.history, events) {
            return Some(Box::new(move |len| accesses.is_possible(len)));
        }
        if let Some(queue) = FifoQueue::new(self.spec, self.history, events) {
            return Some(Box::new(move |len| queue.decide(len).is_ok()));
        }
        let set = GrowOnlySet::new(self.spec, self.history, events)?;
        Some(Box::new(move |len| set.conflict(len).is_none()))
    }

    fn first_unreachable(&self, events: &[Event]) -> Option<usize> {
        reachable_states::first_unreachable(self.spec, self.history, events)
    }

    fn set_objection(&self, events: &[Event]) -> Option<Possibility> {
        let conflict = GrowOnlySet::new(self.spec, self.history, events)?.conflict(events.len())?;
        Some(conflict.objection(&|index| describe(self.spec, self.history, index)))
    }

    fn queue_objection(&self, events: &[Event]) -> Option<Possibility> {
        let conflict = FifoQueue::new(self.spec, self.history, events)?.decide(events.len()).err()?;
        Some(conflict.objection(&|index| describe(self.spec, self.history, index)))
    }

    fn violation(&self, events: &[Event]) -> Violation {
        let (spec, history) = (self.spec, self.history);
        let (last, before) = events.split_last().expect("the events end with a return");
        let (input, output) = history.action(last.operation());
        let accesses = Accesses::new(spec, history, before);
        let writes = accesses.map(|all| all.last_writes(before.len(), STATES_TRIED_MAX)).unwrap_or_default();
        let possibility = |write: &Option<usize>| {
            let written = write.map(|write| history.action(write));
            let state = written.and_then(|(input, output)| spec.step(&spec.initial(), input, output));
            let state = state.unwrap_or_else(|| spec.initial());
            let objection = output.map_or_else(String::new, |output| spec.objection(&state, input, output));
            Possibility { state: spec.describe_state(&state), taken_effect: Vec::new(), objection }
        };
        let is_concurrent_writer = |&index: &usize| {
            let (input, output) = history.action(index);
            self.positions[index].1 > self.positions[last.operation()].1
                && spec.effect_within_partition(input, output) != Effect::ReadOnly
        };
        let mut others: Vec<usize> =
            before.iter().map(|event| event.operation()).filter(is_concurrent_writer).collect();
        others.sort_unstable();
        let summary = |index: usize| self.label(index).summary(&describe(spec, history, index));
        Violation {
            partition: None,
            operation: summary(last.operation()),
            explained_before: before.iter().filter_map(|event| event.returned()).count() as u64,
            even_if_repeated: false,
            possibilities: writes.iter().take(POSSIBILITIES_SHOWN_MAX).map(possibility).collect(),
            possibilities_count: writes.len(),
            concurrent: others.iter().copied().take(CONCURRENT_SHOWN_MAX).map(summary).collect(),
            concurrent_count: others.len(),
        }
    }
}

fn describe<S: Specification>(spec: &S, history: &HistoryOf<S>, index: usize) -> String {
    let (input, output) = history.action(index);
    spec.describe_operation(input, output)
}

/// The automaton of a specification with the operations of a history.
struct Operations<'a, S: Specification> {
    table: TransitionTable<&'a S>,
    history: &'a HistoryOf<S>,
}

impl<'a, S: Specification> HistoryAutomaton<'a> for Operations<'a, S> {
    fn automaton(&mut self) -> &mut dyn Automaton {
        &mut self.table
    }

    fn action(&mut self, index: usize) -> u32 {
        let (input, output) = self.history.action(index);
        self.table.action(input, output)
    }

    fn boxed_clone(&self) -> Box<dyn HistoryAutomaton<'a> + 'a> {
        Box::new(Self { table: self.table.clone(), history: self.history })
    }
}
