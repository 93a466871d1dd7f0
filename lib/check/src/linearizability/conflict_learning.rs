//! A depth-first search that learns from conflicts, like a SAT solver.
//!
//! With many open operations, the configurations that explain what has returned are too many to
//! keep, and most of them differ only in which open operations they have used. A depth-first search
//! needs a single path to the end. To find it, it must not fail for the same reason again and
//! again. So when a configuration has no successor, the search computes *which* of its used open
//! operations were missing, and stores the configuration without the others as a *conflict*. A
//! later configuration with the same state before the same return, which has used at least these
//! operations, has no successor either. (This is conflict-driven learning, Marques-Silva and
//! Sakallah 1996, with the dominance of the parent module instead of implication.)
//!
//! # The reason of a failure
//!
//! To explain one return, other operations may take effect first, each leading to another
//! configuration within the same return. The reason for the failure of such a configuration is the
//! least set of used open operations that
//!
//! - contains the reason of each configuration after the return that it leads to;
//! - contains the reason of each configuration within the return that it leads to, without the
//!   operation that leads there;
//! - contains each used operation that would otherwise lead further, unless it leads to a
//!   configuration that was already explored, whose reason then suffices.
//!
//! This is sound by a minimal counterexample: a configuration that has used the whole set and still
//! has a path to the end would lead, in one step, to another such configuration with a shorter
//! path. Equal operations are used in the order of their invocations, so only their number counts.
//!
//! # What it decides
//!
//! The search ends with an explanation, or when all initial configurations have failed. Then the
//! history is impossible, and the furthest return that was reached is the first impossible one,
//! since no reason refers to anything after it.
//!
//! # What it costs
//!
//! A conflict for each failure, and the operations in flight for each return on the path. Both are
//! bounded. If a limit is reached, nothing is known.

use crate::hashing::FastMap;
use crate::history::{Event, OperationId};
use crate::verdict::{Unknown, Verdict};

use super::automaton::Automaton;
use super::checker::{Checker, Progress};
use super::configuration::{Configuration, Kinds};
use super::flight::Flight;
use super::frontier::Frontier;
use super::limits::{Limits, Meter, OPERATIONS_PER_WORK};
use super::mask::Mask;
use super::problem::HistoryAutomaton;
use super::search::{AnyWidth, in_any_width};
use super::transition::{Placed, Transitions, Way};

/// The most operations in flight, of all returns on the path together.
const FLIGHTS_MAX: usize = 2_000_000;

impl<'a> Checker<'a> {
    /// Decides by conflict learning, starting from a complete frontier. Returns `None` if a limit
    /// of steps or memory is reached.
    pub(super) fn learn(
        &self,
        start: &mut Progress<'a>,
        events: &[Event],
        overwrite_cost: u32,
        steps_max: u64,
    ) -> Option<Verdict> {
        let Progress { mut operations, mut search, position } = start.clone();
        // Backtracking restores operations that were in flight earlier.
        operations.automaton().keep_actions();
        search.reserve(slots_needed(search.open_count(), &events[position..]));
        let meter = &mut start.search.meter;
        let steps_max = meter.steps.saturating_add(steps_max).min(self.limits.steps_max);
        let limits = std::mem::replace(&mut meter.limits, Limits { steps_max, ..self.limits });
        let verdict = in_any_width!(search.frontier, frontier => {
            let (checker, stages) = (self, Vec::new());
            Learner { checker, operations, meter, events, position, stages, flights: 0, overwrite_cost }.run(frontier)
        });
        meter.limits = limits;
        verdict
    }
}

/// The most operations in flight at once, if open ones stay in flight.
fn slots_needed(open: usize, events: &[Event]) -> usize {
    let (mut now, mut most) = (open, open);
    for event in events {
        now = if event.returned().is_some() { now - 1 } else { now + 1 };
        most = most.max(now);
    }
    most
}

/// The search before one return.
struct Stage<M> {
    flight: Flight<M>,
    /// The position of the return among the events, and the slot of its operation.
    position: usize,
    target: usize,
    /// The reads invoked since the previous return.
    new_reads: M,
    /// Groups of equal open operations, in the order of their invocations; the group of each slot;
    /// and the last operation of each group.
    groups: Vec<Vec<usize>>,
    group_of: Vec<Option<usize>>,
    lasts: M,
    /// The conflicts, by state.
    conflicts: FastMap<u32, Vec<Configuration<M>>>,
}

/// A configuration on the path, with all configurations within its return.
#[derive(Default)]
struct Frame<M> {
    configurations: Vec<Configuration<M>>,
    /// Successors within the return: from, by which operations, to.
    edges: Vec<(usize, Placed, usize)>,
    /// Successors by operations that are already used, the last of their groups.
    blocked: Vec<(usize, usize, Configuration<M>)>,
    /// Configurations after the return, the most promising last, each with its predecessor and the
    /// operations that led there. The last one is being explored.
    ahead: Vec<(usize, Placed, Configuration<M>)>,
    /// Failed configurations after the return: predecessor, operations, and the reason.
    failed: Vec<(usize, Placed, M)>,
}

