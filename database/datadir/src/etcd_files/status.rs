//! The figures that `snapshot status` prints, computed as etcd's tools do.

use std::collections::HashSet;
use std::path::Path;

use bytes::Bytes;
use prost::Message as _;
use synod_api::mvccpb::KeyValue;

use super::limits::Oversized;
use super::{EtcdFile, RestoreOptions, RevisionKey, STORAGE_VERSION};
use crate::restore_error::RestoreError;
use crate::snapshot_file::{HashCheck, SnapshotFile, SnapshotStatus};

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
            let status = SnapshotFile::open(path, HashCheck::Required)?.status()?;
            Ok(SnapshotSummary { status, ..Default::default() })
        }
    }
}

impl EtcdFile {
    fn summary(&self) -> Result<SnapshotSummary, RestoreError> {
        let reader = self.reader()?;
        let page_error = |error| self.page_error(error);
        let mut status = SnapshotStatus { bytes: reader.pages_bytes(), ..SnapshotStatus::default() };
        let mut version = String::new();
        let mut changes = ChangeFigures::default();
        for bucket in reader.names().map_err(page_error)? {
            status.hash = crc32c::crc32c_append(status.hash, &bucket);
            for entry in reader.bucket(&bucket).map_err(page_error)? {
                let (key, value) = entry.map_err(page_error)?;
                status.hash = crc32c::crc32c_append(status.hash, &key);
                status.hash = crc32c::crc32c_append(status.hash, &value);
                status.entries += 1;
                if bucket == "meta" && key == STORAGE_VERSION {
                    version = String::from_utf8_lossy(&value).into_owned();
                } else if bucket == "key" {
                    changes.add(&key, &value).map_err(|reason| self.content_error(&reason))?;
                }
            }
        }
        status.revision = changes.revision;
        let keys = Some(changes.present_keys.len() as u64);
        Ok(SnapshotSummary { status, keys, version, oversized: changes.oversized.refusal() })
    }
}

/// The figures of etcd's bucket `key`. Each of its entries is one change, and they come in the
/// order of their revisions.
#[derive(Default)]
struct ChangeFigures {
    /// The revision of the last change.
    revision: i64,
    /// The clients' keys that exist after that change.
    present_keys: HashSet<Vec<u8>>,
    oversized: Oversized,
}

impl ChangeFigures {
    /// Adds an entry, whose key is an encoded `RevisionKey` and whose value is an encoded
    /// `KeyValue`.
    fn add(&mut self, entry_key: &[u8], entry_value: &Bytes) -> Result<(), String> {
        let position = RevisionKey::decode(entry_key);
        self.revision = position.map_or(0, |position| position.main);
        let change = KeyValue::decode(entry_value.clone())
            .map_err(|error| format!("the change at revision {} is damaged: {error}", self.revision))?;
        self.oversized.check(&change.key, entry_value.len(), self.revision);

        let is_deletion = position.is_some_and(|position| position.deleted);
        // The entry by which a restore raises the revision has no key.
        let has_key = !change.key.is_empty();
        if is_deletion {
            self.present_keys.remove(&change.key[..]);
        } else if has_key {
            // The key is copied, because a slice would keep its whole page in memory.
            self.present_keys.insert(change.key.to_vec());
        }
        Ok(())
    }
}
