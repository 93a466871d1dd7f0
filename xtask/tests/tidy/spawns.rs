//! A process that serves must outlive its log, and must not outlive a task that it needs.
//!
//! A panic ends only its own task or thread. So a member starts its tasks with `spawn_task` and its
//! threads with `spawn_thread`, and the transport with `spawn_essential`: these turn a panic into
//! the member's failure. Every other place that starts one is listed here.

use crate::source::{Finding, Source};

/// The code of `serve`, `dev`, `gateway`, `grpc-proxy`, `ntp`, `kdc` and the available store.
const SERVING: &[&str] = &[
    "lib/transport/src/",
    "database/server/src/",
    "database/datadir/src/",
    "lib/storage/src/",
    "lib/web/src/",
    "lib/cli-support/src/log/",
    "database/startup/src/serving",
    "database/cluster-pages/src/",
    "lab/check-pages/src/",
    "lab/lab-pages/src/",
    "database/proxy/src/",
    "lab/available-server/src/server/",
    "lab/ntp/src/",
    "lab/kdc/src/",
    "program/synod/src/commands/serve.rs",
    "program/dev/src/lib.rs",
];
const SPAWNS: &[&str] = &["spawn", "spawn_on", "spawn_blocking", "spawn_local", "spawn_scoped"];
/// These block on a full pipe, and panic on a full disk.
const PRINTS: &[&str] = &["print!", "println!", "eprint!", "eprintln!"];

/// A file, the number of its calls of [`SPAWNS`], and what follows from a panic.
const KNOWN: &[(&str, usize, &str)] = &[
    ("lab/ntp/src/network.rs", 2, "the server ends, or goes on without the name that was looked up"),
    ("lib/transport/src/greeting.rs", 1, "the peer is refused, and dials again"),
    ("lib/transport/src/shared.rs", 1, "the transport fails, and with it the member"),
    ("database/server/src/engine/handle/backups.rs", 1, "the request fails"),
    ("database/server/src/api/load.rs", 1, "the request fails"),
    ("database/server/src/engine/handle/sizes.rs", 1, "the requests fail until the next count"),
    ("database/server/src/api/range_pieces.rs", 1, "the client's stream is reset"),
    ("database/server/src/engine/auth/passwords.rs", 1, "the request fails"),
    ("database/server/src/engine/background.rs", 2, "the request fails"),
    ("database/server/src/engine/damaged_start.rs", 1, "the member tries to start again"),
    ("database/server/src/engine/early_port.rs", 1, "the start fails"),
    ("database/server/src/engine/handle/moving.rs", 1, "the watch stream ends, and its client resumes it"),
    ("database/server/src/engine/source/snapshot.rs", 1, "the copy fails, and is repeated"),
    ("database/server/src/engine/source/spool.rs", 1, "the spool fails, and the feed fetches its revisions"),
    ("database/server/src/engine/handle/auth.rs", 1, "the login fails"),
    (
        "database/server/src/engine/handle/description.rs",
        1,
        "the keys are counted again for the next request",
    ),
    ("database/server/src/engine/handle/diagnosis.rs", 1, "the progress of a scrub leaves out the log"),
    ("database/server/src/engine/handle/reads.rs", 1, "the request fails"),
    ("database/server/src/engine/handle/snapshots.rs", 1, "the request fails"),
    ("database/server/src/engine/handle/sums.rs", 1, "the member that asked gives up on the answer"),
    ("database/server/src/engine/inspect/recorder.rs", 1, "the recording ends"),
    ("database/server/src/engine/member.rs", 3, "the member fails, or is stopping already"),
    ("database/server/src/engine/state/mod.rs", 1, "its inputs are submitted when it is dropped"),
    ("database/server/src/engine/tasks/admission.rs", 1, "the next progress is saved"),
    ("database/server/src/engine/tasks/members.rs", 1, "the members are saved at their next change"),
    ("database/server/src/engine/tasks/recovery.rs", 2, "the next start repeats the recovery"),
    ("database/server/src/engine/tasks/survey.rs", 2, "the next round notes or forgets the peers"),
    ("database/server/src/engine/threads/read_ahead.rs", 1, "the other threads read the keys"),
    ("database/server/src/engine/watchdog.rs", 2, "the watchdog misses its answer, and stops the member"),
    ("database/server/src/http/dispatch.rs", 4, "the call fails"),
    ("database/server/src/http/gateway/call.rs", 1, "the call fails"),
    ("database/server/src/http/gateway/json.rs", 1, "the call fails"),
    (
        "database/server/src/http/io_threads.rs",
        3,
        "the connections are closed, and other threads get new ones",
    ),
    ("database/server/src/http/mod.rs", 3, "a connection is closed; without a listener the member fails"),
    ("database/server/src/released/conversions.rs", 2, "the stream of pieces ends"),
    ("database/server/src/serve.rs", 3, "the start or the member fails"),
    ("lib/storage/src/kv/fjall/jobs.rs", 1, "the engine fails, and the member at its next write"),
    ("lib/storage/src/kv/fjall/panics.rs", 1, "the sentence about the damage is not printed"),
    ("lib/storage/src/kv/fjall/examination.rs", 1, "the member reports damage until its next start"),
    (
        "lib/storage/src/wal/segment_pool.rs",
        1,
        "the watchdog reports it, and the log fails at its next segment",
    ),
    ("lib/web/src/threads.rs", 2, "the request fails, or the hunt or study ends and its page says so"),
    ("lib/web/src/run/store.rs", 1, "the request fails"),
    ("lib/web/src/serve.rs", 1, "the connection is closed"),
    ("lab/available-server/src/server/connections.rs", 1, "the connection is closed"),
    ("lab/available-server/src/server/member.rs", 2, "the process exits"),
    ("database/proxy/src/forwarding.rs", 1, "the connection is closed"),
    ("database/proxy/src/grpc_proxy.rs", 1, "the process exits"),
    ("database/cluster-pages/src/cluster/mod.rs", 1, "the request fails"),
    ("database/cluster-pages/src/listen.rs", 1, "the process exits"),
    ("database/cluster-pages/src/recording/mod.rs", 2, "the recording ends"),
    ("database/startup/src/serving.rs", 2, "the process exits"),
    (
        "database/startup/src/serving/expiry.rs",
        1,
        "the log has no more warnings of an expiry, and the metric stays",
    ),
    ("database/startup/src/serving/local.rs", 1, "the crashed member is started again"),
    ("lib/cli-support/src/log/queue.rs", 1, "one line is dropped"),
    ("lib/cli-support/src/log/rotating_file.rs", 1, "the next rotation tidies up"),
    ("database/startup/src/serving/shutdown.rs", 1, "the process exits"),
];

