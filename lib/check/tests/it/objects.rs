//! Textbook histories of objects other than registers and the etcd-like store.

use synod_check::history::{Client, History, Operation};
use synod_check::linearizability::{brute_force, check};
use synod_check::specification::{
    At, Counter, CounterInput, CounterOutput, Entry, EntryInput, EntryOutput, Keyed, Lock, LockInput,
    LockOutput, Queue, QueueInput, QueueOutput, Set, SetInput, SetOutput, Specification,
};

use crate::support::{assert_contains, ms};

/// From and to in milliseconds (0: never answered), input, output; every operation has a client of
/// its own.
type Row<I, O> = (u64, u64, I, O);

fn history<I, O>(rows: Vec<Row<I, O>>) -> History<I, O> {
    let operations = rows.into_iter().enumerate().map(|(index, (from, to, input, output))| {
        let client = Client(index as u64);
        match to {
            0 => Operation::open(client, ms(from), input),
            _ => Operation::returned(client, ms(from), ms(to), input, output),
        }
    });
    History::from_operations(operations.collect()).expect("a history")
}

#[track_caller]
fn keeps<S: Specification>(spec: &S, rows: Vec<Row<S::Input, S::Output>>) {
    let history = history(rows);
    let verdict = check(spec, &history);
    assert!(verdict.is_linearizable(), "{verdict}");
    assert!(brute_force::is_linearizable(spec, &history));
}

/// The last operation of the list is the impossible one, for a reason with these words.
#[track_caller]
fn breaks<S: Specification>(spec: &S, rows: Vec<Row<S::Input, S::Output>>, why: &str) {
    let history = history(rows);
    let verdict = check(spec, &history);
    let violation = verdict.violation().expect("a violation");
    assert_eq!(violation.operation.id.0, history.len() as u64 - 1, "{verdict}");
    assert_contains(&verdict.to_string(), why);
    assert!(!brute_force::is_linearizable(spec, &history));
}

#[test]
fn a_queue_is_first_in_first_out() {
    let put = |from, to, value| (from, to, QueueInput::Enqueue(value), QueueOutput::Enqueued);
    let take = |from, to, value| (from, to, QueueInput::Dequeue, QueueOutput::Dequeued(value));
    let spec = Queue::<u8>::default();
    // Concurrent enqueues may take effect in either order.
    keeps(&spec, vec![put(0, 9, 1), put(0, 9, 2), take(10, 11, Some(2))]);
    breaks(&spec, vec![put(0, 1, 1), put(2, 3, 2), take(4, 5, Some(2))], "it would have taken 1");
    // No element leaves twice, and none is lost.
    breaks(&spec, vec![put(0, 1, 1), take(2, 3, Some(1)), take(4, 5, Some(1))], "would have found nothing");
    breaks(&spec, vec![put(0, 1, 1), take(2, 3, None)], "it would have taken 1");
    // An enqueue or dequeue without a response may have happened.
    keeps(&spec, vec![put(0, 0, 1), take(2, 3, Some(1))]);
    keeps(&spec, vec![put(0, 1, 1), take(2, 0, None), take(4, 5, None)]);
}

#[test]
fn an_element_of_a_set_is_in_or_out_for_all() {
    use SetInput::{Add, Contains, Elements, Remove};
    use SetOutput::{Changed, Contained};
    let add = |from, to, value| (from, to, Add(value), Changed(true));
    let has = |from, to, is_in| (from, to, Contains(1), Contained(is_in));
    let all =
        |from, to, values: &[u8]| (from, to, Elements, SetOutput::Elements(values.iter().copied().collect()));
    let spec = Set::<u8>::default();
    keeps(&spec, vec![add(0, 9, 1), has(1, 2, false), has(3, 4, true)]);
    breaks(&spec, vec![add(0, 9, 1), has(1, 2, true), has(3, 4, false)], "it was in");
    breaks(&spec, vec![add(0, 1, 1), add(2, 3, 1)], "it was in already");
    keeps(&spec, vec![add(0, 9, 1), (0, 9, Add(1), Changed(false)), (10, 11, Remove(1), Changed(true))]);
    keeps(&spec, vec![add(0, 0, 1), add(1, 2, 2), all(3, 4, &[1, 2])]);
    // Readers must agree on which element came first, so the elements are not independent here.
    let rows = vec![add(0, 9, 1), add(0, 9, 2), all(1, 2, &[1]), all(3, 4, &[2])];
    breaks(&spec, rows, "it would also have shown");
}