struct Learner<'a, 'b, M> {
    checker: &'b Checker<'a>,
    operations: Box<dyn HistoryAutomaton<'a> + 'a>,
    meter: &'b mut Meter,
    events: &'b [Event],
    /// The number of events that have stages.
    position: usize,
    stages: Vec<Stage<M>>,
    /// The operations in flight of all stages together.
    flights: usize,
    overwrite_cost: u32,
}

impl<M: Mask> Learner<'_, '_, M> {
    /// Searches from each configuration of the frontier. The frame at index `i` of the path is one
    /// of stage `i`.
    fn run(mut self, Frontier { flight, configurations: mut roots, .. }: Frontier<M>) -> Option<Verdict> {
        if !self.add_stage(flight) {
            return Some(Verdict::Linearizable);
        }
        let (mut path, mut conflicts): (Vec<Frame<M>>, usize) = (Vec::new(), 0);
        loop {
            let depth = path.len();
            let next = path.last().map_or_else(|| roots.pop(), |frame| Some(frame.ahead.last()?.2.clone()));
            let reason = if let Some(mut configuration) = next {
                if depth == self.stages.len() && !self.add_next_stage() {
                    return Some(Verdict::Linearizable);
                }
                self.stages[depth].read(self.operations.automaton(), &mut configuration);
                let Some(reason) = self.stages[depth].known_reason(&configuration) else {
                    match self.expand(depth, configuration) {
                        Ok(frame) => path.push(frame),
                        Err(unknown) => {
                            return matches!(unknown, Unknown::Time { .. }).then(|| unknown.into());
                        }
                    }
                    if conflicts > self.meter.limits.configurations_max || self.flights > FLIGHTS_MAX {
                        return None;
                    }
                    continue;
                };
                reason
            } else if let Some(frame) = path.pop() {
                conflicts += 1;
                self.stages[depth - 1].learn(self.operations.automaton(), frame)
            } else {
                let furthest = self.stages.last().expect("the first stage was added");
                return Some(self.checker.explain(&self.events[..=furthest.position]));
            };
            if let Some(parent) = path.last_mut() {
                let (from, placed, _) = parent.ahead.pop().expect("the parent led to the failure");
                parent.failed.push((from, placed, reason));
            }
        }
    }

    /// Adds the stage after the last one; returns whether there is one.
    fn add_next_stage(&mut self) -> bool {
        let last = self.stages.last_mut().expect("the first stage was added");
        // The legal operations of each state move on, and are computed again after backtracking.
        let copy = last.flight.copied();
        let mut flight = std::mem::replace(&mut last.flight, copy);
        flight.close(self.operations.automaton(), last.target);
        self.add_stage(flight)
    }

    /// Processes the events up to the next return and makes a stage of it; returns whether there is
    /// one.
    fn add_stage(&mut self, mut flight: Flight<M>) -> bool {
        let mut new_slots = M::default();
        while let Some(&Event::Invoked(index)) = self.events.get(self.position) {
            let (label, action) = (self.checker.problem.label(index), self.operations.action(index));
            if let Some(slot) = flight.invoke(self.operations.automaton(), label, action) {
                new_slots.insert(slot);
            }
            self.position += 1;
        }
        let Some(event) = self.events.get(self.position) else { return false };
        let target = flight.returns(OperationId(event.operation() as u64));
        let (mut groups, mut group_of) = (Vec::<Vec<usize>>::new(), vec![None; flight.slots.len()]);
        // Open operations are last among the writers, in the order of their invocations.
        for &slot in flight.writers.iter().filter(|&&slot| flight.kinds.open.contains(slot)) {
            let group =
                flight.slots[slot].twin_before.and_then(|twin| group_of[twin]).unwrap_or(groups.len());
            groups.resize(groups.len().max(group + 1), Vec::new());
            groups[group].push(slot);
            group_of[slot] = Some(group);
        }
        let mut lasts = M::default();
        groups.iter().flat_map(|group| group.last()).for_each(|&slot| lasts.insert(slot));
        self.flights += flight.len();
        let (position, new_reads, conflicts) =
            (self.position, new_slots.and(&flight.kinds.read_only), FastMap::default());
        self.stages.push(Stage { flight, position, target, new_reads, groups, group_of, lasts, conflicts });
        self.position += 1;
        true
    }

