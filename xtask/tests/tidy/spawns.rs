//! A process that serves must outlive its log, and must not outlive a task that it needs.
//!
//! A panic ends only its own task or thread. So a member starts its tasks with `spawn_task` and its
//! threads with `spawn_thread`, and the transport with `spawn_essential`: these turn a panic into
//! the member's failure. Every other place that starts one is listed here.

use crate::source::{Finding, Source};

/// The code of `serve`, `dev`, `gateway`, `grpc-proxy`, `ntp`, `kdc` and the available store.
const SERVING: &[&str] = &[
    "crates/transport/src/",
    "crates/server/src/",
    "crates/datadir/src/",
    "crates/storage/src/",
    "crates/web/src/",
    "crates/process/src/log/",
    "crates/member/src/serving",
    "crates/console/src/",
    "crates/check-ui/src/routes.rs",
    "crates/lab-ui/src/routes/",
    "crates/proxy/src/",
    "crates/available-ui/src/server/",
    "crates/ntp/src/",
    "crates/kdc/src/",
    "crates/synod/src/commands/serve.rs",
    "crates/synod/src/commands/dev.rs",
];
const SPAWNS: &[&str] = &["spawn", "spawn_on", "spawn_blocking", "spawn_local", "spawn_scoped"];
/// These block on a full pipe, and panic on a full disk.
const PRINTS: &[&str] = &["print!", "println!", "eprint!", "eprintln!"];

/// A file below `crates/`, the number of its calls of [`SPAWNS`], and what follows from a panic.
const KNOWN: &[(&str, usize, &str)] = &[
    ("ntp/src/network.rs", 1, "the server ends"),
    ("transport/src/greeting.rs", 1, "the peer is refused, and dials again"),
    ("transport/src/shared.rs", 1, "the transport fails, and with it the member"),
    ("server/src/api/range_pieces.rs", 1, "the client's stream is reset"),
    ("server/src/engine/auth/passwords.rs", 1, "the request fails"),
    ("server/src/engine/background.rs", 2, "the request fails"),
    ("server/src/engine/handle/auth.rs", 1, "the login fails"),
    ("server/src/engine/handle/description.rs", 1, "the keys are counted again for the next request"),
    ("server/src/engine/handle/reads.rs", 1, "the request fails"),
    ("server/src/engine/handle/snapshots.rs", 1, "the request fails"),
    ("server/src/engine/handle/sums.rs", 1, "the member that asked gives up on the answer"),
    ("server/src/engine/inspect/recorder.rs", 1, "the recording ends"),
    ("server/src/engine/member.rs", 3, "the member fails, or is stopping already"),
    ("server/src/engine/state/mod.rs", 1, "its inputs are submitted when it is dropped"),
    ("server/src/engine/tasks/admission.rs", 1, "the next progress is saved"),
    ("server/src/engine/tasks/members.rs", 1, "the members are saved at their next change"),
    ("server/src/engine/tasks/recovery.rs", 2, "the next start repeats the recovery"),
    ("server/src/engine/watchdog.rs", 2, "the watchdog misses its answer, and stops the member"),
    ("server/src/http/dispatch.rs", 4, "the call fails"),
    ("server/src/http/gateway/call.rs", 1, "the call fails"),
    ("server/src/http/gateway/json.rs", 1, "the call fails"),
    ("server/src/http/io_threads.rs", 3, "the connections are closed, and other threads get new ones"),
    ("server/src/http/mod.rs", 3, "a connection is closed; without a listener the member fails"),
    ("server/src/released/conversions.rs", 2, "the stream of pieces ends"),
    ("server/src/serve.rs", 3, "the start or the member fails"),
    ("storage/src/kv/fjall/jobs.rs", 1, "the engine fails, and the member at its next write"),
    ("storage/src/kv/fjall/panics.rs", 1, "the sentence about the damage is not printed"),
    ("storage/src/kv/fjall/scrub.rs", 1, "the member reports damage until its next start"),
    ("storage/src/wal/segment_pool.rs", 1, "the watchdog reports it, and the log fails at its next segment"),
    ("web/src/exchange.rs", 1, "the request fails"),
    ("web/src/run/store.rs", 1, "the request fails"),
    ("web/src/serve.rs", 1, "the connection is closed"),
    ("available-ui/src/server/connections.rs", 1, "the connection is closed"),
    ("available-ui/src/server/member.rs", 2, "the process exits"),
    ("proxy/src/forwarding.rs", 1, "the connection is closed"),
    ("proxy/src/grpc_proxy.rs", 1, "the process exits"),
    ("console/src/cluster/mod.rs", 1, "the request fails"),
    ("lab-ui/src/routes/hunts.rs", 1, "the hunt ends"),
    ("lab-ui/src/routes/studies.rs", 1, "the study ends, and its page says so"),
    ("console/src/listen.rs", 1, "the process exits"),
    ("console/src/recording/mod.rs", 2, "the recording ends"),
    ("member/src/serving.rs", 2, "the process exits"),
    ("member/src/serving/expiry.rs", 1, "the log has no more warnings of an expiry, and the metric stays"),
    ("member/src/serving/local.rs", 1, "the crashed member is started again"),
    ("process/src/log/queue.rs", 1, "one line is dropped"),
    ("process/src/log/rotating_file.rs", 1, "the next rotation tidies up"),
    ("member/src/serving/shutdown.rs", 1, "the process exits"),
];

/// Finds tasks and threads whose death nobody has thought about.
pub fn unwatched(source: &Source) -> Vec<Finding> {
    let is_call = |at: &usize| {
        let after = source.code[*at..].trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
        after.starts_with(['(', ':', ')']) && !source.code[..*at].ends_with("fn ")
    };
    let calls: Vec<usize> = uses(source, SPAWNS).filter(is_call).collect();
    let known = KNOWN.iter().find(|(path, ..)| source.path.strip_prefix("crates/") == Some(path));
    if calls.len() <= known.map_or(0, |(_, count, _)| *count) {
        return Vec::new();
    }
    let advice = "a panic here ends only this task or thread: start it with the member's spawn_task, or \
                  count it in xtask/tests/tidy/spawns.rs with what follows from its panic";
    calls.into_iter().map(|at| source.finding(at, advice)).collect()
}

/// Finds output that bypasses the queues of the log.
pub fn prints(source: &Source) -> Vec<Finding> {
    let advice = "this can block or panic: use tracing, note! or synod_process::log::print";
    uses(source, PRINTS).map(|at| source.finding(at, advice)).collect()
}

fn uses<'a>(source: &'a Source, words: &'a [&str]) -> impl Iterator<Item = usize> + 'a {
    let serves = SERVING.iter().any(|path| source.path.starts_with(path));
    let found = words.iter().filter(move |_| serves).flat_map(|word| source.words(word));
    found.filter(|at| !source.is_test(*at))
}

#[test]
fn a_further_task_is_found() {
    let of_calls = |path, count| unwatched(&Source::new(path, &"tokio::spawn(work);\n".repeat(count))).len();
    assert_eq!(of_calls("crates/transport/src/dial.rs", 1), 1);
    assert_eq!(of_calls("crates/transport/src/shared.rs", 1), 0);
    assert_eq!(of_calls("crates/transport/src/shared.rs", 2), 2);
    assert_eq!(of_calls("crates/torture/src/run.rs", 1), 0);
}

#[test]
fn a_print_is_found() {
    assert_eq!(prints(&Source::new("crates/server/src/a.rs", "fn a() { eprintln!(); }")).len(), 1);
    assert_eq!(prints(&Source::new("crates/server/tests/a.rs", "fn a() { eprintln!(); }")), []);
}
