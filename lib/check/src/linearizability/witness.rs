//! Finds an order that explains a history, to be shown to people.
//!
//! The search of the parent module proves that there is an order but does not store it. This one
//! stores how each candidate was reached, and in exchange keeps only a few of them. The idea is the
//! same: an operation is linearized at its return at the latest, together with others that must
//! precede it, and reads are linearized as soon as they are legal. A blind write that returns
//! before it was linearized may be *hidden* just before another blind write that was linearized
//! while it was in flight.
//!
//! # What is promised
//! A returned order has been replayed: every response in it is correct, and it respects real time.
//! If none is found, that proves nothing, since too few candidates may have been kept. The search
//! starts again with more of them until its limit is reached.
//!
//! # What it costs
//! For each return, the number of candidates times the operations in flight. A history with little
//! ambiguity needs one or two candidates. A queue with distinct values needs none, since its
//! checker builds an order.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::rc::Rc;

use crate::history::Event;
use crate::specification::{Effect, HistoryOf, Specification};

use super::fifo_queue::FifoQueue;
use super::limits::{Deadline, TimeLimit};

/// The limits of the search.
#[derive(Clone, Copy, Debug)]
pub struct WitnessLimits {
    /// The most steps of the specification.
    pub steps_max: u64,
    /// The most candidates that are kept.
    pub worlds_max: usize,
}

impl Default for WitnessLimits {
    /// A second or two.
    fn default() -> Self {
        Self { steps_max: 5_000_000, worlds_max: 4_096 }
    }
}

/// An order of operations, by their indices in the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness {
    /// The operations in the order in which they take effect. Operations without a response appear
    /// only if they had an effect.
    pub order: Vec<usize>,
    /// How many of the events are explained.
    pub events: usize,
}

/// Looks for an order that explains `events`, which must be of the whole object or of one part of
/// it.
pub fn witness<S: Specification>(
    spec: &S,
    history: &HistoryOf<S>,
    events: &[Event],
    limits: WitnessLimits,
    time: Option<TimeLimit<'_>>,
) -> Option<Witness> {
    let is_late = || time.is_some_and(|time| time.is_over());
    if is_late() {
        return None;
    }
    if let Some(queue) = FifoQueue::new(spec, history, events) {
        return Some(Witness { order: queue.decide(events.len()).ok()?, events: events.len() });
    }
    let mut actions: Vec<_> = history.operations().iter().map(|operation| (&operation.input, None)).collect();
    events
        .iter()
        .filter_map(|event| event.returned())
        .for_each(|index| actions[index] = history.action(index));
    let effects =
        actions.iter().map(|(input, output)| spec.effect_within_partition(input, *output)).collect();
    let (width, steps_left, deadline) = (WIDTH_FIRST, limits.steps_max, Deadline::new(time));
    let mut pass =
        Pass { spec, events, actions, effects, width, steps_left, deadline, in_flight: Vec::new() };
    loop {
        if let Some(order) = pass.run() {
            return pass.is_right(&order).then_some(Witness { order, events: events.len() });
        }
        pass.width *= WIDTH_GROWTH;
        if pass.steps_left == 0 || pass.width > limits.worlds_max || is_late() {
            return None;
        }
    }
}

/// The work of a step besides that for the operations in flight, in the unit of a [`Deadline`].
const STEP_WORK: usize = 256;
/// The number of candidates in the first pass, and its growth from pass to pass.
const WIDTH_FIRST: usize = 4;
const WIDTH_GROWTH: usize = 8;

/// The steps that led to a candidate, the last one first.
#[derive(Debug)]
struct Past {
    before: Option<Rc<Past>>,
    operation: usize,
    is_hidden: bool,
}

/// Drops a long list iteratively; a recursive drop would overflow the stack.
impl Drop for Past {
    fn drop(&mut self) {
        let mut next = self.before.take();
        while let Some(mut past) = next.and_then(Rc::into_inner) {
            next = past.before.take();
        }
    }
}

