//! A specification as a transition table: states and actions are numbered, and each step is
//! computed once.
//!
//! A search makes the same few steps millions of times. A register with five values has six states
//! and ten actions, however long its history is. So states, and operations with their outputs,
//! become small numbers here, and a step is a table lookup. If that cannot pay off (a store whose
//! state is new after every change), the table stays small, and the specification is called again.
//!
//! The searches only know these numbers ([`Automaton`]), so they are compiled once, and not for
//! each specification.
//!
//! Memory is bounded. [`Automaton::collect`] keeps the number of stored states close to the number
//! in use. Actions beyond the first [`TABLE_ACTIONS_MAX`] are dropped when nothing in flight needs
//! them. The table has a fixed maximum size.

use crate::hashing::hash_of;
use crate::numbering::Numbering;
use crate::specification::{Effect, Specification};

/// Actions that are stored permanently and have a column in the table.
const TABLE_ACTIONS_MAX: usize = 512;
/// States that have a row in the table.
const TABLE_STATES_MAX: usize = 2_048;
/// The initial capacity of the table, so that it does not have to grow for a short history.
const TABLE_CELLS_FIRST: usize = 512;
/// How many cells of the hash table are probed for an action.
const PROBES_MAX: usize = 16;
/// With fewer states than this, none is dropped.
const STATES_KEPT_MAX: usize = 4_096;

/// No number, or an illegal step.
const NONE: u32 = u32::MAX;
/// A step that has not been computed.
const UNKNOWN: u32 = u32::MAX - 1;
/// A legal step whose next state has not been computed.
const LEGAL: u32 = u32::MAX - 2;

/// The steps of an object, by the numbers of states and actions. At first, state 0 is the initial
/// one.
pub(super) trait Automaton {
    /// The state after `action` in `state`; `None` if it is not legal there.
    fn step(&mut self, state: u32, action: u32) -> Option<u32>;
    /// Whether `action` is legal in `state`.
    fn is_legal(&mut self, state: u32, action: u32) -> bool;
    /// Whether the output of `action` is correct neither in `state` nor in any later one.
    fn is_past(&self, state: u32, action: u32) -> bool;
    fn effect(&self, action: u32) -> Effect;
    /// The state that an overwrite leads to from any state.
    fn leads_to(&mut self, action: u32) -> u32;
    /// Whether two operations in flight have the same input and output.
    fn are_equal(&self, one: u32, two: u32) -> bool;

    /// From now on every action keeps its number, for a search that returns to earlier points.
    fn keep_actions(&mut self);
    /// The action is no longer in flight, so its number may be reused unless it is permanent.
    fn release(&mut self, action: u32);
    /// The number of stored states.
    fn states(&self) -> usize;
    /// Whether there are so many states that [`collect`](Self::collect) should be called.
    fn is_full(&self) -> bool;
    /// Drops all states except those with the given numbers, and renumbers these.
    fn collect(&mut self, used: &mut dyn Iterator<Item = &mut u32>);

    fn describe_state(&self, state: u32) -> String;
    fn describe_action(&self, action: u32) -> String;
    /// Why the output of `action` is not the right one in `state`.
    fn objection(&self, state: u32, action: u32) -> String;
}

/// An operation with its output, without its client.
#[derive(Clone, Debug)]
struct Action<I, O> {
    input: I,
    output: Option<O>,
    effect: Effect,
    hash: u64,
    /// The state that an overwrite leads to, or [`NONE`] if it is not known.
    leads_to: u32,
}

/// The automaton of a specification.
#[derive(Clone, Debug)]
pub(super) struct TransitionTable<S: Specification> {
    spec: S,
    /// Whether all operations concern one part of the object.
    is_partition: bool,
    states: Numbering<S::State>,
    states_max: usize,
    /// Actions that are stored permanently.
    actions: Vec<Action<S::Input, S::Output>>,
    /// Their numbers by their hash; 0 is an empty cell and 1 the first action.
    cells: Vec<u32>,
    /// Actions that are numbered only while they are in flight, from [`TABLE_ACTIONS_MAX`].
    passing: Vec<Option<Action<S::Input, S::Output>>>,
    free: Vec<u32>,
    /// Whether numbers are never reused.
    are_kept: bool,
    /// A row for each state, a column for each action.
    table: Vec<u32>,
    columns: usize,
}

