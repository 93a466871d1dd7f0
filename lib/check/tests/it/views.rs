//! Models weaker than sequential consistency, for objects other than registers: histories that keep
//! and break each of them, and simulated replicas, which keep a model by construction.

use synod_check::generate::Random;
use synod_check::linearizability::Effort;
use synod_check::model::Model::{self, *};
use synod_check::sequential;
use synod_check::specification::{
    At, CasInput, CasOutput, CasRegister, Counter, CounterInput, CounterOutput, HistoryOf, Keyed, Lock,
    LockInput, LockOutput, Queue, QueueInput, QueueOutput, Set, SetInput, SetOutput, Specification,
};
use synod_check::views::{MODELS, brute_force, check};

use crate::support::in_turn;

/// Asserts that the history breaks exactly these models. Causal convergence is left out, because
/// the checker refutes it only through another model.
#[track_caller]
fn breaks<S: Specification>(spec: &S, rows: Vec<(u64, S::Input, Option<S::Output>)>, broken: &[Model]) {
    let history = in_turn(rows);
    for model in MODELS.into_iter().filter(|model| *model != CausalConvergence) {
        let is_kept = !broken.contains(&model);
        assert_eq!(brute_force::keeps(model, spec, &history), Some(is_kept), "{model} by definition");
        let judgement = check(model, spec, &history, Effort::default());
        assert_eq!((judgement.is_kept(), judgement.is_broken()), (is_kept, !is_kept), "{judgement}");
    }
}

fn enqueue(client: u64, value: u64) -> (u64, QueueInput<u64>, Option<QueueOutput<u64>>) {
    (client, QueueInput::Enqueue(value), Some(QueueOutput::Enqueued))
}

fn dequeue(client: u64, value: u64) -> (u64, QueueInput<u64>, Option<QueueOutput<u64>>) {
    (client, QueueInput::Dequeue, Some(QueueOutput::Dequeued((value > 0).then_some(value))))
}

#[test]
fn a_queue_that_each_session_sees_in_its_own_order_is_a_causal_memory() {
    // One element, which both took: each removed it for itself.
    let rows = vec![enqueue(0, 1), dequeue(0, 1), dequeue(1, 1)];
    breaks(&Queue::default(), rows.clone(), &[]);
    assert!(sequential::check(&Queue::default(), &in_turn(rows), Effort::default()).is_broken());
}

#[test]
fn two_queues_that_are_sequential_one_by_one_are_a_causal_memory_together() {
    // The textbook case (Herlihy and Wing 1990): each queue has an order, and the two orders make a
    // cycle.
    let put = |client, key: char| {
        (client, At { key, input: QueueInput::Enqueue(client) }, Some(QueueOutput::Enqueued))
    };
    let take = |client, key, value| {
        (client, At { key, input: QueueInput::Dequeue }, Some(QueueOutput::Dequeued(Some(value))))
    };
    let rows = vec![put(1, 'a'), put(2, 'b'), put(1, 'b'), put(2, 'a'), take(1, 'a', 2), take(2, 'b', 1)];
    let spec = Keyed::new(Queue::default());
    let is_sequential = |rows: Vec<_>| sequential::check(&spec, &in_turn(rows), Effort::default()).is_kept();
    for key in ['a', 'b'] {
        assert!(is_sequential(rows.iter().filter(|row| row.1.key == key).cloned().collect()));
    }
    assert!(!is_sequential(rows.clone()));
    breaks(&spec, rows, &[]);
}

#[test]
fn a_session_of_a_queue_sees_what_it_put_in() {
    breaks(
        &Queue::default(),
        vec![enqueue(0, 1), dequeue(0, 0)],
        &[ReadYourWrites, Pram, CausalMemory, Causal],
    );
}

#[test]
fn the_order_of_another_session_is_kept_by_pram() {
    // The second element was enqueued after the first by one session, and taken first by another.
    let rows = vec![enqueue(0, 1), enqueue(0, 2), dequeue(1, 2)];
    breaks(&Queue::default(), rows, &[MonotonicWrites, Pram, CausalMemory, Causal]);
}

#[test]
fn what_was_read_is_not_unread() {
    use CounterInput::{Add, Read};
    use CounterOutput::{Added, Value};
    let read = |client, value| (client, Read, Some(Value(value)));
    let rows = vec![(0, Add(1), Some(Added)), read(1, 1), read(1, 0)];
    breaks(&Counter::default(), rows, &[MonotonicReads, Pram, CausalMemory, Causal]);
    // Each sees its own addition first, and never both: nothing says when the other's arrives.
    let rows = vec![(0, Add(1), Some(Added)), (1, Add(2), Some(Added)), read(0, 1), read(1, 2)];
    breaks(&Counter::default(), rows, &[]);
}

