//! A beam search: it finds an explanation quickly, but proves nothing by failing.
//!
//! It keeps only the most promising configurations, at first a single one, and so goes depth first.
//! The most promising ones have used the fewest open operations, since these are still available
//! later. If the beam dies it backtracks and continues with a wider one. Both the distance and the
//! width grow with each death at the same place, and once it has passed that place it is as narrow
//! as before. The search ends when a beam of the greatest width dies, or at its limit of steps.
//!
//! If the beam dies twice at one place, the history may be impossible. Then the *relaxed* condition
//! is tried, that open operations may take effect any number of times. It has fewer configurations,
//! since which open operations were used need not be stored, and a history that is impossible under
//! it is impossible. This is repeated with greater limits as the cost of the search grows.
//!
//! The cost function is a heuristic. It weighs used overwrites against other open operations, which
//! are legal in fewer states. Each beam search of a check has another weight.

use crate::history::Event;
use crate::verdict::{Unknown, Verdict};

use super::checker::{Checker, Progress, RELAXED_CONFIGURATIONS_MAX, Stop};
use super::limits::Limits;

/// The limits of a beam search.
#[derive(Clone, Copy, Debug)]
pub(super) struct BeamLimits {
    /// The greatest width.
    pub width_max: usize,
    /// The most configurations within one return.
    pub configurations_max: usize,
    pub steps_max: u64,
}

/// Events between two points to which the search can backtrack.
const TRAIL_SPACING: usize = 64;
/// The most such points.
const TRAIL_POINTS_MAX: usize = 256;
/// The relaxed condition may take this many times the steps made before, and is tried again after
/// as many more.
const RELAXED_STEPS_FACTOR: u64 = 4;
/// It may take at least this many steps, and this many if the beam search is about to end.
const RELAXED_STEPS_MIN: u64 = 20_000;
const RELAXED_STEPS_MIN_LAST: u64 = 200_000;
/// It is tried after this many deaths at one place.
const RELAXED_DEATHS_MIN: u32 = 2;

impl<'a> Checker<'a> {
    /// Searches from a complete frontier. The verdict, if the beam reaches the end or the relaxed
    /// condition is refuted.
    pub(super) fn beam_search(
        &self,
        frontier: &mut Progress<'a>,
        events: &[Event],
        overwrite_cost: u32,
        limits: BeamLimits,
    ) -> Option<Verdict> {
        let mut beam = frontier.clone();
        beam.search.meter.limits = Limits { configurations_max: limits.configurations_max, ..self.limits };
        let mut trail = vec![beam.clone()];
        let mut width = self.widths.beam;
        let (mut deaths_here, mut furthest) = (0, 0);
        let mut relaxed = frontier.clone();
        relaxed.search.relax();
        let (mut relaxed, mut relaxed_at) = (Some(relaxed), 0);
        // All searches count their steps together, so that one limit covers them.
        let steps = &mut frontier.search.meter.steps;
        let steps_max = steps.saturating_add(limits.steps_max);
        loop {
            match self.advance(&mut beam, events, width) {
                Stop::Done => return Some(Verdict::Linearizable),
                Stop::Ended(unknown @ Verdict::Unknown(Unknown::Steps { .. } | Unknown::Time { .. })) => {
                    return Some(unknown);
                }
                Stop::Ended(_) => {
                    *steps = beam.search.meter.steps;
                    deaths_here += 1;
                    furthest = furthest.max(beam.position);
                    width *= self.widths.factor;
                    let is_last = width > limits.width_max || *steps > steps_max;
                    if is_last || (deaths_here >= RELAXED_DEATHS_MIN && *steps >= relaxed_at) {
                        let steps_min = if is_last { RELAXED_STEPS_MIN_LAST } else { RELAXED_STEPS_MIN };
                        if let Some(violation) = self.refute(&mut relaxed, steps, events, steps_min) {
                            return Some(violation);
                        }
                        relaxed_at = *steps * RELAXED_STEPS_FACTOR;
                    }
                    if is_last {
                        return None;
                    }
                    trail.truncate(trail.len().saturating_sub(1 << deaths_here).max(1));
                    beam = trail.last().expect("the first point stays").clone();
                    beam.search.meter.steps = *steps;
                    beam.search.narrow(width, overwrite_cost);
                }
                Stop::TooWide => {
                    if beam.position > furthest {
                        (deaths_here, width) = (0, self.widths.beam);
                    }
                    leave_point(&mut trail, &beam);
                    beam.search.narrow(width, overwrite_cost);
                }
            }
        }
    }

    /// Continues under the relaxed condition within a limit of steps, and returns a violation if it
    /// finds one. The relaxed search is dropped when it can decide nothing more.
    fn refute(
        &self,
        relaxed: &mut Option<Progress<'a>>,
        steps: &mut u64,
        events: &[Event],
        steps_min: u64,
    ) -> Option<Verdict> {
        let mut progress = relaxed.take()?;
        let more = steps_min.max(*steps * RELAXED_STEPS_FACTOR);
        let steps_max = *steps + more;
        progress.search.meter.steps = *steps;
        // Repeated operations can lead to ever new states, so a single return may not take more
        // than twice the limit.
        progress.search.meter.limits = Limits {
            steps_max: (steps_max + more).min(self.limits.steps_max),
            configurations_max: self.limits.configurations_max.min(RELAXED_CONFIGURATIONS_MAX),
        };
        while *steps < steps_max {
            // A few events at a time, to check the steps in between.
            let until = events.len().min(progress.position + TRAIL_SPACING);
            let stop = self.advance(&mut progress, &events[..until], RELAXED_CONFIGURATIONS_MAX);
            *steps = progress.search.meter.steps;
            match stop {
                Stop::Ended(violation @ Verdict::Violation(_)) => return Some(violation),
                Stop::Done if until < events.len() => {}
                _ => return None,
            }
        }
        *relaxed = Some(progress);
        None
    }
}

/// Stores a point to backtrack to, unless the last one is near. If there are too many, every other
/// one is dropped.
fn leave_point<'a>(trail: &mut Vec<Progress<'a>>, beam: &Progress<'a>) {
    if trail.last().is_some_and(|last| beam.position < last.position + TRAIL_SPACING) {
        return;
    }
    trail.push(beam.clone());
    if trail.len() > TRAIL_POINTS_MAX {
        *trail = trail.drain(..).step_by(2).collect();
    }
}
