//! The state that the writer, the readers, the flusher and the compactor share.
//!
//! There are two main locks. `visible` protects what readers see. It is held only briefly, never
//! while a file is read or written. `status` protects the progress of flushes and compactions,
//! requests for more, and failures. To hold both, lock `status` first.
//!
//! Progress is counted in *batches* since the opening: so many were written, are frozen for a
//! flush, or are durable. A *trouble* is a failure of a job that is being retried, and a *failure*
//! ends the engine. The *collector* frees the space of dead values, on the flusher's thread
//! (`collector.rs`).

use std::{
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use super::{
    Batch, KvError, Space,
    generation::Generation,
    memtable::Memtable,
    originals::Originals,
    retired::Retired,
    slow_reads::SlowReads,
    snapshot::{FjallSnapshot, Lookup},
    tables::Tables,
};

/// A writer waits this long for a flush that keeps failing. Then the engine fails.
const FAILING_TIME_MAX: Duration = Duration::from_secs(30);
/// While waiting, failures are checked at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An operation that fails and is retried, or the failure that has ended the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EngineTrouble {
    /// The operation, with the path.
    pub doing: String,
    /// The last error.
    pub cause: String,
    /// How long it has been failing.
    pub since: Duration,
}

/// A background job.
#[derive(Clone, Copy, Debug)]
pub enum Job {
    /// Writes a full memtable as a table.
    Flush,
    /// Merges tables.
    Compact,
}

/// Runs a step of a job in an engine without threads. Returns the pause that a thread would make.
pub type ManualJob = Box<dyn FnMut(&EngineState) -> Duration + Send>;

/// The shared state of an engine.
pub struct EngineState {
    visible: RwLock<Visible>,
    retired: Retired,
    originals: Originals,
    slow_reads: Mutex<SlowReads>,
    status: Mutex<Status>,
    /// Notified whenever `status` changes.
    changed: Condvar,
    /// Whether the memtable had half the size at which the writer waits, or more, at the last
    /// write.
    is_backlogged: AtomicBool,
    /// The flusher and the compactor of an engine without threads: a caller runs them while it
    /// waits.
    manual_jobs: Mutex<Option<[ManualJob; 2]>>,
}

struct Visible {
    snapshot: FjallSnapshot,
    /// The number of batches that were written since the engine was opened.
    written: u64,
    /// How many of them are being flushed or are in the tables, and so have left the memtable.
    frozen: u64,
}

#[derive(Default)]
struct Status {
    /// The number of changes of this status, so that none is missed between looking for work and
    /// waiting for it.
    changes: u64,
    /// The number of batches that must become durable, even if the memtable is small.
    flush_requested: u64,
    /// The number of batches that survive a crash.
    durable: u64,
    /// The requests to each job to free all dead space, indexed by [`Job`]. For the flusher that
    /// means a thorough round of the collector, and for the compactor a merge of all tables.
    requests: [Requests; 2],
    /// The failure that each job is retrying, indexed by [`Job`].
    troubles: [Option<Trouble>; 2],
    /// The failure that the collector is retrying. It is kept apart, because no writer waits for
    /// the collector.
    collector_trouble: Option<Trouble>,
    /// What has ended the engine. It is never cleared.
    failure: Option<KvError>,
    /// Whether waiting for an operation ends at its first failure.
    is_closing: bool,
    /// The number of damaged tables that were corrected or replaced.
    mended_tables: u64,
}

/// Counts the requests that a defragmentation makes to one job.
#[derive(Default)]
struct Requests {
    made: u64,
    /// At most `made`.
    finished: u64,
    /// The failure of the last one.
    error: Option<KvError>,
}

struct Trouble {
    error: KvError,
    began: Instant,
}

impl EngineState {
    pub fn new(snapshot: FjallSnapshot) -> Self {
        Self {
            visible: RwLock::new(Visible { snapshot, written: 0, frozen: 0 }),
            retired: Retired::default(),
            originals: Originals::default(),
            slow_reads: Mutex::default(),
            status: Mutex::default(),
            changed: Condvar::new(),
            is_backlogged: AtomicBool::new(false),
            manual_jobs: Mutex::default(),
        }
    }

