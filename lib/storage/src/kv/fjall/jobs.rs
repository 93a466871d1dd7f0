//! The flusher and the compactor.
//!
//! Each has its own thread, so that no write waits for a compaction. Tests run them step by step in
//! the order that they want. The flusher also runs the collector of dead values (`collector.rs`),
//! one step after each flush and whenever there is nothing to flush.
//!
//! The collector's steps form *rounds*, each of which looks for dead values and frees their space.
//! A round begins when it is due, or on a *request*. A defragmentation makes such numbered requests
//! to free all dead space, and waits for their results. The flusher serves one with a thorough
//! round, and the compactor with a merge of all tables.
//!
//! A failed job is tried again, with increasing pauses. Meanwhile changes stay in memory, and
//! [`EngineTrouble`](super::EngineTrouble) reports the failure: a disk that was full for a moment
//! must not end the engine. When there are so many changes that the writer must wait, it waits for
//! half a minute. Then the engine fails with the reason.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use super::{
    KvError,
    collector::{Collector, REMOVED_FILES_MAX},
    engine_state::{EngineState, Job, ManualJob},
    errors::failure,
    generation::{Generation, Totals},
    priority, separation,
    tables::Tables,
};

/// The first pause after a failure; each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often the flusher checks whether a flush and a full compaction would free much space.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often a job without work checks whether retired tables have lost their last reader.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);

/// What a job does after a step.
enum Next {
    /// Run another step.
    Continue,
    /// Wait for a change.
    Wait,
    /// Wait, then try the failed step again.
    Retry(Duration),
}

/// The flusher or the compactor of a generation.
struct BackgroundJob {
    job: Job,
    generation: Arc<Generation>,
    /// The size at which a memtable is flushed.
    full_memtable_bytes: u64,
    /// The last pause after a failure.
    pause: Duration,
    /// The number of batches at the last check for dead data.
    batches_at_check: u64,
    /// Whether the job's last wait has lasted for [`CHECK_INTERVAL`] without a change. Only then is
    /// a small memtable checked for dead data: in a busy engine, the flushes find it.
    is_idle: bool,
    collector: Collector,
    /// The number of the defragmentation's request that the collector's round serves, if any.
    served_request: Option<u64>,
    /// When the collector's last round failed; `None` if it has succeeded.
    round_failed_at: Option<Instant>,
    /// The pause between a failed round and the next. An engine without threads has none.
    round_pause: Duration,
}

impl BackgroundJob {
    fn new(job: Job, generation: &Arc<Generation>, full_memtable_bytes: u64) -> Self {
        Self {
            job,
            generation: Arc::clone(generation),
            full_memtable_bytes,
            pause: Duration::ZERO,
            batches_at_check: 0,
            is_idle: false,
            collector: Collector::new(full_memtable_bytes),
            served_request: None,
            round_failed_at: None,
            round_pause: Duration::ZERO,
        }
    }

    /// Does the next piece of work, if there is any.
    fn step(&mut self, state: &EngineState) -> Next {
        state.release_retired();
        match self.job {
            Job::Flush => self.flush(state),
            Job::Compact => self.compact(state),
        }
    }

    /// The job as a function that makes one step, for an engine without threads.
    fn into_manual(mut self) -> ManualJob {
        self.is_idle = true;
        Box::new(move |state| match self.step(state) {
            Next::Retry(pause) => pause,
            Next::Continue | Next::Wait => Duration::ZERO,
        })
    }

    fn run(mut self, state: &EngineState) {
        priority::lower_priority();
        self.round_pause = CHECK_INTERVAL;
        let generation = Arc::clone(&self.generation);
        while !generation.is_interrupted() {
            let seen = state.changes();
            match self.step(state) {
                Next::Continue => {}
                Next::Wait => self.wait_for_work(state, seen),
                Next::Retry(pause) => {
                    state.wait_for_changes(pause, |_| generation.is_interrupted());
                }
            }
        }
    }

    /// Waits until the status has more changes than those `seen`, or until a check is due.
    fn wait_for_work(&mut self, state: &EngineState, seen: u64) {
        let is_over = |changes| changes != seen || self.generation.is_interrupted();
        let began = Instant::now();
        // Tables that a flush or a merge has replaced are *retired* until their last reader is
        // gone. Nothing announces that, so the job polls while `release_retired` leaves some.
        while state.release_retired() && began.elapsed() < CHECK_INTERVAL {
            let has_timed_out = state.wait_for_changes(RELEASE_INTERVAL, is_over);
            if !has_timed_out {
                break;
            }
        }

        let left = CHECK_INTERVAL.saturating_sub(began.elapsed());
        self.is_idle = state.wait_for_changes(left, is_over);
    }

