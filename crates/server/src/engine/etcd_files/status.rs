//! The figures that `snapshot status` prints, computed as etcd's tools do.

use std::path::Path;

use crate::engine::RestoreError;
use crate::engine::backup::SnapshotFile;

use super::{EtcdFile, RestoreOptions, RevisionKey};

/// A summary of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// A CRC-32C of the content. For a file of etcd it is that of `etcdutl snapshot status`.
    pub hash: u32,
    /// The newest revision.
    pub revision: i64,
    /// The number of entries: versions of keys, deletions, leases and others.
    pub entries: u64,
    /// The length without the checksum at the end.
    pub bytes: u64,
}

/// Reads a whole snapshot of Synod, or a file of etcd. Its SHA-256 is checked, if it has one.
///
/// # Errors
/// When the file is damaged, or is something else.
pub fn snapshot_status(path: &Path) -> Result<SnapshotStatus, RestoreError> {
    match EtcdFile::open(path, RestoreOptions::default(), &mut Vec::new())? {
        Some(file) => file.status(),
        None => SnapshotFile::open(path)?.status(),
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
