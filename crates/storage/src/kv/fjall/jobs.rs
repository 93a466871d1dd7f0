//! The flusher and the compactor.
//!
//! Each has its own thread, so that no write waits for a compaction. Tests run them step by step in
//! the order that they want.
//!
//! A failed job is tried again, with increasing pauses. Meanwhile changes stay in memory, and
//! [`EngineTrouble`](super::EngineTrouble) reports the failure: a disk that was full for a moment
//! must not end the engine. When there are so many changes that the writer must wait, it waits for
//! half a minute. Then the engine fails with the reason.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use super::{
    KvError,
    engine_state::{EngineState, Job, ManualJob},
    errors::failure,
    generation::Generation,
    priority,
    tables::Tables,
};

/// The first pause after a failure; each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often the flusher checks whether a flush and a full compaction would free much space.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The action after a step.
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
    flushed_at: u64,
    /// The last pause after a failure.
    pause: Duration,
    /// The number of batches at the last check for dead data.
    checked_at: u64,
    /// Nothing has changed for [`CHECK_INTERVAL`]. Until then each flush checks for dead data.
    is_idle: bool,
}

impl BackgroundJob {
    /// Creates a job. Memtables are flushed when they have `flushed_at` bytes.
    fn new(job: Job, generation: &Arc<Generation>, flushed_at: u64) -> Self {
        let generation = Arc::clone(generation);
        Self { job, generation, flushed_at, pause: Duration::ZERO, checked_at: 0, is_idle: false }
    }

    /// Does the next piece of work, if there is any.
    fn step(&mut self, state: &EngineState) -> Next {
        match self.job {
            Job::Flush => self.flush(state),
            Job::Compact => self.compact(state),
        }
    }

    fn into_manual(mut self) -> ManualJob {
        self.is_idle = true;
        Box::new(move |state| match self.step(state) {
            Next::Retry(pause) => pause,
            Next::Continue | Next::Wait => Duration::ZERO,
        })
    }

    fn run(mut self, state: &EngineState) {
        priority::lower_priority();
        let generation = Arc::clone(&self.generation);
        while !generation.is_interrupted() {
            let seen = state.changes();
            match self.step(state) {
                Next::Continue => {}
                Next::Wait => {
                    let is_over = |changes| changes != seen || generation.is_interrupted();
                    self.is_idle = state.wait_for_changes(CHECK_INTERVAL, is_over);
                }
                Next::Retry(pause) => {
                    state.wait_for_changes(pause, |_| generation.is_interrupted());
                }
            }
        }
    }

    fn flush(&mut self, state: &EngineState) -> Next {
        if self.generation.has_compaction_backlog() {
            return Next::Wait;
        }
        let Some(frozen) = state.freeze(self.flushed_at) else { return self.flush_if_worthwhile(state) };
        let result = self.generation.flush(&frozen.memtable, frozen.tables.growth(&frozen.memtable), true);
        if result.is_ok() {
            state.install_flushed(frozen, Tables::of(&self.generation));
        }
        self.finish_step(state, &result)
    }

    /// Requests a flush of a small memtable, if its changes make a full compaction worthwhile.
    fn flush_if_worthwhile(&mut self, state: &EngineState) -> Next {
        let written = state.written();
        if !self.is_idle || written == self.checked_at {
            return Next::Wait;
        }
        self.checked_at = written;
        let snapshot = state.snapshot();
        if !self.generation.is_full_merge_worthwhile(snapshot.tables.growth(&snapshot.memtable)) {
            return Next::Wait;
        }
        state.request_flush();
        Next::Continue
    }

    fn compact(&mut self, state: &EngineState) -> Next {
        state.install_compacted(&self.generation);
        let before = self.generation.version();
        let requested = state.requested_full_compaction();
        let is_full = requested.is_some() || self.generation.is_full_merge_worthwhile(0);
        let result = if is_full { self.generation.compact_fully() } else { self.generation.compact() };
        state.install_compacted(&self.generation);
        let is_unchanged = self.generation.version() == before;
        if !is_unchanged {
            // The flusher may be waiting for this.
            state.notify();
        }
        if let Some(requested) = requested {
            // The caller gets the error, and decides whether to try again.
            if result.is_ok() {
                self.finish_step(state, &result);
            }
            state.finish_full_compaction(requested, result);
            return Next::Continue;
        }
        match self.finish_step(state, &result) {
            Next::Continue if is_unchanged => Next::Wait,
            next => next,
        }
    }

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

/// Runs both jobs of a generation until it is dropped. The current flush is finished, the current
/// compaction is interrupted.
pub struct BackgroundThreads {
    state: Arc<EngineState>,
    generation: Arc<Generation>,
    threads: Vec<JoinHandle<()>>,
}

impl BackgroundThreads {
    /// Starts a thread for each job; if `manual`, leaves them to the callers that wait for them.
    pub fn start(
        state: &Arc<EngineState>,
        generation: &Arc<Generation>,
        flushed_at: u64,
        manual: bool,
    ) -> Result<Self, KvError> {
        let background_job = |job| BackgroundJob::new(job, generation, flushed_at);
        let (state, generation) = (Arc::clone(state), Arc::clone(generation));
        let mut background = Self { state, generation, threads: Vec::new() };
        if manual {
            let jobs = [Job::Flush, Job::Compact].map(|job| background_job(job).into_manual());
            background.state.set_manual_jobs(Some(jobs));
            return Ok(background);
        }
        for (job, name, doing) in [(Job::Flush, "flush", "flushing"), (Job::Compact, "compact", "compacting")]
        {
            let (background_job, state) = (background_job(job), Arc::clone(&background.state));
            let run = move || {
                // Otherwise callers would wait forever for a thread that has ended.
                if let Err(panic) = catch_unwind(AssertUnwindSafe(|| background_job.run(&state))) {
                    let cause = panic.downcast_ref::<String>().map_or("a broken invariant", |text| text);
                    state.fail(failure(doing, cause));
                }
            };
            let thread = thread::Builder::new().name(format!("synod-{name}")).spawn(run);
            let not_started = |error| failure(format!("starting the thread for {doing}"), error);
            background.threads.push(thread.map_err(not_started)?);
        }
        Ok(background)
    }

    /// Stops both jobs.
    pub fn stop(&mut self) {
        if self.generation.is_interrupted() {
            return;
        }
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
