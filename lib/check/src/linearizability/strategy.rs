//! Chooses among the searches for one part of an object, or for an object that is not divided.
//!
//! 1. Registers whose values identify their writes ([`zones`](super::zones)), grow-only sets
//!    ([`grow_only_set`](super::grow_only_set)) and queues with distinct values
//!    ([`fifo_queue`](super::fifo_queue)) need no search.
//! 2. Everything else starts with the frontier search ([`search`](super::search)), which keeps all
//!    possible configurations. Without open operations they are few, and it decides alone.
//! 3. Open operations may take effect at any later time, so many of them make the frontier too
//!    large. Then a response that no reachable state explains is looked for
//!    ([`reachable_states`](super::reachable_states)). After that a
//!    [`beam_search`](super::beam_search) and a depth-first search with
//!    [`conflict_learning`](super::conflict_learning) alternate, first with small limits.
//!    Neither can replace the other. 10,000 swaps with 2 % unanswered are explained by the beam
//!    search in 0.1 s, and not by conflict learning in 20 s. 200 with 30 % need conflict learning.
//! 4. Between further beam searches the frontier may grow, up to the limit. A frontier search that
//!    never dropped a configuration is exact, whatever its verdict.

use crate::history::Event;
use crate::verdict::{Unknown, Verdict};

use super::beam_search::BeamLimits;
use super::checker::{Checker, Progress, Stop, Widths};
use super::limits::TimeLimit;

/// The cost of a used open overwrite, relative to other open operations, one for each beam search.
const OVERWRITE_COSTS: [u32; 4] = [6, 1, 3, 16];
/// The limits of the first beam search, before conflict learning.
const BEAM_FIRST: BeamLimits = BeamLimits { width_max: 64, configurations_max: 1_024, steps_max: 20_000 };
/// Each later beam search may take one in this many of all steps, and at most this many steps.
const BEAM_STEPS_SHARE: u64 = 4 * OVERWRITE_COSTS.len() as u64;
const BEAM_STEPS_MAX: u64 = 20_000_000;
/// The steps of the first conflict learning, before the beam search gets greater limits.
const LEARNING_STEPS_FIRST: u64 = 400_000;
/// Conflict learning may then take one in this many of all steps.
const LEARNING_STEPS_SHARE: u64 = 2;

impl<'a> Checker<'a> {
    /// The verdict on the events.
    pub fn check(&self, events: &[Event]) -> Verdict {
        if let Some(TimeLimit { time_max, .. }) = self.time.filter(TimeLimit::is_over) {
            return Unknown::Time { time_max, operations_returned: 0, open: 0 }.into();
        }
        let Some(is_possible) = self.problem.prefix_check(events) else { return self.search(events) };
        first_impossible(events.len(), &is_possible)
            .map_or(Verdict::Linearizable, |last| self.explain(&events[..=last]))
    }

    /// The verdict by search.
    pub fn search(&self, events: &[Event]) -> Verdict {
        let configurations_max = self.limits.configurations_max;
        let is_any_open = events.iter().filter_map(|event| event.returned()).count() * 2 < events.len();
        let Widths { frontier_first, frontier_first_open, .. } = self.widths;
        let mut width =
            configurations_max.min(if is_any_open { frontier_first_open } else { frontier_first });
        let mut progress = self.begin(self.limits);
        for round in 0.. {
            match self.advance(&mut progress, events, width) {
                Stop::Done => return Verdict::Linearizable,
                Stop::Ended(verdict) => return verdict,
                Stop::TooWide => {}
            }
            if let Some(verdict) = self.other_searches(round, &mut progress, events) {
                return verdict;
            }
            if width >= configurations_max {
                break;
            }
            width = (width * self.widths.factor).min(configurations_max);
        }
        let (operations_returned, open) = (progress.search.meter.returned, progress.search.open_count());
        Unknown::Configurations { configurations_max, operations_returned, open }.into()
    }

    /// Tries the other searches after the frontier has become too large this many times before.
    fn other_searches(&self, round: usize, progress: &mut Progress<'a>, events: &[Event]) -> Option<Verdict> {
        let cost = *OVERWRITE_COSTS.get(round)?;
        let beam = BeamLimits {
            width_max: self.widths.beam_max,
            configurations_max: self.limits.configurations_max,
            steps_max: (self.limits.steps_max / BEAM_STEPS_SHARE).min(BEAM_STEPS_MAX),
        };
        if round > 0 {
            return self.beam_search(progress, events, cost, beam);
        }
        let unreachable = self.problem.first_unreachable(events).map(|last| self.explain(&events[..=last]));
        unreachable
            .or_else(|| self.beam_search(progress, events, cost, BEAM_FIRST))
            .or_else(|| self.learn(progress, events, cost, LEARNING_STEPS_FIRST))
            .or_else(|| self.beam_search(progress, events, cost, beam))
            .or_else(|| self.learn(progress, events, cost, self.limits.steps_max / LEARNING_STEPS_SHARE))
    }
}

