//! The control of a weakness: the same run without it.
//!
//! A violation shows a weakness only if it goes away with it. Otherwise the mechanism, its
//! properties or the world have a mistake of their own, and the weakness would hide it.

use synod_sim::{Plan, PlanError, Run, Sabotage, Script};

use super::{Entry, Reason, Settings, Witness};
use crate::replay::ReplayOptions;

impl dyn Entry + '_ {
    /// The reasons that the weakness with that name promises.
    pub fn reasons_of(&self, weakness: &str) -> impl Iterator<Item = &'static Reason> {
        self.reasons().iter().filter(move |reason| reason.weakness == weakness)
    }

    /// Whether a run of the plan shows the weakness of its settings: it violates one of the
    /// properties that the weakness violates, for the [reasons](Reason) that the weakness promises,
    /// and the same run without the weakness is clean.
    pub fn shows_weakness(&self, plan: &Plan, settings: &Settings, run: &Run) -> bool {
        let Some(weakness) = settings.weakness() else { return false };
        let repeat = || {
            let options = ReplayOptions { states: false, ..ReplayOptions::whole() };
            let replayed = self.replay(plan.clone(), settings, &options, None);
            replayed.map(|replayed| replayed.timeline().clone()).unwrap_or_default()
        };
        let witness = Witness::new(plan, run, &repeat);
        weakness.explains(run)
            && self.reasons_of(weakness.name).all(|reason| (reason.holds)(&witness))
            && self.run_without_weakness(plan, settings).is_ok_and(|control| control.found.is_none())
    }

    /// Runs a plan without the weakness of its settings. Parameters that the weakness sets have
    /// their defaults. If it changes the world, the same clients are in a world without faults that
    /// meets every need.
    ///
    /// # Errors
    /// When the plan cannot be run.
    pub fn run_without_weakness(&self, plan: &Plan, settings: &Settings) -> Result<Run, PlanError> {
        let sound = settings.without_weakness();
        if !settings.weakness().is_some_and(|weakness| weakness.changes_world()) {
            return self.run(plan.clone(), &sound);
        }
        let calm = self.story(plan.seed, &sound);
        let plan = Plan {
            network: calm.network,
            disk: calm.disk,
            clock: calm.clock,
            faults: Script::default(),
            leave_dead: calm.leave_dead,
            tolerance: calm.tolerance,
            break_assumptions: false,
            sabotage: Sabotage::default(),
            ..plan.clone()
        };
        self.run(plan, &sound)
    }
}