impl<S: Specification> TransitionTable<S> {
    /// The table for operations that concern the whole object, or one part of it.
    pub fn new(spec: S, is_partition: bool) -> Self {
        let mut states = Numbering::default();
        states.number(spec.initial());
        Self {
            spec,
            is_partition,
            states,
            states_max: STATES_KEPT_MAX,
            actions: Vec::new(),
            cells: vec![0; TABLE_ACTIONS_MAX * 2],
            passing: Vec::new(),
            free: Vec::new(),
            are_kept: false,
            table: Vec::with_capacity(TABLE_CELLS_FIRST),
            columns: 16,
        }
    }

    /// The number of an operation with its output.
    pub fn action(&mut self, input: &S::Input, output: Option<&S::Output>) -> u32 {
        let hash = hash_of(input);
        let mut vacant = None;
        for probe in 0..PROBES_MAX {
            let cell = (hash as usize + probe) & (self.cells.len() - 1);
            let Some(number) = self.cells[cell].checked_sub(1) else {
                vacant = Some(cell);
                break;
            };
            let known = self.known(number);
            if known.hash == hash && known.input == *input && known.output.as_ref() == output {
                return number;
            }
        }
        let effect = if self.is_partition {
            self.spec.effect_within_partition(input, output)
        } else {
            self.spec.effect(input, output)
        };
        let action = Action { input: input.clone(), output: output.cloned(), effect, hash, leads_to: NONE };
        match vacant {
            Some(cell) if self.actions.len() < TABLE_ACTIONS_MAX => {
                self.actions.push(action);
                self.cells[cell] = self.actions.len() as u32;
                self.add_column();
                self.actions.len() as u32 - 1
            }
            _ => self.pass(action),
        }
    }

    /// An operation without a column, numbered only while it is in flight.
    fn pass(&mut self, action: Action<S::Input, S::Output>) -> u32 {
        if let Some(number) = self.free.pop() {
            self.passing[number as usize - TABLE_ACTIONS_MAX] = Some(action);
            return number;
        }
        self.passing.push(Some(action));
        (TABLE_ACTIONS_MAX + self.passing.len()) as u32 - 1
    }

    fn known(&self, number: u32) -> &Action<S::Input, S::Output> {
        match self.actions.get(number as usize) {
            Some(action) => action,
            None => self.passing[number as usize - TABLE_ACTIONS_MAX]
                .as_ref()
                .expect("a number of an action in flight"),
        }
    }

    /// The number of a state.
    pub fn number(&mut self, state: S::State) -> u32 {
        self.states.number(state)
    }

    pub fn state(&self, number: u32) -> &S::State {
        &self.states.values()[number as usize]
    }

    /// Looks a step up in the table.
    #[inline]
    fn look_up(&self, state: u32, action: u32) -> u32 {
        let (row, column) = (state as usize, action as usize);
        if column >= self.columns || row >= TABLE_STATES_MAX {
            return UNKNOWN;
        }
        self.table.get(row * self.columns + column).copied().unwrap_or(UNKNOWN)
    }

    #[cold]
    fn find_target(&mut self, action: u32) -> u32 {
        let after = self.compute(0, action).expect("an overwrite is legal in every state");
        let known = match self.actions.get_mut(action as usize) {
            Some(action) => Some(action),
            None => self.passing[action as usize - TABLE_ACTIONS_MAX].as_mut(),
        };
        known.expect("the action was just found").leads_to = after;
        after
    }

    #[inline(never)]
    fn compute(&mut self, state: u32, action: u32) -> Option<u32> {
        let Action { input, output, effect, .. } = self.known(action);
        let (before, output) = (self.state(state), output.as_ref());
        let number = if *effect == Effect::ReadOnly {
            let is_legal = self.spec.is_legal(before, input, output);
            // A read-only operation leaves the state as it is.
            let is_legal = is_legal.unwrap_or_else(|| self.spec.step(before, input, output).is_some());
            if is_legal { state } else { NONE }
        } else {
            let after = self.spec.step(before, input, output);
            after.map_or(NONE, |after| self.states.number(after))
        };
        self.note(state, action, number);
        (number != NONE).then_some(number)
    }

