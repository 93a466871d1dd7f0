//! Takes a snapshot while the member serves, and hashes one that was saved.

use std::path::Path;

use bytes::Bytes;
use synod_database::held_keys_of;
use synod_datadir::etcd_files::{ExportError, export, export_changes};
use synod_datadir::{RestoreError, StoreView, snapshot_file};
use synod_storage::mvcc::{Revision, RevisionHash};

use super::pages::Pages;
use super::{MemberHandle, fold};
use crate::member_api::{HashKv, RequestError, SnapshotFormat};

/// The hash of the keys in a snapshot or in a file of etcd, up to `revision` (0 for the newest), as
/// a member would give it. The file is unpacked in the directory for temporary files.
///
/// # Errors
/// When the file cannot be restored there, or does not have the revision.
pub fn hash_file(path: &Path, revision: Revision) -> Result<HashKv, RestoreError> {
    let (newest, RevisionHash { hash, compacted, revision }) = synod_datadir::hash_file(path, revision)?;
    Ok(HashKv { hash: fold(hash), revision: newest, hash_revision: revision, compacted })
}

/// Passes a snapshot of all keys as of a view to `write`, piece by piece, until that returns
/// `false`. It blocks.
///
/// # Errors
/// When the store cannot be read, or the keys of other members cannot be fetched.
pub(crate) fn save(
    handle: MemberHandle,
    view: &StoreView,
    format: SnapshotFormat,
    write: impl FnMut(Bytes) -> bool,
) -> Result<(), RequestError> {
    let directory = handle.config.data_dir.join("member");
    let pages = held_keys_of(view)?.map(|_| Pages::new(handle, view)).transpose()?;
    match (format, pages) {
        (SnapshotFormat::Synod, pages) => {
            let pages = pages.map(|mut pages| move || Ok(pages.fetch()?.map(|(bytes, _)| bytes)));
            snapshot_file::write(view, pages, write)
        }
        (SnapshotFormat::Etcd, None) => Ok(export(view, directory, write)?),
        (SnapshotFormat::Etcd, Some(mut pages)) => export_changes(
            view,
            directory,
            |add| {
                while let Some((_, page)) = pages.fetch()? {
                    page.changes().try_for_each(&mut *add)?;
                }
                Ok(())
            },
            write,
        ),
    }
}

impl From<ExportError> for RequestError {
    fn from(error: ExportError) -> Self {
        match error {
            ExportError::Store(error) => RequestError::Store(error),
            error => RequestError::Internal(error.to_string()),
        }
    }
}
