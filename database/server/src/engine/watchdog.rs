//! Detects parts of a member that are stalled, and acts on it.
//!
//! # Problem
//! A thread that is blocked, by a disk that hangs or by a deadlock, looks like an idle one. Its
//! member stays in the cluster, perhaps as the leader, and serves no client.
//!
//! # How it works
//! - Each part has a [`Progress`]: whether it has work, and a counter of its steps. The watchdog's
//!   thread checks them regularly. A part that has work is stalled if its counter has not changed
//!   since the last check. So the parts read no clock, and the watchdog takes none of their locks.
//! - A part that is stalled for longer than its timeout is reported in the log, by probes,
//!   `synod status` and metrics. The node is told too, so that it can hand over its leadership and
//!   send its clients away.
//! - A part can also report a *trouble*, such as a read-only disk, which counts as a stall at once.
//!   The report of either is a `Complaint`.
//! - The parts are in an order in which each may wait for those before it. So the first stalled
//!   part is the cause. A disk may recover. If the cause is not a disk, it is a bug, and the member
//!   stops after a while.
//! - A store whose damage is not repaired at once counts as stalled, because other members can
//!   answer what this one cannot.
//! - At most a second counts between two checks. So a machine that slept, or a process that was
//!   suspended, is not stalled.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use synod_storage::Progress;
use tokio::runtime::Handle;

use super::handle::MemberHandle;
use super::state::inputs::CoreInput;
use super::state::retries::Work;
use crate::health::{Complaint, DATA_PART};

const CHECK_EVERY: Duration = Duration::from_millis(500);
/// The timeout of a part that the other members depend on, in election timeouts.
const TIMEOUT_ELECTIONS: u32 = 2;
/// The shortest timeout: disks take some hundred milliseconds now and then.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// How much longer the timeout is for parts that no other part waits for yet, or that are slow at
/// times.
const LONG_TIMEOUT_FACTOR: u32 = 5;
/// After this time a part that waits for no disk will never recover.
const FATAL_AFTER: Duration = Duration::from_secs(60);
/// Applying gets this long, because a batch of the largest deletions takes a good part of it.
const FATAL_APPLY_AFTER: Duration = Duration::from_secs(600);
/// The threads that serve sockets are asked only once in this many checks, because that wakes them.
const IO_CHECK_EVERY: u32 = 3;
const LOG_PART: &str = "log";
const CORE_PART: &str = "core";

/// A part of the member that the watchdog checks.
struct Part {
    /// Its label in metrics.
    name: &'static str,
    /// The message while it is stalled.
    complaint: &'static str,
    timeout: Duration,
    /// After this time the member stops; `None` for parts that may recover.
    fatal_after: Option<Duration>,
    /// Reads the part's counter of steps, as [`Progress::steps`]; `None` while it has no work.
    steps: Box<dyn FnMut() -> Option<u64> + Send>,
    /// Returns what is wrong with the part even if it makes steps. That counts as a stall at once.
    trouble: Box<dyn FnMut() -> Option<String> + Send>,
    last_trouble: Option<String>,
    last_steps: Option<u64>,
    /// How long it has had work without making a step.
    stalled: Duration,
    /// How long it has been the first stalled part.
    stalled_first: Duration,
}

impl Part {
    fn new(
        name: &'static str,
        complaint: &'static str,
        timeout: Duration,
        steps: impl FnMut() -> Option<u64> + Send + 'static,
    ) -> Part {
        Part {
            name,
            complaint,
            timeout,
            fatal_after: None,
            steps: Box::new(steps),
            trouble: Box::new(|| None),
            last_trouble: None,
            last_steps: None,
            stalled: Duration::ZERO,
            stalled_first: Duration::ZERO,
        }
    }

    /// A part that never has work, so that only its trouble is reported.
    fn without_steps(name: &'static str, trouble: impl FnMut() -> Option<String> + Send + 'static) -> Part {
        Part::new(name, "", Duration::MAX, || None).with_trouble(trouble)
    }

    fn fatal_after(self, time: Duration) -> Part {
        Part { fatal_after: Some(time), ..self }
    }

    fn with_trouble(self, trouble: impl FnMut() -> Option<String> + Send + 'static) -> Part {
        Part { trouble: Box::new(trouble), ..self }
    }

    /// Counts the part as in trouble once it has been retrying an operation for a while. `retries`
    /// returns a description of that operation, and for how long it has failed.
    fn with_retries(self, mut retries: impl FnMut() -> Option<(String, Duration)> + Send + 'static) -> Part {
        self.with_trouble(move || {
            let (what, since) = retries().filter(|(_, since)| *since >= TIMEOUT_MIN)?;
            Some(format!("{what}, tried again for {} s", since.as_secs()))
        })
    }

