//! Runs a plan to its end, once, or twice to check that it is deterministic.

use std::time::Duration;

use synod_machine::Mono;

use crate::plan::{Plan, PlanError};
use crate::{Coverage, Subject, Violation, World};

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
    /// The machine's assumptions that the plan breaks on purpose; see [`Plan::break_assumptions`].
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

/// Runs a plan.
///
/// # Errors
/// When the plan cannot be run; see [`World::new`].
pub fn run<S: Subject>(plan: Plan, make: impl FnOnce(&Plan) -> S) -> Result<Run, PlanError> {
    let subject = make(&plan);
    Ok(World::new(plan, subject)?.run())
}

/// Runs a plan twice, side by side, and compares the hashes of all records after every event. If
/// they differ, the run ends with a violation of determinism that shows the last record of each.
///
/// # Errors
/// When the plan cannot be run.
pub fn run_twice<S: Subject>(plan: Plan, make: impl Fn(&Plan) -> S) -> Result<Run, PlanError> {
    let mut first = World::new(plan.clone(), make(&plan))?;
    let mut second = World::new(plan.clone(), make(&plan))?;
    loop {
        let going = (first.advance(), second.advance());
        if first.fingerprint() != second.fingerprint() || going.0 != going.1 {
            break;
        }
        if !going.0 {
            let (run, again) = (first.report(), second.report());
            let same = run == again;
            let sentence = "both made the same records, but not the same report";
            return Ok(if same { run } else { diverged(&first, sentence) });
        }
    }
    // Run both again, this time with the last trace event kept. If the cause is random, they may
    // diverge elsewhere, which shows it as well.
    let mut first = World::new(plan.clone(), make(&plan))?;
    let mut second = World::new(plan.clone(), make(&plan))?;
    first.keep(1);
    second.keep(1);
    while first.fingerprint() == second.fingerprint() {
        if (first.advance(), second.advance()) != (true, true) {
            break;
        }
    }
    let shown = |world: &World<S>| {
        let last = world.trace_events().last().map(|event| format!("{event:?}"));
        last.unwrap_or_else(|| "nothing".to_owned())
    };
    let sentence = format!("one run reached {}\nthe other {}", shown(&first), shown(&second));
    Ok(diverged(&first, &sentence))
}

fn diverged<S: Subject>(world: &World<S>, sentence: &str) -> Run {
    let mut run = world.report();
    let sentence = format!("two runs of seed {} differ at record {}: {sentence}", run.seed, run.records);
    let violation = Violation::new("determinism", [], sentence);
    let time = Mono::from_start(run.simulated);
    run.found = Some(Found { violation, time, record: run.records, phase: Phase::Safety });
    run
}
