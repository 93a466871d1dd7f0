//! Runs the frontier search over the events of one part of an object, and explains a violation.

use crate::history::{Event, OperationId};
use crate::verdict::Verdict;

use super::limits::{Effort, Limits, TimeLimit};
use super::problem::{HistoryAutomaton, Problem};
use super::search::Search;

/// The sizes of the frontier and of the beam.
#[derive(Clone, Copy, Debug)]
pub(super) struct Widths {
    /// The greatest frontier before other searches are tried.
    pub frontier_first: usize,
    /// The same with open operations. One of the first orders nearly always explains such a
    /// history, and keeping all of them costs a hundred times as much.
    pub frontier_first_open: usize,
    /// The width of a beam as long as it makes progress, and the greatest one.
    pub beam: usize,
    pub beam_max: usize,
    /// The factor by which frontier and beam grow.
    pub factor: usize,
}

const WIDTHS: Widths =
    Widths { frontier_first: 1_024, frontier_first_open: 16, beam: 1, beam_max: 1_024, factor: 4 };

/// The limits for finding out what was possible before an impossible return.
const EXPLANATION_LIMITS: Limits = Limits { steps_max: 500_000, configurations_max: 4_096 };
/// A grow-only set is explained by a search up to this many events, since a search copies the set
/// for each addition.
const GROW_ONLY_EVENTS_SEARCHED_MAX: usize = 1_000;
/// The same limit for a queue with distinct values, whose possible states multiply quickly.
pub(super) const QUEUE_EVENTS_SEARCHED_MAX: usize = 12;
/// The steps for each event where only the relaxed condition is checked.
const RELAXED_STEPS_PER_EVENT: u64 = 32;
/// The greatest frontier under the relaxed condition.
pub(super) const RELAXED_CONFIGURATIONS_MAX: usize = 4_096;
/// The same limit for each event of a short history. Repeating one open enqueue makes ever longer
/// queues, and comparing thousands of them takes seconds.
const RELAXED_CONFIGURATIONS_PER_EVENT: usize = 16;

/// A check of a history, or of a part of it.
pub(super) struct Checker<'a> {
    pub problem: &'a dyn Problem,
    /// The name of the part; `None` for the whole object.
    partition: Option<&'a str>,
    pub limits: Limits,
    pub time: Option<TimeLimit<'a>>,
    pub widths: Widths,
}

/// The progress of a search.
#[derive(Clone)]
pub(super) struct Progress<'a> {
    pub operations: Box<dyn HistoryAutomaton<'a> + 'a>,
    pub search: Search,
    /// The number of events that were processed.
    pub position: usize,
}

/// Why a search stopped.
pub(super) enum Stop {
    /// All events were processed.
    Done,
    /// The frontier is larger than allowed.
    TooWide,
    /// The search found a violation, or reached a limit.
    Ended(Verdict),
}

impl<'a> Checker<'a> {
    pub fn new(problem: &'a dyn Problem, partition: Option<&'a str>, effort: Effort<'a>) -> Self {
        Self { problem, partition, limits: effort.limits, time: effort.time, widths: WIDTHS }
    }

    pub fn begin(&self, limits: Limits) -> Progress<'a> {
        let operations = self.problem.automaton(self.partition.is_some());
        Progress { operations, search: Search::new(self.partition.map(str::to_owned), limits), position: 0 }
    }

    /// Processes events until the frontier is larger than `width`.
    pub fn advance(&self, progress: &mut Progress<'a>, events: &[Event], width: usize) -> Stop {
        let Progress { operations, search, position } = progress;
        while search.width() <= width {
            match events.get(*position) {
                None => return Stop::Done,
                Some(&Event::Invoked(index)) => {
                    let action = operations.action(index);
                    search.invoke(operations.automaton(), self.problem.label(index), action);
                }
                Some(&Event::Returned(index)) => {
                    let id = OperationId(index as u64);
                    if let Err(verdict) = search.explain_return(operations.automaton(), id, self.time) {
                        *position += 1;
                        return Stop::Ended(verdict);
                    }
                }
            }
            *position += 1;
        }
        Stop::TooWide
    }

    /// Explains events whose last one is the first impossible return: with all configurations
    /// before it if they are few.
    pub fn explain(&self, events: &[Event]) -> Verdict {
        let is_long = events.len() > GROW_ONLY_EVENTS_SEARCHED_MAX;
        let objection = is_long.then(|| self.problem.set_objection(events)).flatten();
        let is_long_queue = events.len() > QUEUE_EVENTS_SEARCHED_MAX;
        let objection = objection.or_else(|| is_long_queue.then(|| self.problem.queue_objection(events))?);
        let limits = Limits {
            steps_max: self.limits.steps_max.min(EXPLANATION_LIMITS.steps_max),
            configurations_max: self.limits.configurations_max.min(EXPLANATION_LIMITS.configurations_max),
        };
        if objection.is_none()
            && let Stop::Ended(verdict) =
                self.advance(&mut self.begin(limits), events, limits.configurations_max)
            && verdict.is_violation()
        {
            return verdict;
        }
        let mut violation = self.problem.violation(events);
        violation.partition = self.partition.map(str::to_owned);
        if let Some(objection) = objection {
            (violation.possibilities, violation.possibilities_count) = (vec![objection], 1);
        }
        Verdict::Violation(Box::new(violation))
    }

    /// Whether the events are impossible even if open operations may take effect any number of
    /// times. The time is nearly linear in the events, however many operations are open.
    pub fn is_refuted(&self, events: &[Event]) -> bool {
        let steps_max = self.limits.steps_max.max(RELAXED_STEPS_PER_EVENT * events.len() as u64);
        let configurations_max =
            RELAXED_CONFIGURATIONS_MAX.min(RELAXED_CONFIGURATIONS_PER_EVENT * events.len());
        let mut progress = self.begin(Limits { steps_max, configurations_max });
        progress.search.relax();
        let stop = self.advance(&mut progress, events, configurations_max);
        matches!(stop, Stop::Ended(Verdict::Violation(_)))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::is_refuted;
    use super::*;
    use crate::history::{Client, History, Operation};
    use crate::specification::{Queue, QueueInput, QueueOutput};

    #[test]
    fn the_relaxed_check_of_a_short_queue_history_gives_up_early() {
        let at = Duration::from_millis;
        let history = History::from_operations(vec![
            Operation::open(Client(1), at(0), QueueInput::Enqueue(7)),
            Operation::returned(Client(2), at(1), at(2), QueueInput::Dequeue, QueueOutput::Dequeued(Some(7))),
        ]);
        let elapsed = || -> Duration { panic!("the clock is read only after thousands of configurations") };
        let time = Some(TimeLimit { time_max: Duration::MAX, elapsed: &elapsed });
        assert!(!is_refuted(&Queue::default(), &history.unwrap(), Effort { time, ..Effort::default() }));
    }
}
