//! Looks after the space on the disk: measures it, keeps the reserve, and lets go of dead files.
//!
//! The member's [maintenance](synod_database::maintenance) decides about the alarm.

use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use synod_database::maintenance::DiskSpace;
use synod_datadir::free_space::Reserve;

use crate::engine::state::store::PublishedStore;

/// How often the shared view is dropped, and the files are measured.
const UPKEEP_EVERY: Duration = Duration::from_secs(1);
/// The fastest pace at which a disk is assumed to fill. It is measured again before it can have
/// become full at this pace.
const FILLED_BYTES_PER_MS: u64 = 1 << 20;
const FILLED_INODES_PER_MS: u64 = 64;
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_WHILE_FULL: Duration = Duration::from_millis(200);

/// Runs until the sender of `ended` is dropped.
pub fn run(store: &PublishedStore, data_dir: &Path, ended: &Receiver<()>) {
    let reserve = Reserve::of(data_dir);
    let space = &store.space;
    let mut upkeep_at = Instant::now();
    let mut compacted = store.compacted();
    let mut has_warned = false;
    loop {
        let spare_bytes = space.measure_disk(data_dir, &store.views);
        // A full disk alone does not release the reserve, because whatever has filled the disk
        // would take that space too. It is released when the store needs it: after a compaction, or
        // when the engine's writes fail.
        let compacted_before = compacted;
        compacted = store.compacted();
        let has_compacted = compacted != compacted_before;
        if space.is_full() {
            let is_stuck = store.views.trouble().is_some();
            if has_compacted || is_stuck {
                reserve.release_bytes();
            }
            // The reserve also has inodes. Some are freed if the disk has hardly any left, and more
            // if the store is stuck.
            reserve.balance_inodes(is_stuck);
        }

        if upkeep_at <= Instant::now() {
            upkeep_at = Instant::now() + UPKEEP_EVERY;
            store.release_files();
            space.measure_files(data_dir, &store.views);
            space.check_mounts(data_dir);
            // This call also runs on a disk that is not full, and refills the reserve's inodes. It
            // does not undo the call above: it takes inodes only if more are free than the member
            // needs for its work, and `is_stuck` only sets how many may be freed.
            let is_stuck = false;
            reserve.balance_inodes(is_stuck);
            if let Err(error) = reserve.keep()
                && !has_warned
            {
                has_warned = true;
                tracing::warn!(%error, "cannot keep a reserve on the disk: free some space if it gets full");
            }
        }

        let disk = *space.disk.borrow();
        let pause = if disk.is_full() { PAUSE_WHILE_FULL } else { time_to_fill(disk, spare_bytes) };
        if ended.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            return;
        }
    }
}

/// The time in which a disk cannot become full, within the bounds of a pause. `spare_bytes` is how
/// much more it can take before it counts as full.
fn time_to_fill(disk: DiskSpace, spare_bytes: u64) -> Duration {
    let mut millis = spare_bytes / FILLED_BYTES_PER_MS;
    // Some file systems report no number of inodes.
    if disk.inodes > 0 {
        millis = millis.min(disk.free_inodes / FILLED_INODES_PER_MS);
    }
    Duration::from_millis(millis).clamp(PAUSE_MIN, UPKEEP_EVERY)
}
