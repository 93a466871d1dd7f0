//! Hunts in a move from etcd, with and without its planted bugs.

use synod_lab::catalogue::entry;
use synod_sim::Hunt;

const RUNS: u64 = 60;
/// The most runs until a bug is found.
const RUNS_MAX: u64 = 500;

// Guarantee (cluster): A move from etcd keeps one history and all leases, under faults of both
// clusters.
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

#[test]
fn a_switch_whose_first_entry_comes_too_late_is_abandoned() {
    assert_holds(3_447);
}

#[test]
fn a_forced_switch_keeps_a_lease_from_the_end_of_the_copy() {
    assert_holds(1_798_896_810_106);
}

#[test]
fn a_return_adopts_the_longer_time_of_a_lease() {
    assert_holds(1_798_897_767_571);
}

#[test]
fn a_stray_change_that_equals_the_due_one_costs_only_the_way_back() {
    assert_holds(1_798_904_373_685);
}

#[test]
fn followers_catch_up_over_links_that_take_no_full_append() {
    assert_holds(1_798_904_373_181);
}

#[test]
fn a_lease_with_an_adopted_time_loses_its_checkpoint() {
    assert_holds(1_798_906_065_321);
}

fn assert_holds(seed: u64) {
    let entry = entry("move").expect("the catalogue has it");
    let run = entry.run(entry.plan(seed, &entry.settings()), &entry.settings()).expect("it can be run");
    assert_eq!(run.found, None);
}