/// The position of the first impossible one of `len` events, by bisection: every extension of an
/// impossible prefix is impossible.
pub(super) fn first_impossible(len: usize, is_possible: &dyn Fn(usize) -> bool) -> Option<usize> {
    if is_possible(len) {
        return None;
    }
    let (mut possible, mut impossible) = (0, len);
    while impossible - possible > 1 {
        let middle = possible.midpoint(impossible);
        *(if is_possible(middle) { &mut possible } else { &mut impossible }) = middle;
    }
    Some(possible)
}

#[cfg(test)]
mod tests {
    use super::super::problem::HistoryProblem;
    use super::super::{Effort, brute_force};
    use super::*;
    use crate::generate::{self, Shape};
    use crate::specification::{CasOutput, CasRegister, HistoryOf};

    const SPEC: CasRegister<u64> = CasRegister { initial: 0 };

    /// Runs a test on small histories with two changed answers, and gives it the verdict of the
    /// definition.
    fn for_small_histories(test: impl Fn(Checker<'_>, &HistoryOf<CasRegister<u64>>, bool)) {
        let mut counts = [0; 2];
        for seed in 0..600 {
            let shape = Shape { seed, clients: 4, operations: 11, lost_per_mille: 300 + 100 * (seed % 4) };
            let mut history = generate::cas_register(shape, 2 + seed % 2);
            for index in [seed as usize % 11, seed as usize / 11 % 11] {
                let other = match history.action(index).1 {
                    Some(CasOutput::Value(value)) => CasOutput::Value((value + 1) % 3),
                    Some(CasOutput::Swapped(swapped)) => CasOutput::Swapped(!swapped),
                    _ => continue,
                };
                history = generate::with_output(&history, index, other);
            }
            let expected = brute_force::is_linearizable(&SPEC, &history);
            counts[usize::from(expected)] += 1;
            test(
                Checker::new(&HistoryProblem::new(&SPEC, &history), None, Effort::default()),
                &history,
                expected,
            );
        }
        assert!(counts.iter().all(|count| *count > 40), "both verdicts must be exercised: {counts:?}");
    }

    /// The beams are so narrow that they die.
    #[test]
    fn beam_and_frontier_searches_agree_with_the_definition() {
        for_small_histories(|mut checker, history, expected| {
            for (frontier_first, beam, factor) in [(1, 1, 2), (1, 1, 100), (2, 1, 2), (3, 2, 2)] {
                let frontier_first_open = frontier_first;
                checker.widths = Widths { frontier_first, frontier_first_open, beam, beam_max: 4, factor };
                let verdict = checker.search(history.events());
                assert_eq!(
                    (verdict.is_linearizable(), verdict.is_violation()),
                    (expected, !expected),
                    "{history:?}"
                );
            }
        });
    }

    /// Conflict learning, without another search before it, names the same impossible return as the
    /// frontier search. Returns whether the events are linearizable.
    fn learned(checker: &Checker<'_>, events: &[Event], cost: u32) -> bool {
        let learned = checker.learn(&mut checker.begin(checker.limits), events, cost, u64::MAX);
        let learned = learned.expect("no limit is reached");
        let exact = match checker.advance(&mut checker.begin(checker.limits), events, usize::MAX) {
            Stop::Ended(verdict) => verdict.violation().map(|violation| violation.operation.id),
            _ => None,
        };
        assert_eq!(learned.violation().map(|violation| violation.operation.id), exact, "{events:?}");
        learned.is_linearizable()
    }

    #[test]
    fn conflict_learning_agrees_with_the_definition() {
        for_small_histories(|checker, history, expected| {
            for cost in OVERWRITE_COSTS {
                assert_eq!(learned(&checker, history.events(), cost), expected, "{history:?}");
            }
        });
    }

    /// The history has more distinct operations than the automaton stores permanently.
    #[test]
    fn a_search_that_goes_back_finds_the_operations_that_were_in_flight() {
        for seed in 0..5 {
            let history =
                generate::cas_register(Shape { seed, clients: 8, operations: 1_500, lost_per_mille: 0 }, 500);
            let is_read = |&index: &usize| matches!(history.action(index).1, Some(CasOutput::Value(_)));
            let read = (1_400..1_500).find(is_read).expect("there is a read in so many operations");
            let stale = (700..read).rev().filter(is_read).nth(40).expect("there are reads before it");
            let stale = *history.action(stale).1.expect("it was answered");
            for (history, is_right) in
                [(generate::with_output(&history, read, stale), false), (history, true)]
            {
                let problem = HistoryProblem::new(&SPEC, &history);
                let is_kept = learned(&Checker::new(&problem, None, Effort::default()), history.events(), 1);
                assert!(is_kept || !is_right, "seed {seed}: correct by construction");
            }
        }
    }
}
