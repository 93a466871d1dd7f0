//! Measures the checkers: `cargo bench -p synod-check --bench verdicts -- [TEXT | FILE]...`.
//!
//! A text selects the generated histories whose name contains it; `file` selects those that are
//! measured from the text of a file to the verdict. A path measures that file. Without arguments,
//! all generated histories are measured. `examples/compare` also measures memory and other
//! checkers.

mod files;
#[path = "../../examples/compare/ours.rs"]
mod ours;
#[allow(dead_code, reason = "the benchmark does not use the targets and recorded figures of a row")]
#[path = "../../examples/compare/rows.rs"]
mod rows;

use std::fmt::Debug;
use std::time::{Duration, Instant};

use rows::{ROWS, Workload};
use synod_check::format::read;
use synod_check::generate::{self, Shape};
use synod_check::judge::{Models, Question, Worst, judge};
use synod_check::linearizability::{Effort, Limits, TimeLimit, check};
use synod_check::model::Model;
use synod_check::specification::KeyValue;
use synod_check::transactions::Kind;

/// A measurement is repeated this often, unless the runs add up to `REPEAT_TIME_MAX` sooner.
const RUNS_MAX: usize = 9;
const REPEAT_TIME_MAX: Duration = Duration::from_secs(1);
/// The time limit for judging a file.
const TIME_MAX: Duration = Duration::from_secs(30);

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).filter(|argument| argument != "--bench").collect();
    let is_wanted = |name: &str| arguments.is_empty() || arguments.iter().any(|text| name.contains(text));
    for workload in workloads().filter(|workload| is_wanted(&workload.name())) {
        for (version, has_anomaly) in [("correct", false), ("with an anomaly", true)] {
            let history = workload.history(has_anomaly);
            measure(&format!("{}, {version}", workload.name()), || ours::judge(&history));
        }
    }
    for (operations, clients, lost_per_mille) in [(10_000, 10, 0), (10_000, 50, 20), (100_000, 10, 0)] {
        let name = format!("etcd, {operations} x {clients}, {} % unanswered", lost_per_mille / 10);
        if is_wanted(&name) {
            let history = generate::key_value(Shape { seed: 1, clients, operations, lost_per_mille }, 50);
            measure(&name, || check(&KeyValue::for_history(&history), &history).is_linearizable());
        }
    }
    for (kind, object) in files::objects() {
        for operations in [10_000, 100_000] {
            let name = format!("file: {kind}, {operations} operations");
            if is_wanted(&name) {
                let text = files::text(object(), operations);
                measure(&name, || judge_file(text.as_bytes()));
            }
        }
    }
    for path in &arguments {
        if let Ok(bytes) = std::fs::read(path) {
            measure(path, || judge_file(&bytes));
        }
    }
}

/// The rows of the comparison, and the models that it leaves out.
fn workloads() -> impl Iterator<Item = Workload> {
    let replicated = Model::OPERATIONS
        .into_iter()
        .filter(|model| !matches!(model, Model::Linearizable | Model::Causal))
        .map(|model| Workload::Replicated { model, operations: 100_000 });
    let transactional = [
        (Kind::ListAppend, Model::SnapshotIsolation, 1_000_000),
        (Kind::Register, Model::ReadCommitted, 1_000_000),
        (Kind::Register, Model::ReadAtomic, 1_000_000),
        (Kind::Register, Model::StrictSerializable, 20_000),
    ]
    .map(|(kind, model, transactions)| Workload::Transactions { kind, model, transactions });
    ROWS.iter().map(|row| row.workload).chain(replicated).chain(transactional)
}

fn judge_file(bytes: &[u8]) -> Worst {
    let began = Instant::now();
    let log = read(bytes, |_| {}).expect("the file is a history");
    let elapsed = || began.elapsed();
    let effort = Effort {
        limits: Limits { steps_max: u64::MAX, configurations_max: 2_000_000 },
        time: Some(TimeLimit { time_max: TIME_MAX, elapsed: &elapsed }),
        ..Effort::default()
    };
    let question = Question { models: Models::Usual, object: None, effort, wants_order: false };
    judge(&log, &question).expect("the operations fit their object").worst()
}

/// Prints the median time and the verdict.
fn measure<V: Debug>(name: &str, run: impl Fn() -> V) {
    let mut times = Vec::new();
    loop {
        let began = Instant::now();
        let verdict = run();
        times.push(began.elapsed());
        if times.len() == RUNS_MAX || times.iter().sum::<Duration>() >= REPEAT_TIME_MAX {
            times.sort_unstable();
            return println!("{name:<84} {:>10.2?}  {verdict:?}", times[times.len() / 2]);
        }
    }
}
