//! Refutes the end of a long history, whatever came before it.
//!
//! The cause of an impossible late response is usually near it. Older operations matter only
//! because they are over. So the history is cut, and of everything before the cut only one thing is
//! assumed: which *kinds* of operations (by input and output) may still take effect after it.
//!
//! - At the cut, any state is possible that the operations of the whole history can reach in any
//!   order, any number of times, with any output.
//! - An operation in flight at the cut may have taken effect before it. Reads are assumed to have,
//!   and if there are many others, their effect is not restricted.
//! - An operation without a response, or of a kind that may still take effect, may do so at any
//!   time, any number of times.
//! - All other operations from before the cut are over.
//!
//! Every explanation of the history also explains its suffix under these conditions. So if the
//! suffix is impossible, the history is, and the cost is that of the suffix. The converse does not
//! hold.
//!
//! Objects with more states than `reachable_states` keeps are not handled.

use crate::history::{Event, OperationId};
use crate::specification::{Effect, HistoryOf, Specification};

use super::automaton::TransitionTable;
use super::flight::{Label, NEVER};
use super::limits::Effort;
use super::reachable_states::reachable_states;
use super::search::Search;

/// The suffix of a history of one part of an object.
pub(crate) struct Suffix<'a, S: Specification> {
    spec: &'a S,
    history: &'a HistoryOf<S>,
    /// The events after the cut.
    events: &'a [Event],
    /// All reachable states.
    states: Vec<S::State>,
    /// By operation: a number that orders the returns, or [`NEVER`].
    deadlines: Vec<usize>,
    /// By operation: where it was at the cut.
    at_cut: Vec<AtCut>,
}

/// Where an operation was at the cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AtCut {
    /// Not yet invoked.
    Ahead,
    /// In flight.
    Here,
    /// In flight, with unrestricted effects: it has no response, only reads, or there are too many
    /// others.
    Unknown,
    /// Completed before the cut.
    Past,
}

/// At most this many operations in flight at the cut that depend on the state are tried both as
/// having taken effect before it and as not. Each doubles the number of configurations.
const EITHER_MAX: usize = 5;

impl<'a, S: Specification> Suffix<'a, S> {
    /// The last `events` events of the history; `None` if the object has too many states.
    pub(crate) fn new(spec: &'a S, history: &'a HistoryOf<S>, events: usize) -> Option<Self> {
        let states = reachable_states(spec, history)?;
        let (before, events) = history.events().split_at(history.events().len().saturating_sub(events));
        let mut at_cut = vec![AtCut::Ahead; history.len()];
        for event in before {
            match *event {
                Event::Invoked(index) => at_cut[index] = AtCut::Unknown,
                Event::Returned(index) => at_cut[index] = AtCut::Past,
            }
        }
        let mut deadlines = vec![NEVER; history.len()];
        let mut either = 0;
        for (position, event) in events.iter().enumerate() {
            let Event::Returned(index) = *event else { continue };
            deadlines[index] = position;
            if at_cut[index] != AtCut::Unknown {
                continue;
            }
            let (input, output) = history.action(index);
            match spec.effect_within_partition(input, output) {
                Effect::Overwrite => at_cut[index] = AtCut::Here,
                Effect::General if either < EITHER_MAX => {
                    either += 1;
                    at_cut[index] = AtCut::Here;
                }
                Effect::General | Effect::ReadOnly => {}
            }
        }
        Some(Self { spec, history, events, states, deadlines, at_cut })
    }

    /// Whether an operation was over at the cut.
    pub(crate) fn is_past(&self, index: usize) -> bool {
        self.at_cut[index] == AtCut::Past
    }

    /// The operations whose returns are checked, in the order of these returns.
    pub(crate) fn returned(&self) -> impl Iterator<Item = usize> {
        self.events
            .iter()
            .filter_map(|event| event.returned())
            .filter(|&index| self.at_cut[index] != AtCut::Unknown)
    }

    /// Whether the suffix is impossible if the kinds of the operations in `still_possible` may
    /// still take effect, and weak operations of the suffix as well. `false` proves nothing, and is
    /// also returned when a limit is reached.
    pub(crate) fn is_refuted(&self, still_possible: &[usize], is_weak: &[bool], effort: Effort<'_>) -> bool {
        let mut automaton = TransitionTable::new(self.spec, true);
        let states: Vec<u32> = self.states.iter().map(|state| automaton.number(state.clone())).collect();
        let mut search = Search::new(None, effort.limits);
        search.relax();
        // An operation that never returns has no output.
        let invoke =
            |automaton: &mut TransitionTable<&S>, search: &mut Search, index: usize, is_open: bool| {
                let deadline = if is_open { NEVER } else { self.deadlines[index] };
                let operation = &self.history.operations()[index];
                let action =
                    automaton.action(&operation.input, operation.output().filter(|_| deadline != NEVER));
                search.invoke(automaton, Label::new(index, operation, deadline), action);
            };
        let those = |wanted| (0..self.at_cut.len()).filter(move |&index| self.at_cut[index] == wanted);
        those(AtCut::Here).for_each(|index| invoke(&mut automaton, &mut search, index, is_weak[index]));
        search.start_from(&states);
        for index in those(AtCut::Unknown).chain(still_possible.iter().copied()) {
            invoke(&mut automaton, &mut search, index, true);
        }
        for event in self.events {
            match *event {
                Event::Invoked(index) => invoke(&mut automaton, &mut search, index, is_weak[index]),
                Event::Returned(index) if self.at_cut[index] == AtCut::Unknown || is_weak[index] => {}
                Event::Returned(index) => {
                    if let Err(verdict) =
                        search.explain_return(&mut automaton, OperationId(index as u64), effort.time)
                    {
                        return verdict.is_violation();
                    }
                }
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::super::brute_force;
    use super::*;
    use crate::generate::{self, Random, Shape};
    use crate::specification::{CasOutput, CasRegister};

    /// A refuted history is impossible by the definition, even with all permitted operations
    /// weakened.
    #[test]
    fn what_is_refuted_at_its_end_is_impossible_as_a_whole() {
        let spec = CasRegister { initial: 0 };
        let mut random = Random::new(7);
        let mut refuted = 0;
        for seed in 0..6_000 {
            let shape = Shape { seed, clients: 3, operations: 8, lost_per_mille: 150 };
            let history = generate::cas_register(shape, 2);
            let index = random.below(8) as usize;
            let history = generate::with_output(&history, index, CasOutput::Value(random.below(3)));
            let events = 2 + random.below(12) as usize;
            let suffix = Suffix::new(&spec, &history, events).expect("the register has few states");
            // Weaken some kinds from before the cut, and some operations after it.
            let mut is_weak: Vec<bool> = history.operations().iter().map(|_| random.below(3) == 0).collect();
            for index in 0..history.len() {
                let kind = |index: usize| &history.operations()[index].input;
                let first = (0..index).find(|&other| suffix.is_past(other) && kind(other) == kind(index));
                if let Some(first) = first.filter(|_| suffix.is_past(index)) {
                    is_weak[index] = is_weak[first];
                }
            }
            let still_possible: Vec<usize> =
                (0..history.len()).filter(|&index| suffix.is_past(index) && is_weak[index]).collect();
            if suffix.is_refuted(&still_possible, &is_weak, Effort::default()) {
                refuted += 1;
                let weaker = history.without_answers(&is_weak);
                assert!(!brute_force::is_linearizable(&spec, &weaker), "seed {seed}: {history:?}");
            }
        }
        assert!(refuted > 150, "only {refuted} were refuted");
    }
}
