//! The histories that come with the crate, one for each kind of violation, with their verdicts.

use std::path::PathBuf;

use synod_check::judge::{Models, describe};
use synod_check::model::Model;

use crate::support::{assert_contains, boundary, judged, log};

/// The file, the strongest models that it keeps, and the weakest that it breaks.
pub const EXAMPLES: &[(&str, &str, &str)] = &[
    ("one-order.txt", "linearizable", ""),
    ("stale-read.txt", "sequential", "linearizable"),
    ("both-missed.txt", "causal-convergence causal-memory", "sequential"),
    ("two-orders.txt", "causal-memory", "causal-convergence"),
    ("order-known-too-late.txt", "causal-convergence", "pram"),
    ("answer-before-question.txt", "pram", "writes-follow-reads"),
    ("own-write-missed.txt", "monotonic-reads monotonic-writes writes-follow-reads", "read-your-writes"),
    ("reads-go-back.txt", "read-your-writes monotonic-writes writes-follow-reads", "monotonic-reads"),
    ("writes-out-of-order.txt", "read-your-writes monotonic-reads writes-follow-reads", "monotonic-writes"),
    ("cas-both.jsonl", "causal-convergence causal-memory", "sequential"),
    ("kv-lost-append.jsonl", "monotonic-reads monotonic-writes writes-follow-reads", "read-your-writes"),
    ("etcd-kept.jsonl", "linearizable", ""),
    ("etcd-stale-read.jsonl", "sequential", "linearizable"),
    ("queue-twice.jsonl", "causal-convergence causal-memory", "sequential"),
    ("set-lost.jsonl", "sequential", "linearizable"),
    ("counter-lost.jsonl", "monotonic-reads monotonic-writes writes-follow-reads", "read-your-writes"),
    ("lock-fencing.jsonl", "sequential", "linearizable"),
    ("mutex-both.jsonl", "causal-convergence causal-memory", "sequential"),
    ("txn-late-read.edn", "strong-session-serializable", "strict-serializable"),
    ("txn-own-write-missed.edn", "serializable", "transactional-causal"),
    ("write-skew.edn", "strong-session-snapshot-isolation", "serializable"),
    ("long-fork.edn", "transactional-causal", "snapshot-isolation"),
    ("lost-update.edn", "transactional-causal", "snapshot-isolation"),
    ("txn-answer-before-question.edn", "read-atomic", "snapshot-isolation transactional-causal"),
    ("fractured-read.edn", "read-committed", "read-atomic"),
    ("aborted-read.edn", "", "read-committed"),
    ("circle.edn", "", "read-committed"),
];

pub fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("examples/histories")
}

fn text(name: &str) -> String {
    std::fs::read_to_string(folder().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

#[test]
fn each_keeps_and_breaks_what_it_is_an_example_of() {
    for (name, kept, broken) in EXAMPLES {
        assert_eq!(boundary(&judged(&text(name), Models::All).0), [*kept, *broken], "{name}");
    }
}

#[test]
fn every_file_is_an_example_and_every_model_is_broken_by_one() {
    let mut files: Vec<String> = std::fs::read_dir(folder())
        .expect("the folder is there")
        .map(|file| file.expect("it can be read").file_name().to_string_lossy().into_owned())
        .collect();
    files.sort();
    let mut named: Vec<&str> = EXAMPLES.iter().map(|(name, ..)| *name).collect();
    named.sort_unstable();
    assert_eq!(files, named);
    for model in Model::OPERATIONS.into_iter().chain(Model::TRANSACTIONS) {
        let weakest =
            |list: &str| list.split(' ').filter_map(|name| name.parse().ok()).collect::<Vec<Model>>();
        let breaks = |list: &str| weakest(list).into_iter().any(|weaker| model.implies(weaker));
        assert!(EXAMPLES.iter().any(|(_, _, broken)| breaks(broken)), "no example breaks {model}");
    }
}

#[test]
fn reports_fit_eighty_columns_and_describe_every_operation() {
    for (name, ..) in EXAMPLES {
        for models in [Models::Usual, Models::All] {
            let (answer, report) = judged(&text(name), models);
            assert!(report.lines().all(|line| line.chars().count() <= 80), "{name}:\n{report}");
            assert!(!report.contains("``"), "{name}:\n{report}");
            for operation in &log(&text(name)).operations {
                assert!(!describe(operation, answer.keying).is_empty(), "{name}: {operation:?}");
            }
        }
    }
}

#[test]
fn reports_name_the_impossible_operation_and_the_reason() {
    for (name, part) in [
        ("set-lost.jsonl", "elements → []  <- cannot be placed"),
        ("mutex-both.jsonl", "Where the state was held, the lock was held."),
        ("etcd-stale-read.jsonl", "`get [config/, config0) → 0 keys at revision 2` of process 3"),
        ("etcd-stale-read.jsonl", "These 2 operations are impossible already"),
        ("etcd-stale-read.jsonl", "put config/a 1 → ok at revision 3"),
        ("etcd-stale-read.jsonl", "in flight"),
    ] {
        let (_, report) = judged(&text(name), Models::Usual);
        assert_contains(&report.replace('\n', " ").to_lowercase(), &part.to_lowercase());
    }
}
