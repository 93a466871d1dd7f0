//! Hunts for a violation, shrinks its run and explains it, for tests of your own state machine.

use std::fmt::Write as _;

use crate::{
    Diagram, Found, Hunt, Plan, PlanError, PlanRunner, Report, Run, Shrunk, Subject, Timeline, World, run,
    shrink,
};

/// The result of [`hunt_and_explain`].
#[derive(Clone, Debug)]
pub struct ExplainedHunt {
    /// The result of the hunt.
    pub report: Report,
    /// Nothing was found, and the runs prove something.
    pub is_clean: bool,
    /// The first violation, in the smallest run that shows it.
    pub shrunk: Option<Shrunk>,
    /// The result as text, with a diagram of the small run and the events that prove its violation.
    pub told: String,
}

/// Hunts for violations, shrinks the first one, and explains it.
///
/// # Errors
/// When a plan cannot be run.
pub fn hunt_and_explain<S: Subject>(
    hunt: &Hunt,
    plan: impl Fn(u64) -> Plan + Sync,
    make: impl Fn(&Plan) -> S + Sync,
) -> Result<ExplainedHunt, PlanError> {
    let report = hunt.go(&plan, &make, &mut |_, _| true)?;
    let Some(found) = report.violations.first() else {
        let reason = report.proves_nothing();
        let told = match &reason {
            Some(reason) => format!("? inconclusive: {reason}"),
            None => format!("✓ nothing found in {} runs (not a proof)", report.runs),
        };
        return Ok(ExplainedHunt { is_clean: reason.is_none(), shrunk: None, told, report });
    };
    let runner = Runner { make: &make };
    let shrunk = shrink(&runner, &plan(found.seed), &mut |_, _, _| true)?;
    let mut told = format!("✗ found in {} runs, by seed {}\n", report.runs, found.seed);
    if let Some(shrunk) = &shrunk {
        told += &explain(&runner, shrunk)?;
    }
    Ok(ExplainedHunt { is_clean: false, shrunk, told, report })
}

struct Runner<'a, F> {
    make: &'a F,
}

impl<S: Subject, F: Fn(&Plan) -> S> Runner<'_, F> {
    fn world(&self, plan: &Plan) -> Result<World<S>, PlanError> {
        let mut world = World::new(plan.clone(), (self.make)(plan))?;
        world.keep(usize::MAX);
        world.run();
        Ok(world)
    }
}

impl<S: Subject, F: Fn(&Plan) -> S> PlanRunner for Runner<'_, F> {
    fn run(&self, plan: &Plan) -> Result<Run, PlanError> {
        run(plan.clone(), self.make)
    }

    fn timeline(&self, plan: &Plan) -> Result<Timeline, PlanError> {
        Ok(self.world(plan)?.timeline())
    }
}

fn explain<S: Subject, F: Fn(&Plan) -> S>(
    runner: &Runner<'_, F>,
    shrunk: &Shrunk,
) -> Result<String, PlanError> {
    let mut told = String::new();
    let (before, after) = (shrunk.before, shrunk.after);
    let _ = writeln!(
        told,
        "shrunk in {} runs: {} faults → {}, {} commands → {}, {} records → {}",
        shrunk.tries,
        before.faults,
        after.faults,
        before.commands,
        after.commands,
        before.records,
        after.records
    );
    for fault in &shrunk.plan.faults.faults {
        let _ = writeln!(told, "  {fault}");
    }
    let world = runner.world(&shrunk.plan)?;
    let _ = writeln!(told, "\n{}", world.draw(&Diagram { lines_max: 24, ..Diagram::default() }));
    if let Some(Found { violation, .. }) = &shrunk.run.found {
        let _ = writeln!(told, "✗ {violation}");
        for event in world.timeline().proof(violation) {
            let _ = writeln!(told, "    {event}");
        }
    }
    Ok(told)
}