    fn visible(&self) -> RwLockReadGuard<'_, Visible> {
        self.visible.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn visible_mut(&self) -> RwLockWriteGuard<'_, Visible> {
        self.visible.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn status(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the status and wakes all waiting threads.
    fn change<T>(&self, change: impl FnOnce(&mut Status) -> T) -> T {
        let mut status = self.status();
        status.changes += 1;
        let changed = change(&mut status);
        self.changed.notify_all();
        changed
    }

    pub fn snapshot(&self) -> FjallSnapshot {
        self.visible().snapshot.clone()
    }

    /// Looks for a key in the memtables. If they lack it, the caller gets the tables to look into,
    /// so that the lock is released before a file is read.
    pub fn look_up(&self, space: Space, key: &[u8]) -> Lookup<Arc<Tables>> {
        let visible = self.visible();
        match visible.snapshot.look_up(space, key) {
            Lookup::InMemtable(changed) => Lookup::InMemtable(changed),
            Lookup::AskTables(tables) => Lookup::AskTables(Arc::clone(tables)),
        }
    }

    pub fn originals(&self) -> &Originals {
        &self.originals
    }

    pub fn slow_reads(&self) -> MutexGuard<'_, SlowReads> {
        self.slow_reads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes the visible state to `read`. The lock is held meanwhile.
    pub fn with_snapshot<T>(&self, read: impl FnOnce(&FjallSnapshot) -> T) -> T {
        read(&self.visible().snapshot)
    }

    /// Adds a batch to the memtable. Wakes the flusher once the memtable has `flushed_at` bytes.
    /// Waits while the memtable has `memtable_max` bytes or more, because flushes are slow or fail.
    /// Both sizes grow with [`Tables::memtable_factor`].
    pub fn write(&self, batch: Batch, flushed_at: u64, memtable_max: u64) -> Result<(), KvError> {
        let mut visible = self.visible_mut();
        visible.snapshot.memtable.apply(batch);
        visible.written += 1;
        let bytes = visible.snapshot.memtable.bytes();
        // The bytes by which the memtable of a large store may exceed the usual size.
        let extra_bytes = flushed_at * (visible.snapshot.tables.memtable_factor() - 1);
        let is_due = bytes >= flushed_at + extra_bytes && visible.snapshot.flushing.is_none();
        // The calls below lock `status`, and no thread may do that while it holds `visible`.
        drop(visible);

        // A backlog begins at half of this limit. The limit grows by twice the extra bytes, so that
        // its half stays as far above the size for a flush as in a small store.
        let memtable_max = memtable_max + 2 * extra_bytes;
        self.is_backlogged.store(bytes >= memtable_max / 2, Ordering::Relaxed);
        if is_due {
            self.notify();
        }
        if bytes < memtable_max {
            return self.status().failure.clone().map_or(Ok(()), Err);
        }
        self.wait_or_fail(|visible, _| visible.snapshot.memtable.bytes() < memtable_max)
    }

    /// Whether the last write found the flusher far behind.
    pub fn is_backlogged(&self) -> bool {
        self.is_backlogged.load(Ordering::Relaxed)
    }

    /// Requests a flush of everything written so far. Returns the number that
    /// [`EngineState::durable`] then reaches.
    pub fn request_flush(&self) -> u64 {
        let written = self.visible().written;
        self.change(|status| status.flush_requested = status.flush_requested.max(written));
        written
    }

    /// The number of batches that survive a crash.
    pub fn durable(&self) -> Result<u64, KvError> {
        let status = self.status();
        status.failure.clone().map_or(Ok(status.durable), Err)
    }

    /// Flushes everything written so far, and waits for it.
    pub fn persist(&self) -> Result<(), KvError> {
        let number = self.request_flush();
        self.wait_or_fail(|_, status| status.durable >= number)
    }

    /// Collects all dead values and merges all tables, with everything written so far, and waits
    /// for it.
    pub fn defragment(&self) -> Result<(), KvError> {
        let number = self.request_flush();
        self.wait(|_, status| status.durable >= number)?;
        // The merge may free space even if there was too little to move values.
        let collected = self.request(Job::Flush);
        self.request(Job::Compact).and(collected)
    }

    /// Makes a job free all dead space, and waits for the result.
    fn request(&self, job: Job) -> Result<(), KvError> {
        let number = self.change(|status| {
            status.requests[job as usize].made += 1;
            status.requests[job as usize].made
        });
        self.wait(|_, status| status.requests[job as usize].finished >= number)?;
        self.status().requests[job as usize].error.clone().map_or(Ok(()), Err)
    }

    /// Makes each wait for an operation end at its first failure.
    pub fn begin_close(&self) {
        self.change(|status| status.is_closing = true);
    }

    /// Waits for a condition that the writer needs: if it is not reached, the engine fails.
    fn wait_or_fail(&self, is_reached: impl Fn(&Visible, &Status) -> bool) -> Result<(), KvError> {
        self.wait(is_reached).inspect_err(|error| self.fail(error.clone()))
    }

    /// Waits for a condition. Fails if the engine has failed, or if an operation keeps failing.
    fn wait(&self, is_reached: impl Fn(&Visible, &Status) -> bool) -> Result<(), KvError> {
        let mut failing_time = Duration::ZERO;
        loop {
            let status = self.status();
            if let Some(failure) = &status.failure {
                return Err(failure.clone());
            }
            if is_reached(&self.visible(), &status) {
                return Ok(());
            }

            let trouble = status.troubles.iter().flatten().next().map(|trouble| trouble.error.clone());
            let Some(trouble) = trouble else {
                failing_time = Duration::ZERO;
                self.wait_briefly(status);
                continue;
            };
            if status.is_closing {
                return Err(trouble);
            }
            if failing_time < FAILING_TIME_MAX {
                failing_time += self.wait_briefly(status);
                continue;
            }
            return Err(given_up(trouble));
        }
    }

    /// Waits for a change, or runs the jobs of an engine without threads. Returns how long that
    /// took, or the pauses that the jobs would have made.
    fn wait_briefly(&self, status: MutexGuard<'_, Status>) -> Duration {
        let began = Instant::now();
        if let Ok(mut manual_jobs) = self.manual_jobs.try_lock()
            && let Some(jobs) = &mut *manual_jobs
        {
            drop(status);
            return jobs.iter_mut().map(|job| job(self)).sum();
        }
        drop(self.changed.wait_timeout(status, CHECK_INTERVAL));
        began.elapsed()
    }
}

/// The error when an operation has failed for too long.
fn given_up(trouble: KvError) -> KvError {
    let advice = format!(
        "it has failed for {} s, and changes cannot wait in memory any longer; mend this, and start the member again",
        FAILING_TIME_MAX.as_secs()
    );
    match trouble {
        KvError::Failed { doing, cause } => KvError::Failed { doing, cause: format!("{cause}; {advice}") },
        KvError::Damaged { what, cause } => KvError::Damaged { what, cause: format!("{cause}; {advice}") },
    }
}

/// The flusher's methods.
impl EngineState {
    /// Makes the memtable immutable and returns it, if it should be flushed: it has `flushed_at`
    /// bytes, or a flush was requested. After a failed flush, the same memtable is returned again.
    pub fn freeze(&self, flushed_at: u64) -> Option<Frozen> {
        let wanted = self.status().flush_requested;
        let is_due = |visible: &Visible| {
            let is_full = visible.snapshot.memtable.bytes()
                >= flushed_at.saturating_mul(visible.snapshot.tables.memtable_factor());
            is_full || wanted > visible.frozen || visible.snapshot.flushing.is_some()
        };
        if !is_due(&self.visible()) {
            return None;
        }

        let visible = &mut *self.visible_mut();
        if visible.snapshot.flushing.is_none() {
            visible.frozen = visible.written;
            visible.snapshot.flushing = Some(std::mem::take(&mut visible.snapshot.memtable));
        }
        let memtable = visible.snapshot.flushing.clone()?;
        Some(Frozen { memtable, tables: Arc::clone(&visible.snapshot.tables), batches: visible.frozen })
    }