    /// Finds all configurations within the return of a stage, and after it.
    fn expand(&mut self, stage: usize, first: Configuration<M>) -> Result<Frame<M>, Unknown> {
        let Stage { flight, target, lasts, .. } = &mut self.stages[stage];
        let (target, mut frame) = (*target, Frame::default());
        if first.explains(target) {
            frame.ahead.push((0, [None; 2], first.clone().closed(target)));
        }
        let mut index = usize::from(first.used.contains(target));
        frame.configurations.push(first);
        while let Some(from) = frame.configurations.get(index).cloned() {
            let found = |way, after, kinds: &Kinds<M>, _: &dyn Automaton| frame.add(index, way, after, kinds);
            let (automaton, steps) = (self.operations.automaton(), &mut self.meter.steps);
            Transitions { flight, automaton, steps, time: self.checker.time, target, found }
                .follow(&from, &from.used.and(lasts))
                .map_err(|time_max| self.meter.late(time_max, flight.len()))?;
            index += 1;
            self.meter.work += 1 + flight.writers.len() / OPERATIONS_PER_WORK;
            self.meter.check(frame.configurations.len(), flight.len(), self.checker.time)?;
        }
        let cost = |after: &Configuration<M>| after.cost(&flight.kinds, self.overwrite_cost);
        frame.ahead.sort_by_cached_key(|(_, _, after)| std::cmp::Reverse(cost(after)));
        Ok(frame)
    }
}

impl<M: Mask> Frame<M> {
    /// Adds a successor of the configuration at index `from`.
    fn add(&mut self, from: usize, way: Way, after: Configuration<M>, kinds: &Kinds<M>) {
        match way {
            Way::Beyond(placed) => self.ahead.push((from, placed, after)),
            Way::Blocked(slot) => self.blocked.push((from, slot, after)),
            Way::Within(placed) => {
                let dominates =
                    |other: &Configuration<M>| other.state == after.state && other.dominates(&after, kinds);
                let known = self.configurations.iter().position(dominates);
                self.edges.push((from, placed, known.unwrap_or(self.configurations.len())));
                self.configurations.extend(known.is_none().then_some(after));
            }
        }
    }
}

impl<M: Mask> Stage<M> {
    /// Applies the legal ones of the reads that were invoked since the previous return.
    fn read(&mut self, automaton: &mut dyn Automaton, configuration: &mut Configuration<M>) {
        if !self.new_reads.is_empty() {
            let legal = self.flight.legal(automaton, configuration.state);
            configuration.used = configuration.used.or(&legal.and(&self.new_reads));
        }
    }

    /// The reason why a configuration fails, if a conflict covers it.
    fn known_reason(&self, configuration: &Configuration<M>) -> Option<M> {
        let (conflicts, kinds) = (self.conflicts.get(&configuration.state)?, &self.flight.kinds);
        let conflict = conflicts.iter().rev().find(|conflict| conflict.dominates(configuration, kinds))?;
        Some(conflict.used.and(&kinds.open))
    }

    /// Learns a conflict from a configuration whose successors have all failed, and returns the
    /// reason.
    fn learn(&mut self, automaton: &dyn Automaton, frame: Frame<M>) -> M {
        let Frame { mut configurations, mut edges, blocked, failed, .. } = frame;
        let kinds = &self.flight.kinds;
        // From here on the configurations are compared apart from their open operations.
        configurations.iter_mut().for_each(|each| each.used = each.used.without(&kinds.open));
        let mut needed = vec![M::default(); configurations.len()];
        for (from, placed, beyond) in failed {
            needed[from] = needed[from].or(&self.before(beyond, placed));
        }
        for (from, slot, after) in blocked {
            if automaton.is_past(after.state, self.flight.slots[self.target].action) {
                continue;
            }
            let dominates =
                |other: &Configuration<M>| other.state == after.state && other.dominates(&after, kinds);
            match configurations.iter().position(dominates).filter(|_| !after.used.contains(self.target)) {
                Some(to) => edges.push((from, [Some(slot), None], to)),
                None => needed[from].insert(slot),
            }
        }
        let mut is_changed = true;
        while std::mem::take(&mut is_changed) {
            // Reasons mostly propagate backwards.
            for &(from, placed, to) in edges.iter().rev() {
                let more = needed[from].or(&self.before(needed[to].clone(), placed));
                is_changed |= more != needed[from];
                needed[from] = more;
            }
        }
        let (reason, mut conflict) = (needed.swap_remove(0), configurations.swap_remove(0));
        conflict.used = conflict.used.or(&reason);
        self.conflicts.entry(conflict.state).or_default().push(conflict);
        reason
    }

    /// The reason before these operations, given the reason after them.
    fn before(&self, mut needed: M, placed: Placed) -> M {
        for group in placed.into_iter().flatten().filter_map(|slot| self.group_of[slot]) {
            let group = &self.groups[group];
            let Some(count) = group.iter().rposition(|&other| needed.contains(other)) else { continue };
            group.iter().for_each(|&other| needed.remove(other));
            if let Some(before) = count.checked_sub(1) {
                needed.insert(group[before]);
            }
        }
        needed
    }
}
