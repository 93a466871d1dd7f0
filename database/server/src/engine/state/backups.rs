//! What the tasks and the requests of a member share about the cluster's continuous backups.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use synod_api::summary::BACKUP_AGE_MAX;
use synod_database::backup::BACKUPS_MAX;
use synod_database::maintenance::history::BackupAges;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The milliseconds since 1970.
pub fn unix_millis() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

pub struct Backups {
    ages: Mutex<BackupAges>,
    /// A permit for each frame that is being read for a backup's writer.
    frames: Arc<Semaphore>,
}

impl Default for Backups {
    fn default() -> Self {
        Backups {
            ages: Mutex::new(BackupAges::new(BACKUP_AGE_MAX)),
            frames: Arc::new(Semaphore::new(2 * BACKUPS_MAX)),
        }
    }
}

impl Backups {
    /// A permit to read a frame; `None` if too many are being read.
    pub fn take_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.frames).try_acquire_owned().ok()
    }

    /// The record of how old each backup is. Requests wait for this lock, so do not read from the
    /// store while it is held.
    pub fn ages(&self) -> MutexGuard<'_, BackupAges> {
        self.ages.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
