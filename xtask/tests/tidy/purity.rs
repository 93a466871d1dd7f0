//! Pure code uses no clock, disk, network, thread or random number, and nothing whose order differs
//! from run to run.
//!
//! The same compiled mechanisms run in the simulator and in the server. One such call would make
//! runs irreproducible. Tests of pure code may use anything.

use crate::source::{Finding, Source, occurrences};

/// The pure crates, and the pure parts of crates that otherwise do I/O.
const PURE: &[&str] = &[
    "lib/machine/src/",
    "lib/raft/src/",
    "lib/estimators/src/",
    "lib/protocols/src/",
    "lib/kerberos/src/",
    "lib/guard/src/",
    "lib/replicated/src/member/",
    "lab/ntp/src/machine/",
    "database/database/src/",
    "lab/available/src/",
    "lib/storage/src/mvcc/",
    "lib/storage/src/wal/exercise.rs",
    "lib/storage/src/wal/format.rs",
    "lib/storage/src/wal/scan.rs",
];

/// The names that pure code must not use, each with advice.
const BANNED: &[(&str, &str)] = &[
    ("Instant", "use the time in the step's context"),
    ("SystemTime", "use the time in the step's context"),
    ("std::net", "messages are effects"),
    ("std::fs", "writes are effects"),
    ("std::io", "writes are effects"),
    ("std::thread", "only the driver runs threads and tasks"),
    ("Mutex", "a machine is stepped by one caller at a time"),
    ("RwLock", "a machine is stepped by one caller at a time"),
    ("mpsc", "a machine communicates only through effects"),
    ("std::process", "a machine does not end its process"),
    ("std::env", "pass the value in the machine's configuration"),
    ("tokio", "only the driver runs threads and tasks"),
    ("rand", "choices are effects"),
    ("getrandom", "choices are effects"),
    ("HashMap", "use a BTreeMap: its order is the same in every run"),
    ("HashSet", "use a BTreeSet: its order is the same in every run"),
];

/// Finds banned names in pure code.
pub fn banned_calls(source: &Source) -> Vec<Finding> {
    if !PURE.iter().any(|place| source.path.starts_with(place)) {
        return Vec::new();
    }
    let mut findings = grouped_imports(source);
    for (name, instead) in BANNED {
        for at in source.words(name).filter(|at| !source.is_test(*at)) {
            findings.push(source.finding(at, format!("{name} in pure code: {instead}")));
        }
    }
    findings
}

/// Finds them in `use std::{fs, net};` too.
fn grouped_imports(source: &Source) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, _) in source.code.match_indices("std::{").filter(|(at, _)| !source.is_test(*at)) {
        let list = source.code[at..].split(';').next().unwrap_or_default();
        for (path, instead) in BANNED {
            let Some(name) = path.strip_prefix("std::") else { continue };
            if let Some(within) = occurrences(list, name).next() {
                findings.push(source.finding(at + within, format!("{path} in pure code: {instead}")));
            }
        }
    }
    findings
}

#[test]
fn every_banned_call_is_found() {
    for (name, _) in BANNED {
        let planted = Source::new("lib/machine/src/a.rs", &format!("fn a() {{ {name}::now() }}"));
        assert_eq!(banned_calls(&planted).len(), 1, "{name}");
        for place in ["database/server/src/a.rs", "lib/machine/tests/a.rs"] {
            let allowed = Source::new(place, &planted.text);
            assert_eq!(banned_calls(&allowed), [], "{name} in {place}");
        }
    }
}

#[test]
fn banned_calls_are_found_in_grouped_imports() {
    let planted =
        Source::new("database/database/src/a.rs", "use std::{collections::BTreeMap, fs, net::TcpStream};\n");
    assert_eq!(banned_calls(&planted).len(), 2);
}

#[test]
fn words_in_comments_and_tests_are_no_calls() {
    let text = "//! No HashMap here.\n#[cfg(test)]\nmod tests { use std::fs; }\n";
    assert_eq!(banned_calls(&Source::new("lib/storage/src/mvcc/a.rs", text)), []);
}
