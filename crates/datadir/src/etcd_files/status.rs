//! The figures that `snapshot status` prints, computed as etcd's tools do.

use std::path::Path;

use super::{EtcdFile, RestoreOptions, RevisionKey};
use crate::restore_error::RestoreError;
use crate::snapshot_file::{SnapshotFile, SnapshotStatus};

/// Reads a whole snapshot of Synod, or a file of etcd. Its SHA-256 is checked, if it has one.
///
/// # Errors
/// When the file is damaged, or is something else.
pub fn snapshot_status(path: &Path) -> Result<SnapshotStatus, RestoreError> {
    match EtcdFile::open(path, RestoreOptions::default(), &mut Vec::new())? {
        Some(file) => file.status(),
        None => SnapshotFile::open(path, true)?.status(),
    }
}

impl EtcdFile {
    fn status(&self) -> Result<SnapshotStatus, RestoreError> {
        let reader = self.reader()?;
        let damaged = |error| self.damaged(error);
        let mut status = SnapshotStatus { bytes: reader.pages_bytes(), ..SnapshotStatus::default() };
        for bucket in reader.names().map_err(damaged)? {
            status.hash = crc32c::crc32c_append(status.hash, &bucket);
            for entry in reader.bucket(&bucket).map_err(damaged)? {
                let (key, value) = entry.map_err(damaged)?;
                status.hash = crc32c::crc32c_append(status.hash, &key);
                status.hash = crc32c::crc32c_append(status.hash, &value);
                status.entries += 1;
                if bucket == "key" {
                    status.revision = RevisionKey::decode(&key).map_or(0, |revision| revision.main);
                }
            }
        }
        Ok(status)
    }
}
