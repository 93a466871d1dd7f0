//! Models weaker than sequential consistency, for objects other than registers: histories that keep
//! and break each of them, small random ones compared with the definitions, and simulated replicas,
//! which keep a model by construction.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cases::cases;
use synod_check::generate::{self, Random, Shape};
use synod_check::history::{Client, History, Operation};
use synod_check::linearizability::Effort;
use synod_check::model::{Model, Summary};
use synod_check::read_write::{self, Trace};
use synod_check::sequential;
use synod_check::specification::{
    At, CasInput, CasOutput, CasRegister, Counter, CounterInput, CounterOutput, Entry, EntryOutput, Keyed,
    Lock, LockInput, LockOutput, Queue, QueueInput, QueueOutput, Register, RegisterOutput, Set, SetInput,
    SetOutput, Specification,
};
use synod_check::views::{brute_force, check, check_all};

const DEFINED: [Model; 7] = [
    Model::Pram,
    Model::CausalMemory,
    Model::Causal,
    Model::ReadYourWrites,
    Model::MonotonicReads,
    Model::MonotonicWrites,
    Model::WritesFollowReads,
];

/// Besides these there is one that is found to be broken only where another is.
const WITH_CONVERGENCE: [Model; 8] = [
    Model::Pram,
    Model::CausalMemory,
    Model::Causal,
    Model::ReadYourWrites,
    Model::MonotonicReads,
    Model::MonotonicWrites,
    Model::WritesFollowReads,
    Model::CausalConvergence,
];

/// Operations one after the other, each of the client whose number comes first; an operation
/// without an output was never answered.
fn history<I, O>(rows: Vec<(u64, I, Option<O>)>) -> History<I, O> {
    let operation = |(index, (client, input, output)): (usize, (u64, I, Option<O>))| {
        let (from, to) =
            (Duration::from_millis(2 * index as u64), Duration::from_millis(2 * index as u64 + 1));
        match output {
            Some(output) => Operation::returned(Client(client), from, to, input, output),
            None => Operation::open(Client(client), from, input),
        }
    };
    History::from_operations(rows.into_iter().enumerate().map(operation).collect()).expect("a history")
}

