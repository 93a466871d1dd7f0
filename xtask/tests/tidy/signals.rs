//! The commands listen for SIGINT and SIGTERM through `Signals` alone.
//!
//! As the first process of a container, the program exits at a signal that no `Signals` awaits. A
//! command with a handler of its own would be ended in the middle of its clean-up.

use crate::source::{Finding, Source};

const HANDLERS: &[&str] = &["ctrl_c(", "SignalKind::interrupt(", "SignalKind::terminate("];
const ALLOWED: &[&str] = &[
    "lib/cli-support/src/signals.rs",
    // `synod node` calls `Signals::take_over` for this library.
    "lib/live/src/node/console.rs",
    "test/torture/src/run.rs",
];

/// Finds handlers that bypass `Signals`.
pub fn own_handlers(source: &Source) -> Vec<Finding> {
    if !source.is_rust() || ALLOWED.contains(&source.path.as_str()) {
        return Vec::new();
    }
    let found = HANDLERS.iter().flat_map(|handler| source.code.match_indices(handler));
    let places = found.map(|(at, _)| at).filter(|at| !source.is_test(*at));
    places.map(|at| source.finding(at, "listen with synod_cli_support::Signals")).collect()
}

#[test]
fn a_further_handler_is_found() {
    let count = |path| own_handlers(&Source::new(path, "fn a() { tokio::signal::ctrl_c(); }")).len();
    assert_eq!(count("database/ctl/src/commands/watch.rs"), 1);
    assert_eq!(count("lib/cli-support/src/signals.rs"), 0);
}