#[test]
fn the_answer_without_the_question_breaks_causality_and_not_pram() {
    use SetInput::{Add, Contains};
    use SetOutput::{Changed, Contained};
    let add = |client, value| (client, Add(value), Some(Changed(true)));
    let contains = |client, value, is_in| (client, Contains(value), Some(Contained(is_in)));
    let rows = vec![add(0, 1), contains(1, 1, true), add(1, 2), contains(2, 2, true), contains(2, 1, false)];
    breaks(&Set::default(), rows, &[WritesFollowReads, CausalMemory, Causal]);
}

#[test]
fn a_session_whose_answers_fit_one_by_one_and_not_together_is_causal_and_no_memory() {
    use CasInput::{Read, Write};
    use CasOutput::{Value, Written};
    // Two writes by others, read in one order and then in the other: each read has an order of its
    // past, all have none.
    let read = |value| (2, Read, Some(Value(value)));
    let rows = vec![(0, Write(1), Some(Written)), (1, Write(2), Some(Written)), read(1), read(2), read(1)];
    breaks(&CasRegister { initial: 0 }, rows, &[Pram, CausalMemory]);
}

#[test]
fn a_lock_that_two_hold_is_still_a_causal_memory_and_its_tokens_rise_for_each() {
    use LockInput::{Acquire, Release};
    use LockOutput::{Acquired, Released};
    let acquire = |owner, token| (owner, Acquire { owner }, Some(Acquired(Some(token))));
    let release = |owner| (owner, Release { owner }, Some(Released));
    // What fencing is for: no replica knows of the other's holder.
    breaks(&Lock, vec![acquire(1, 5), acquire(2, 5)], &[]);
    // A session knows its own tokens, where it has to account for all of its answers.
    breaks(&Lock, vec![acquire(1, 5), release(1), acquire(1, 5), release(1)], &[Pram, CausalMemory]);
    breaks(&Lock, vec![release(1)], &MODELS);
}

#[test]
fn what_replicas_read_in_two_orders_converges_where_one_order_has_both() {
    use CasInput::{Read, Write};
    use CasOutput::{Value, Written};
    let read = |client, value| (client, Read, Some(Value(value)));
    let writes = [(0, Write(1), Some(Written)), (1, Write(2), Some(Written))];
    let judged = |reads: &[(u64, CasInput<u64>, Option<CasOutput<u64>>)]| {
        let history = in_turn([&writes[..], reads].concat());
        let spec = CasRegister { initial: 0 };
        let expected = brute_force::keeps(CausalConvergence, &spec, &history);
        (expected, check(CausalConvergence, &spec, &history, Effort::default()))
    };
    // Each sees its own first, and the second write is the later one for both.
    let (expected, judgement) = judged(&[read(0, 1), read(1, 2), read(0, 2), read(1, 2)]);
    assert!(expected == Some(true) && judgement.is_kept(), "{judgement}");
    // Each sees the other's last: causal, and never the same order.
    let (expected, judgement) = judged(&[read(0, 1), read(1, 2), read(0, 2), read(1, 1)]);
    assert!(expected == Some(false) && !judgement.is_kept(), "{judgement}");
    assert!(judgement.to_string().contains("in the order in which updates came"), "{judgement}");
}

#[test]
fn what_was_never_answered_may_have_happened() {
    breaks(&Queue::default(), vec![(0, QueueInput::Enqueue(1), None), dequeue(1, 1), dequeue(0, 0)], &[]);
    // But it takes effect only once.
    let rows = vec![(0, QueueInput::Enqueue(1), None), dequeue(1, 1), dequeue(1, 1)];
    breaks(&Queue::default(), rows, &[Pram, CausalMemory, Causal]);
}

#[test]
fn a_value_from_nowhere_breaks_everything() {
    breaks(&Queue::default(), vec![enqueue(0, 1), dequeue(1, 7)], &MODELS);
}

