//! The figures that `snapshot status` prints, computed as etcd's tools do.

use std::collections::HashSet;
use std::path::Path;

use prost::Message as _;
use synod_api::mvccpb::KeyValue;

use super::limits::Oversized;
use super::{EtcdFile, RestoreOptions, RevisionKey, STORAGE_VERSION};
use crate::restore_error::RestoreError;
use crate::snapshot_file::{SnapshotFile, SnapshotStatus};

/// The status of a snapshot, with the figures that etcdutl has printed since 3.6.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotSummary {
    /// The figures of etcdutl 3.5.
    pub status: SnapshotStatus,
    /// The keys that exist at the newest revision. Only a file in etcd's format has this count.
    pub keys: Option<u64>,
    /// The storage version; empty unless etcd 3.6 or a later one has written the file.
    pub version: String,
    /// Which keys and values are too large for a restore, and what to do about them.
    pub oversized: Option<String>,
}

/// Reads a whole snapshot of Synod, or a file of etcd. Its SHA-256 is checked, if it has one.
///
/// # Errors
/// When the file is damaged, or is something else.
pub fn snapshot_status(path: &Path) -> Result<SnapshotStatus, RestoreError> {
    snapshot_summary(path).map(|summary| summary.status)
}

/// As [`snapshot_status`], with further figures.
///
/// # Errors
/// As [`snapshot_status`].
pub fn snapshot_summary(path: &Path) -> Result<SnapshotSummary, RestoreError> {
    match EtcdFile::open(path, RestoreOptions::default(), &mut Vec::new())? {
        Some(file) => file.summary(),
        None => {
            let status = SnapshotFile::open(path, true)?.status()?;
            Ok(SnapshotSummary { status, ..Default::default() })
        }
    }
}

impl EtcdFile {
    fn summary(&self) -> Result<SnapshotSummary, RestoreError> {
        let reader = self.reader()?;
        let damaged = |error| self.damaged(error);
        let mut status = SnapshotStatus { bytes: reader.pages_bytes(), ..SnapshotStatus::default() };
        let mut keys = HashSet::new();
        let mut version = String::new();
        let mut oversized = Oversized::default();
        for bucket in reader.names().map_err(damaged)? {
            status.hash = crc32c::crc32c_append(status.hash, &bucket);
            for entry in reader.bucket(&bucket).map_err(damaged)? {
                let (key, value) = entry.map_err(damaged)?;
                status.hash = crc32c::crc32c_append(status.hash, &key);
                status.hash = crc32c::crc32c_append(status.hash, &value);
                status.entries += 1;
                if bucket == "meta" && key == STORAGE_VERSION {
                    version = String::from_utf8_lossy(&value).into_owned();
                } else if bucket == "key" {
                    let at = RevisionKey::decode(&key);
                    status.revision = at.map_or(0, |at| at.main);
                    let change = KeyValue::decode(value.clone()).map_err(|error| {
                        self.broken(&format!(
                            "the change at revision {} is damaged: {error}",
                            status.revision
                        ))
                    })?;
                    oversized.check(&change.key, value.len(), status.revision);
                    if at.is_some_and(|at| at.deleted) {
                        keys.remove(&change.key[..]);
                    } else if !change.key.is_empty() {
                        // A slice would keep its whole page in memory. The entry by which a restore
                        // raises the revision has no key.
                        keys.insert(change.key.to_vec());
                    }
                }
            }
        }
        Ok(SnapshotSummary { status, keys: Some(keys.len() as u64), version, oversized: oversized.refusal() })
    }
}
