//! Histories in EDN for each kind of object, to measure the time from file to verdict.
//!
//! Five clients invoke operations at once, on an object that executes them one after the other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;

use synod_check::generate::Random;

const CLIENTS: usize = 5;

/// One operation: its name, argument and result, in EDN.
type Done = (&'static str, String, String);

/// The operation with a given number, on some object.
pub type Object = Box<dyn FnMut(&mut Random, usize) -> Done>;

/// A history in which clients invoke together and return in the opposite order.
pub fn text(mut object: Object, operations: usize) -> String {
    let mut random = Random::new(1);
    let mut text = String::new();
    for round in 0..operations / CLIENTS {
        let done: Vec<Done> =
            (0..CLIENTS).map(|client| object(&mut random, round * CLIENTS + client)).collect();
        for (client, (function, argument, _)) in done.iter().enumerate() {
            let _ = writeln!(text, "{{:process {client} :type :invoke :f :{function} :value {argument}}}");
        }
        for (client, (function, _, result)) in done.iter().enumerate().rev() {
            let _ = writeln!(text, "{{:process {client} :type :ok :f :{function} :value {result}}}");
        }
    }
    text
}

/// The kinds of object, by name.
pub fn objects() -> Vec<(&'static str, fn() -> Object)> {
    vec![
        ("register, 5 values", || register(5)),
        ("register, each value once", || register(usize::MAX)),
        ("compare-and-swap, 5 values", swaps),
        ("counter", counter),
        ("set, additions and one read", || set(|number| number == 9_000, false)),
        ("set, a read each 100 operations", || set(is_hundredth, false)),
        ("set, with removals, a read each 100", || set(is_hundredth, true)),
        ("queue", queue),
        ("mutex", mutex),
        ("lists, 2 operations a transaction", lists),
        ("registers, 2 operations a transaction", registers),
    ]
}

fn register(values: usize) -> Object {
    let mut held = "nil".to_owned();
    Box::new(move |random, number| {
        if random.below(2) == 0 {
            return ("read", "nil".into(), held.clone());
        }
        held = (number % values).to_string();
        ("write", held.clone(), held.clone())
    })
}

fn swaps() -> Object {
    let mut held = 0;
    Box::new(move |random, _| {
        let new = random.below(5);
        match random.below(3) {
            0 => ("read", "nil".into(), held.to_string()),
            1 => {
                held = new;
                ("write", new.to_string(), new.to_string())
            }
            _ => {
                let expected = random.below(5);
                let is_right = held == expected;
                held = if is_right { new } else { held };
                ("cas", format!("[{expected} {new}]"), is_right.to_string())
            }
        }
    })
}

fn counter() -> Object {
    let mut held = 0;
    Box::new(move |random, _| {
        if random.below(2) == 0 {
            return ("read", "nil".into(), held.to_string());
        }
        held += 1;
        ("add", "1".into(), "1".into())
    })
}

fn is_hundredth(number: usize) -> bool {
    number > 0 && number.is_multiple_of(100)
}

fn set(is_read: fn(usize) -> bool, has_removals: bool) -> Object {
    let mut held = BTreeSet::new();

    Box::new(move |random, number| {
        if is_read(number) {
            let all: Vec<String> = held.iter().map(usize::to_string).collect();
            return ("read", "nil".into(), format!("[{}]", all.join(" ")));
        }
        if has_removals
            && random.below(2) == 0
            && let Some(first) = held.pop_first()
        {
            return ("remove", first.to_string(), "true".into());
        }
        held.insert(number);
        ("add", number.to_string(), "true".into())
    })
}

fn queue() -> Object {
    let mut held = VecDeque::new();
    Box::new(move |random, number| {
        if random.below(2) == 0 {
            let taken = held.pop_front();
            return ("dequeue", "nil".into(), taken.map_or("nil".into(), |taken: usize| taken.to_string()));
        }
        held.push_back(number);
        ("enqueue", number.to_string(), number.to_string())
    })
}

fn mutex() -> Object {
    let mut is_held = false;
    Box::new(move |_, _| {
        is_held = !is_held;
        (if is_held { "acquire" } else { "release" }, "nil".into(), "nil".into())
    })
}

/// Fifty appends to each list.
fn lists() -> Object {
    let mut held: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    Box::new(move |_, number| {
        let key = number / 50;
        let list = held.entry(key).or_default();
        let seen = list.join(" ");
        list.push(number.to_string());
        (
            "txn",
            format!("[[:r {key} nil] [:append {key} {number}]]"),
            format!("[[:r {key} [{seen}]] [:append {key} {number}]]"),
        )
    })
}

fn registers() -> Object {
    let mut held: BTreeMap<u64, String> = BTreeMap::new();
    Box::new(move |random, number| {
        let (read, written) = (random.below(20), random.below(20));
        let seen = held.get(&read).cloned().unwrap_or_else(|| "nil".into());
        held.insert(written, number.to_string());
        (
            "txn",
            format!("[[:r {read} nil] [:w {written} {number}]]"),
            format!("[[:r {read} {seen}] [:w {written} {number}]]"),
        )
    })
}
