//! A short campaign of the database, which begins with all seeds that once found a bug. It finds
//! nothing and exercises everything.

use std::path::Path;
use std::time::Duration;

use synod_lab::catalogue;
use synod_lab::entry::{Entry, Settings};
use synod_lab::hunt::{Campaign, Verdict};
use synod_lab::mechanism::database::DatabaseMechanism;
use synod_lab::replay::ReplayOptions;
use synod_sim::{Diagram, Findings, Hunt, Plan, Report};

/// Enough to exercise everything. Longer campaigns are run by hand.
const RUNS: u64 = 60;

fn database() -> &'static dyn Entry {
    catalogue::entry("database").expect("the catalogue has it")
}

fn findings() -> Findings {
    Findings::at(Path::new(env!("CARGO_MANIFEST_DIR")).join("findings/database"))
}

/// Repeats runs that had no times and no backup when they failed. With those they would take
/// another course.
fn repeat(hunt: &Hunt, settings: &Settings) -> Report {
    let plan = |seed| database().plan(seed, settings);
    let make = |plan: &Plan| DatabaseMechanism::database(plan, None).without_history();
    hunt.go(plan, make, &mut |_, _| true).expect("plans can be run")
}

// Guarantee (cluster): All responses together are linearizable. Acknowledged writes are never lost,
// and rejected requests have no effect.
// Guarantee (cluster): No client reads or changes a key without permission, even while permissions
// change and members fail.
// Guarantee (cluster): After the faults end, every surviving member serves reads and writes within
// a minute.
#[test]
fn a_short_campaign_finds_nothing_and_exercises_everything() {
    let known = findings().load("database").expect("findings can be read");
    let mut first: Vec<u64> = known.iter().map(|finding| finding.seed).collect();
    first.dedup();
    let runs = RUNS + first.len() as u64;
    let hunt = Hunt { first, runs, violations_max: 3, twice: false, ..Hunt::default() };
    let campaign = Campaign { entry: database(), settings: database().settings(), hunt, findings: None };
    let outcome = campaign.go(&mut |_, _| true).expect("plans can be run");
    let found: Vec<_> = outcome.report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    assert!(found.is_empty(), "{found:#?}");
    assert_eq!(outcome.verdict(database().about()), Verdict::Clean);
    let never: Vec<&&str> = database()
        .about()
        .must_exercise
        .iter()
        .filter(|name| outcome.report.exercised.count(name) == 0)
        .collect();
    assert!(never.is_empty(), "{} runs never came to {never:?}", outcome.report.runs);
    let changes = outcome.report.exercised.count("members.changes");
    assert!(changes > 20, "expected more than 20 changes of members, found {changes}");
}

#[test]
fn the_saved_findings_pass_on_their_first_course() {
    let known = findings().load("database").expect("findings can be read");
    let mut first: Vec<u64> = known.iter().map(|finding| finding.seed).collect();
    first.dedup();
    let hunt = Hunt { runs: first.len() as u64, first, twice: false, ..Hunt::default() };
    let report = repeat(&hunt, &database().settings());
    let found: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    assert!(found.is_empty(), "{found:#?}");
}

// Guarantee (shards): A divided keyspace answers like a single store, even while shards are split,
// merged and moved and members fail. No revision is used twice.
// Guarantee (shards): After the faults end, every shard has all its replicas again within a minute.
#[test]
fn a_short_campaign_with_shards_finds_nothing() {
    let settings = database().settings().with(&[("shards", "5")]);
    let hunt = Hunt { runs: 20, twice: false, ..Hunt::default() };
    let report = database().hunt(&hunt, &settings, &mut |_, _| true).expect("plans can be run");
    let found: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    assert!(found.is_empty(), "{found:#?}");
    for name in ["shards.keyspaces divided", "shards.moves", "note.decision outdated"] {
        assert!(report.exercised.count(name) >= 10, "{name}: {}", report.exercised.count(name));
    }
}

/// In these runs a read waits while its leader becomes the only member, a page of a copy ends
/// before lost milestones, a cluster is restored while a node joins, a read is answered by an older
/// copy, a member with an empty log is forced, a starved leader is elected again, the header of a
/// segment rots while it is written to, a member loses its disk beside a quiescent leader, more
/// transactions compete than can wait at the leader, splits leave no turn for moves, a shard
/// without a majority fills the member that copies it, a settlement outlasts a recovery, a leader
/// sends a snapshot while an entry waits for a repair, a lost block makes room in a full store, and
/// a member restarts on a snapshot that contradicts its log.
#[test]
fn runs_that_once_stood_still_end() {
    let first = vec![
        1_798_672_277,
        1_798_672_905,
        1_798_673_441,
        1_798_685_425,
        1_798_690_759,
        1_798_696_084,
        1_798_704_299,
        1_798_712_647,
        1_798_722_595,
        1_798_726_993,
        1_798_726_968_300,
        1_798_729_002_606,
        1_798_773_869_821,
        1_798_785_878_357,
        1_798_793_709,
    ];
    let hunt = Hunt { runs: first.len() as u64, first, twice: false, ..Hunt::default() };
    let report = repeat(&hunt, &database().settings());
    let found: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    assert!(found.is_empty(), "{found:#?}");
    assert_eq!(report.exercised.count("damage.runs that end without a sound copy"), 0);
}