/// A partial order: its state, the operations in flight that it has linearized, and how it was
/// reached.
#[derive(Clone)]
struct Candidate<T> {
    state: T,
    /// Operations in flight that have taken effect.
    placed: BTreeSet<usize>,
    /// The position of the event at which the last blind write was linearized.
    overwritten_at: Option<usize>,
    past: Option<Rc<Past>>,
}

struct Pass<'a, S: Specification> {
    spec: &'a S,
    events: &'a [Event],
    /// By operation: its input, its output if it returns within the events, and its effect.
    actions: Vec<(&'a S::Input, Option<&'a S::Output>)>,
    effects: Vec<Effect>,
    width: usize,
    steps_left: u64,
    deadline: Deadline<'a>,
    /// Operations in flight, with the number of the event that invoked them.
    in_flight: Vec<(usize, usize)>,
}

impl<S: Specification> Pass<'_, S> {
    fn step(&self, state: &S::State, index: usize) -> Option<S::State> {
        let (input, output) = self.actions[index];
        self.spec.step(state, input, output)
    }

    /// Counts a step, and returns whether the limits allow it.
    fn may_step(&mut self) -> bool {
        if self.steps_left == 0 || !self.deadline.allows(STEP_WORK + self.in_flight.len()) {
            self.steps_left = 0;
            return false;
        }
        self.steps_left -= 1;
        true
    }

    /// Whether an order explains the events: every response is correct, and no operation precedes
    /// one that returned before its invocation.
    fn is_right(&self, order: &[usize]) -> bool {
        let mut positions = vec![None; self.actions.len()];
        order.iter().enumerate().for_each(|(position, &index)| positions[index] = Some(position));
        let mut returned_last = None;
        let is_in_time = |event: &Event| match *event {
            Event::Invoked(index) => positions[index].is_none() || positions[index] >= returned_last,
            Event::Returned(index) => {
                returned_last = returned_last.max(positions[index]);
                positions[index].is_some()
            }
        };
        let last_state = order.iter().try_fold(self.spec.initial(), |state, &index| self.step(&state, index));
        last_state.is_some() && self.events.iter().all(is_in_time)
    }

    fn run(&mut self) -> Option<Vec<usize>> {
        self.in_flight.clear();
        let state = self.spec.initial();
        let mut candidates =
            vec![Candidate { state, placed: BTreeSet::new(), overwritten_at: None, past: None }];
        for (number, event) in self.events.iter().enumerate() {
            match *event {
                Event::Invoked(index) if self.effects[index] != Effect::ReadOnly => {
                    self.in_flight.push((index, number))
                }
                // A read without a response says nothing.
                Event::Invoked(index) if self.actions[index].1.is_none() => {}
                Event::Invoked(index) => {
                    self.in_flight.push((index, number));
                    candidates.iter_mut().for_each(|candidate| self.place_reads(candidate));
                }
                Event::Returned(index) => {
                    candidates = self.explain(candidates, index, number);
                    self.in_flight.retain(|(other, _)| *other != index);
                    if candidates.is_empty() || self.steps_left == 0 {
                        return None;
                    }
                }
            }
        }
        candidates.first().map(|candidate| self.order(candidate))
    }

    /// The candidates in which the operation that returns now has been linearized.
    fn explain(
        &mut self,
        candidates: Vec<Candidate<S::State>>,
        index: usize,
        now: usize,
    ) -> Vec<Candidate<S::State>> {
        let invoked =
            self.in_flight.iter().find(|(other, _)| *other == index).map_or(0, |(_, number)| *number);
        let mut explained: Vec<Candidate<S::State>> = Vec::new();
        let mut seen: HashSet<(Vec<usize>, S::State)> = HashSet::new();
        let mut queue: VecDeque<Candidate<S::State>> = candidates.into();
        let mut looked_at = 0;
        while let Some(mut candidate) = queue.pop_front() {
            if candidate.placed.remove(&index) {
                explained.push(candidate);
                continue;
            }
            let is_full = looked_at == self.width * EXPLORED_PER_CANDIDATE || seen.len() > SEEN_MAX;
            if is_full || self.steps_left == 0 {
                continue;
            }
            looked_at += 1;
            let is_blind = self.effects[index] == Effect::Overwrite;
            if is_blind && candidate.overwritten_at.is_some_and(|at| at > invoked) {
                let past = Past { before: candidate.past.clone(), operation: index, is_hidden: true };
                explained.push(Candidate { past: Some(Rc::new(past)), ..candidate.clone() });
            }
            for (other, _) in self.in_flight.clone() {
                if let Some(next) = self.placing(&candidate, other, now)
                    && seen.insert((next.placed.iter().copied().collect(), next.state.clone()))
                {
                    // Other operations are only linearized before this one; those that can come
                    // later are postponed.
                    queue.push_back(next);
                }
            }
        }
        self.reduced(explained)
    }

    /// The candidate after linearizing an operation in flight, if that is legal.
    fn placing(
        &mut self,
        candidate: &Candidate<S::State>,
        index: usize,
        now: usize,
    ) -> Option<Candidate<S::State>> {
        if candidate.placed.contains(&index) || !self.may_step() {
            return None;
        }
        let state = self.step(&candidate.state, index)?;
        if self.actions[index].1.is_none() && state == candidate.state {
            return None;
        }
        let mut placed = candidate.placed.clone();
        placed.insert(index);
        let past = Past { before: candidate.past.clone(), operation: index, is_hidden: false };
        let overwritten_at =
            if self.effects[index] == Effect::Overwrite { Some(now) } else { candidate.overwritten_at };
        let mut next = Candidate { state, placed, overwritten_at, past: Some(Rc::new(past)) };
        self.place_reads(&mut next);
        Some(next)
    }

    /// Linearizes every read in flight that is legal now.
    fn place_reads(&mut self, candidate: &mut Candidate<S::State>) {
        if !self.deadline.allows(self.in_flight.len()) {
            self.steps_left = 0;
            return;
        }
        for position in 0..self.in_flight.len() {
            let (index, _) = self.in_flight[position];
            if self.effects[index] != Effect::ReadOnly
                || candidate.placed.contains(&index)
                || !self.may_step()
            {
                continue;
            }
            if self.step(&candidate.state, index).is_some() {
                candidate.placed.insert(index);
                let past = Past { before: candidate.past.take(), operation: index, is_hidden: false };
                candidate.past = Some(Rc::new(past));
            }
        }
    }

    /// Removes duplicates and keeps the candidates with the fewest linearized operations.
    fn reduced(&self, mut candidates: Vec<Candidate<S::State>>) -> Vec<Candidate<S::State>> {
        candidates
            .sort_by_key(|candidate| (candidate.placed.len(), std::cmp::Reverse(candidate.overwritten_at)));
        let mut seen: HashSet<(Vec<usize>, S::State)> = HashSet::new();
        candidates.retain(|candidate| {
            seen.insert((candidate.placed.iter().copied().collect(), candidate.state.clone()))
        });
        candidates.truncate(self.width);
        candidates
    }

    /// The order that led to a candidate.
    fn order(&self, candidate: &Candidate<S::State>) -> Vec<usize> {
        let past: Vec<&Past> =
            std::iter::successors(candidate.past.as_deref(), |past| past.before.as_deref()).collect();
        let mut order: Vec<usize> = Vec::with_capacity(past.len());
        for &Past { operation, is_hidden, .. } in past.into_iter().rev() {
            if !is_hidden {
                order.push(operation);
                continue;
            }
            let last = order.iter().rposition(|&other| self.effects[other] == Effect::Overwrite);
            order.insert(last.unwrap_or(0), operation);
        }
        order
    }
}

/// The number of candidates explored per return, for each one that is kept.
const EXPLORED_PER_CANDIDATE: usize = 64;
/// The most candidates that one return leads to. With thousands of operations in flight, each
/// explored candidate leads to as many.
const SEEN_MAX: usize = 200_000;
