//! The transition relation of all searches: the successors of a configuration while one return is
//! explained. The documentation of the parent module has the rules by number.

use crate::specification::Effect;

use std::time::Duration;

use super::automaton::Automaton;
use super::configuration::{Configuration, Kinds};
use super::flight::Flight;
use super::limits::TimeLimit;
use super::mask::Mask;

/// Operations that take effect together: one, or an overwrite and an operation that it makes legal.
pub(super) type Placed = [Option<usize>; 2];

/// The way to a successor.
#[derive(Clone, Copy)]
pub(super) enum Way {
    /// These operations took effect, and with them the one that returns. Its slot is cleared.
    Beyond(Placed),
    /// These operations took effect, and the one that returns has not yet.
    Within(Placed),
    /// This exhausted operation would lead there if it were still available.
    Blocked(usize),
}

/// With more operations in flight, the clock is read for each successor. Each can lead to a new
/// state, in which all of them are tried, so one configuration can take seconds.
const WIDE_FROM: usize = 256;

/// Finds the successors of configurations, and passes each to `found`.
pub(super) struct Transitions<'a, M, F> {
    pub flight: &'a mut Flight<M>,
    pub automaton: &'a mut dyn Automaton,
    pub steps: &'a mut u64,
    pub time: Option<TimeLimit<'a>>,
    /// The slot of the operation that returns.
    pub target: usize,
    pub found: F,
}

impl<M: Mask, F: FnMut(Way, Configuration<M>, &Kinds<M>, &dyn Automaton)> Transitions<'_, M, F> {
    /// The target takes effect, or another operation that has a reason to precede it. `exhausted`
    /// has the used operations whose blocked successors are wanted too.
    ///
    /// # Errors
    /// The time limit, if it has left the successors incomplete.
    #[inline]
    pub fn follow(&mut self, from: &Configuration<M>, exhausted: &M) -> Result<(), Duration> {
        let target = self.target;
        if self.automaton.is_past(from.state, self.flight.slots[target].action) {
            return Ok(());
        }
        let legal = self.flight.legal(self.automaton, from.state);
        match self.flight.slots[target].effect {
            Effect::Overwrite => {
                let state = self.automaton.leads_to(self.flight.slots[target].action);
                let after = self.overwritten(from, target, state);
                self.report([None; 2], after);
            }
            Effect::General if legal.contains(target) => {
                let after = self.stepped(from, target);
                self.report([None; 2], after);
            }
            _ => {}
        }
        let time = self.time.filter(|_| self.flight.len() > WIDE_FROM);
        let check_time = || time.filter(TimeLimit::is_over).map_or(Ok(()), |time| Err(time.time_max));
        let spent = from.used.without(exhausted);
        for slot in legal.and(&self.flight.kinds.general).without(&spent).slots() {
            if slot != target {
                check_time()?;
                self.step(from, slot, [Some(slot), None]);
            }
        }
        // If no operation waits for another state, there is no reason for a further overwrite.
        if self.flight.kinds.read_only.or(&self.flight.kinds.general).without(&spent).is_empty() {
            return Ok(());
        }
        for slot in self.flight.kinds.blind.without(&spent).slots() {
            if slot != target && self.is_next_twin(from, slot) {
                check_time()?;
                self.overwrite(from, slot, &spent);
            }
        }
        Ok(())
    }

    /// The overwrite in `slot` takes effect before the target, but only with a reason: a read in
    /// flight sees it, or another operation becomes legal and follows. Otherwise it can wait (rule
    /// 2).
    fn overwrite(&mut self, from: &Configuration<M>, slot: usize, spent: &M) {
        let state = self.automaton.leads_to(self.flight.slots[slot].action);
        let kinds = &self.flight.kinds;
        // Rule 4. An overwrite that does not change the state can still hide others.
        if state == from.state && kinds.open.contains(slot) && !from.has_unhideable(kinds) {
            return;
        }
        let legal = self.flight.legal(self.automaton, state).without(spent);
        let is_read = !legal.and(&self.flight.kinds.read_only).is_empty();
        let following = legal.and(&self.flight.kinds.general);
        if !is_read && following.is_empty() {
            return;
        }
        let after = self.overwritten(from, slot, state);
        if from.used.contains(slot) {
            (self.found)(Way::Blocked(slot), after, &self.flight.kinds, self.automaton);
        } else if is_read {
            self.report([Some(slot), None], after);
        } else {
            following.slots().for_each(|second| self.step(&after, second, [Some(slot), Some(second)]));
        }
    }

    /// The operation in `slot`, which is legal and not an overwrite, takes effect if it is its
    /// turn.
    #[inline]
    fn step(&mut self, from: &Configuration<M>, slot: usize, placed: Placed) {
        if !self.is_next_twin(from, slot) {
            return;
        }
        let after = self.stepped(from, slot);
        if from.used.contains(slot) {
            (self.found)(Way::Blocked(slot), after, &self.flight.kinds, self.automaton);
        } else {
            self.report(placed, after);
        }
    }

    /// Rule 3: whether no twin has to take effect first. An exhausted operation has had its turn.
    fn is_next_twin(&self, from: &Configuration<M>, slot: usize) -> bool {
        let twin = self.flight.slots[slot].twin_before;
        twin.is_none_or(|twin| from.used.contains(twin) || from.used.contains(slot))
    }

    #[inline]
    fn report(&mut self, placed: Placed, after: Configuration<M>) {
        if after.used.contains(self.target) {
            (self.found)(Way::Beyond(placed), after.closed(self.target), &self.flight.kinds, self.automaton);
        } else {
            (self.found)(Way::Within(placed), after, &self.flight.kinds, self.automaton);
        }
    }

    fn stepped(&mut self, from: &Configuration<M>, slot: usize) -> Configuration<M> {
        let state = self.automaton.step(from.state, self.flight.slots[slot].action);
        let state = state.expect("the operation was found legal in this state");
        Configuration { used: self.used(from, slot, state), hideable: from.hideable.clone(), state }
    }

    fn overwritten(&mut self, from: &Configuration<M>, slot: usize, state: u32) -> Configuration<M> {
        let used = self.used(from, slot, state);
        Configuration { hideable: self.flight.kinds.overwrites().without(&used), used, state }
    }

    /// The used operations after the one in `slot` has led to `state`. By rule 1 all legal reads
    /// are among them.
    fn used(&mut self, from: &Configuration<M>, slot: usize, state: u32) -> M {
        *self.steps += 1;
        let reads = self.flight.legal(self.automaton, state).and(&self.flight.kinds.read_only);
        *self.steps += std::mem::take(&mut self.flight.new_states);
        let mut used = from.used.or(&reads);
        if !(self.flight.is_relaxed && self.flight.kinds.open.contains(slot)) {
            used.insert(slot);
        }
        used
    }
}