    /// A step of the flusher. It also removes the preserved generations that are no longer needed
    /// (`originals.rs`), and runs the collector.
    fn flush(&mut self, state: &EngineState) -> Next {
        if let Ok(durable) = state.durable() {
            // After a failure, the next step tries again.
            let _ = state.originals().remove_released(&state.tables(), durable);
        }
        if self.generation.has_compaction_backlog() {
            return Next::Wait;
        }
        let Some(frozen) = state.freeze(self.full_memtable_bytes) else {
            // No memtable is due for a flush.
            let has_collected = self.collect(state);
            return if has_collected { Next::Continue } else { self.flush_if_worthwhile(state) };
        };

        let result =
            separation::flush(&frozen.tables, &frozen.memtable, self.collector.victims(), Totals::Write);
        if result.is_ok() {
            state.install_flushed(frozen, Tables::of(&self.generation));
        }
        let next = self.finish_step(state, &result);
        if result.is_ok() {
            self.collect(state);
        }
        next
    }

    /// Runs a step of the collector, if it has work. Returns whether it had.
    fn collect(&mut self, state: &EngineState) -> bool {
        self.begin_round_if_due(state);
        if self.collector.is_idle() {
            // A review may make a round due, if the last one is long ago.
            self.collector.review(state, Instant::now());
            // Snapshots may have kept some files beyond the round that freed them. A failure to
            // remove them is left for the next round to report.
            let removed = self.generation.values().remove_obsolete(REMOVED_FILES_MAX);
            return removed.is_ok_and(|files| files > 0);
        }

        let result = self.collector.step(state);
        if self.collector.is_idle() {
            self.finish_round(state, result);
        }
        true
    }

    fn begin_round_if_due(&mut self, state: &EngineState) {
        let requested = state.requested(Job::Flush);
        let is_new_request = requested != self.served_request;
        let may_begin = self.collector.is_idle()
            && self.round_failed_at.is_none_or(|at| at.elapsed() >= self.round_pause);
        // A failed round is always repeated, because it may have cleared the state that made it
        // due.
        let is_due = || self.round_failed_at.is_some() || self.collector.is_due(&state.tables(), 0);
        // A new request begins a thorough round at once, in place of any other.
        if is_new_request || (may_begin && is_due()) {
            self.served_request = requested;
            let is_thorough = requested.is_some();
            self.collector.begin(state.tables(), is_thorough);
        }
    }

    /// Reports the result of the collector's round.
    fn finish_round(&mut self, state: &EngineState, result: Result<(), KvError>) {
        self.round_failed_at = result.is_err().then(Instant::now);
        // The error of a requested round goes only to its caller, who decides whether to try again.
        if self.served_request.is_none() || result.is_ok() {
            state.record_round(&result);
        }
        if let Some(requested) = self.served_request.take() {
            state.finish_request(Job::Flush, requested, result);
        }
    }

    /// Requests a flush of a small memtable, if its changes make it worthwhile to free dead space.
    fn flush_if_worthwhile(&mut self, state: &EngineState) -> Next {
        let written = state.written();
        if !self.is_idle || written == self.batches_at_check {
            return Next::Wait;
        }
        self.batches_at_check = written;

        let snapshot = state.snapshot();
        let effect = snapshot.tables.effect(&snapshot.memtable.writes());
        // `growth` is the change of the live bytes that a flush would make, and `released` the
        // bytes of large values that it would make dead. The memtable's large values will not be in
        // the tables, so the growth may be too high.
        let is_worthwhile = self.generation.is_full_merge_worthwhile(effect.growth)
            || self.collector.is_due(&snapshot.tables, effect.released);
        if !is_worthwhile {
            return Next::Wait;
        }
        state.request_flush();
        Next::Continue
    }

