//! The result of a run.

use std::time::Duration;

use synod_machine::Mono;

use crate::{Coverage, Violation};

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// Its seed.
    pub seed: u64,
    /// The violation that ended the run, if any.
    pub found: Option<Found>,
    /// Why the run proves nothing, if so.
    pub vacuous: Option<String>,
    /// The events that it exercised.
    pub exercised: Coverage,
    /// The number of records.
    pub records: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// The hash of all records.
    pub fingerprint: u64,
    /// The machine's assumptions that the plan breaks on purpose; see
    /// [`Plan::break_assumptions`](crate::Plan::break_assumptions).
    pub broken_needs: Vec<String>,
}

/// A violation, and when it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The violation.
    pub violation: Violation,
    /// True time.
    pub time: Mono,
    /// The number of records before it.
    pub record: u64,
    /// The phase of the run.
    pub phase: Phase,
}

/// The two phases of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Faults happen, and safety properties must hold.
    Safety,
    /// Faults have ended, and the system must make progress.
    Heal,
}
