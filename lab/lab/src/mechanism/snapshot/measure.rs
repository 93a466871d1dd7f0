//! Makes the runs of an experiment, for every mechanism that takes snapshots.

use synod_sim::{Coverage, Plan};

use super::ensemble::{Branch, Branches};
use crate::entry::*;
use crate::mechanism::shorthand::simulate;

/// The results of all runs.
pub(super) struct Runs {
    exercised: Vec<Coverage>,
    /// The runs in which a property was violated.
    pub violations: usize,
}

impl Runs {
    /// A count over all runs.
    pub fn count(&self, name: &str) -> u64 {
        self.exercised.iter().map(|run| run.count(name)).sum()
    }

    /// One count divided by another.
    pub fn ratio(&self, figure: &str, name: &str, per: &str) -> Measured {
        Measured::exact(figure, self.count(name) as f64 / self.count(per).max(1) as f64)
    }
}

/// Runs the workload without faults until all snapshots are complete.
///
/// # Errors
/// When a world cannot be made of the settings.
pub(super) fn runs<B: Branch>(trial: &Trial<'_>) -> Result<Runs, String> {
    let nodes = trial.settings.integer("nodes");
    let runs = trial.collect(|run, _| {
        let mut plan = Plan::calm(trial.seed_of(run), nodes);
        plan.network.fifo = B::NEEDS.fifo;
        plan.safety = ms(500);
        // Long enough for all snapshots to complete.
        plan.heal = secs(60);
        simulate(plan, Branches::<B>::new(nodes, trial.settings))
    });
    let runs: Vec<_> = runs.into_iter().collect::<Result<_, _>>()?;
    let violations = runs.iter().filter(|run| run.found.is_some()).count();
    Ok(Runs { exercised: runs.into_iter().map(|run| run.exercised).collect(), violations })
}