/// In these runs a dropped shard has lost keys of leases, the sweep has lost changes, a member
/// gives up its last shared shard, one is removed while a damaged one waits at an entry, and a copy
/// needs compacted history that is damaged.
#[test]
fn damage_that_was_once_repaired_wrongly_is_repaired() {
    let first = vec![1_798_642_228, 1_798_642_421, 1_798_642_436, 1_798_642_471, 1_798_668_082];
    let hunt = Hunt { runs: first.len() as u64, first, ..Hunt::default() };
    let settings = database().settings().with(&[("rot", "true")]);
    let report = repeat(&hunt, &settings);
    let found: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    assert!(found.is_empty(), "{found:#?}");
    assert_eq!(report.exercised.count("damage.runs that end without a sound copy"), 0);
}

/// In the first run a replica is still copying when the other one's disk is due to be wiped. In the
/// second a watch needs a damaged value of a shard's only holder.
#[test]
fn the_loss_of_a_last_copy_is_not_held_against_the_cluster() {
    let first = vec![1_798_797_579_988, 1_798_797_580_664];
    let hunt = Hunt { runs: first.len() as u64, first, twice: false, ..Hunt::default() };
    let campaign = Campaign { entry: database(), settings: database().settings(), hunt, findings: None };
    let report = campaign.go(&mut |_, _| true).expect("plans can be run").report;
    let found: Vec<_> = report.violations.iter().map(|run| (run.seed, &run.found)).collect();
    assert!(found.is_empty(), "{found:#?}");
}

/// Shrinking tries such plans.
#[test]
fn too_little_time_to_recover_is_a_violation_and_no_panic() {
    let settings = database().settings();
    let is_violated = |seed| {
        let mut plan = database().plan(seed, &settings);
        plan.heal = Duration::from_secs(1);
        let replayed = database().replay(plan, &settings, &ReplayOptions::default(), None);
        let found = replayed.expect("the plan can be run").run.found;
        found.is_some_and(|found| found.violation.sentence.starts_with("all faults ended"))
    };
    assert!((1..=10).any(is_violated));
}

#[test]
#[ignore = "slow"]
fn a_hunt_reports_the_same_with_any_number_of_threads() {
    let report = |threads| {
        let hunt = Hunt { runs: 12, threads, twice: false, ..Hunt::default() };
        database().hunt(&hunt, &database().settings(), &mut |_, _| true).expect("plans can be run")
    };
    assert_eq!(report(1), report(3));
}

#[test]
fn a_replay_repeats_the_run_and_draws_it() {
    let bug = database().about().weakness("forget-vote").expect("it is known");
    let settings = database().settings().showing(bug);
    let hunt = Hunt { twice: false, ..Hunt::default() };
    let report = database().hunt(&hunt, &settings, &mut |_, _| true).expect("plans can be run");
    let run = report.violations.first().expect("the bug is found");
    let options =
        ReplayOptions { diagram: Diagram { ascii: true, ..Diagram::default() }, ..ReplayOptions::default() };
    let plan = database().plan(run.seed, &settings);
    let replayed = database().replay(plan, &settings, &options, None).expect("the plan can be run");
    assert!(replayed.same, "{:016x} and {:016x}", replayed.run.fingerprint, replayed.again);
    assert_eq!(&replayed.run, run);
    assert!(replayed.picture.lines().all(|line| line.len() <= 80), "{}", replayed.picture);
    assert!(replayed.picture.contains("violated") && replayed.picture.contains("legend"));
}

/// In this run the operator takes a shard from a member that has just recovered, and the cluster's
/// planner gives it back, because the only other taker is leaving.
#[test]
fn the_operator_does_not_fight_the_planner_for_ever() {
    let hunt = Hunt { runs: 1, first: vec![1_799_509_062], twice: false, ..Hunt::default() };
    let report = database().hunt(&hunt, &database().settings(), &mut |_, _| true).expect("plans can be run");
    let found: Vec<_> = report.violations.iter().map(|run| &run.found).collect();
    assert!(found.is_empty(), "{found:#?}");
    assert!(report.exercised.count("shards.repairs") > 0);
}

/// In the first run the sweep after a hold takes steps of one change, and waits for many persists.
/// In the second a store takes puts in the place of compacted history that a hold still keeps.
#[test]
fn a_sweep_that_a_hold_has_delayed_is_no_fault() {
    let hunt = Hunt { runs: 2, first: vec![1_799_466_621, 1_799_495_715], twice: false, ..Hunt::default() };
    let report = database().hunt(&hunt, &database().settings(), &mut |_, _| true).expect("plans can be run");
    let found: Vec<_> = report.violations.iter().map(|run| &run.found).collect();
    assert!(found.is_empty(), "{found:#?}");
    assert!(report.exercised.count("backup.holds ended") > 2);
}
