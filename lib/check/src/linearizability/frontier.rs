//! The frontier: all configurations that explain the returns so far.

use crate::history::OperationId;
use crate::numbering::Numbering;
use crate::specification::Effect;
use crate::verdict::{CONCURRENT_SHOWN_MAX, POSSIBILITIES_SHOWN_MAX, Possibility, Verdict, Violation};

use super::automaton::Automaton;
use super::configuration::{Configuration, Kinds, reduce};
use super::explored::Explored;
use super::flight::{Flight, Label};
use super::limits::{Meter, OPERATIONS_PER_WORK, TimeLimit};
use super::mask::Mask;
use super::transition::{Transitions, Way};

/// A frontier with room for the operations in flight that fit into `M`.
#[derive(Clone, Debug, Default)]
pub(super) struct Frontier<M> {
    pub flight: Flight<M>,
    /// Never empty.
    pub configurations: Vec<Configuration<M>>,
    /// The configurations after the return that is being explained, and those within it.
    next: Numbering<Configuration<M>>,
    explored: Explored<M>,
}

impl<M: Mask> Frontier<M> {
    /// The frontier before the first event.
    pub fn new() -> Self {
        Self { configurations: vec![Configuration::default()], ..Self::default() }
    }

    /// The same frontier with more room.
    pub fn widened<N: Mask>(&self) -> Frontier<N> {
        let configurations = self.configurations.iter().map(Configuration::widened).collect();
        Frontier { flight: self.flight.copied(), configurations, ..Frontier::default() }
    }

    /// From now on open operations may take effect any number of times.
    pub fn relax(&mut self) {
        self.flight.is_relaxed = true;
        self.next.clear();
        for configuration in self.configurations.drain(..) {
            let used = configuration.used.without(&self.flight.kinds.open);
            self.next.number(Configuration { used, ..configuration });
        }
        self.next.drain_into(&mut self.configurations);
        reduce(&mut self.configurations, &self.flight.kinds);
    }

    /// Starts in any of these states instead of the initial one. Any operation in flight may have
    /// taken effect; for an overwrite that is the same as being hideable.
    pub fn start_from(&mut self, states: &[u32]) {
        let kinds = &self.flight.kinds;
        let either: Vec<usize> = kinds.general.without(&kinds.open).slots().collect();
        self.configurations.clear();
        for &state in states {
            for subset in 0..1_u32 << either.len() {
                let mut used = M::default();
                (0..either.len())
                    .filter(|bit| subset >> bit & 1 == 1)
                    .for_each(|bit| used.insert(either[bit]));
                self.configurations.push(Configuration { used, hideable: kinds.overwrites(), state });
            }
        }
    }

    /// Keeps only the `width` configurations with the lowest [`Configuration::cost`]. After that an
    /// explanation is still one, but a failure proves nothing.
    pub fn narrow(&mut self, width: usize, overwrite_cost: u32) {
        self.configurations.sort_by_cached_key(|each| each.cost(&self.flight.kinds, overwrite_cost));
        self.configurations.truncate(width);
    }

    /// Invokes an operation. By rule 1 a read takes effect at once wherever it is legal.
    pub fn invoke(&mut self, automaton: &mut dyn Automaton, label: Label, action: u32, meter: &mut Meter) {
        let Some(slot) = self.flight.invoke(automaton, label, action) else { return };
        if self.flight.slots[slot].effect != Effect::ReadOnly {
            meter.work += self.flight.writers.len() / OPERATIONS_PER_WORK;
            return;
        }
        meter.steps += self.configurations.len() as u64;
        for configuration in &mut self.configurations {
            if automaton.is_legal(configuration.state, action) {
                configuration.used.insert(slot);
            }
        }
    }

