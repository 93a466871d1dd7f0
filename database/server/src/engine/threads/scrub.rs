//! The scrubber's thread: it reads all files from the disk again and again, at a bounded rate.
//!
//! A pass that somebody has [asked for](crate::engine::state::scrubs) interrupts a regular one, and
//! reads as fast as the thread's low priority permits.

use std::path::Path;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};

use synod_database::node::Job;
use synod_datadir::scrub::damaged_files;
use synod_storage::kv::{KvError, Scrubbed, lower_priority};

use crate::engine::state::Shared;
use crate::engine::state::inputs::CoreInput;
use crate::engine::state::retries::Work;
use crate::engine::state::scrubs::{PassReport, Scope};

/// The default rate of a pass.
pub const SCRUB_BYTES_PER_SECOND: u64 = 16 << 20;
/// The delay of the first pass. A member that has just started has more urgent reads.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(5);
/// The shortest pause between two passes.
const PAUSE_MIN: Duration = Duration::from_secs(30);
/// A pause is this many times as long as the pass before it. Puts share the disk and the processor
/// with a pass, so passes take only a small part of the time.
const PAUSE_PER_PASS: u32 = 14;
/// How often a pause checks whether damage was found elsewhere.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// How long a requested pass must see no damage before it counts its findings as repaired. One look
/// is not enough: while the engine hands damage over to the replica, neither of them reports it.
const REPAIRED_AFTER: Duration = Duration::from_secs(1);
/// How long such a pass waits for the repair.
const REPAIR_TIME_MAX: Duration = Duration::from_secs(10);
const CHECK_REPAIR_EVERY: Duration = Duration::from_millis(50);

/// Runs passes until the sender of `ended` is dropped and the thread is unparked. With a rate of 0
/// it runs only those that are requested. Damage seldom comes alone, so a pass follows each repair
/// without a pause.
pub fn run(shared: &Shared, data_dir: &Path, bytes_per_second: u64, ended: &Receiver<()>) {
    lower_priority();
    shared.scrubs.serve_here();
    let mut repairs_seen = RepairCounts::of(shared);
    let mut due = Instant::now() + FIRST_PASS_AFTER;
    while !has_ended(ended) {
        shared.damage.read_files_again(&shared.metrics);
        let has_new_repairs = || RepairCounts::of(shared) != repairs_seen;
        if let Some(scope) = shared.scrubs.begin() {
            Pass::new(shared, None, ended).run_requested(scope, data_dir);
        } else if bytes_per_second > 0 && (Instant::now() >= due || has_new_repairs()) {
            repairs_seen = RepairCounts::of(shared);
            let mut pass = Pass::new(shared, Some(bytes_per_second), ended);
            pass.read(Scope::AllFiles, data_dir);
            if !pass.is_interrupted {
                due = Instant::now() + PAUSE_MIN.max(pass.began.elapsed() * PAUSE_PER_PASS);
            }
        }
        if !shared.scrubs.is_wanted() && !has_ended(ended) {
            std::thread::park_timeout(CHECK_EVERY);
        }
    }
}

fn has_ended(ended: &Receiver<()>) -> bool {
    ended.try_recv() != Err(TryRecvError::Empty)
}

/// What has been repaired since the start.
#[derive(PartialEq, Eq)]
struct RepairCounts {
    /// The entries of the store that other members have supplied.
    restored_entries: u64,
    /// The damaged tables that the engine has corrected or replaced.
    mended_tables: u64,
}

impl RepairCounts {
    fn of(shared: &Shared) -> RepairCounts {
        RepairCounts {
            restored_entries: shared.damage.report().restored,
            mended_tables: shared.store.views.mended_tables(),
        }
    }
}

struct Pass<'a> {
    shared: &'a Shared,
    /// The rate of a regular pass; `None` for a requested pass.
    bytes_per_second: Option<u64>,
    ended: &'a Receiver<()>,
    began: Instant,
    report: PassReport,
    /// Whether the member stops, or this regular pass has given way to a requested one.
    is_interrupted: bool,
    /// See [`Scrubbed::has_skipped_values`].
    has_skipped_values: bool,
}

