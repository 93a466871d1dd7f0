//! Models of reads and writes on histories with known verdicts: textbook ones, one for each pair of
//! neighbouring models, and generated ones that keep a model by construction.

use synod_check::generate::{self, Anomaly, Delivery, ReadWriteHistory, Shape, with_anomaly};
use synod_check::history::{Client, History, Operation};
use synod_check::linearizability::Effort;
use synod_check::model::Model::{self, *};
use synod_check::model::Summary;
use synod_check::read_write::{Trace, check, check_all};
use synod_check::sequential;
use synod_check::specification::{At, Queue, RegisterInput, RegisterOutput};

use crate::support::{in_turn, ms};

/// A history from sessions such as `w x 1, r y 0`. The operations at one position of their sessions
/// are concurrent; those at the next begin when they have ended.
fn history(sessions: &[&str]) -> ReadWriteHistory {
    let mut operations = Vec::new();
    for (client, session) in sessions.iter().enumerate() {
        for (position, text) in session.split(", ").filter(|text| !text.is_empty()).enumerate() {
            let words: Vec<&str> = text.split(' ').collect();
            let [kind, key, value] = words[..] else { panic!("expected three words, found {text:?}") };
            let value: u64 = value.parse().expect("a number");
            let key = key.bytes().map(u64::from).sum();
            let (input, output) = match kind {
                "w" => (RegisterInput::Write(value), RegisterOutput::Written),
                _ => (RegisterInput::Read, RegisterOutput::Value(value)),
            };
            let from = ms(10 * position as u64);
            operations.push(Operation::returned(
                Client(client as u64),
                from,
                from + ms(5),
                At { key, input },
                output,
            ));
        }
    }
    History::from_operations(operations).expect("sessions are sequential")
}

fn judge(history: &ReadWriteHistory) -> Summary {
    let trace = Trace::of_keyed(history, &0).expect("reads return values");
    check_all(&Model::OPERATIONS, &trace, Effort::default())
}

/// Checks the boundary between the models that a history keeps and those that it breaks, and that
/// each model alone gives the same verdict.
#[track_caller]
fn edge(sessions: &[&str], kept: &[Model], broken: &[Model]) -> Summary {
    let history = history(sessions);
    let summary = judge(&history);
    assert_eq!(summary.strongest_kept, kept, "kept by {sessions:?}");
    assert_eq!(summary.weakest_broken, broken, "broken by {sessions:?}");
    let trace = Trace::of_keyed(&history, &0).unwrap();
    for together in &summary.judgements {
        let alone = check(together.model, &trace, Effort::default());
        assert_eq!(alone.is_kept(), together.is_kept(), "{alone}");
        assert_eq!(alone.is_broken(), together.is_broken(), "{alone}");
    }
    summary
}

#[test]
fn one_order_in_real_time_keeps_everything() {
    edge(&["w x 1, r x 2", "w x 2, r x 2"], &[Linearizable], &[]);
    edge(&[""], &[Linearizable], &[]);
}

#[test]
fn a_stale_read_separates_linearizability_from_sequential_consistency() {
    edge(&["w x 1", "w y 2, r x 0"], &[Sequential], &[Linearizable]);
}

#[test]
fn store_buffering_separates_sequential_consistency_from_causality() {
    edge(&["w x 1, r y 0", "w y 2, r x 0"], &[CausalConvergence, CausalMemory], &[Sequential]);
}

#[test]
fn sequential_consistency_is_not_local() {
    // Each key of the store buffering history is sequentially consistent by itself.
    for sessions in [["w x 1", "r x 0"], ["r y 0", "w y 2"]] {
        let history = history(&sessions);
        let trace = Trace::of_keyed(&history, &0).unwrap();
        assert!(check(Sequential, &trace, Effort::default()).is_kept(), "{sessions:?}");
    }
}

#[test]
fn different_orders_separate_causal_memory_from_convergence() {
    let summary =
        edge(&["w x 1", "w x 2", "r x 1, r x 2", "r x 2, r x 1"], &[CausalMemory], &[CausalConvergence]);
    let text =
        summary.judgements.iter().find(|judgement| judgement.model == CausalConvergence).unwrap().to_string();
    assert!(text.contains("no one order settles all conflicts"), "{text}");
    assert!(text.contains("(CyclicCF)"), "{text}");
}

#[test]
fn a_late_arrival_separates_convergence_from_pram() {
    edge(&["w x 1", "w y 2, w x 3, w z 4", "r x 1, r y 0, r z 4, r x 1"], &[CausalConvergence], &[Pram]);
}

