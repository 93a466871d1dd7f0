//! Shrinks scenarios with the simulator's [`synod_sim::shrink`].

use std::time::Duration;

use synod_sim::{Phase, Plan, PlanError, PlanRunner, Run, Timeline};

use crate::entry::{Entry, Settings};
use crate::replay::ReplayOptions;
use crate::scenario::Scenario;

pub use synod_sim::{Shrunk, Size, TRIES_MAX};

/// Runs plans of an entry. If the parameter `nodes` was set, it follows the plan.
struct EntryRuns<'a> {
    entry: &'a dyn Entry,
    settings: &'a Settings,
    /// Whether a violation counts only if the same run is clean without the weakness. Otherwise a
    /// small run might be about something else.
    keeps_weakness: bool,
    /// If set, progress counts as missing only if it is still missing after this time.
    patience: Option<Duration>,
}

impl EntryRuns<'_> {
    fn settings(&self, plan: &Plan) -> Settings {
        let mut settings = self.settings.clone();
        if settings.is_given("nodes") {
            // `fits` excludes invalid sizes.
            let _ = settings.put("nodes", &plan.nodes.to_string());
        }
        settings
    }

    /// Whether a run lacks progress only because its plan waits for less than `patience`.
    fn is_only_slow(&self, plan: &Plan, run: &Run, patience: Duration) -> Result<bool, PlanError> {
        if plan.heal >= patience || run.found.as_ref().is_none_or(|found| found.phase != Phase::Heal) {
            return Ok(false);
        }
        Ok(self.entry.run(Plan { heal: patience, ..plan.clone() }, &self.settings(plan))?.found.is_none())
    }
}

impl PlanRunner for EntryRuns<'_> {
    fn run(&self, plan: &Plan) -> Result<Run, PlanError> {
        let settings = self.settings(plan);
        let mut run = self.entry.run(plan.clone(), &settings)?;
        if self.keeps_weakness && run.found.is_some() && !self.entry.shows_weakness(plan, &settings, &run) {
            run.found = None;
        }
        if let Some(patience) = self.patience
            && self.is_only_slow(plan, &run, patience)?
        {
            run.found = None;
        }
        Ok(run)
    }

    fn timeline(&self, plan: &Plan) -> Result<Timeline, PlanError> {
        let options = ReplayOptions { states: false, ..ReplayOptions::whole() };
        Ok(self.entry.replay(plan.clone(), &self.settings(plan), &options, None)?.timeline().clone())
    }

    fn fits(&self, nodes: u64) -> bool {
        let has_nodes = self.entry.about().parameters.iter().any(|parameter| parameter.name == "nodes");
        self.settings.weakness().is_none_or(|weakness| weakness.fits(nodes))
            && (!has_nodes || self.settings.clone().put("nodes", &nodes.to_string()).is_ok())
            && self.entry.check_size(self.settings, nodes).is_ok()
    }
}

/// Shrinks a scenario whose run violates a property. If the run shows its weakness, so does the
/// small one, for the same [reason](crate::entry::Reason). `progress` is called after every try,
/// and ends the shrinking by returning false.
///
/// # Errors
/// When the scenario cannot be run. If its run violates nothing, the result is `Ok(None)`.
pub fn shrink(
    scenario: &Scenario,
    progress: &mut dyn FnMut(u64, &Plan, &Run) -> bool,
) -> Result<Option<(Shrunk, Scenario)>, PlanError> {
    let Scenario { entry, settings, plan, .. } = scenario;
    let keeps_weakness = entry.shows_weakness(plan, settings, &entry.run(plan.clone(), settings)?);
    let mut runs = EntryRuns { entry: *entry, settings, keeps_weakness, patience: None };
    let mut shrunk = synod_sim::shrink(&runs, plan, progress)?;
    // Waiting as long as the original run makes every try slow, so it is done only where needed.
    if let Some(small) = &shrunk
        && runs.is_only_slow(&small.plan, &small.run, plan.heal)?
    {
        runs.patience = Some(plan.heal);
        shrunk = synod_sim::shrink(&runs, plan, progress)?;
    }
    Ok(shrunk.map(|shrunk| {
        let settings = runs.settings(&shrunk.plan);
        let small = Scenario { settings, plan: shrunk.plan.clone(), saved: None, ..scenario.clone() };
        (shrunk, small)
    }))
}
