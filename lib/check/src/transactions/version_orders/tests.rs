//! Compares the search with all orders of the writers of each key, without anything inferred before
//! it.

use super::super::graph::{Kinds, Points};
use super::super::history::{Builder, History};
use super::super::operation::{Header, Key, Operation, Value};
use super::super::{registers, schedule};
use super::*;
use crate::generate::Random;

/// Transactions of one or two sessions each, that read what any other wrote.
fn random_history(random: &mut Random) -> History {
    let (transactions, keys) = (3 + random.below(5), 1 + random.below(3));
    let mut written = vec![0i64; keys as usize];
    let mut plan: Vec<Vec<(u64, Option<i64>)>> = Vec::new();
    for _ in 0..transactions {
        let operations = (0..1 + random.below(3)).map(|_| {
            let key = random.below(keys);
            let is_write = random.below(5) < 2 && written[key as usize] < 4;
            written[key as usize] += i64::from(is_write);
            (key, is_write.then_some(written[key as usize]))
        });
        plan.push(operations.collect());
    }
    let mut builder = Builder::new();
    for operations in plan {
        let mut seen = vec![None; keys as usize];
        let operations: Vec<Operation> = operations
            .into_iter()
            .map(|(key, value)| match value {
                Some(value) => {
                    seen[key as usize] = Some(Some(value));
                    Operation::Write(Key(key), Value(value))
                }
                None => {
                    let any = random.below(written[key as usize] as u64 + 1) as i64;
                    let value = seen[key as usize].get_or_insert((any > 0).then_some(any));
                    Operation::Read(Key(key), value.map(Value))
                }
            })
            .collect();
        builder.push(Header::committed(random.below(6)), &operations).expect("a good transaction");
    }
    builder.finish()
}

/// Whether some order of the writers, key by key from `key` on, makes no cycle with those chosen
/// before.
fn is_possible(question: &Question<'_>, chosen: &[Vec<u32>]) -> bool {
    let unordered = &question.facts.unordered;
    // The orders of some writers constrain no more than those of all.
    if !question.is_explained_by(chosen) {
        return false;
    }
    let Some((last, others)) = chosen.split_last() else { return is_possible(question, &[Vec::new()]) };
    let writers = unordered.get(others.len() as u32);
    if last.len() == writers.len() {
        return chosen.len() == unordered.len() as usize
            || is_possible(question, &[chosen, &[Vec::new()]].concat());
    }
    let mut left = writers.iter().filter(|writer| !last.contains(writer));
    left.any(|&next| is_possible(question, &[others, &[[&last[..], &[next]].concat()]].concat()))
}

/// A bad order to begin with: one that all edges follow, with the latest transactions first.
fn latest_first(view: &View<'_>) -> Vec<u32> {
    let mut incoming = vec![0u32; view.len()];
    (0..view.len() as u32)
        .flat_map(|point| view.successors(point))
        .for_each(|(to, _)| incoming[to as usize] += 1);
    let mut ready: Vec<u32> = (0..view.len() as u32).filter(|point| incoming[*point as usize] == 0).collect();
    let mut order = Vec::new();
    while let Some(point) = ready.pop() {
        order.push(point);
        for (to, _) in view.successors(point) {
            incoming[to as usize] -= 1;
            ready.extend((incoming[to as usize] == 0).then_some(to));
        }
    }
    order
}

#[test]
fn a_search_agrees_with_trying_everything() {
    let mut random = Random::new(11);
    let (mut found, mut refuted) = (0, 0);
    for _ in 0..3_000 {
        let history = random_history(&mut random);
        let facts = registers::facts(&history);
        let sessions = if random.below(2) == 0 { Kinds::NO_ORDER } else { Kinds::PROCESS };
        for points in [Points::One, Points::Two] {
            let question = Question::new(&history, &facts, (Kinds::DATA.and(sessions), points));
            let graph = question.graph(&[]);
            let view = question.view(&graph);
            if view.has_cycle() {
                continue;
            }
            let is_possible = is_possible(&question, &[]);
            for order in [schedule::guess(&question, &graph, None).points, latest_first(&view)] {
                let outcome = search(&question, &view, &order, &Effort::default());
                match outcome {
                    Outcome::Found => found += 1,
                    Outcome::Impossible => refuted += 1,
                    Outcome::GivenUp(reason) => panic!("expected an answer, found {reason}"),
                }
                assert_eq!(matches!(outcome, Outcome::Found), is_possible, "{history:?} with {points:?}");
            }
        }
    }
    assert!(found > 1_000 && refuted > 300, "expected both often: {found} found, {refuted} refuted");
}

#[test]
fn a_limit_is_no_answer() {
    let mut builder = Builder::new();
    let (write, read) =
        (|value| Operation::Write(Key(0), Value(value)), Operation::Read(Key(0), Some(Value(2))));
    for (operation, session) in [write(1), write(2), read].into_iter().zip(0..) {
        builder.push(Header::committed(session), &[operation]).expect("a good transaction");
    }
    let history = builder.finish();
    let facts = registers::facts(&history);
    let question = Question::new(&history, &facts, (Kinds::DATA, Points::One));
    let effort = Effort { steps_max: 0, time: None };
    // The order has a write between another and its reader, so the search has to make a step.
    let outcome = search(&question, &question.view(&question.graph(&[])), &[1, 0, 2], &effort);
    assert!(matches!(outcome, Outcome::GivenUp(_)));
}

#[test]
fn restarts_come_in_lubys_sequence() {
    let sequence: Vec<u64> = (1..=15).map(luby).collect();
    assert_eq!(sequence, [1, 1, 2, 1, 1, 2, 4, 1, 1, 2, 1, 1, 2, 4, 8]);
}
