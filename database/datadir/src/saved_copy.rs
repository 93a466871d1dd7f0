//! The file in which a standby's member keeps its last whole copy while it gets a new one.
//!
//! It is an ordinary snapshot in etcd's format, so an operator can restore it too. Its name has its
//! revision, and it gets that name only when it is durable.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use synod_storage::kv::Reader;
use synod_storage::mvcc::{Revision, View};

use crate::etcd_files::{Download, export};
use crate::removal::{Proof, SAVED_COPY_PREFIX, remove};
use crate::restore_error::{RestoreError, file_error};

/// The saved copies in a data directory. Only a crash leaves more than one.
#[derive(Clone, Debug)]
pub struct SavedCopies {
    directory: PathBuf,
}

impl SavedCopies {
    /// Those of the member in `data_dir`.
    pub fn of(data_dir: &Path) -> SavedCopies {
        SavedCopies { directory: data_dir.join("member") }
    }

    /// The file of a revision.
    pub fn path(&self, revision: Revision) -> PathBuf {
        self.directory.join(format!("{SAVED_COPY_PREFIX}{revision}.db"))
    }

    /// The revision of the newest one.
    pub fn newest(&self) -> Option<Revision> {
        self.revisions().into_iter().max()
    }

    /// Saves a view, and removes the older copies.
    ///
    /// # Errors
    /// When the store cannot be read, or the disk fails or has no room.
    pub fn save<S: Reader>(&self, view: &View<S>) -> io::Result<()> {
        // It has a name from the start, so that a rename can finish it without a copy.
        let unfinished = self.directory.join(format!("{SAVED_COPY_PREFIX}unfinished"));
        let file = File::create(&unfinished)?;
        if let Err(error) = self.write(view, &file) {
            // Give the space back, because the disk may be full.
            file.set_len(0)?;
            return Err(error);
        }
        fs::rename(&unfinished, self.path(view.revision()))?;
        File::open(&self.directory)?.sync_all()?;
        self.remove_before(view.revision())
    }

    /// Opens and checks the copy of a revision.
    ///
    /// # Errors
    /// When it is missing or damaged.
    pub fn open(&self, revision: Revision) -> Result<Download, RestoreError> {
        let path = self.path(revision);
        Download::of_file(File::open(&path).map_err(file_error(&path))?, &path)
    }

    /// Removes the copies from before `whole_at`, a revision of which the member has a whole copy.
    ///
    /// # Errors
    /// When a file cannot be removed.
    pub fn remove_before(&self, whole_at: Revision) -> io::Result<()> {
        for revision in self.revisions().into_iter().filter(|revision| *revision < whole_at) {
            remove(&self.path(revision), Proof::Superseded { revision, whole_at })?;
        }
        Ok(())
    }

    fn write<S: Reader>(&self, view: &View<S>, file: &File) -> io::Result<()> {
        let mut writer = BufWriter::new(file);
        let mut written = Ok(());
        let exported = export(view, self.directory.clone(), |piece| {
            written = writer.write_all(&piece);
            written.is_ok()
        });
        written?;
        exported.map_err(io::Error::other)?;
        writer.flush()?;
        file.sync_all()
    }

    /// The revisions of the saved copies. What cannot be listed is left out.
    fn revisions(&self) -> Vec<Revision> {
        let revision_of = |entry: fs::DirEntry| {
            let name = entry.file_name();
            let revision = name.to_str()?.strip_prefix(SAVED_COPY_PREFIX)?.strip_suffix(".db")?;
            revision.parse().ok()
        };
        let Ok(entries) = fs::read_dir(&self.directory) else { return Vec::new() };
        entries.filter_map(Result::ok).filter_map(revision_of).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use synod_storage::kv::MemoryKv;
    use synod_storage::mvcc::{Events, Operation, PutRequest, Store};

    use super::*;

    #[test]
    fn a_saved_copy_stays_until_there_is_a_later_whole_state() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("member")).unwrap();
        let copies = SavedCopies::of(data.path());
        let mut store = Store::open(MemoryKv::new()).unwrap();
        store.apply(1, &Operation::LeaseGrant { id: 7, ttl_seconds: 600 }, Events::Skip).unwrap();
        for (index, key) in [(2, "a"), (3, "b")] {
            let put = PutRequest { key: key.into(), lease: 7, ..PutRequest::default() };
            store.apply(index, &Operation::Put(put), Events::Skip).unwrap();
            store.flush().unwrap();
            copies.save(&store.view()).unwrap();
        }
        copies.remove_before(3).unwrap();
        assert_eq!(copies.revisions(), [3]);

        let saved = copies.open(3).unwrap();
        let mut keys = Vec::new();
        let read = saved.read(|page| {
            keys.extend(page.into_iter().map(|change| change.kv.key));
            ControlFlow::Continue(())
        });
        read.unwrap();
        assert_eq!(keys, ["a", "b"]);
        assert_eq!(saved.leases, [(7, 600)].into());

        copies.remove_before(4).unwrap();
        assert_eq!(copies.newest(), None);
    }
}
