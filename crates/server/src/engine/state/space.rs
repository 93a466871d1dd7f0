//! The space on the member's disk, as it was measured last.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use synod_database::maintenance::DiskSpace;
use synod_datadir::free_space::{Reserve, bytes_on_disk, space_of};
use tokio::sync::watch;

/// A measurement may wait for the disk, so requests read only its result.
#[derive(Default)]
pub struct Space {
    /// Its receivers wake when it becomes full, or ceases to be.
    pub disk: watch::Sender<DiskSpace>,
    is_full: AtomicBool,
    files_bytes: AtomicU64,
}

impl Space {
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// The space of all files of the store, with those that only readers keep.
    pub fn files_bytes(&self) -> u64 {
        self.files_bytes.load(Ordering::Relaxed)
    }

    pub fn measure_files(&self, data_dir: &Path) {
        self.files_bytes.store(bytes_on_disk(&data_dir.join("member/store")), Ordering::Relaxed);
    }

    /// Measures the disks of the store and of the log. Returns the bytes that the fuller one can
    /// take before it is full. A disk that cannot be measured counts as having room.
    pub fn measure_disk(&self, data_dir: &Path) -> u64 {
        let disks = [Reserve::of(data_dir).disk(), space_of(&data_dir.join("member/wal"))];
        let spare_bytes = |disk: &DiskSpace| disk.free_bytes.checked_sub(disk.free_bytes_min());
        let measured = disks.into_iter().flatten().filter(|disk| disk.size_bytes > 0);
        let fuller = measured.min_by_key(spare_bytes);
        let disk = fuller.unwrap_or_default();
        self.disk.send_if_modified(|published| {
            *published = disk;
            let has_changed = self.is_full.swap(disk.is_full(), Ordering::Release) != disk.is_full();
            if has_changed && disk.is_full() {
                tracing::warn!(
                    "the disk is nearly full: expected {} MiB beside the member's reserve, found {}. Free some space",
                    disk.free_bytes_min() >> 20,
                    disk.free_bytes >> 20
                );
            }
            has_changed
        });
        fuller.map_or(u64::MAX, |disk| spare_bytes(&disk).unwrap_or(0))
    }
}