/// A history of replicas that apply each other's updates late: in the order of each session or,
/// with `is_causal`, in causal order.
fn replicas<S: Specification>(
    spec: &S,
    (seed, sessions, operations): (u64, usize, usize),
    is_causal: bool,
    choose: impl Fn(&mut Random, u64) -> S::Input,
    outputs: impl Fn(&S::State, &S::Input) -> S::Output,
) -> HistoryOf<S> {
    let mut random = Random::new(seed);
    let mut rows: Vec<(u64, S::Input, Option<S::Output>)> = Vec::new();
    let mut states = vec![spec.initial(); sessions];
    // For each session: how many updates of each other session it has applied, and its own updates
    // with their vector clocks.
    let mut clocks = vec![vec![0; sessions]; sessions];
    let mut made: Vec<Vec<(S::Input, Vec<usize>)>> = vec![Vec::new(); sessions];
    for count in 0..operations {
        let at = random.below(sessions as u64) as usize;
        for _ in 0..random.below(4) {
            let from = random.below(sessions as u64) as usize;
            let Some((input, before)) = made[from].get(clocks[at][from]) else { continue };
            let is_due = !is_causal || before.iter().zip(&clocks[at]).all(|(before, seen)| before <= seen);
            if from != at && is_due {
                states[at] = spec.step(&states[at], input, None).expect("an answer that is free");
                clocks[at][from] += 1;
            }
        }
        let input = choose(&mut random, count as u64 + 1);
        let output = outputs(&states[at], &input);
        states[at] = spec.step(&states[at], &input, Some(&output)).expect("the right answer");
        let before = clocks[at].clone();
        made[at].push((input.clone(), before));
        clocks[at][at] = made[at].len();
        rows.push((at as u64, input, Some(output)));
    }
    in_turn(rows)
}

fn queue_of_replicas(shape: (u64, usize, usize), is_causal: bool) -> HistoryOf<Queue<u64>> {
    replicas(
        &Queue::default(),
        shape,
        is_causal,
        |random, value| if random.below(2) == 0 { QueueInput::Dequeue } else { QueueInput::Enqueue(value) },
        |state, input| match input {
            QueueInput::Enqueue(_) => QueueOutput::Enqueued,
            QueueInput::Dequeue => QueueOutput::Dequeued(state.front().copied().flatten()),
        },
    )
}

fn set_of_replicas(shape: (u64, usize, usize), is_causal: bool) -> HistoryOf<Set<u64>> {
    replicas(
        &Set::default(),
        shape,
        is_causal,
        |random, _| {
            let value = random.below(4);
            match random.below(4) {
                0 => SetInput::Add(value),
                1 => SetInput::Remove(value),
                2 => SetInput::Elements,
                _ => SetInput::Contains(value),
            }
        },
        |state, input| match input {
            SetInput::Add(value) => SetOutput::Changed(!state.contains(value)),
            SetInput::Remove(value) => SetOutput::Changed(state.contains(value)),
            SetInput::Contains(value) => SetOutput::Contained(state.contains(value)),
            SetInput::Elements => SetOutput::Elements(state.clone()),
        },
    )
}

#[test]
fn what_replicas_answer_is_never_broken_and_mostly_found_kept() {
    let mut effort = Effort::default();
    effort.limits.configurations_max = 20_000;
    // Queues and sets, each of PRAM and of causal memory.
    let mut kept = [[0; 2]; 2];
    for seed in 0..20 {
        for (is_causal, model) in [(false, Pram), (true, CausalMemory)] {
            // What a session took from a queue without having seen the others' dequeues is found by
            // trying: short ones only.
            let queue = check(model, &Queue::default(), &queue_of_replicas((seed, 3, 24), is_causal), effort);
            let set = check(model, &Set::default(), &set_of_replicas((seed, 3, 60), is_causal), effort);
            for (judgement, kept) in [queue, set].iter().zip(&mut kept) {
                assert!(!judgement.is_broken(), "seed {seed}: {judgement}");
                kept[usize::from(is_causal)] += u32::from(judgement.is_kept());
            }
        }
    }

    let [queues, sets] = kept;
    assert!(queues.iter().all(|&kept| kept >= 8), "too few of 20 queues were decided: {queues:?}");
    assert!(sets.iter().all(|&kept| kept >= 15), "too few of 20 sets were decided: {sets:?}");
}

#[test]
fn the_order_of_a_session_spans_the_keys_of_an_object() {
    let on = |client, key: u64, input, output| (client, At { key, input }, Some(output));
    let spec = Keyed::new(Queue::default());
    let rows = vec![
        on(0, 1, QueueInput::Enqueue(1), QueueOutput::Enqueued),
        on(0, 2, QueueInput::Enqueue(2), QueueOutput::Enqueued),
        on(1, 2, QueueInput::Dequeue, QueueOutput::Dequeued(Some(2))),
        on(1, 1, QueueInput::Dequeue, QueueOutput::Dequeued(None)),
    ];
    breaks(&spec, rows, &[MonotonicWrites, Pram, CausalMemory, Causal]);
}

#[test]
fn a_limit_is_no_verdict() {
    let mut effort = Effort::default();
    effort.limits.steps_max = 3;
    let rows = vec![enqueue(0, 1), enqueue(1, 2), dequeue(0, 2), dequeue(1, 1)];
    let judgement = check(Pram, &Queue::default(), &in_turn(rows), effort);
    assert!(judgement.to_string().contains("the limit of 3 steps was reached"), "{judgement}");
}
