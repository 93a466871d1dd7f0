//! Every phase of a check keeps the time limit. The clock of these tests advances with each
//! reading, so a phase that does not read it never runs out of time.

use std::sync::atomic::{AtomicU64, Ordering};

use synod_check::generate::{self, Shape};
use synod_check::history::{Client, History, Operation};
use synod_check::judge::{Answer, Models, Question, Worst, judge};
use synod_check::linearizability::{Effort, TimeLimit, WitnessLimits, check_with, witness};
use synod_check::model::{Finding, Model};
use synod_check::specification::{CasRegister, Counter, CounterInput, CounterOutput};
use synod_check::verdict::{Unknown, Verdict};

use crate::support::{assert_contains, edn, judged, log, ms, question};

/// Does some work with a time limit that is over after so many readings of the clock.
fn within<T>(readings: u64, work: impl FnOnce(Effort<'_>) -> T) -> T {
    let ticks = AtomicU64::new(1);
    let elapsed = || ms(ticks.fetch_add(1, Ordering::Relaxed));
    work(Effort { time: Some(TimeLimit { time_max: ms(readings), elapsed: &elapsed }), ..Effort::default() })
}

fn judged_within(readings: u64, text: &str, model: Model) -> Answer {
    let models = Models::These(vec![model]);
    within(readings, |effort| judge(&log(text), &Question { effort, ..question(models) })).expect("a history")
}

#[track_caller]
fn assert_runs_out_of_time(text: &str, model: Model) {
    match &judged_within(2, text, model).findings[0].judgement.finding {
        Finding::Unknown { reason } => assert_contains(reason, "time limit"),
        other => panic!("expected {model} to be unknown, found {other:?}"),
    }
}

fn transaction(process: u32, parts: &str) -> String {
    edn(process, "txn", &format!("[{parts}]"), &format!("[{parts}]"))
}

/// Transactions that raise a counter, by so many sessions in turn.
fn counter(transactions: u32, sessions: u32) -> String {
    let raise = |value| transaction(value % sessions, &format!("[:r 0 {value}] [:w 0 {}]", value + 1));
    transaction(0, "[:w 0 1]") + &String::from_iter((1..transactions).map(raise))
}

#[test]
fn a_stale_read_among_many_transactions_is_reported_without_any_time() {
    let text = counter(2_000, 10) + &transaction(9, "[:r 0 9] [:w 0 -1]");
    assert_eq!(judged_within(0, &text, Model::StrictSerializable).worst(), Worst::Broken);
}

#[test]
fn a_long_cycle_is_reported_without_any_time() {
    let link = |key| transaction(key, &format!("[:r {key} 1] [:w {} 1]", (key + 1) % 2_000));
    let answer = judged_within(0, &String::from_iter((0..2_000).map(link)), Model::ReadCommitted);
    assert_eq!(answer.findings[0].judgement.breach().map(|breach| breach.steps.len()), Some(2_000));
}

#[test]
fn the_constraints_of_transactions_end_with_the_time() {
    assert_runs_out_of_time(&counter(1_000, 1_000), Model::TransactionalCausal);
    let load = transaction(0, &String::from_iter((0..1_000).map(|key| format!("[:w {key} 1]"))));
    let text = load + &String::from_iter((0..1_000).map(|key| transaction(1, &format!("[:r {key} 1]"))));
    assert_runs_out_of_time(&text, Model::ReadAtomic);
    // Without the constraints of the weaker model, nothing is known of the stronger one.
    assert_runs_out_of_time(&text, Model::TransactionalCausal);
}

/// Each transaction has seen all earlier ones, which are more pairs than the checker holds.
#[test]
fn a_session_for_each_transaction_needs_no_constraint_for_each_pair() {
    let (answer, report) = judged(&counter(4_200, 4_200), Models::These(vec![Model::TransactionalCausal]));
    assert_eq!(answer.worst(), Worst::Kept, "{report}");
}

#[test]
fn the_weak_models_of_many_sessions_end_with_the_time() {
    let session = |process: u32| {
        let (read, written) = (process.to_string(), (process + 1).to_string());
        edn(process, "read", "nil", &read) + &edn(process, "write", &written, &written)
    };
    let text = String::from_iter((0..600).map(session));
    for model in [Model::Sequential, Model::Causal, Model::MonotonicWrites, Model::WritesFollowReads] {
        assert_runs_out_of_time(&text, model);
    }
}

#[test]
fn many_short_searches_end_with_the_time() {
    let text = String::from_iter((0..40).map(|process| edn(process, "enqueue", "1", "1")));
    let text = text + &edn(0, "dequeue", "nil", "1");
    for model in [Model::ReadYourWrites, Model::Causal] {
        assert_runs_out_of_time(&text, model);
    }
}

#[test]
fn a_single_return_among_many_operations_in_flight_ends_with_the_time() {
    let add = |client| {
        Operation::returned(
            Client(client),
            ms(0),
            ms(1),
            CounterInput::Add(client as i64),
            CounterOutput::Added,
        )
    };
    let history =
        History::from_operations((0..300).map(add).collect()).expect("one operation for each client");
    let mut limits = Effort::default().limits;
    // The steps of one configuration are more than these, so the clock has to come first.
    limits.steps_max = 100;
    let verdict = within(10, |effort| check_with(&Counter::default(), &history, Effort { limits, ..effort }));
    assert!(matches!(verdict, Verdict::Unknown(Unknown::Time { .. })), "{verdict}");
}

#[test]
fn the_search_for_an_order_ends_with_the_time() {
    let history = generate::cas_register(Shape { seed: 1, clients: 2, operations: 4, lost_per_mille: 0 }, 3);
    let spec = CasRegister { initial: 0 };
    let order = |readings| {
        within(readings, |effort| {
            witness(&spec, &history, history.events(), WitnessLimits::default(), effort.time)
        })
    };
    assert!(order(0).is_none() && order(100).is_some());
}