/// Of the models that are defined the history breaks these, and keeps the others.
#[track_caller]
fn breaks<S: Specification>(spec: &S, rows: Vec<(u64, S::Input, Option<S::Output>)>, broken: &[Model]) {
    let history = history(rows);
    for model in DEFINED {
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
    assert!(sequential::check(&Queue::default(), &history(rows), Effort::default()).is_broken());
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
    let is_sequential = |rows: Vec<_>| sequential::check(&spec, &history(rows), Effort::default()).is_kept();
    for key in ['a', 'b'] {
        assert!(is_sequential(rows.iter().filter(|row| row.1.key == key).cloned().collect()));
    }
    assert!(!is_sequential(rows.clone()));
    breaks(&spec, rows, &[]);
}

#[test]
fn a_session_of_a_queue_sees_what_it_put_in() {
    use Model::*;
    breaks(
        &Queue::default(),
        vec![enqueue(0, 1), dequeue(0, 0)],
        &[ReadYourWrites, Pram, CausalMemory, Causal],
    );
}

#[test]
fn the_order_of_another_session_is_kept_by_pram() {
    use Model::*;
    // The second element was enqueued after the first by one session, and taken first by another.
    let rows = vec![enqueue(0, 1), enqueue(0, 2), dequeue(1, 2)];
    breaks(&Queue::default(), rows, &[MonotonicWrites, Pram, CausalMemory, Causal]);
}

#[test]
fn what_was_read_is_not_unread() {
    use CounterInput::{Add, Read};
    use CounterOutput::{Added, Value};
    use Model::*;
    let read = |client, value| (client, Read, Some(Value(value)));
    let rows = vec![(0, Add(1), Some(Added)), read(1, 1), read(1, 0)];
    breaks(&Counter::default(), rows, &[MonotonicReads, Pram, CausalMemory, Causal]);
    // Each sees its own addition first, and never both: nothing says when the other's arrives.
    let rows = vec![(0, Add(1), Some(Added)), (1, Add(2), Some(Added)), read(0, 1), read(1, 2)];
    breaks(&Counter::default(), rows, &[]);
}

#[test]
fn the_answer_without_the_question_breaks_causality_and_not_pram() {
    use Model::*;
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
    use Model::*;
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
    use Model::*;
    let acquire = |owner, token| (owner, Acquire { owner }, Some(Acquired(Some(token))));
    let release = |owner| (owner, Release { owner }, Some(Released));
    // What fencing is for: no replica knows of the other's holder.
    breaks(&Lock, vec![acquire(1, 5), acquire(2, 5)], &[]);
    // A session knows its own tokens, where it has to account for all of its answers.
    breaks(&Lock, vec![acquire(1, 5), release(1), acquire(1, 5), release(1)], &[Pram, CausalMemory]);
    breaks(&Lock, vec![release(1)], &DEFINED);
}

#[test]
fn what_replicas_read_in_two_orders_converges_where_one_order_has_both() {
    use CasInput::{Read, Write};
    use CasOutput::{Value, Written};
    let read = |client, value| (client, Read, Some(Value(value)));
    let writes = [(0, Write(1), Some(Written)), (1, Write(2), Some(Written))];
    let judged = |reads: &[(u64, CasInput<u64>, Option<CasOutput<u64>>)]| {
        let history = history([&writes[..], reads].concat());
        let spec = CasRegister { initial: 0 };
        let expected = brute_force::keeps(Model::CausalConvergence, &spec, &history);
        (expected, check(Model::CausalConvergence, &spec, &history, Effort::default()))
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
    use Model::*;
    breaks(&Queue::default(), vec![(0, QueueInput::Enqueue(1), None), dequeue(1, 1), dequeue(0, 0)], &[]);
    // But only once.
    let rows = vec![(0, QueueInput::Enqueue(1), None), dequeue(1, 1), dequeue(1, 1)];
    breaks(&Queue::default(), rows, &[Pram, CausalMemory, Causal]);
}

#[test]
fn a_value_from_nowhere_breaks_everything() {
    breaks(&Queue::default(), vec![enqueue(0, 1), dequeue(1, 7)], &DEFINED);
}

/// Counts of verdicts for one model.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    kept: u32,
    broken: u32,
    unknown: u32,
}

/// Compares the verdicts on histories of a real object, with some outputs changed, with the
/// definition. `found` are seeds that once got a wrong verdict, and run first.
fn random_histories_agree<S: Specification>(
    spec: &S,
    found: &[u64],
    generate: impl Fn(Shape) -> History<S::Input, S::Output>,
    change: impl Fn(&mut Random, &S::Output) -> Option<S::Output>,
) {
    let mut counts: BTreeMap<Model, Count> = BTreeMap::new();
    for seed in found.iter().copied().chain(0..u64::from(cases(600))) {
        let mut random = Random::new(seed);
        let (clients, operations) = if seed % 3 == 0 { (2, 5) } else { (3, 6) };
        let mut history = generate(Shape { seed, clients, operations, lost_per_mille: 150 });
        for _ in 0..1 + random.below(4) {
            let index = random.below(history.len() as u64) as usize;
            let output = history.operations()[index].output();
            if let Some(output) = output.and_then(|output| change(&mut random, output)) {
                history = generate::with_output(&history, index, output);
            }
        }
        let together = check_all(&WITH_CONVERGENCE, spec, &history, Effort::default());
        assert_eq!(Summary::new(together.clone()).contradiction(), None, "seed {seed}");
        for (model, together) in WITH_CONVERGENCE.into_iter().zip(&together) {
            // The joint sets of the fourth guarantee are too many for the definition in longer
            // histories.
            if model == Model::WritesFollowReads && history.len() > 5 {
                continue;
            }
            let alone = check(model, spec, &history, Effort::default());
            let expected = brute_force::keeps(model, spec, &history).expect("it is defined");
            for judgement in [&alone, together] {
                assert!(!judgement.is_kept() || expected, "seed {seed}: {judgement}\n{history:?}");
                assert!(!judgement.is_broken() || !expected, "seed {seed}: {judgement}\n{history:?}");
            }
            let count = counts.entry(model).or_default();
            count.kept += u32::from(alone.is_kept());
            count.broken += u32::from(alone.is_broken());
            count.unknown += u32::from(!alone.is_kept() && !alone.is_broken());
        }
    }
    println!("{counts:#?}");
    for (model, Count { kept, broken, unknown }) in counts {
        let all = kept + broken + unknown;
        let unknown_max = match model {
            Model::Pram | Model::ReadYourWrites => 0,
            Model::CausalConvergence => all / 4,
            _ => all / 10,
        };
        assert!(
            unknown <= unknown_max,
            "{model}: {unknown} of {all} unknown, expected {unknown_max} at most"
        );
        assert!(
            kept > 20 && broken > 5,
            "{model}: both verdicts must be exercised: {kept} kept, {broken} broken"
        );
    }
}

#[test]
fn queues_agree_with_the_definitions() {
    random_histories_agree(&Queue::default(), &[], generate::queue, |random, output| match output {
        QueueOutput::Enqueued => None,
        QueueOutput::Dequeued(_) => {
            Some(QueueOutput::Dequeued((random.below(4) > 0).then(|| 1 + random.below(3))))
        }
    });
}

#[test]
fn counters_agree_with_the_definitions() {
    random_histories_agree(&Counter::default(), &[], generate::counter, |random, output| match output {
        CounterOutput::Added => None,
        CounterOutput::Value(value) => {
            Some(CounterOutput::Value((value + random.below(5) as i64 - 2).max(0)))
        }
    });
}

#[test]
fn sets_agree_with_the_definitions() {
    for with_elements in [false, true] {
        random_histories_agree(
            &Set::default(),
            &[],
            |shape| generate::set(shape, 2, with_elements),
            |random, output| match output {
                SetOutput::Changed(changed) => Some(SetOutput::Changed(!changed)),
                SetOutput::Contained(is_in) => Some(SetOutput::Contained(!is_in)),
                SetOutput::Elements(_) => {
                    Some(SetOutput::Elements((0..2).filter(|_| random.below(2) == 0).collect()))
                }
            },
        );
    }
}

#[test]
fn swaps_agree_with_the_definitions() {
    random_histories_agree(
        &CasRegister { initial: 0 },
        &[],
        |shape| generate::cas_register(shape, 3),
        |random, output| match output {
            CasOutput::Value(_) => Some(CasOutput::Value(random.below(4))),
            CasOutput::Swapped(swapped) => Some(CasOutput::Swapped(!swapped)),
            CasOutput::Written => None,
        },
    );
}

#[test]
fn locks_agree_with_the_definitions() {
    random_histories_agree(&Lock, &[95_307], generate::lock, |random, output| {
        Some(match output {
            LockOutput::Acquired(Some(token)) if random.below(2) == 0 => {
                LockOutput::Acquired(token.checked_sub(1))
            }
            LockOutput::Acquired(_) => LockOutput::Busy,
            LockOutput::Busy => LockOutput::Acquired(Some(1 + random.below(4))),
            LockOutput::Released => LockOutput::NotHeld,
            LockOutput::NotHeld => LockOutput::Released,
            LockOutput::Used => LockOutput::Fenced,
            LockOutput::Fenced => LockOutput::Used,
        })
    });
}

#[test]
fn entries_agree_with_the_definitions() {
    random_histories_agree(
        &Keyed::new(Entry::default()),
        &[85_992],
        |shape| generate::entries(shape, 2),
        |random, output| match output {
            EntryOutput::Value(_) => {
                let texts = [None, Some("a".into()), Some("b".into()), Some("ab".into())];
                Some(EntryOutput::Value(texts[random.below(4) as usize].clone()))
            }
            EntryOutput::Swapped(swapped) => Some(EntryOutput::Swapped(!swapped)),
            EntryOutput::Done => None,
        },
    );
}

/// For reads and writes alone these definitions and the ones by sources are the same. Of the last
/// two guarantees they are not: an older write of the same key counts here, too.
#[test]
fn of_reads_and_writes_the_definitions_say_the_same() {
    for seed in 0..u64::from(cases(1_500)) {
        let mut random = Random::new(seed);
        let shape = Shape { seed, clients: 3, operations: 6, lost_per_mille: 100 };
        let mut history = generate::keyed_register(shape, 2, 3);
        for _ in 0..random.below(4) {
            let index = random.below(history.len() as u64) as usize;
            if let Some(RegisterOutput::Value(_)) = history.operations()[index].output() {
                history = generate::with_output(&history, index, RegisterOutput::Value(random.below(4)));
            }
        }
        let spec = Keyed::new(Register { initial: 0 });
        let trace = Trace::of_keyed(&history, &0).expect("reads and writes");
        for model in WITH_CONVERGENCE {
            let (one, other) =
                (brute_force::keeps(model, &spec, &history), read_write::brute_force::keeps(model, &trace));
            match model {
                Model::MonotonicWrites | Model::WritesFollowReads => {}
                _ => assert_eq!(one, other, "seed {seed}, {model}\n{history:?}"),
            }
        }
    }
}

/// What replicas answer that take in each other's updates late: in the order of each session or,
/// with `is_causal`, in an order of causes.
fn replicas<S: Specification>(
    spec: &S,
    (seed, sessions, operations): (u64, usize, usize),
    is_causal: bool,
    choose: impl Fn(&mut Random, u64) -> S::Input,
    outputs: impl Fn(&S::State, &S::Input) -> S::Output,
) -> History<S::Input, S::Output> {
    let mut random = Random::new(seed);
    let mut rows: Vec<(u64, S::Input, Option<S::Output>)> = Vec::new();
    let mut states = vec![spec.initial(); sessions];
    // By session: how much of each other's it has taken in; by update, of whom it is, what it was
    // and what came before.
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
    history(rows)
}

fn queue_of_replicas(
    shape: (u64, usize, usize),
    is_causal: bool,
) -> History<QueueInput<u64>, QueueOutput<u64>> {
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

fn set_of_replicas(shape: (u64, usize, usize), is_causal: bool) -> History<SetInput<u64>, SetOutput<u64>> {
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
        for (is_causal, model) in [(false, Model::Pram), (true, Model::CausalMemory)] {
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
    println!("of 20 each, kept: {kept:?}");
    let [queues, sets] = kept;
    assert!(queues.iter().all(|&kept| kept >= 8), "too few of 20 queues were decided: {queues:?}");
    assert!(sets.iter().all(|&kept| kept >= 15), "too few of 20 sets were decided: {sets:?}");
}

/// A register for each key is no other object than a plain one for each.
#[test]
fn parts_of_an_object_are_told_apart_where_that_makes_no_difference() {
    let on = |client, key: u64, input, output| (client, At { key, input }, Some(output));
    let spec = Keyed::new(Queue::default());
    let rows = vec![
        on(0, 1, QueueInput::Enqueue(1), QueueOutput::Enqueued),
        on(0, 2, QueueInput::Enqueue(2), QueueOutput::Enqueued),
        on(1, 2, QueueInput::Dequeue, QueueOutput::Dequeued(Some(2))),
        on(1, 1, QueueInput::Dequeue, QueueOutput::Dequeued(None)),
    ];
    use Model::*;
    breaks(&spec, rows, &[MonotonicWrites, Pram, CausalMemory, Causal]);
}

#[test]
fn a_limit_is_no_verdict() {
    let mut effort = Effort::default();
    effort.limits.steps_max = 3;
    let rows = vec![enqueue(0, 1), enqueue(1, 2), dequeue(0, 2), dequeue(1, 1)];
    let judgement = check(Model::Pram, &Queue::default(), &history(rows), effort);
    assert!(judgement.to_string().contains("the limit of 3 steps was reached"), "{judgement}");
}