    /// Replaces a flushed memtable by the tables that contain it.
    pub fn install_flushed(&self, frozen: Frozen, tables: Arc<Tables>) {
        let expected = frozen.tables.newest();
        let found = tables.newest();
        assert!(found >= expected, "expected tables as new as flush {expected:?}, found {found:?}");

        let (old_tables, old_memtable) = {
            let snapshot = &mut self.visible_mut().snapshot;
            let old_tables = std::mem::replace(&mut snapshot.tables, tables);
            (old_tables, snapshot.flushing.take())
        };

        assert!(old_memtable.is_some(), "expected a memtable that is being flushed, found none");
        self.advance_durable(frozen.batches);
        self.retired.add(old_tables, old_memtable);
        drop(frozen);
        self.retired.release();
    }

    /// The engine's user may drop its log for the durable batches, so their number must never fall.
    fn advance_durable(&self, batches: u64) {
        self.change(|status| {
            let before = status.durable;
            assert!(batches >= before, "expected at least {before} durable batches, found {batches}");
            status.durable = batches;
        });
    }

    /// Replaces the visible tables by others with the same content, which the collector has written.
    pub fn install_rewritten(&self, tables: Arc<Tables>) {
        let old = std::mem::replace(&mut self.visible_mut().snapshot.tables, tables);
        // The compactor has another table to merge.
        self.notify();
        self.retired.add(old, None);
        self.retired.release();
    }