    #[inline(never)]
    fn compute_legality(&mut self, state: u32, action: u32) -> bool {
        let Action { input, output, .. } = self.known(action);
        let Some(is_legal) = self.spec.is_legal(self.state(state), input, output.as_ref()) else {
            // A full step costs no more and yields the next state as well.
            return self.compute(state, action).is_some();
        };
        self.note(state, action, if is_legal { LEGAL } else { NONE });
        is_legal
    }

    /// Stores the result of a step, if the table has room for it.
    fn note(&mut self, state: u32, action: u32, number: u32) {
        let (row, column) = (state as usize, action as usize);
        if column < TABLE_ACTIONS_MAX && row < TABLE_STATES_MAX {
            let cell = row * self.columns + column;
            if self.table.len() <= cell {
                self.table.resize((row + 1) * self.columns, UNKNOWN);
            }
            self.table[cell] = number;
        }
    }

    fn add_column(&mut self) {
        if self.actions.len() > self.columns {
            self.columns *= 2;
            self.table.clear();
        }
    }
}

impl<S: Specification> Automaton for TransitionTable<S> {
    fn step(&mut self, state: u32, action: u32) -> Option<u32> {
        match self.look_up(state, action) {
            UNKNOWN | LEGAL => self.compute(state, action),
            NONE => None,
            known => Some(known),
        }
    }

    fn is_legal(&mut self, state: u32, action: u32) -> bool {
        match self.look_up(state, action) {
            UNKNOWN => self.compute_legality(state, action),
            known => known != NONE,
        }
    }

    fn is_past(&self, state: u32, action: u32) -> bool {
        let Action { input, output, .. } = self.known(action);
        output.as_ref().is_some_and(|output| self.spec.is_past(self.state(state), input, output))
    }

    fn effect(&self, action: u32) -> Effect {
        self.known(action).effect
    }

    fn leads_to(&mut self, action: u32) -> u32 {
        match self.known(action).leads_to {
            NONE => self.find_target(action),
            known => known,
        }
    }

    fn are_equal(&self, one: u32, two: u32) -> bool {
        if one == two {
            return true;
        }
        let (one, two) = (self.known(one), self.known(two));
        one.hash == two.hash && one.input == two.input && one.output == two.output
    }

    fn keep_actions(&mut self) {
        self.are_kept = true;
    }

    fn release(&mut self, action: u32) {
        if action as usize >= TABLE_ACTIONS_MAX && !self.are_kept {
            self.passing[action as usize - TABLE_ACTIONS_MAX] = None;
            self.free.push(action);
        }
    }

    fn states(&self) -> usize {
        self.states.values().len()
    }

    fn is_full(&self) -> bool {
        self.states() >= self.states_max
    }

    fn collect(&mut self, used: &mut dyn Iterator<Item = &mut u32>) {
        let mut states = Numbering::default();
        for number in used {
            *number = states.number(self.state(*number).clone());
        }
        // State 0 must exist, since the targets of overwrites are computed from it.
        if states.values().is_empty() {
            states.number(self.spec.initial());
        }
        self.states_max = STATES_KEPT_MAX.max(states.values().len() * 2);
        self.states = states;
        self.table.clear();
        for action in self.actions.iter_mut().chain(self.passing.iter_mut().flatten()) {
            action.leads_to = NONE;
        }
    }

    fn describe_state(&self, state: u32) -> String {
        self.spec.describe_state(self.state(state))
    }

    fn describe_action(&self, action: u32) -> String {
        let Action { input, output, .. } = self.known(action);
        self.spec.describe_operation(input, output.as_ref())
    }

    fn objection(&self, state: u32, action: u32) -> String {
        let Action { input, output, .. } = self.known(action);
        let objection = |output| self.spec.objection(self.state(state), input, output);
        output.as_ref().map_or_else(String::new, objection)
    }
}
