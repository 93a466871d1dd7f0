//! The space on the member's disk, as it was measured last.
//!
//! The store makes room only by first copying its tables. So the space for that copy does not count
//! as free, and neither does the member's reserve. `measure_files` computes the size of the copy,
//! and `measure_disk` subtracts it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use synod_database::maintenance::DiskSpace;
use synod_datadir::free_space::{Reserve, bytes_on_disk, read_only_directory, space_and_inodes_of};
use synod_storage::kv::FjallViews;
use tokio::sync::watch;

/// The last measurements. Taking one may wait for the disk, so requests only read the results.
#[derive(Default)]
pub struct Space {
    /// The fuller of the store's disk and the log's. Receivers wake only when it becomes full, or
    /// ceases to be.
    pub disk: watch::Sender<DiskSpace>,
    is_full: AtomicBool,
    files_bytes: AtomicU64,
    /// The free space that must be left for a copy of the tables, without which no room can be
    /// made.
    copy_bytes: AtomicU64,
    /// A directory of the member whose file system is read-only.
    read_only: Mutex<Option<PathBuf>>,
}

impl Space {
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Acquire)
    }

    /// What the disk lacks and what to do, as the rest of a sentence about the member.
    pub fn shortage(&self) -> Option<String> {
        describe_shortage(*self.disk.borrow()).map(|shortage| format!("has a nearly full disk: {shortage}"))
    }

    /// The complaint about a file system that takes no writes.
    pub fn read_only_complaint(&self) -> Option<String> {
        let directory = self.read_only.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        Some(format!(
            "the file system of {} is read-only, so the next write will stop this member. Check the disk, and \
             mount it again",
            directory.display()
        ))
    }

    pub fn check_mounts(&self, data_dir: &Path) {
        let found = read_only_directory(data_dir);
        *self.read_only.lock().unwrap_or_else(PoisonError::into_inner) = found;
    }

    /// The space of all files of the store, with those that only readers keep.
    pub fn files_bytes(&self) -> u64 {
        self.files_bytes.load(Ordering::Relaxed)
    }

    /// Measures the store's files, and the space for a copy of its tables. A deletion and a merge
    /// each copy the live data of the tables before they free anything.
    pub fn measure_files(&self, data_dir: &Path, views: &FjallViews) {
        let store = data_dir.join("member/store");
        let generations = fs::read_dir(&store).into_iter().flatten().flatten();
        let values: u64 = generations.map(|entry| bytes_on_disk(&entry.path().join("values"))).sum();
        let files = bytes_on_disk(&store);
        // These bytes are soon free again, so they count as room for the copy: what a merge has
        // written so far, and the files that only readers keep.
        let transient = files.saturating_sub(views.size_bytes());
        let tables = files.saturating_sub(values);
        // `tables` includes dead data, and the live bytes include the value files. Neither of these
        // is copied, so the lower figure is the better estimate.
        let copy = tables.min(views.live_bytes());
        self.files_bytes.store(files, Ordering::Relaxed);
        self.copy_bytes.store(copy.saturating_sub(transient), Ordering::Relaxed);
    }

    /// Measures the disks of the store and of the log. Returns the bytes that the fuller one can
    /// take before it is full, or `u64::MAX` if neither can be measured. A disk that cannot be
    /// measured counts as having room.
    pub fn measure_disk(&self, data_dir: &Path, views: &FjallViews) -> u64 {
        let measure = || {
            let mut of_store = Reserve::of(data_dir).disk();
            if let Ok(disk) = &mut of_store {
                disk.free_bytes = disk.free_bytes.saturating_sub(self.copy_bytes.load(Ordering::Relaxed));
            }
            let disks = [of_store, space_and_inodes_of(&data_dir.join("member/wal"))];
            // This picks the fuller disk. A full one has no spare bytes, and `None` is the least.
            disks.into_iter().flatten().filter(|disk| disk.size_bytes > 0).min_by_key(spare_bytes)
        };
        let mut fuller = measure();
        if !self.is_full() && fuller.is_some_and(DiskSpace::is_full) {
            // Measure again before the disk counts as full. A merge may have written more of its
            // copy since the files were measured, and those bytes would count twice.
            self.measure_files(data_dir, views);
            fuller = measure();
        }

        let disk = fuller.unwrap_or_default();
        self.disk.send_if_modified(|published| {
            *published = disk;
            let was_full = self.is_full.swap(disk.is_full(), Ordering::Release);
            let has_changed = was_full != disk.is_full();
            if has_changed && let Some(shortage) = describe_shortage(disk) {
                tracing::warn!("the disk is nearly full: {shortage}");
            }
            has_changed
        });
        fuller.map_or(u64::MAX, |disk| spare_bytes(&disk).unwrap_or(0))
    }
}

/// The bytes that a disk can take before it is full; `None` if it is.
fn spare_bytes(disk: &DiskSpace) -> Option<u64> {
    if disk.is_full() { None } else { Some(disk.free_bytes - disk.free_bytes_min()) }
}

fn describe_shortage(disk: DiskSpace) -> Option<String> {
    if disk.lacks_bytes() {
        Some(format!(
            "expected {} MiB beside the member's reserve and room for a copy of its tables, found {}. Free some space",
            disk.free_bytes_min() >> 20,
            disk.free_bytes >> 20
        ))
    } else if disk.lacks_inodes() {
        Some(format!(
            "expected {} free inodes beside the member's reserve, found {}. Remove some files",
            disk.free_inodes_min(),
            disk.free_inodes
        ))
    } else {
        None
    }
}