/// Finds tasks and threads whose death nobody has thought about.
pub fn unwatched(source: &Source) -> Vec<Finding> {
    let is_call = |at: &usize| {
        let after = source.code[*at..].trim_start_matches(|c: char| c.is_alphanumeric() || c == '_');
        after.starts_with(['(', ':', ')']) && !source.code[..*at].ends_with("fn ")
    };
    let calls: Vec<usize> = uses(source, SPAWNS).filter(is_call).collect();
    let known = KNOWN.iter().find(|(path, ..)| source.path == *path);
    if calls.len() <= known.map_or(0, |(_, count, _)| *count) {
        return Vec::new();
    }
    let advice = "a panic here ends only this task or thread: start it with the member's spawn_task, or \
                  count it in xtask/tests/tidy/spawns.rs with what follows from its panic";
    calls.into_iter().map(|at| source.finding(at, advice)).collect()
}

/// Finds output that bypasses the queues of the log.
pub fn prints(source: &Source) -> Vec<Finding> {
    let advice = "this can block or panic: use tracing, note! or synod_cli_support::log::print";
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
    assert_eq!(of_calls("lib/transport/src/dial.rs", 1), 1);
    assert_eq!(of_calls("lib/transport/src/shared.rs", 1), 0);
    assert_eq!(of_calls("lib/transport/src/shared.rs", 2), 2);
    assert_eq!(of_calls("test/torture/src/run.rs", 1), 0);
}

#[test]
fn a_print_is_found() {
    assert_eq!(prints(&Source::new("database/server/src/a.rs", "fn a() { eprintln!(); }")).len(), 1);
    assert_eq!(prints(&Source::new("database/server/tests/a.rs", "fn a() { eprintln!(); }")), []);
}