    /// `elapsed` is the time since the last check.
    fn check(&mut self, elapsed: Duration) {
        let steps = (self.steps)();
        let is_stalled = steps.is_some() && steps == self.last_steps;
        self.stalled = if is_stalled { self.stalled + elapsed } else { Duration::ZERO };
        self.last_steps = steps;
        self.last_trouble = (self.trouble)();
    }

    fn complaint(&self) -> Option<Complaint> {
        let text = match &self.last_trouble {
            Some(trouble) => trouble.clone(),
            None if self.stalled >= self.timeout => {
                format!("{} for {} s", self.complaint, self.stalled.as_secs())
            }
            None => return None,
        };
        Some(Complaint { part: self.name, text })
    }
}

/// The parts of the member, in an order in which each may wait for those before it.
struct Parts(Vec<Part>);

impl Parts {
    fn check(&mut self, elapsed: Duration) -> Vec<Complaint> {
        let mut complaints = Vec::new();
        for part in &mut self.0 {
            part.check(elapsed);
            let complaint = part.complaint();
            let is_first = complaint.is_some() && complaints.is_empty();
            part.stalled_first = if is_first { part.stalled_first + elapsed } else { Duration::ZERO };
            complaints.extend(complaint);
        }
        complaints
    }

    /// Why the member must stop, if it must.
    fn failure(&self) -> Option<String> {
        let has_failed = |part: &&Part| part.fatal_after.is_some_and(|time| part.stalled_first >= time);
        let part = self.0.iter().find(has_failed)?;
        let time = part.stalled.as_secs();
        Some(format!(
            "{} for {time} s, and no disk is the cause; start it again, and report this",
            part.complaint
        ))
    }
}

pub struct Watchdog {
    handle: MemberHandle,
    parts: Parts,
    /// Whether the node was last told that the member is unfit to lead.
    is_unfit: bool,
    /// Whether the store's collector, which frees the space of dead values, failed at the last
    /// check.
    collector_fails: bool,
}

impl Watchdog {
    /// `storage` is the progress of preparing the log's next segment, and of the engine's commits.
    /// `runtime` serves the member's sockets.
    pub fn new(handle: MemberHandle, storage: [Arc<Progress>; 2], runtime: Handle) -> Watchdog {
        let [segments, store] = storage;
        let timeout = TIMEOUT_MIN.max(handle.config.election * TIMEOUT_ELECTIONS);
        let long = timeout * LONG_TIMEOUT_FACTOR;
        // Each closure below needs its own reference to the shared state.
        let [for_log, for_apply, for_core, for_data] = [(); 4].map(|()| Arc::clone(&handle.shared));
        let views = handle.shared.store.views.clone();
        let metrics = Arc::clone(&handle.shared.metrics);
        // The part "io" covers the member's own runtime, and the further threads for clients.
        let mut own_runtime = responses_of(runtime);
        let mut client_threads = responses_of_all(move || metrics.health.io_threads().clone());
        let responses = now_and_then(move || own_runtime().or(client_threads()));
        let space = Arc::clone(&handle.shared.store.space);

        let parts = Parts(vec![
            // An idle member would notice a read-only file system only at its next write.
            Part::without_steps("disk", move || space.read_only_complaint()),
            Part::new("segments", "the disk has not prepared the log's next segment", long, move || {
                segments.steps()
            }),
            Part::new(LOG_PART, "a write to the log has not completed", timeout, move || {
                for_log.disk.progress().steps()
            }),
            Part::new("store", "the store has not flushed its changes to disk", long, move || store.steps())
                .with_retries(move || {
                    let trouble = views.trouble()?;
                    // A merge fails at a damaged table until that is repaired.
                    if views.damage().is_some() {
                        return None;
                    }
                    Some((format!("the store fails at {}: {}", trouble.doing, trouble.cause), trouble.since))
                }),
            Part::new("apply", "committed entries have not been applied", long, move || {
                for_apply.apply.progress().steps()
            })
            .fatal_after(FATAL_APPLY_AFTER),
            Part::new(CORE_PART, "consensus has stood still", timeout, move || {
                for_core.core.progress().steps()
            })
            .fatal_after(FATAL_AFTER),
            Part::new("io", "a thread that serves sockets has not answered", long, responses)
                .fatal_after(FATAL_AFTER),
            // This part is the last, since it is never the cause of another's stall.
            Part::without_steps(DATA_PART, move || for_data.damage.complaint()),
        ]);
        Watchdog { handle, parts, is_unfit: false, collector_fails: false }
    }

    /// Runs until the sender is dropped.
    pub fn run(mut self, ended: &Receiver<()>) {
        let mut last = Instant::now();
        while ended.recv_timeout(CHECK_EVERY) == Err(RecvTimeoutError::Timeout) {
            let now = Instant::now();
            self.check((now - last).min(2 * CHECK_EVERY));
            last = now;
        }
    }

