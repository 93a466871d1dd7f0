//! Few files of the replica may ask whether the keyspace is divided.
//!
//! Each such question is a second path through the code, which a reader has to keep in mind. So
//! the questions stay with the shards. Other code calls that part, or asks what it really needs to
//! know: which keys it holds, or who else has them.

use crate::source::{Finding, Source};

const REPLICA: &str = "database/database/src/replica/";
/// The method that answers the question, and the field of the shard map behind it.
const QUESTIONS: &[&str] = &["is_divided", ".divided"];
/// The folder and the files that may ask. The essay in `sharding/mod.rs` gives the reasons.
const ASKERS: &[&str] = &[
    // The work on shards, and their state.
    "sharding/",
    "reports.rs",
    "state/shards.rs",
    // A move refuses a divided keyspace.
    "state/mirror.rs",
    // The remedies for damage differ with shards: the first refuses one, and the second advises.
    "damage/offers.rs",
    "damage/repairs/report.rs",
];

/// Finds the question in files of the replica that are not listed.
pub fn stray_questions(source: &Source) -> Vec<Finding> {
    let Some(file) = source.path.strip_prefix(REPLICA) else { return Vec::new() };
    if ASKERS.iter().any(|asker| file.starts_with(asker)) {
        return Vec::new();
    }
    let advice = "this asks whether the keyspace is divided: ask which keys are held or who else has them, \
                  or let a method of `Sharding` decide";
    questions(source).map(|at| source.finding(at, advice)).collect()
}

/// Finds listed files that do not ask any more.
pub fn stale_askers(sources: &[Source]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for asker in ASKERS {
        let location = format!("{REPLICA}{asker}");
        let asks = |source: &Source| source.path.starts_with(&location) && questions(source).next().is_some();
        if !sources.iter().any(asks) {
            let advice = "it does not ask about a division: take it from xtask/tests/tidy/division.rs";
            findings.push(Finding { location, advice: advice.to_owned() });
        }
    }
    findings
}

/// The places of the question in the product's code, without the definitions of such methods.
fn questions(source: &Source) -> impl Iterator<Item = usize> {
    let found = QUESTIONS.iter().flat_map(|question| source.words(question));
    found.filter(|at| !source.is_test(*at) && !source.code[..*at].ends_with("fn "))
}

#[test]
fn a_question_outside_the_shards_is_found() {
    let count = |file, code| stray_questions(&Source::new(&format!("{REPLICA}{file}"), code)).len();
    let question = "fn a() { if state.map.is_divided() {} }";
    assert_eq!(count("apply.rs", question), 1);
    assert_eq!(count("damage/repairs.rs", question), 1);
    assert_eq!(count("apply.rs", "fn a() { state.map.divided.is_some() }"), 1);
    assert_eq!(count("sharding/reads.rs", question), 0);
    assert_eq!(count("damage/host.rs", "trait A { fn is_divided(&self) -> bool; }"), 0);
    assert_eq!(stray_questions(&Source::new("database/server/src/a.rs", question)), []);
}

#[test]
fn a_file_that_has_stopped_asking_is_found() {
    let asking = Source::new(&format!("{REPLICA}reports.rs"), "fn a() { map.is_divided() }");
    let silent = Source::new(&format!("{REPLICA}state/mirror.rs"), "fn a() {}");
    assert_eq!(stale_askers(&[asking, silent]).len(), ASKERS.len() - 1);
}