#[test]
fn a_counter_counts_what_was_added() {
    let add = |from, to, amount| (from, to, CounterInput::Add(amount), CounterOutput::Added);
    let read = |from, to, value| (from, to, CounterInput::Read, CounterOutput::Value(value));
    let first = |from, to| (from, to, CounterInput::AddAndGet(1), CounterOutput::Value(1));
    let spec = Counter::default();
    keeps(&spec, vec![add(0, 9, 1), add(0, 9, 2), read(1, 2, 2), read(10, 11, 3)]);
    breaks(&spec, vec![add(0, 1, 1), add(0, 1, 2), read(2, 3, 1)], "it would have read 3");
    breaks(&spec, vec![first(0, 1), first(2, 3)], "it would have returned 2");
    keeps(&spec, vec![add(0, 0, 5), read(1, 2, 0), read(3, 4, 5)]);
}

#[test]
fn a_lock_has_one_holder_and_rising_tokens() {
    use LockInput::{Acquire, Release, Use};
    use LockOutput::{Acquired, Busy, Fenced, Released, Used};
    let acquire = |from, to, owner, token| (from, to, Acquire { owner }, Acquired(Some(token)));
    let release = |from, to| (from, to, Release { owner: 1 }, Released);
    let held = acquire(0, 1, 1, 5);
    keeps(&Lock, vec![held, (2, 3, Acquire { owner: 2 }, Busy), release(4, 9), acquire(5, 8, 2, 7)]);
    breaks(&Lock, vec![held, acquire(2, 3, 2, 6)], "the lock was held by 1");
    breaks(&Lock, vec![held, release(2, 3), acquire(4, 5, 2, 5)], "its token would have been larger than 5");
    // The first holder does not know that its lock has expired. Fencing exists for this case.
    let expired = [acquire(0, 1, 1, 1), release(2, 0), acquire(4, 5, 2, 2), (6, 7, Use { token: 2 }, Used)];
    let late_use = |output| [&expired[..], &[(8, 9, Use { token: 1 }, output)]].concat();
    keeps(&Lock, late_use(Fenced));
    breaks(&Lock, late_use(Used), "the largest token that was used was 2");
}

#[test]
fn a_plain_key_value_store_keeps_each_key() {
    use EntryInput::{Append, CompareAndSwap, Delete, Get, Put};
    use EntryOutput::{Done, Swapped, Value};
    let spec = Keyed::<Entry, &str>::new(Entry::default());
    let on = |input| At { key: "k", input };
    let put = || (0, 1, on(Put("a".into())), Done);
    let append = |from, to, text: &str| (from, to, on(Append(text.into())), Done);
    let get = |text: &str| (10, 11, on(Get), Value(Some(text.into())));
    keeps(&spec, vec![put(), append(2, 9, "b"), append(2, 9, "c"), get("acb")]);
    breaks(&spec, vec![append(0, 1, "a"), append(2, 3, "b"), get("ba")], "it would have found \"ab\"");
    breaks(&spec, vec![put(), (2, 3, on(Delete), Done), get("a")], "it would have found nothing");
    let swap = |from, to, swapped| {
        (from, to, on(CompareAndSwap { expected: None, new: "z".into() }), Swapped(swapped))
    };
    keeps(&spec, vec![swap(0, 1, true), swap(2, 3, false)]);
    breaks(&spec, vec![swap(0, 1, true), swap(2, 3, true)], "\"z\" was there");
}