    /// A step of the compactor: one merge, which is of all tables if that is requested or
    /// worthwhile.
    ///
    /// `install_compacted` shows merged tables to readers, and is called twice. The call after the
    /// merge does nothing if the new tables include a flush that is not installed yet, and the
    /// flusher may then install tables from before the merge. The call at the beginning of the next
    /// step makes up for that.
    fn compact(&mut self, state: &EngineState) -> Next {
        state.install_compacted(&self.generation);
        let before = self.generation.version();
        let requested = state.requested(Job::Compact);
        let is_full = requested.is_some() || self.generation.is_full_merge_worthwhile(0);
        let result = if is_full { self.generation.compact_fully() } else { self.generation.compact() };
        state.install_compacted(&self.generation);

        let is_unchanged = self.generation.version() == before;
        if !is_unchanged {
            // The flusher may be waiting for the backlog of merges to shrink.
            state.notify();
        }
        if let Some(requested) = requested {
            // The caller gets the error, and decides whether to try again.
            if result.is_ok() {
                self.finish_step(state, &result);
            }
            state.finish_request(Job::Compact, requested, result);
            return Next::Continue;
        }
        match self.finish_step(state, &result) {
            Next::Continue if is_unchanged => Next::Wait,
            next => next,
        }
    }

    /// Reports the result of a step, and doubles the pause after a failure.
    fn finish_step(&mut self, state: &EngineState, result: &Result<(), KvError>) -> Next {
        state.record_result(self.job, result);
        if result.is_ok() {
            self.pause = Duration::ZERO;
            return Next::Continue;
        }
        self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        Next::Retry(self.pause)
    }
}

/// Who runs the jobs of an engine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scheduling {
    /// Each job has a thread.
    Threads,
    /// The engine has no threads, and a caller that waits for a job runs it.
    Manual,
}

/// Runs both jobs of a generation until it is dropped. The current flush is finished, the current
/// compaction is interrupted.
pub struct BackgroundThreads {
    state: Arc<EngineState>,
    generation: Arc<Generation>,
    threads: Vec<JoinHandle<()>>,
    is_stopped: bool,
}

impl BackgroundThreads {
    /// Starts a thread for each job, or leaves the jobs to the callers that wait for them.
    /// Memtables are flushed when they have `flushed_at` bytes.
    pub fn start(
        state: &Arc<EngineState>,
        generation: &Arc<Generation>,
        flushed_at: u64,
        scheduling: Scheduling,
    ) -> Result<Self, KvError> {
        generation.resume();
        let background_job = |job| BackgroundJob::new(job, generation, flushed_at);
        let state = Arc::clone(state);
        let generation = Arc::clone(generation);
        let mut background = Self { state, generation, threads: Vec::new(), is_stopped: false };

        if scheduling == Scheduling::Manual {
            let jobs = [Job::Flush, Job::Compact].map(|job| background_job(job).into_manual());
            background.state.set_manual_jobs(Some(jobs));
            return Ok(background);
        }

        background.start_thread(background_job(Job::Flush), "flush", "flushing")?;
        background.start_thread(background_job(Job::Compact), "compact", "compacting")?;
        Ok(background)
    }

    /// Starts the thread of a job. `doing` names its work in errors.
    fn start_thread(&mut self, job: BackgroundJob, name: &str, doing: &'static str) -> Result<(), KvError> {
        let state = Arc::clone(&self.state);
        let run = move || {
            // Otherwise callers would wait forever for a thread that has ended.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| job.run(&state))) {
                let cause = panic.downcast_ref::<String>().map_or("a broken invariant", |text| text);
                state.fail(failure(doing, cause));
            }
        };
        let thread = thread::Builder::new().name(format!("synod-{name}")).spawn(run);
        let not_started = |error| failure(format!("starting the thread for {doing}"), error);
        self.threads.push(thread.map_err(not_started)?);
        Ok(())
    }

    /// Adds a thread that ends when the generation is interrupted.
    pub fn add(&mut self, thread: JoinHandle<()>) {
        self.threads.retain(|thread| !thread.is_finished());
        self.threads.push(thread);
    }

    /// Stops both jobs.
    pub fn stop(&mut self) {
        if self.is_stopped {
            return;
        }
        self.is_stopped = true;

        self.generation.interrupt();
        self.state.set_manual_jobs(None);
        self.state.notify();
        for thread in self.threads.drain(..) {
            // Panics were caught in the thread.
            let _ = thread.join();
        }
    }
}

impl Drop for BackgroundThreads {
    fn drop(&mut self) {
        self.stop();
    }
}
