//! The states that are reachable if every operation may take effect in any order and any number of
//! times.
//!
//! A response that is correct in none of these states is impossible. This finds a read of a value
//! that nobody writes at once, where a search would first try all orders.
//!
//! The states of the whole history are also the starting point for refuting a suffix, see
//! `suffix_refutation`.
//!
//! The set of states only grows, and so does that of distinct operations; each operation is tried
//! in each state once. Objects with more states than [`STATES_MAX`] are left to the search, such as
//! a store whose state is new after each change.

use crate::hashing::FastMap;
use crate::history::Event;
use crate::specification::{Effect, HistoryOf, Specification};

/// The most states.
const STATES_MAX: usize = 256;
/// The most distinct operations.
const ACTIONS_MAX: usize = 256;

/// The position of the first return that no reachable state explains. `None` if all returns are
/// explained, or if a limit was reached.
pub(super) fn first_unreachable<S: Specification>(
    spec: &S,
    history: &HistoryOf<S>,
    events: &[Event],
) -> Option<usize> {
    let mut reachable = ReachableStates::new(spec);
    for (position, event) in events.iter().enumerate() {
        let (input, output) = history.action(event.operation());
        if event.returned().is_none() {
            reachable.add((input, output))?;
        } else if reachable.states.iter().all(|state| spec.step(state, input, output).is_none()) {
            return Some(position);
        }
    }
    None
}

/// All states that the operations of a history can reach in any order, any number of times, with
/// any output. `None` if there are too many.
pub(super) fn reachable_states<S: Specification>(spec: &S, history: &HistoryOf<S>) -> Option<Vec<S::State>> {
    let mut reachable = ReachableStates::new(spec);
    for operation in history.operations() {
        reachable.add((&operation.input, operation.output()))?;
        reachable.add((&operation.input, None))?;
    }
    Some(reachable.states)
}

/// An operation with its answer, if it has one.
type Action<'a, S> = (&'a <S as Specification>::Input, Option<&'a <S as Specification>::Output>);

struct ReachableStates<'a, S: Specification> {
    spec: &'a S,
    /// Reachable states, each once.
    states: Vec<S::State>,
    /// Distinct operations that may change the state.
    actions: Vec<Action<'a, S>>,
    /// All operations, by input.
    known: FastMap<&'a S::Input, Vec<Option<&'a S::Output>>>,
}

impl<'a, S: Specification> ReachableStates<'a, S> {
    fn new(spec: &'a S) -> Self {
        Self { spec, states: vec![spec.initial()], actions: Vec::new(), known: FastMap::default() }
    }

    /// Adds an operation; returns `None` if a limit is reached.
    fn add(&mut self, action: Action<'a, S>) -> Option<()> {
        let answers = self.known.entry(action.0).or_default();
        if answers.contains(&action.1) {
            return Some(());
        }
        answers.push(action.1);
        if self.spec.effect_within_partition(action.0, action.1) == Effect::ReadOnly {
            return Some(());
        }
        self.actions.push(action);
        let mut done = self.states.len();
        for index in 0..done {
            self.step(index, action);
        }
        while done < self.states.len() && self.states.len() <= STATES_MAX {
            for number in 0..self.actions.len() {
                self.step(done, self.actions[number]);
            }
            done += 1;
        }
        (self.states.len() <= STATES_MAX && self.actions.len() <= ACTIONS_MAX).then_some(())
    }

    fn step(&mut self, index: usize, (input, output): Action<'a, S>) {
        if let Some(after) = self.spec.step(&self.states[index], input, output)
            && !self.states.contains(&after)
        {
            self.states.push(after);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::{self, Shape};
    use crate::linearizability::brute_force;
    use crate::specification::{CasOutput, CasRegister, Queue};

    #[test]
    fn what_it_finds_impossible_is_so() {
        let spec = CasRegister { initial: 0 };
        let mut found = 0;
        for seed in 0..2_000 {
            let shape = Shape { seed, clients: 3, operations: 7, lost_per_mille: 200 };
            let history = generate::cas_register(shape, 2);
            assert_eq!(first_unreachable(&spec, &history, history.events()), None);
            let changed = generate::with_output(&history, seed as usize % history.len(), CasOutput::Value(2));
            if first_unreachable(&spec, &changed, changed.events()).is_some() {
                found += 1;
                assert!(!brute_force::is_linearizable(&spec, &changed), "seed {seed}");
            }
        }
        assert!(found > 50, "expected many reads of what nobody wrote, found {found}");
    }

    #[test]
    fn an_object_with_ever_new_states_is_left_alone() {
        let shape = Shape { seed: 1, clients: 4, operations: 400, lost_per_mille: 0 };
        let history = generate::queue(shape);
        assert_eq!(first_unreachable(&Queue::default(), &history, history.events()), None);
    }
}