    pub(super) fn check(&mut self, elapsed: Duration) {
        let shared = Arc::clone(&self.handle.shared);
        let metrics = &shared.metrics;
        // A merge may have found damage that the replica does not know of yet.
        shared.review_damage();
        let complaints = self.parts.check(elapsed);
        for part in &self.parts.0 {
            // A part in trouble may make steps, but counts as stalled.
            let seconds = part.complaint().map_or(0, |_| part.stalled.as_secs().max(1));
            metrics.stalled_seconds.get_or_create(&[("part", part.name)]).set(seconds as i64);
        }

        let before = metrics.health.complaints();
        metrics.health.report(complaints.clone());
        if let Some(reason) = self.parts.failure() {
            shared.fail(reason);
        }
        // Two parts are left out. The node measures its log itself, and a stalled core would get
        // the news only when it has recovered.
        let is_unfit = complaints.iter().any(|complaint| ![LOG_PART, CORE_PART].contains(&complaint.part));
        if self.is_unfit != is_unfit {
            self.is_unfit = is_unfit;
            shared.core.enqueue([CoreInput::Unfit(is_unfit)]);
        }

        // This comes last: a program that embeds the member may write its log to the stalled disk.
        log_changes(&before, &complaints);
        self.check_collector();
        self.check_lag(elapsed);
    }

    /// Compares the end of this member's log with the one that the leader has last reported.
    fn check_lag(&self, elapsed: Duration) {
        let shared = &self.handle.shared;
        let raft = shared.raft_status();
        let last_of = |leader| {
            let standings = shared.recovery.standings();
            let standing = standings.get(&leader)?.standing.as_ref()?;
            Some(standing.last)
        };
        let of_leader = raft.leader.and_then(last_of);
        shared.lag().observe(elapsed, raft.last.index, of_leader);
    }

    /// No request waits for the collector, so its failure is no stall.
    fn check_collector(&mut self) {
        let trouble = self.handle.shared.store.views.collector_trouble();
        self.handle.shared.metrics.store_collector_failing.set(i64::from(trouble.is_some()));
        let result = match &trouble {
            Some(trouble) => Err(format!("{}: {}", trouble.doing, trouble.cause)),
            None => Ok(()),
        };
        self.handle.shared.retries.note(Work::Collection, &result, Instant::now());

        let failed_before = self.collector_fails;
        self.collector_fails = trouble.is_some();
        match (failed_before, trouble) {
            (false, Some(trouble)) => tracing::warn!(
                "the store cannot move or remove values, and keeps trying: {}: {}",
                trouble.doing,
                trouble.cause
            ),
            (true, None) => tracing::info!("the store moves and removes values again"),
            _ => {}
        }
    }
}

/// Logs which parts have stalled or recovered.
fn log_changes(before: &[Complaint], now: &[Complaint]) {
    let is_new = |complaint: &&Complaint| before.iter().all(|other| other.part != complaint.part);
    for complaint in now.iter().filter(is_new) {
        tracing::error!(part = complaint.part, "{complaint}");
    }
    for complaint in before.iter().filter(|complaint| now.iter().all(|other| other.part != complaint.part)) {
        tracing::warn!(part = complaint.part, "recovered; before, {complaint}");
    }
}

/// Asks only at every [`IO_CHECK_EVERY`]th check, and repeats the answer in between.
fn now_and_then(mut steps: impl FnMut() -> Option<u64> + Send) -> impl FnMut() -> Option<u64> + Send {
    let mut checks = (0..IO_CHECK_EVERY).cycle();
    let mut last = None;
    move || {
        if checks.next() == Some(0) {
            last = steps();
        }
        last
    }
}

/// The steps of a runtime, for a [`Part`]. A call spawns a task, unless the last one has yet to
/// run. In that case the runtime has work, and the result is the number of tasks that have run.
fn responses_of(runtime: Handle) -> impl FnMut() -> Option<u64> + Send {
    let responses = Arc::new(AtomicU64::new(0));
    let mut spawned = 0;
    move || {
        let seen = responses.load(Ordering::Relaxed);
        if seen < spawned {
            return Some(seen);
        }
        spawned += 1;
        let response = spawned;
        let responses = Arc::clone(&responses);
        runtime.spawn(async move { responses.store(response, Ordering::Relaxed) });
        None
    }
}