impl<'a> Pass<'a> {
    fn new(shared: &'a Shared, bytes_per_second: Option<u64>, ended: &'a Receiver<()>) -> Pass<'a> {
        let report = PassReport::default();
        Pass {
            shared,
            bytes_per_second,
            ended,
            began: Instant::now(),
            report,
            is_interrupted: false,
            has_skipped_values: false,
        }
    }

    fn run_requested(mut self, scope: Scope, data_dir: &Path) {
        self.read(scope, data_dir);
        if self.report.findings > 0 {
            self.wait_for_repair();
        }
        if self.has_skipped_values && !self.is_interrupted {
            self.read_skipped_values();
        }
        self.report.store_damage = self.shared.known_damage();
        self.report.problems.extend(self.report.store_damage.clone());
        if self.is_interrupted {
            self.report.problems.push("the member has stopped before the end of the pass".to_owned());
        }
        self.report.ended_at = Some(Instant::now());
        self.shared.scrubs.publish(self.report);
    }

    fn read(&mut self, scope: Scope, data_dir: &Path) {
        let result = self.read_store();
        if self.is_interrupted {
            return;
        }
        self.shared.retries.note(Work::Scrub, &result, Instant::now());
        if let Err(error) = result {
            tracing::warn!(%error, "the scrubber cannot read the store, and tries again later");
            self.report.problems.push(format!("the store cannot be read: {error}"));
        } else if scope == Scope::AllFiles {
            self.read_other_files(data_dir);
            if !self.is_interrupted {
                self.count_complete_pass();
            }
        }
    }

    fn read_store(&mut self) -> Result<(), KvError> {
        let shared = self.shared;
        let mut counted = Scrubbed::default();
        // The engine reports running totals, so only their increase is counted.
        let mut note_progress = |so_far: Scrubbed| {
            shared.review_damage();
            let before = std::mem::replace(&mut counted, so_far);
            self.count(so_far.bytes - before.bytes, so_far.damaged - before.damaged)
        };
        let all = shared.store.views.scrub(&mut note_progress)?;
        note_progress(all);
        self.has_skipped_values = all.has_skipped_values;
        Ok(())
    }

    /// Reads the store again, for the values that a damaged table has hidden, and waits for their
    /// repair. The pass has waited for the repair of that table, so it should be readable by now.
    fn read_skipped_values(&mut self) {
        if self.read_store().is_err() || self.has_skipped_values {
            self.report.problems.push("a damaged table has kept the pass from reading all values".to_owned());
        }
        self.wait_for_repair();
    }

    fn read_other_files(&mut self, data_dir: &Path) {
        for file in damaged_files(data_dir, |bytes| self.count(bytes, 0)) {
            self.shared.damage.note_file(&file);
            let file = file.display();
            tracing::warn!(%file, "a file is damaged; check the disk. docs/operate/recovery.md says how the next start repairs it");
            self.report.problems.push(format!("{file} is damaged, and only the next start can repair it"));
            // The file may belong to the log. A start needs only the entries that are not durable
            // in the store, so making the store durable may spare it the damaged ones.
            self.shared.core.enqueue([CoreInput::Work(Job::Persist { id: None })]);
            self.count(0, 1);
        }
    }

    fn count_complete_pass(&self) {
        let metrics = &self.shared.metrics;
        let PassReport { findings: damaged, read_bytes: bytes, .. } = self.report;
        // Only the first pass, a pass with findings, and the one after that are logged.
        let is_news = damaged > 0 || metrics.scrub_last_findings.get() > 0 || metrics.scrub_passes.get() == 0;
        if is_news {
            tracing::info!(damaged, bytes, "the scrubber has read all files");
        }
        metrics.scrub_last_findings.set(crate::metrics::signed(damaged));
        metrics.scrub_passes.inc();
    }

    /// Waits until the damage is repaired, or is known to stay.
    fn wait_for_repair(&mut self) {
        let began = Instant::now();
        // When damage was last seen.
        let mut damaged_at = began;
        while damaged_at.elapsed() < REPAIRED_AFTER && began.elapsed() < REPAIR_TIME_MAX {
            if self.shared.damage.report().is_unrepaired {
                return;
            }
            let goes_on = self.pause(CHECK_REPAIR_EVERY);
            if !goes_on {
                return;
            }
            if self.shared.known_damage().is_some() {
                damaged_at = Instant::now();
            }
        }
    }

    /// Counts what was read and found, and keeps to the rate. Returns whether to go on.
    fn count(&mut self, bytes: u64, damaged: u64) -> bool {
        self.shared.metrics.scrub_bytes.inc_by(bytes);
        self.shared.metrics.scrub_findings.inc_by(damaged);
        self.report.read_bytes += bytes;
        self.report.findings += damaged;
        let Some(rate) = self.bytes_per_second else {
            self.shared.scrubs.publish(self.report.clone());
            // A requested pass has no rate to keep, so this only looks for an interruption.
            return self.pause(Duration::ZERO);
        };
        let time_at_rate = Duration::from_secs_f64(self.report.read_bytes as f64 / rate as f64);
        self.pause(time_at_rate.saturating_sub(self.began.elapsed()))
    }

    /// Waits, unless the pass is interrupted. Returns whether to go on.
    fn pause(&mut self, time: Duration) -> bool {
        let began = Instant::now();
        loop {
            let is_regular = self.bytes_per_second.is_some();
            let gives_way = is_regular && self.shared.scrubs.is_wanted();
            self.is_interrupted |= gives_way || has_ended(self.ended);
            let rest = time.saturating_sub(began.elapsed());
            if self.is_interrupted || rest.is_zero() {
                return !self.is_interrupted;
            }
            std::thread::park_timeout(rest);
        }
    }
}