    /// The visible tables. For the flusher they have the newest content on disk.
    pub fn tables(&self) -> Arc<Tables> {
        Arc::clone(&self.visible().snapshot.tables)
    }

    /// The size of the visible tables and memtables in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.with_snapshot(FjallSnapshot::bytes)
    }

    /// That size without the data that a merge of all tables would remove.
    pub fn live_bytes(&self) -> u64 {
        let (size, tables) = self.with_snapshot(|visible| (visible.bytes(), Arc::clone(&visible.tables)));
        size - tables.bytes() + tables.live_bytes()
    }

    /// The number of batches that were written.
    pub fn written(&self) -> u64 {
        self.visible().written
    }
}

/// An immutable memtable that is being flushed.
pub struct Frozen {
    pub memtable: Memtable,
    /// The tables beneath it.
    pub tables: Arc<Tables>,
    /// The number of batches that are durable once it is flushed.
    batches: u64,
}

/// The compactor's methods.
impl EngineState {
    /// Replaces the visible tables by those that compactions have written, so that the old ones can
    /// be removed.
    pub fn install_compacted(&self, generation: &Arc<Generation>) {
        if self.with_snapshot(|snapshot| snapshot.tables.version()) >= generation.version() {
            return;
        }
        let tables = Tables::of(generation);
        let old = {
            let visible = &mut self.visible_mut().snapshot.tables;
            // The new tables may already contain a memtable that is being flushed, which shows in a
            // newer sequence number. Then the flusher installs them.
            let has_newer_flush = tables.newest() > visible.newest();
            let replaces = !has_newer_flush && tables.version() > visible.version();
            if replaces { Some(std::mem::replace(visible, tables)) } else { None }
        };
        if let Some(old) = old {
            self.retired.add(old, None);
            self.retired.release();
        }
    }
}

impl Trouble {
    fn describe(&self) -> EngineTrouble {
        describe(&self.error, self.began.elapsed())
    }
}

fn describe(error: &KvError, since: Duration) -> EngineTrouble {
    let (doing, cause) = match error.clone() {
        KvError::Failed { doing, cause } => (doing, cause),
        KvError::Damaged { what, cause } => (what, cause),
    };
    EngineTrouble { doing, cause, since }
}

/// Recording and reporting failures.
impl EngineState {
    /// The failure that has ended the engine, or else the operation that has been retried longest.
    pub fn trouble(&self) -> Option<EngineTrouble> {
        let status = self.status();
        if let Some(failure) = &status.failure {
            return Some(describe(failure, Duration::ZERO));
        }
        status.troubles.iter().flatten().min_by_key(|trouble| trouble.began).map(Trouble::describe)
    }

