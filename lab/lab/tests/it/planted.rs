//! Puts known bugs into the database, one at a time, and checks that a hunt finds each.

use synod_database::{Flaws, raft};
use synod_lab::entry::Entry;
use synod_lab::hunt::Campaign;
use synod_lab::mechanism::database::planted::{self, BUGS, Planted};
use synod_lab::mechanism::database::{DatabaseMechanism, DatabaseSubject, RunConfig};
use synod_sim::{Hunt, Sabotage};

/// The most runs until a bug is found.
const RUNS_MAX: u64 = 500;
/// The runs with each bug's configuration, but without the bug.
const CONTROL_RUNS: u64 = 3;
const DATABASE: &dyn Entry = &DatabaseMechanism;

fn settings_for(bug: &Planted) -> synod_lab::entry::Settings {
    let weakness = DATABASE.about().weakness(bug.name).expect("the catalogue knows it");
    DATABASE.settings().showing(weakness)
}

fn hunt_for(bug: &'static Planted) -> Option<(u64, String)> {
    let hunt = Hunt { runs: RUNS_MAX, twice: false, violations_max: usize::MAX, ..Hunt::default() };
    let campaign = Campaign { entry: DATABASE, settings: settings_for(bug), hunt, findings: None };
    let outcome = campaign.go(&mut |_, run| !bug.explains(run)).expect("plans can be run");
    let report = outcome.report;
    let run = report.violations.iter().find(|run| bug.explains(run))?;
    let property = run.found.as_ref().map(|found| found.violation.property.clone());
    Some((report.runs, property.unwrap_or_default()))
}

// Guarantee (cluster): A hunt finds each planted bug. `synod lab describe database` lists them.
// Guarantee (cluster): A deposed leader never expires a lease.
// Guarantee (cluster): Reads under a leader lease are current while clock drift is within its
// bound. A hunt finds stale reads when it is not.
#[test]
#[ignore = "slow"]
fn every_bug_that_is_put_back_is_found() {
    let mut missed = Vec::new();
    for bug in BUGS {
        match hunt_for(bug) {
            Some((runs, property)) => println!("{:<28} found in run {runs}, by {property}", bug.name),
            None => missed.push(bug.name),
        }
    }
    assert!(BUGS.len() >= 10, "at least ten bugs are known, found {}", BUGS.len());
    assert!(missed.is_empty(), "not found within {RUNS_MAX} runs each: {missed:?}");
}

/// The plan and configuration that a bug is hunted with cause no violation by themselves.
#[test]
#[ignore = "slow"]
fn no_focus_finds_anything_without_its_bug() {
    for bug in BUGS.iter().filter(|bug| bug.name != "drift-past-the-bound") {
        let plan = |seed| {
            let mut plan = DATABASE.plan(seed, &settings_for(bug));
            plan.sabotage = Sabotage::default();
            plan
        };
        let make = |plan: &synod_sim::Plan| {
            let mut config = RunConfig::draw(plan);
            (bug.setting)(&mut config);
            (config.flaws, config.shard.raft.flaws) = (Flaws::default(), raft::Flaws::default());
            DatabaseSubject::new(plan, config)
        };
        let hunt = Hunt { runs: CONTROL_RUNS, twice: false, ..Hunt::default() };
        let report = hunt.go(plan, make, &mut |_, _| true).expect("plans can be run");
        let found: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
        assert!(found.is_empty(), "{}: {found:?}", bug.name);
    }
}

// Guarantee (cluster): The independent model of the store detects a stale read without help from
// other checks.
/// A stale read is usually found by its revision when it arrives. The check for linearizability
/// must find it without that, and name the impossible answer.
#[test]
fn the_windows_alone_find_a_stale_read() {
    let bug = planted::named("read-of-deposed-leader").expect("it is known");
    let make = |plan: &synod_sim::Plan| {
        let mut config = RunConfig::draw(plan);
        (bug.setting)(&mut config);
        // With users, the check of permissions may notice a stale read first.
        (config.judges_at_once, config.has_users) = (false, false);
        DatabaseSubject::new(plan, config)
    };
    let hunt = Hunt { runs: RUNS_MAX, twice: false, ..Hunt::default() };
    let plan = |seed| DATABASE.plan(seed, &settings_for(bug));
    let report = hunt.go(plan, make, &mut |_, run| !bug.explains(run)).expect("plans can be run");
    let run = report.violations.iter().find(|run| bug.explains(run));
    let others: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    let run =
        run.unwrap_or_else(|| panic!("expected a stale read in {} runs, found {others:?}", report.runs));
    let found = run.found.as_ref().expect("it is a violation");
    assert!(
        found.violation.sentence.contains("cannot be placed anywhere between"),
        "{}",
        found.violation.sentence
    );
}

#[test]
fn every_bug_has_its_own_name() {
    for bug in BUGS {
        assert_eq!(planted::named(bug.name).map(|found| found.sentence), Some(bug.sentence));
        assert!(!bug.breaks.is_empty() && bug.sentence.ends_with('.'), "{}", bug.name);
    }
}