    /// An operation returns. Keeps the configurations in which it has taken effect, or can now.
    pub fn explain_return(
        &mut self,
        automaton: &mut dyn Automaton,
        id: OperationId,
        meter: &mut Meter,
        time: Option<TimeLimit<'_>>,
    ) -> Result<(), Verdict> {
        let target = self.flight.returns(id);
        meter.work += self.configurations.len() / OPERATIONS_PER_WORK;
        meter.check_time(self.flight.len(), time)?;
        if self.configurations.iter().all(|configuration| configuration.used.contains(target)) {
            // Nothing has to be explained. Distinct configurations remain distinct: an operation
            // that has taken effect cannot be hidden any more, so they differ elsewhere.
            self.configurations.iter_mut().for_each(|configuration| configuration.used.remove(target));
            self.flight.close(automaton, target);
        } else {
            self.explore(automaton, target, meter, time)?;
            self.next.drain_into(&mut self.configurations);
            self.flight.close(automaton, target);
            reduce(&mut self.configurations, &self.flight.kinds);
            if automaton.is_full() {
                automaton.collect(&mut self.configurations.iter_mut().map(|each| &mut each.state));
                self.flight.forget_states();
            }
        }
        meter.returned += 1;
        self.close_settled(automaton);
        Ok(())
    }

    /// Collects in `next` the configurations in which the operation in `target` has taken effect.
    fn explore(
        &mut self,
        automaton: &mut dyn Automaton,
        target: usize,
        meter: &mut Meter,
        time: Option<TimeLimit<'_>>,
    ) -> Result<(), Verdict> {
        let Self { flight, configurations, next, explored } = self;
        explored.clear();
        for configuration in configurations {
            if configuration.explains(target) {
                next.number(configuration.clone().closed(target));
            }
            if !configuration.used.contains(target) {
                explored.begin_with(configuration.clone());
            }
        }
        let action = flight.slots[target].action;
        let mut index = 0;
        while let Some(from) = explored.all().get(index).cloned() {
            let found = |way, after: Configuration<M>, kinds: &Kinds<M>, automaton: &dyn Automaton| {
                if let Way::Beyond(_) = way {
                    next.number(after);
                } else if !automaton.is_past(after.state, action) {
                    explored.insert(after, kinds);
                }
            };
            Transitions { flight, automaton, steps: &mut meter.steps, time, target, found }
                .follow(&from, &M::default())
                .map_err(|time_max| meter.late(time_max, flight.len()))?;
            index += 1;
            meter.work += 1 + flight.writers.len() / OPERATIONS_PER_WORK;
            meter.check(next.values().len().max(explored.all().len()), flight.len(), time)?;
        }
        if next.values().is_empty() {
            return Err(Verdict::Violation(Box::new(self.violation(automaton, target, meter.returned))));
        }
        Ok(())
    }

    /// Removes open operations that have taken effect in every configuration.
    fn close_settled(&mut self, automaton: &mut dyn Automaton) {
        let mut settled = self.flight.kinds.open.clone();
        for configuration in &self.configurations {
            settled = settled.and(&configuration.used);
            if settled.is_empty() {
                return;
            }
        }
        for slot in settled.slots() {
            self.configurations.iter_mut().for_each(|configuration| configuration.used.remove(slot));
            self.flight.close(automaton, slot);
        }
    }

    /// Why no configuration explains the return of the operation in `target`.
    #[cold]
    fn violation(&self, automaton: &dyn Automaton, target: usize, explained_before: u64) -> Violation {
        let Flight { slots, writers, .. } = &self.flight;
        let (mut states, mut possibilities) = (Numbering::default(), Vec::new());
        for Configuration { used, state, .. } in &self.configurations {
            let is_new = states.number(*state) as usize == possibilities.len();
            if is_new && possibilities.len() < POSSIBILITIES_SHOWN_MAX {
                let taken_effect = writers.iter().filter(|&&writer| used.contains(writer));
                possibilities.push(Possibility {
                    state: automaton.describe_state(*state),
                    taken_effect: taken_effect.map(|&writer| slots[writer].label.id).collect(),
                    objection: automaton.objection(*state, slots[target].action),
                });
            }
        }
        let summary = |slot: usize| slots[slot].label.summary(&automaton.describe_action(slots[slot].action));
        // Reads in flight cannot help, and would distract the reader.
        let others = writers.iter().copied().filter(|&writer| writer != target);
        Violation {
            partition: None,
            operation: summary(target),
            explained_before,
            even_if_repeated: self.flight.is_relaxed,
            possibilities,
            possibilities_count: states.values().len(),
            concurrent: others.clone().take(CONCURRENT_SHOWN_MAX).map(summary).collect(),
            concurrent_count: others.count(),
        }
    }
}