/// As [`responses_of`], for runtimes that may end, and then drop their tasks. It counts the rounds
/// in which all have run their task or dropped it.
fn responses_of_all(runtimes: impl Fn() -> Vec<Handle> + Send) -> impl FnMut() -> Option<u64> + Send {
    // Each task holds a reference until it has run or is dropped.
    let pending = Arc::new(());
    let mut rounds = 0;
    move || {
        if Arc::strong_count(&pending) > 1 {
            return Some(rounds);
        }
        rounds += 1;
        for runtime in runtimes() {
            let pending = Arc::clone(&pending);
            runtime.spawn(async move { drop(pending) });
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// A part whose steps the test sets.
    fn part(name: &'static str) -> (Part, Arc<Mutex<Option<u64>>>) {
        let steps = Arc::new(Mutex::new(None));
        let seen = Arc::clone(&steps);
        let part = Part::new(name, "nothing has been done", 2 * SECOND, move || *seen.lock().unwrap());
        (part, steps)
    }

    #[test]
    fn one_blocked_thread_among_several_is_noticed_and_one_that_has_ended_is_not() {
        let [running, blocked] =
            [(); 2].map(|()| tokio::runtime::Builder::new_current_thread().build().unwrap());
        let handles = vec![running.handle().clone(), blocked.handle().clone()];
        let mut steps = responses_of_all(move || handles.clone());
        assert_eq!(steps(), None);
        running.block_on(tokio::task::yield_now());
        assert_eq!([steps(), steps()], [Some(1); 2]);
        drop((running, blocked));
        assert_eq!([steps(), steps()], [None; 2]);
    }

    #[test]
    fn a_stalled_part_is_reported_until_it_makes_a_step() {
        let (part, set_steps) = part("log");
        let mut parts = Parts(vec![part]);
        let mut check = |steps, elapsed| {
            *set_steps.lock().unwrap() = steps;
            parts.check(elapsed).first().map(|complaint| complaint.text.clone())
        };
        for _ in 0..9 {
            assert_eq!(check(None, SECOND), None, "without work nothing need happen");
        }
        for steps in 0..9 {
            assert_eq!(check(Some(steps), SECOND), None, "it makes steps");
        }
        assert_eq!(check(Some(8), SECOND), None, "it has a little time");
        assert_eq!(check(Some(8), SECOND).as_deref(), Some("nothing has been done for 2 s"));
        assert_eq!(check(Some(8), SECOND).as_deref(), Some("nothing has been done for 3 s"));
        assert_eq!(check(Some(9), SECOND), None);
    }

    #[test]
    fn an_operation_that_keeps_failing_is_named() {
        let (part, _) = part("store");
        let since = Arc::new(Mutex::new(SECOND / 2));
        let retried = Arc::clone(&since);
        let retries = move || Some(("no space left".to_owned(), *retried.lock().unwrap()));
        let mut parts = Parts(vec![part.with_retries(retries)]);
        assert_eq!(parts.check(SECOND), [], "it may pass in a moment");
        *since.lock().unwrap() = 7 * SECOND;
        assert_eq!(parts.check(SECOND)[0].text, "no space left, tried again for 7 s");
    }

    #[test]
    fn only_a_cause_that_no_disk_can_be_ends_the_member() {
        let (disk, disk_steps) = part("log");
        let (core, core_steps) = part("core");
        let mut parts = Parts(vec![disk, core.fatal_after(9 * SECOND)]);
        *disk_steps.lock().unwrap() = Some(1);
        *core_steps.lock().unwrap() = Some(1);
        let mut named = Vec::new();
        for _ in 0..100 {
            named = parts.check(SECOND).iter().map(|complaint| complaint.part).collect();
        }
        assert_eq!(named, ["log", "core"]);
        assert_eq!(parts.failure(), None, "the core may wait for the disk");
        for steps in 2..10 {
            assert_eq!(parts.failure(), None, "the disk has only now come back");
            *disk_steps.lock().unwrap() = Some(steps);
            parts.check(SECOND);
        }
        parts.check(SECOND);
        let reason = parts.failure().expect("the disk has recovered, and the core has not");
        assert!(reason.starts_with("nothing has been done for 108 s, and no disk is the cause"), "{reason}");
    }

    #[test]
    fn a_blocked_runtime_is_stalled() {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
        let mut steps = responses_of(runtime.handle().clone());
        let (held, holds) = std::sync::mpsc::channel();
        let (let_go, wait) = std::sync::mpsc::channel::<()>();
        runtime.spawn(async move {
            held.send(()).unwrap();
            let _ = wait.recv();
        });
        holds.recv().unwrap();
        assert_eq!(steps(), None, "a task was spawned");
        assert_eq!([steps(), steps()], [Some(0), Some(0)], "and does not run");
        drop(let_go);
        wait_until(|| steps().is_none());
    }

    fn wait_until(mut condition: impl FnMut() -> bool) {
        let began = Instant::now();
        while !condition() {
            assert!(began.elapsed() < 10 * SECOND, "it never came");
            std::thread::yield_now();
        }
    }
}
