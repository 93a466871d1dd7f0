//! The operations in flight of a search, each in a slot, indexed for the rules of the parent
//! module.

use std::time::Duration;

use crate::history::{Client, Operation, OperationId};
use crate::specification::Effect;
use crate::verdict::OperationSummary;

use super::automaton::Automaton;
use super::configuration::Kinds;
use super::mask::Mask;

/// The deadline of an operation that never returns.
pub(super) const NEVER: usize = usize::MAX;

/// The client and the times of an operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Label {
    pub id: OperationId,
    pub client: Client,
    pub invoked: Duration,
    /// The time of its return; `None` if it never returns.
    pub returned: Option<Duration>,
    /// A number that orders the returns, or [`NEVER`].
    pub deadline: usize,
}

impl Label {
    pub fn new<I, O>(index: usize, operation: &Operation<I, O>, deadline: usize) -> Self {
        let (id, Operation { client, invoked, .. }) = (OperationId(index as u64), operation);
        Self { id, client: *client, invoked: *invoked, returned: operation.returned_at(), deadline }
    }

    pub fn summary(&self, what: &str) -> OperationSummary {
        OperationSummary::new(self.id, what, self.client, self.invoked, self.returned)
    }
}

/// An operation in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    pub label: Label,
    /// Its number in the automaton.
    pub action: u32,
    pub effect: Effect,
    /// A twin that returns earlier and has to take effect first (rule 3).
    pub twin_before: Option<usize>,
}

/// The operations in flight; as many as fit into `M`.
#[derive(Clone, Debug, Default)]
pub(super) struct Flight<M> {
    /// Whether open operations may take effect any number of times: the relaxed condition.
    pub is_relaxed: bool,
    /// Free slots keep their last operation.
    pub slots: Vec<Slot>,
    free: Vec<usize>,
    /// The operations that will return, with their slots.
    returning: Vec<(OperationId, usize)>,
    /// The slots of operations that may change the state, the earliest return first.
    pub writers: Vec<usize>,
    /// The slots of operations that are not legal in every state, numbered in the order of their
    /// invocations; and the latest number.
    conditional: Vec<(u64, usize)>,
    latest: u64,
    pub kinds: Kinds<M>,
    /// By state: the conditional operations that are legal there, among those up to a number.
    legal: Vec<(M, u64)>,
    /// The states that finding these has stored, and that are not counted as steps yet. Each state
    /// can add one for every operation in flight, so they must count for the limit on memory.
    pub new_states: u64,
}

impl<M: Mask> Flight<M> {
    /// A copy in any width that has room. It computes the legal operations again on demand, since
    /// there may be thousands of states.
    pub fn copied<N: Mask>(&self) -> Flight<N> {
        Flight {
            is_relaxed: self.is_relaxed,
            slots: self.slots.clone(),
            free: self.free.clone(),
            returning: self.returning.clone(),
            writers: self.writers.clone(),
            conditional: self.conditional.clone(),
            latest: self.latest,
            kinds: self.kinds.widened(),
            legal: Vec::new(),
            new_states: 0,
        }
    }

    /// The number of operations in flight, open ones included.
    pub fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Adds an operation. Returns its slot, or `None` if it has no effect on the search.
    pub fn invoke(&mut self, automaton: &mut dyn Automaton, label: Label, action: u32) -> Option<usize> {
        let (effect, is_open) = (automaton.effect(action), label.deadline == NEVER);
        // If operations may be repeated, one of each kind is enough.
        let is_known =
            || self.kinds.open.slots().any(|other| automaton.are_equal(self.slots[other].action, action));
        if is_open && (effect == Effect::ReadOnly || self.is_relaxed && is_known()) {
            automaton.release(action);
            return None;
        }
        let slot = self.free.pop().unwrap_or(self.slots.len());
        let filled = Slot { label, action, effect, twin_before: None };
        match self.slots.get_mut(slot) {
            Some(free) => *free = filled,
            None => self.slots.push(filled),
        }
        if is_open {
            self.kinds.open.insert(slot);
        } else {
            self.returning.push((label.id, slot));
        }
        self.kinds.of_effect(effect).insert(slot);
        if effect != Effect::Overwrite {
            self.latest += 1;
            self.conditional.push((self.latest, slot));
        }
        if effect != Effect::ReadOnly {
            self.add_writer(automaton, slot);
        }
        Some(slot)
    }

