//! Hunts in a move from etcd, with and without its planted bugs.

use std::time::Duration;

use synod_database::raft::Configuration;
use synod_database::replica::ReplicaConfig;
use synod_lab::catalogue::entry;
use synod_machine::NodeId;
use synod_sim::Hunt;
use synod_storage::mvcc::{Operation, PutRequest};

use self::model::etcd::Etcd;
use self::model::judge::Judge;

/// The judge is private, and a seed loses a rare case with any change of the timing.
#[allow(unused, reason = "the test needs only a part")]
#[path = "../../src/mechanism/moving"]
mod model {
    pub mod etcd;
    pub mod history;
    pub mod judge;
}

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

#[test]
fn a_stray_version_ends_the_way_back_until_a_compaction_removes_it() {
    let etcd_with = |first_value: &'static str| {
        let mut etcd = Etcd::new(false);
        for (key, value) in [("k", first_value), ("other", "second"), ("k", "third")] {
            let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
            etcd.execute(&Operation::Put(put), Duration::ZERO).expect("it has no fence");
        }
        etcd
    };
    let mut judge = Judge::new(ReplicaConfig::new(NodeId(1), Configuration::of([NodeId(1)])));
    judge.observe(&etcd_with("first"), Duration::ZERO).expect("it is the only history");
    let mut etcd = etcd_with("stray");
    for (revision, is_lost) in [(3, true), (4, false)] {
        etcd.execute(&Operation::Compact { revision }, Duration::ZERO).expect("it has that revision");
        assert_eq!(judge.has_lost_way_back(&etcd), is_lost, "after a compaction at {revision}");
    }
}

/// With pages of any size, this run sends 665 versions at once into a queue of 35 kB.
#[test]
fn the_pages_of_a_snapshot_fit_into_a_small_queue() {
    let entry = entry("move").expect("the catalogue has it");
    let settings = entry.settings().with(&[("standby", "true")]);
    let run = entry.run(entry.plan(7_197_712_834, &settings), &settings).expect("it can be run");
    assert_eq!(run.found, None);
}
