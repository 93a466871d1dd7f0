//! Linearizability and bounded staleness: reads may lag by a number of versions, or by an amount of
//! time.
//!
//! **Versions** (k-atomicity, Aiyer, Alvisi and Bazzi 2005): there is one order of all operations
//! that respects real time, in which each read returns one of the newest k versions of its key.
//! With k = 1 that is linearizability. In general it is the linearizability of a register that
//! remembers k values, and is decided that way: by an exact search, within limits. (For k = 2 there
//! are polynomial algorithms, Golab, Li and Shah 2011; for greater k none is known.)
//!
//! **Time** (Δ-atomicity, Golab, Li and Shah 2011): the history would be linearizable if each read
//! had been invoked Δ earlier. If values identify their writes, that takes n log n time.
//!
//! Each follows from linearizability, and from itself with a smaller bound.

use std::time::Duration;

use super::as_history::{self, Recent};
use super::trace::Trace;
use crate::history::Event;
use crate::linearizability::{Effort, check_with};
use crate::model::{Finding, Judgement};
use crate::specification::Keyed;

/// Decides whether reads are stale by fewer than the given number of versions, and at most the
/// given time.
pub(super) fn decide(trace: &Trace<'_>, versions: u32, age_max: Duration, effort: Effort<'_>) -> Finding {
    let spec = Keyed::new(Recent::new(trace, versions));
    let history = as_history::history(trace, shifted(trace, age_max));
    let mut finding = Judgement::from(check_with(&spec, &history, effort)).finding;
    if let Finding::Broken(breach) = &mut finding
        && !age_max.is_zero()
    {
        breach.sentence =
            format!("even if reads are taken to begin {age_max:?} earlier, {}", breach.sentence);
    }
    finding
}

/// The events in their order if reads begin earlier.
fn shifted(trace: &Trace<'_>, age_max: Duration) -> Vec<Event> {
    if age_max.is_zero() {
        return trace.events.to_vec();
    }
    let mut placed: Vec<(Duration, bool, u32)> = Vec::with_capacity(trace.events.len());
    for access in &trace.accesses {
        // A value that is exactly as old as the bound is allowed: at equal times, shifted reads
        // come first.
        let at = if access.is_write { access.invoked } else { access.invoked.saturating_sub(age_max) };
        placed.push((at, access.is_write, access.invoked_rank));
        if let Some(returned) = access.returned {
            placed.push((returned, true, access.returned_rank));
        }
    }
    placed.sort_unstable();
    placed.into_iter().map(|(_, _, rank)| trace.events[rank as usize]).collect()
}