    /// Sorts a new operation among the writers, and links it with its twins.
    fn add_writer(&mut self, automaton: &mut dyn Automaton, slot: usize) {
        let new = self.slots[slot];
        let index =
            self.writers.partition_point(|&other| self.slots[other].label.deadline <= new.label.deadline);
        // The outputs of overwrites do not matter, since these are legal everywhere.
        let mut is_twin = |other: &usize| match (new.effect, &self.slots[*other]) {
            (_, other) if other.action == new.action => true,
            (effect, other) if other.effect != effect => false,
            (Effect::Overwrite, other) => automaton.leads_to(new.action) == automaton.leads_to(other.action),
            (_, other) => automaton.are_equal(new.action, other.action),
        };
        let before = self.writers[..index].iter().copied().rfind(&mut is_twin);
        if let Some(after) = self.writers[index..].iter().copied().find(is_twin) {
            self.slots[after].twin_before = Some(slot);
        }
        self.slots[slot].twin_before = before;
        self.writers.insert(index, slot);
    }

    /// The slot of an operation that returns now.
    pub fn returns(&mut self, id: OperationId) -> usize {
        let index = self.returning.iter().position(|(other, _)| *other == id);
        self.returning.swap_remove(index.expect("an operation that returns was invoked before")).1
    }

    /// Frees a slot that no configuration contains any more.
    pub fn close(&mut self, automaton: &mut dyn Automaton, slot: usize) {
        let Slot { action, effect, twin_before, .. } = self.slots[slot];
        automaton.release(action);
        self.free.push(slot);
        self.kinds.of_effect(effect).remove(slot);
        self.kinds.open.remove(slot);
        if effect != Effect::Overwrite {
            self.conditional.retain(|&(_, other)| other != slot);
        }
        if effect != Effect::ReadOnly {
            self.writers.retain(|&writer| {
                if self.slots[writer].twin_before == Some(slot) {
                    self.slots[writer].twin_before = twin_before;
                }
                writer != slot
            });
        }
    }

    /// The conditional operations that are legal in a state; open ones only if they change it (rule
    /// 4). The set may contain other slots as well: free ones, and those of other kinds.
    #[inline(always)]
    pub fn legal(&mut self, automaton: &mut dyn Automaton, state: u32) -> M {
        match self.legal.get(state as usize) {
            Some((slots, until)) if *until == self.latest => slots.clone(),
            _ => self.update_legal(automaton, state),
        }
    }

    /// Adds the operations invoked since this state was last looked up.
    #[inline(never)]
    fn update_legal(&mut self, automaton: &mut dyn Automaton, state: u32) -> M {
        if self.legal.len() <= state as usize {
            self.legal.resize_with(state as usize + 1, Default::default);
        }
        let ((slots, until), states) = (&mut self.legal[state as usize], automaton.states());
        for &(_, slot) in self.conditional.iter().rev().take_while(|(number, _)| number > until) {
            let action = self.slots[slot].action;
            let is_legal = if self.kinds.open.contains(slot) {
                automaton.step(state, action).is_some_and(|after| after != state)
            } else {
                automaton.is_legal(state, action)
            };
            if is_legal { slots.insert(slot) } else { slots.remove(slot) }
        }
        *until = self.latest;
        self.new_states += (automaton.states() - states) as u64;
        slots.clone()
    }

    /// Drops the legal operations of all states, after the states were renumbered.
    pub fn forget_states(&mut self) {
        self.legal.clear();
    }
}
