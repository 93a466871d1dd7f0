//! Hunts in a move from etcd, with and without its planted bugs.

use synod_lab::catalogue::entry;
use synod_sim::Hunt;

const RUNS: u64 = 80;
/// The most runs until a bug is found.
const RUNS_MAX: u64 = 500;

// Guarantee (cluster): A move from etcd and a switch to a standby keep one history and all leases,
// under faults of both clusters.
#[test]
fn a_move_survives_the_faults_of_both_clusters() {
    let entry = entry("move").expect("the catalogue has it");
    let hunt = Hunt { runs: RUNS, twice: false, ..Hunt::default() };
    let report = entry.hunt(&hunt, &entry.settings(), &mut |_, _| true).expect("plans can be run");
    assert!(report.violations.is_empty(), "{:#?}", report.violations);
    for name in entry.about().must_exercise {
        assert!(report.exercised.count(name) > 0, "no run has counted `{name}`");
    }
}

#[test]
fn every_planted_bug_is_found_in_a_run_that_is_correct_without_it() {
    let entry = entry("move").expect("the catalogue has it");
    for weakness in entry.about().weaknesses {
        let settings = entry.settings().showing(weakness);
        let shows = |seed: &u64| {
            let plan = entry.plan(*seed, &settings);
            entry.shows_weakness(
                &plan,
                &settings,
                &entry.run(plan.clone(), &settings).expect("it can be run"),
            )
        };
        let seed = (1..=RUNS_MAX).find(shows).unwrap_or_else(|| panic!("{} is not found", weakness.name));
        println!("{:<28} found in run {seed}", weakness.name);
    }
}