#[test]
fn back_and_forth_separates_causal_consistency_from_memory_and_convergence() {
    edge(&["w x 1", "w x 2", "r x 1, r x 2, r x 1"], &[Causal], &[CausalConvergence, Pram]);
}

#[test]
fn an_answer_before_its_question_separates_pram_from_causality() {
    let summary = edge(&["w x 1", "r x 1, w y 2", "r y 2, r x 0"], &[Pram], &[WritesFollowReads]);
    let causal = summary.judgements.iter().find(|judgement| judgement.model == Causal).unwrap();
    assert_eq!(causal.breach().unwrap().anomaly, Some("WriteCOInitRead".into()));
    let text = causal.to_string();
    assert!(text.contains("returned the first value of 120, 0, though #0 is in its past"), "{text}");
}

#[test]
fn each_session_guarantee_is_separate_from_the_others() {
    let all = [ReadYourWrites, MonotonicReads, MonotonicWrites, WritesFollowReads];
    let rows: [(&[&str], Model); 4] = [
        (&["w x 1, r x 0"], ReadYourWrites),
        (&["w x 1, w x 2", "r x 2, r x 1"], MonotonicReads),
        (&["w x 1, w y 2", "r y 2, r x 0"], MonotonicWrites),
        (&["w x 1", "r x 1, w y 2", "r y 2, r x 0"], WritesFollowReads),
    ];
    for (sessions, broken) in rows {
        let summary = judge(&history(sessions));
        for model in all {
            let judgement = summary.judgements.iter().find(|judgement| judgement.model == model).unwrap();
            assert_eq!(judgement.is_broken(), model == broken, "{sessions:?}: {judgement}");
        }
    }
}

#[test]
fn a_cycle_of_causes_and_a_value_from_nowhere_are_named() {
    let summary = judge(&history(&["r x 1, w y 2", "r y 2, w x 1"]));
    assert!(summary.weakest_broken.contains(&WritesFollowReads));
    let named = |summary: &Summary, model: Model| {
        let judgement = summary.judgements.iter().find(|judgement| judgement.model == model);
        judgement.and_then(|judgement| judgement.breach()?.anomaly.clone())
    };
    assert_eq!(named(&summary, Causal), Some("CyclicCO".into()));
    let summary = judge(&history(&["w x 1, r x 7"]));
    assert_eq!(named(&summary, ReadYourWrites), Some("ThinAirRead".into()));
    assert!(summary.strongest_kept.is_empty());
}

#[test]
fn the_usual_informal_descriptions_match_the_models() {
    // "Global real-time ordering preserved."
    edge(&["w x 1, r x 1", "r x 0, r x 1"], &[Linearizable], &[]);
    // "All processes see operations in the same order, but that order need not match wall-clock
    // time."
    edge(&["w x 1", "r x 0, r x 0, r x 1"], &[Sequential], &[Linearizable]);
    // "Concurrent writes may be seen in different orders at different nodes."
    edge(&["w x 1", "w x 2", "r x 1, r x 2", "r x 2, r x 1"], &[CausalMemory], &[CausalConvergence]);
    // "Causally related writes are seen in causal order everywhere."
    edge(&["w x 1", "r x 1, w x 2", "r x 1, r x 2", "r x 2, r x 1"], &[Pram], &[WritesFollowReads]);
    // "In absence of new writes, all replicas converge to the same value."
    let converged = history(&["w x 1", "w x 2", "r x 1, r x 2, r x 2", "r x 2, r x 1, r x 2"]);
    let apart = history(&["w x 1", "w x 2", "r x 1, r x 2, r x 1", "r x 2, r x 1, r x 2"]);
    for (history, expected) in [(converged, true), (apart, false)] {
        let trace = Trace::of_keyed(&history, &0).unwrap();
        let judgement = check(Eventual { quiet: ms(10) }, &trace, Effort::default());
        assert_eq!(judgement.is_kept(), expected, "{judgement}");
    }
}

