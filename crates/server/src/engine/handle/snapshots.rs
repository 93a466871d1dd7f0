//! Takes a snapshot while the member serves.

use bytes::Bytes;
use synod_database::held_keys_of;
use synod_datadir::etcd_files::{ExportError, export, export_changes};
use synod_datadir::{StoreView, snapshot_file};

use super::MemberHandle;
use super::pages::Pages;
use crate::member_api::{RequestError, SnapshotFormat};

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
