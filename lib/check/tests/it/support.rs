//! Helpers that several test modules share.

use std::time::Duration;

use synod_check::format::{Log, read};
use synod_check::history::{Client, History, Operation};
use synod_check::judge::{Answer, Models, Question, Worst, judge, report};
use synod_check::linearizability::Effort;
use synod_check::model::{Model, Summary};
use synod_check::specification::key_value::{Pair, Reply};

/// The number of random histories to compare with a definition: `plain` in the ordinary tests,
/// and `CROSS_CHECK_CASES` in a campaign (`cargo xtask cross-check`).
pub fn cases(plain: u32) -> u32 {
    let Ok(text) = std::env::var("CROSS_CHECK_CASES") else { return plain };
    text.parse().unwrap_or_else(|_| panic!("CROSS_CHECK_CASES: expected a number, found {text:?}"))
}

pub const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "expected {part:?} in:\n{text}");
}

#[track_caller]
pub fn log(text: &str) -> Log {
    read(text.as_bytes(), |_| {}).unwrap_or_else(|error| panic!("{error} in\n{text}"))
}

pub fn question(models: Models) -> Question<'static> {
    Question { models, object: None, effort: Effort::default(), wants_order: false }
}

/// The answer for a history, and its report at 80 columns.
#[track_caller]
pub fn judged(text: &str, models: Models) -> (Answer, String) {
    let log = log(text);
    let answer = judge(&log, &question(models)).unwrap_or_else(|error| panic!("{error} in\n{text}"));
    let report = report(&log, &answer, 80);
    assert!(!report.is_empty(), "{text}");
    (answer, report)
}

/// Asserts the worst verdict under the usual models.
#[track_caller]
pub fn is(text: &str, expected: Worst) -> Answer {
    let (answer, report) = judged(text, Models::Usual);
    assert_eq!(answer.worst(), expected, "{report}\n{text}");
    answer
}

pub fn summary(answer: &Answer) -> Summary {
    let summary = Summary::new(answer.findings.iter().map(|explained| explained.judgement.clone()).collect());
    assert_eq!(summary.contradiction(), None);
    summary
}

/// The strongest models kept and the weakest broken, as lists of names.
pub fn boundary(answer: &Answer) -> [String; 2] {
    let names = |models: Vec<Model>| models.iter().map(Model::to_string).collect::<Vec<_>>().join(" ");
    let summary = summary(answer);
    [summary.strongest_kept, summary.weakest_broken].map(names)
}

/// Two lines of EDN: an invocation and its successful response.
pub fn edn(process: u32, function: &str, argument: &str, result: &str) -> String {
    format!(
        "{{:process {process}, :type :invoke, :f :{function}, :value {argument}}}\n\
         {{:process {process}, :type :ok, :f :{function}, :value {result}}}\n"
    )
}

/// A history of operations that do not overlap. A row is the client, the input, and the output
/// if there was a response.
pub fn in_turn<I, O>(rows: impl IntoIterator<Item = (u64, I, Option<O>)>) -> History<I, O> {
    let operations = (0..).zip(rows).map(|(index, (client, input, output))| match output {
        Some(output) => Operation::returned(Client(client), ms(2 * index), ms(2 * index + 1), input, output),
        None => Operation::open(Client(client), ms(2 * index), input),
    });
    History::from_operations(operations.collect()).expect("the operations do not overlap")
}

pub fn pair(key: &str, value: &str, create_revision: u64, mod_revision: u64, version: u64) -> Pair {
    let (key, value) = (key.as_bytes().into(), value.as_bytes().into());
    Pair { key, value, create_revision, mod_revision, version, lease: 0 }
}

pub const PUT: Reply = Reply::Put { previous: None };

/// The reply to a range request without a limit.
pub fn found(pairs: Vec<Pair>) -> Reply {
    let count = pairs.len() as u64;
    Reply::Range { pairs, count }
}