    /// The failure of the collector's last round.
    pub fn collector_trouble(&self) -> Option<EngineTrouble> {
        self.status().collector_trouble.as_ref().map(Trouble::describe)
    }

    /// Records the result of a job.
    pub fn record_result(&self, job: Job, result: &Result<(), KvError>) {
        self.record(|status| &mut status.troubles[job as usize], result);
    }

    /// Records the result of a round of the collector.
    pub fn record_round(&self, result: &Result<(), KvError>) {
        self.record(|status| &mut status.collector_trouble, result);
    }

    fn record(&self, place: impl Fn(&mut Status) -> &mut Option<Trouble>, result: &Result<(), KvError>) {
        let has_trouble = place(&mut self.status()).is_some();
        if !has_trouble && result.is_ok() {
            return;
        }
        self.change(|status| {
            let trouble = place(status);
            let began = trouble.as_ref().map_or_else(Instant::now, |trouble| trouble.began);
            *trouble = result.clone().err().map(|error| Trouble { error, began });
        });
    }

    pub fn count_mended(&self, tables: usize) {
        self.change(|status| status.mended_tables += tables as u64);
    }

    pub fn mended_tables(&self) -> u64 {
        self.status().mended_tables
    }

    /// Ends the engine with a reason. The first reason is kept.
    pub fn fail(&self, reason: KvError) {
        self.change(|status| {
            status.failure.get_or_insert(reason);
        });
    }
}

/// The methods of the background threads.
impl EngineState {
    /// The number of the newest request to this job to free all dead space, if it is unfinished.
    pub fn requested(&self, job: Job) -> Option<u64> {
        let requests = &self.status().requests[job as usize];
        (requests.made > requests.finished).then_some(requests.made)
    }

    /// Finishes the requests up to number `requested`.
    pub fn finish_request(&self, job: Job, requested: u64, result: Result<(), KvError>) {
        self.change(|status| {
            let requests = &mut status.requests[job as usize];
            requests.finished = requested;
            requests.error = result.err();
        });
    }

    /// Drops the replaced tables and memtables that have no reader any more. Returns whether others
    /// are left.
    pub fn release_retired(&self) -> bool {
        self.retired.release()
    }

    /// The number of changes of the status.
    pub fn changes(&self) -> u64 {
        self.status().changes
    }

    /// Waits until `is_over`, which is given the number of changes, but at most for `time`. Returns
    /// whether the time has passed.
    pub fn wait_for_changes(&self, time: Duration, is_over: impl Fn(u64) -> bool) -> bool {
        let status = self.status();
        let waited = self.changed.wait_timeout_while(status, time, |status| !is_over(status.changes));
        waited.is_ok_and(|(_, waited)| waited.timed_out())
    }

    /// Wakes all waiting threads.
    pub fn notify(&self) {
        self.change(|_| ());
    }

    /// Sets or removes the flusher and the compactor of an engine without threads.
    pub fn set_manual_jobs(&self, jobs: Option<[ManualJob; 2]>) {
        *self.manual_jobs.lock().unwrap_or_else(PoisonError::into_inner) = jobs;
    }

    /// Runs a step of a job in an engine without threads.
    pub fn step(&self, job: Job) {
        if let Some(jobs) = &mut *self.manual_jobs.lock().unwrap_or_else(PoisonError::into_inner) {
            jobs[job as usize](self);
        }
    }

    /// Replaces the content by another, which is durable.
    pub fn replace(&self, snapshot: FjallSnapshot) {
        let in_memory = snapshot.memtable.entries() + snapshot.flushing.as_ref().map_or(0, Memtable::entries);
        assert!(in_memory == 0, "expected content that is all on disk, found {in_memory} entries in memory");

        let (old, written) = {
            let visible = &mut *self.visible_mut();
            visible.frozen = visible.written;
            (std::mem::replace(&mut visible.snapshot, snapshot), visible.written)
        };

        self.change(|status| {
            status.durable = written;
            status.troubles = Default::default();
            status.collector_trouble = None;
        });
        self.retired.add(old.tables, old.flushing.into_iter().chain([old.memtable]));
    }
}
