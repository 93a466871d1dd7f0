//! A snapshot of a running etcd, for a cluster that follows it. Its file has no name, so nothing
//! is left of it after a crash.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;
use synod_database::move_state::Users;
use synod_storage::mvcc::KeyChange;

use super::import::{EtcdFile, RestoreOptions};
use crate::restore_error::{RestoreError, file_error};

/// A page ends after this many bytes or changes. But a revision after the compacted one is never
/// split.
const PAGE_BYTES_MAX: usize = 512 << 10;
const PAGE_CHANGES_MAX: usize = 2_048;

/// What errors call the file.
const NAME: &str = "etcd's snapshot";

fn refused(reason: &str) -> RestoreError {
    file_error(Path::new(NAME))(io::Error::other(reason))
}

/// A snapshot in etcd's format that has been checked, and can be read page by page.
pub struct Download {
    file: EtcdFile,
    /// Its compacted revision; 0 for none.
    pub compacted: i64,
    /// Its users and roles.
    pub users: Users,
    /// Its leases, with their seconds to live.
    pub leases: BTreeMap<i64, i64>,
}

impl Download {
    /// Stores the pieces of a snapshot on the disk of `directory`, and checks them.
    ///
    /// # Errors
    /// When the disk fails, or the pieces are not a whole snapshot.
    pub fn of(pieces: impl Iterator<Item = Bytes>, directory: &Path) -> Result<Download, RestoreError> {
        let mut file = tempfile::tempfile_in(directory).map_err(file_error(directory))?;
        for piece in pieces {
            file.write_all(&piece).map_err(file_error(directory))?;
        }
        file.rewind().map_err(file_error(directory))?;
        Download::of_file(file, Path::new(NAME))
    }

    /// Checks a snapshot that is on the disk already. Errors call it `name`.
    pub(crate) fn of_file(file: File, name: &Path) -> Result<Download, RestoreError> {
        let file = EtcdFile::of(file, name, RestoreOptions::default(), &mut Vec::new())?;
        let file = file.ok_or_else(|| refused("it has an unknown format"))?;
        file.check_storage_version()?;
        let users = Users { revision: file.users_revision()?, changes: file.read_users(&mut Vec::new())? };
        let leases = file.leases()?.into_iter().collect();
        Ok(Download { compacted: file.compacted()?, users, leases, file })
    }

    /// Passes on all changes in their order, and then an empty page.
    ///
    /// # Errors
    /// When the snapshot is damaged, or has keys or values that are too large.
    pub fn read(&self, mut take: impl FnMut(Vec<KeyChange>) -> ControlFlow<()>) -> Result<(), RestoreError> {
        let reader = self.file.reader()?;
        let page_error = |error| self.file.page_error(error);
        let mut page = Vec::new();
        let mut bytes = 0;
        let mut last_revision = 0;
        for entry in reader.bucket(b"key").map_err(page_error)? {
            let (key, value) = entry.map_err(page_error)?;
            let size = value.len();
            let change = match self.file.change_of(&key, value) {
                // etcd may be removing a value that is too large, so the next snapshot can succeed.
                Err(_) if self.file.is_compacting()? => return Err(refused("etcd is still compacting")),
                change => change?,
            };

            let revision = change.kv.mod_revision;
            let may_split = revision > last_revision || revision <= self.compacted;
            last_revision = revision;
            if may_split && (bytes >= PAGE_BYTES_MAX || page.len() >= PAGE_CHANGES_MAX) {
                bytes = 0;
                if take(std::mem::take(&mut page)).is_break() {
                    return Ok(());
                }
            }
            bytes += size;
            page.push(change);
        }
        if take(page).is_continue() {
            // Nothing follows the empty page, so its answer does not matter.
            let _ = take(Vec::new());
        }
        Ok(())
    }
}
