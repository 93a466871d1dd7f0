//! The frontier search, with the smallest bit sets that have room for the operations in flight.

use crate::history::OperationId;
use crate::verdict::Verdict;

use super::automaton::Automaton;
use super::flight::Label;
use super::frontier::Frontier;
use super::limits::{Limits, Meter, TimeLimit};
use super::mask::{Mask as _, Unbounded, Words};

/// A frontier with up to 64, up to 256, or any number of operations in flight.
#[derive(Clone, Debug)]
pub(super) enum AnyWidth {
    Narrow(Frontier<Words<1>>),
    Wide(Frontier<Words<4>>),
    Unbounded(Frontier<Unbounded>),
}

/// Evaluates the same expression in every width.
macro_rules! in_any_width {
    ($any_width:expr, $frontier:ident => $expression:expr) => {
        match $any_width {
            AnyWidth::Narrow($frontier) => $expression,
            AnyWidth::Wide($frontier) => $expression,
            AnyWidth::Unbounded($frontier) => $expression,
        }
    };
}

pub(super) use in_any_width;

/// A search of one part of an object. Its methods are those of [`Frontier`].
#[derive(Clone, Debug)]
pub(super) struct Search {
    /// The name of the part; `None` for the whole object.
    partition: Option<String>,
    pub meter: Meter,
    pub frontier: AnyWidth,
}

impl Search {
    pub fn new(partition: Option<String>, limits: Limits) -> Self {
        Self {
            partition,
            meter: Meter { limits, ..Meter::default() },
            frontier: AnyWidth::Narrow(Frontier::new()),
        }
    }

    /// Makes room for this many operations in flight.
    pub fn reserve(&mut self, slots: usize) {
        self.frontier = match &self.frontier {
            AnyWidth::Narrow(narrow) if slots > Words::<1>::SLOTS_MAX => AnyWidth::Wide(narrow.widened()),
            AnyWidth::Wide(wide) if slots > Words::<4>::SLOTS_MAX => AnyWidth::Unbounded(wide.widened()),
            _ => return,
        };
        self.reserve(slots);
    }

    pub fn invoke(&mut self, automaton: &mut dyn Automaton, label: Label, action: u32) {
        self.reserve(self.open_count() + 1);
        in_any_width!(&mut self.frontier, frontier => frontier.invoke(automaton, label, action, &mut self.meter));
    }

    pub fn explain_return(
        &mut self,
        automaton: &mut dyn Automaton,
        id: OperationId,
        time: Option<TimeLimit<'_>>,
    ) -> Result<(), Verdict> {
        let meter = &mut self.meter;
        let mut result = in_any_width!(&mut self.frontier, frontier => frontier.explain_return(automaton, id, meter, time));
        if let Err(Verdict::Violation(violation)) = &mut result {
            violation.partition.clone_from(&self.partition);
        }
        result
    }

    pub fn relax(&mut self) {
        in_any_width!(&mut self.frontier, frontier => frontier.relax());
    }

    pub fn start_from(&mut self, states: &[u32]) {
        in_any_width!(&mut self.frontier, frontier => frontier.start_from(states));
    }

    pub fn narrow(&mut self, width: usize, overwrite_cost: u32) {
        in_any_width!(&mut self.frontier, frontier => frontier.narrow(width, overwrite_cost));
    }

    /// The number of operations in flight, with the open ones that have not taken effect in every
    /// configuration.
    pub fn open_count(&self) -> usize {
        in_any_width!(&self.frontier, frontier => frontier.flight.len())
    }

    /// How many configurations are possible.
    pub fn width(&self) -> usize {
        in_any_width!(&self.frontier, frontier => frontier.configurations.len())
    }

    /// The states of the possible configurations.
    pub fn states(&self) -> Vec<u32> {
        in_any_width!(&self.frontier, frontier => frontier.configurations.iter().map(|each| each.state).collect())
    }
}
