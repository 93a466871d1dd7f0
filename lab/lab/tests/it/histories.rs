//! Checks that `synod check` and the laboratory agree about the histories that the laboratory
//! writes.

use std::io::BufReader;

use synod_check::format;
use synod_check::judge::{Answer, Models, Question, Worst, judge};
use synod_check::linearizability::{Effort, Limits};
use synod_lab::catalogue;
use synod_lab::entry::{Entry, Settings};
use synod_lab::replay::{ReplayOptions, Replayed};
use synod_sim::Plan;

/// The settings for the histories of these mechanisms. All others are checked with their defaults.
const VARIANTS: &[(&str, &[&[&str]])] =
    &[("quorum", &[&["versions=tags"]]), ("database", &[&["shards=0"], &["shards=3"]])];
/// The number of seeds without a weakness, for each.
const SEEDS: u64 = 6;
/// The most seeds until a weakness shows in the clients' history.
const SEEDS_MAX: u64 = 60;

fn settings(entry: &'static dyn Entry, set: &[&str], weakness: Option<&str>) -> Settings {
    let mut settings = entry.settings();
    for assignment in set {
        settings.set(assignment).expect("a parameter of the entry");
    }
    match weakness {
        Some(name) => settings.showing(entry.about().weakness(name).expect("the entry knows it")),
        None => settings,
    }
}

/// Each mechanism that has a client history, once for each of its settings.
fn with_history() -> impl Iterator<Item = (&'static dyn Entry, &'static [&'static str])> {
    const DEFAULTS: &[&[&str]] = &[&[]];
    catalogue::ENTRIES.iter().filter(|entry| entry.has_history()).flat_map(|entry| {
        let variants = VARIANTS.iter().find(|(name, _)| *name == entry.name());
        variants.map_or(DEFAULTS, |(_, sets)| sets).iter().map(|set| (*entry, *set))
    })
}

fn replay(entry: &'static dyn Entry, plan: &Plan, settings: &Settings) -> Replayed {
    let options = ReplayOptions { history: true, moments_max: 0, ..ReplayOptions::default() };
    let replayed = entry.replay(plan.clone(), settings, &options, None).expect("the plan can be run");
    assert!(replayed.same, "{}: taking down what clients do changed the run", entry.name());
    replayed
}

/// Writes the history as a file, and returns it with the verdict of `synod check`.
fn written(replayed: &Replayed, plan: &Plan) -> (format::Log, Answer) {
    let client_history = replayed.history.as_ref().expect("it was asked for").as_ref().expect("there is one");
    let text = client_history.write(Vec::new(), plan, "a test").expect("memory takes it");
    let log = format::read(BufReader::new(&text[..]), |_| {}).expect("what is written can be read");
    let effort =
        Effort { limits: Limits { steps_max: 2_000_000, configurations_max: 20_000 }, ..Effort::default() };
    let question = Question { models: Models::Usual, object: None, effort, wants_order: false };
    let answer = judge(&log, &question).expect("it fits its object");
    (log, answer)
}

#[test]
#[ignore = "slow"]
fn a_run_without_a_violation_has_a_correct_history() {
    for (entry, set) in with_history() {
        let (name, settings) = (entry.name(), settings(entry, set, None));
        let (mut operations, mut faults) = (0, 0);
        for seed in 1..=SEEDS {
            let plan = entry.plan(seed, &settings);
            let replayed = replay(entry, &plan, &settings);
            assert_eq!(replayed.run.found, None, "{name}, seed {seed}");
            let (log, answer) = written(&replayed, &plan);
            assert_eq!(answer.worst(), Worst::Kept, "{name}, seed {seed}: {answer:?}");
            operations += log.operations.len();
            faults += log.faults.len();
            let ends = log.faults.iter().filter_map(|fault| fault.to);
            assert!(ends.into_iter().all(|to| to <= plan.safety), "{name}, seed {seed}");
        }
        assert!(operations > 100 && faults > 0, "{name}: {operations} operations, {faults} faults");
    }
}

/// Asserts that a weakness makes the history incorrect in one of the first runs, and that no
/// history is incorrect in a run without a violation.
#[track_caller]
fn is_broken_in_both(name: &str, set: &[&str], weakness: &str, property: &str) {
    let entry = catalogue::entry(name).expect("a mechanism");
    let settings = settings(entry, set, Some(weakness));
    let mut is_shown = false;
    for seed in 1..=SEEDS_MAX {
        let plan = entry.plan(seed, &settings);
        if entry.run(plan.clone(), &settings).expect("the plan can be run").found.is_none() && seed > 3 {
            continue;
        }
        let replayed = replay(entry, &plan, &settings);
        let (_, answer) = written(&replayed, &plan);
        let found = replayed.run.found.as_ref().map(|found| found.violation.property.as_str());
        let is_broken = answer.worst() == Worst::Broken;
        assert!(!is_broken || found.is_some(), "{name}, {weakness}, seed {seed}: only the history is broken");
        is_shown |= is_broken && found == Some(property);
        if is_shown {
            break;
        }
    }
    assert!(is_shown, "{name}, {weakness}: no client has seen it in {SEEDS_MAX} seeds");
}

#[test]
fn registers_of_an_asynchronous_primary_are_broken_in_both() {
    is_broken_in_both("primary-backup", &[], "asynchronous", "linearizability");
}

#[test]
fn registers_of_a_chain_that_is_read_before_the_tail_are_broken_in_both() {
    is_broken_in_both("chain", &[], "unchecked-reads", "linearizability");
}

#[test]
fn registers_on_quorums_without_intersection_are_broken_in_both() {
    is_broken_in_both("quorum", &["versions=tags"], "quorums-that-miss", "linearizability");
    is_broken_in_both("quorum", &["versions=tags"], "no-write-back", "linearizability");
}

#[test]
fn a_sequential_store_is_not_linearizable_in_both() {
    is_broken_in_both("consistency", &[], "stale-read", "linearizability");
    is_broken_in_both("cap", &[], "available-and-consistent", "linearizability");
}

#[test]
#[ignore = "slow"]
fn the_register_of_a_log_whose_leader_does_not_ask_is_broken_in_both() {
    is_broken_in_both("multi-paxos", &[], "read-without-quorum", "linearizable reads");
    is_broken_in_both("raft", &[], "read-without-quorum", "linearizable reads");
}

#[test]
fn a_database_that_reads_from_a_deposed_leader_is_broken_in_both() {
    is_broken_in_both("database", &[], "read-of-deposed-leader", "linearizability");
}

#[test]
fn mechanisms_without_a_history_say_why() {
    for (name, has_history) in [("raft", true), ("maekawa", true), ("database", true), ("swim", false)] {
        assert_eq!(with_history().any(|(entry, _)| entry.name() == name), has_history, "{name}");
    }
    let quorum = catalogue::entry("quorum").expect("a mechanism");
    let settings = settings(quorum, &["versions=vectors"], None);
    let plan = quorum.plan(1, &settings);
    let reason = replay(quorum, &plan, &settings).history.expect("asked for").expect_err("siblings");
    assert!(reason.contains("versions=tags"), "{reason}");
}