#[test]
fn staleness_is_bounded_in_versions_and_in_time() {
    // The read is two versions behind, and as old as the first overwrite that it missed, from
    // 15 to 30.
    let history = history(&["w x 1, w x 2, w x 3, r x 1"]);
    let trace = Trace::of_keyed(&history, &0).unwrap();
    let kept = |model: Model| check(model, &trace, Effort::default()).is_kept();
    assert!(!kept(StalenessVersions { versions: 1 }));
    assert!(!kept(StalenessVersions { versions: 2 }));
    assert!(kept(StalenessVersions { versions: 3 }));
    assert!(!kept(StalenessTime { age_max: ms(14) }));
    assert!(kept(StalenessTime { age_max: ms(15) }));
    let text = check(StalenessTime { age_max: ms(2) }, &trace, Effort::default()).to_string();
    assert!(text.contains("even if reads are taken to begin 2ms earlier"), "{text}");
}

#[test]
fn a_write_that_was_never_answered_may_take_effect_late() {
    let write = |value| (1, At { key: 0, input: RegisterInput::Write(value) }, None);
    let read = |client, value| {
        (client, At { key: 0, input: RegisterInput::Read }, Some(RegisterOutput::Value(value)))
    };
    // The session does not see its own write at first, and does later.
    let history = in_turn([write(1), read(1, 0), read(1, 1), write(2), read(2, 1)]);
    assert_eq!(judge(&history).strongest_kept, [Linearizable]);
    // But the value cannot disappear again.
    let history = in_turn([write(1), read(1, 1), read(1, 0)]);
    assert!(judge(&history).weakest_broken.contains(&MonotonicReads));
}

#[test]
fn where_values_repeat_no_verdict_is_guessed() {
    // Either write of 1 may be the source: no matter which.
    edge(&["w x 1, w x 2, w x 1", "r x 1, r x 2, r x 1"], &[Linearizable], &[]);
    // Neither may be the source.
    edge(
        &["w x 1, r x 0", "w x 1"],
        &[MonotonicReads, MonotonicWrites, WritesFollowReads],
        &[ReadYourWrites],
    );
    // Twenty reads of five candidates: there are too many combinations, so the checker decides only
    // as much as it can without trying them.
    let writers = ["w x 1, w x 2, w x 1, w x 2, w x 1, w x 2, w x 1, w x 2"; 3];
    let reader = (0..20).map(|position| format!("r x {}", 1 + position % 2)).collect::<Vec<_>>().join(", ");
    let summary = judge(&history(&[writers[0], writers[1], writers[2], &reader]));
    assert_eq!(summary.contradiction(), None);
}

#[test]
fn what_is_delivered_in_an_order_keeps_its_model() {
    for delivery in Delivery::ALL {
        for seed in 0..40 {
            let shape = Shape { seed, clients: 2 + seed % 5, operations: 120, lost_per_mille: 0 };
            let history = generate::replicated(shape, 1 + seed % 4, delivery);
            let summary = judge(&history);
            assert_eq!(summary.contradiction(), None);
            let kept = summary.strongest_kept.iter().any(|model| model.implies(delivery.keeps()));
            assert!(kept, "{delivery:?}, seed {seed}: {summary}\n{:?}", summary.judgements);
        }
    }
}

// Guarantee (checkers): Each anomaly is detected by the weakest model that forbids it.
#[test]
fn each_planted_anomaly_is_found_by_the_weakest_model_that_forbids_it() {
    for anomaly in Anomaly::ALL {
        for operations in [0, 160] {
            // The history before the anomaly is linearizable, and each write has its own value.
            let shape = Shape { seed: 7, clients: 4, operations, lost_per_mille: 0 };
            let before = generate::register(shape, 0).map(|&input| At { key: 0, input }, |&output| output);
            let summary = judge(&with_anomaly(&before, anomaly));
            assert_eq!(summary.weakest_broken, anomaly.breaks(), "{anomaly:?}");
        }
    }
}

#[test]
fn a_limit_ends_in_unknown() {
    let mut effort = Effort::default();
    effort.limits.configurations_max = 2;
    effort.limits.steps_max = 10;
    let shape = Shape { seed: 3, clients: 4, operations: 80, lost_per_mille: 0 };
    let queue = sequential::check(&Queue::default(), &generate::queue(shape), effort);
    assert!(queue.is_unknown(), "{queue}");
    assert!(
        queue.to_string().starts_with("It is unknown whether the history keeps sequential consistency"),
        "{queue}"
    );
    let history = generate::replicated(shape, 2, Delivery::Total);
    let trace = Trace::of_keyed(&history, &0).unwrap();
    let verdict = check(Sequential, &trace, effort);
    assert!(verdict.is_unknown(), "{verdict}");
    assert!(!check(Serializable, &trace, effort).is_kept());
}
