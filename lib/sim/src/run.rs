//! Runs a plan to its end: once, with a trace, or twice to check that it is deterministic.

use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

use synod_machine::Mono;

use crate::plan::{Plan, PlanError};
use crate::{Found, Phase, Run, Subject, Violation, World};

/// Runs a plan.
///
/// # Errors
/// When the plan cannot be run; see [`World::new`].
pub fn run<S: Subject>(plan: Plan, make: impl FnOnce(&Plan) -> S) -> Result<Run, PlanError> {
    let subject = make(&plan);
    Ok(World::new(plan, subject)?.run())
}

/// Runs a plan, and returns its trace, which `synod lab serve FILE` opens in a browser. `machine` is
/// the name in its title.
///
/// # Errors
/// When the plan cannot be run.
pub fn trace<S: Subject>(
    machine: &str,
    plan: Plan,
    make: impl FnOnce(&Plan) -> S,
) -> Result<String, PlanError> {
    struct Shared(Rc<RefCell<String>>);

    impl fmt::Write for Shared {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0.borrow_mut().write_str(text)
        }
    }

    let (subject, text) = (make(&plan), Rc::<RefCell<String>>::default());
    let mut world = World::new(plan, subject)?;
    // The steps of a violation are searched among the kept events.
    world.keep(usize::MAX);
    world.trace_to(machine, Box::new(Shared(text.clone()))).expect("a string takes every write");
    world.run();
    Ok(text.take())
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
