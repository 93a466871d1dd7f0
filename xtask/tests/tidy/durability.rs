//! Durability: a member's files are synced on the descriptor that wrote them.
//!
//! `fs::write` and `fs::copy` close their file and drop the result. NFS may report a full quota
//! only there, and a later sync on a second descriptor succeeds.

use crate::source::{Finding, Source};

/// The code that writes a member's files, backups and certificates.
const DURABLE: &[&str] = &[
    "database/server/src/",
    "database/datadir/src/",
    "lab/available-server/src/server/",
    "lib/storage/src/",
    "lib/transport/src/",
    "lib/cli-support/src/log/",
    "database/startup/src/serving",
    "database/ctl/src/commands/snapshot",
    "program/synod/src/commands/snapshot",
];
const CALLS: &[&str] = &["fs::write(", "fs::copy("];

/// Finds writes whose errors can go unnoticed.
pub fn unsynced_writes(source: &Source) -> Vec<Finding> {
    if !DURABLE.iter().any(|folder| source.path.starts_with(folder)) {
        return Vec::new();
    }
    let calls = CALLS.iter().flat_map(|call| source.code.match_indices(call));
    let advice = "this hides errors of close: create the file, write it, and sync the same descriptor";
    calls.filter(|(at, _)| !source.is_test(*at)).map(|(at, _)| source.finding(at, advice)).collect()
}

#[test]
fn unsynced_writes_are_found() {
    for call in CALLS {
        let code = format!("fn a() {{ std::{call}from, to) }}");
        assert_eq!(unsynced_writes(&Source::new("database/server/src/a.rs", &code)).len(), 1, "{call}");
        assert_eq!(unsynced_writes(&Source::new("lab/lab/src/a.rs", &code)), [], "{call}");
    }
}
