//! The scrubber's thread: it reads all files from the disk again and again, at a bounded rate.

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use synod_database::node::Job;
use synod_datadir::scrub::damaged_files;
use synod_storage::kv::{KvError, Scrubbed, lower_priority};

use crate::engine::state::Shared;
use crate::engine::state::inputs::CoreInput;

/// The default rate of a pass.
pub const SCRUB_BYTES_PER_SECOND: u64 = 16 << 20;
/// A start has more urgent reads.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(5);
/// The shortest pause between two passes.
const PAUSE_MIN: Duration = Duration::from_secs(30);
/// A pause is this many times as long as the pass before it, to keep the cost of a put low.
const PAUSE_PER_PASS: u32 = 14;
/// How often a pause checks whether damage was found elsewhere.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Runs passes until the sender of `ended` is dropped. Damage seldom comes alone, so a pass follows
/// each repair without a pause.
pub fn run(shared: &Shared, data_dir: &Path, bytes_per_second: u64, ended: &Receiver<()>) {
    lower_priority();
    let repairs = || (shared.damage.report().restored, shared.store.views.mended_tables());
    let (metrics, mut due, mut seen) = (&shared.metrics, Instant::now() + FIRST_PASS_AFTER, repairs());
    while ended.recv_timeout(CHECK_EVERY) == Err(RecvTimeoutError::Timeout) {
        if Instant::now() < due && repairs() == seen {
            continue;
        }
        seen = repairs();
        let began = Instant::now();
        let mut pass = Pass { shared, bytes_per_second, ended, began, bytes: 0, damaged: 0, is_ended: false };
        match pass.read_store().map(|()| pass.read_other_files(data_dir)) {
            _ if pass.is_ended => return,
            Ok(()) => {
                let Pass { damaged, bytes, .. } = pass;
                if damaged > 0 || metrics.scrub_last_findings.get() > 0 || metrics.scrub_passes.get() == 0 {
                    tracing::info!(damaged, bytes, "the scrubber has read all files");
                }
                metrics.scrub_last_findings.set(crate::metrics::signed(damaged));
                metrics.scrub_passes.inc();
            }
            Err(error) => tracing::warn!(%error, "the scrubber cannot read the store, and tries again later"),
        }
        due = Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_PER_PASS);
    }
}

struct Pass<'a> {
    shared: &'a Shared,
    bytes_per_second: u64,
    ended: &'a Receiver<()>,
    began: Instant,
    bytes: u64,
    damaged: u64,
    is_ended: bool,
}

impl Pass<'_> {
    fn read_store(&mut self) -> Result<(), KvError> {
        let shared = self.shared;
        let mut follow = |so_far: Scrubbed| {
            shared.review_damage();
            self.count(so_far.bytes - self.bytes, so_far.damaged - self.damaged)
        };
        shared.store.views.scrub(&mut follow).map(|all| _ = follow(all))
    }

    fn read_other_files(&mut self, data_dir: &Path) {
        for file in damaged_files(data_dir, |bytes| self.count(bytes, 0)) {
            let file = file.display();
            tracing::warn!(%file, "a file is damaged; check the disk. docs/operate/recovery.md says how the next start repairs it");
            self.shared.core.enqueue([CoreInput::Work(Job::Persist { id: None })]);
            self.count(0, 1);
        }
    }

    /// Counts what was read and found, and keeps to the rate. Returns whether to go on.
    fn count(&mut self, bytes: u64, damaged: u64) -> bool {
        self.shared.metrics.scrub_bytes.inc_by(bytes);
        self.shared.metrics.scrub_findings.inc_by(damaged);
        (self.bytes, self.damaged) = (self.bytes + bytes, self.damaged + damaged);
        let allowed = Duration::from_secs_f64(self.bytes as f64 / self.bytes_per_second as f64);
        let pause = allowed.saturating_sub(self.began.elapsed());
        self.is_ended = self.ended.recv_timeout(pause) != Err(RecvTimeoutError::Timeout);
        !self.is_ended
    }
}
