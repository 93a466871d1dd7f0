//! Imports a snapshot into a temporary store, to hash it or to find what would stop a restore.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use synod_database::raft;
use synod_machine::NodeId;
use synod_storage::kv::{FjallKv, Kv, MemoryKv};
use synod_storage::mvcc::{KeyChange, RevisionHash, Store, Sweep, View};
use tempfile::TempDir;

use crate::config::StartError;
use crate::etcd_files::{EtcdFile, RestoreOptions, etcd_hash};
use crate::free_space::bytes_on_disk;
use crate::new_member::{self, STEP_ENTRIES};
use crate::restore_error::{RestoreError, file_error};
use crate::snapshot_file::{HashCheck, SnapshotFile};

/// The keys and leases of a snapshot, in a store that is removed with this value.
pub struct Rehearsal {
    store: Store<FjallKv>,
    /// The entries of a file of etcd that only raise its revision. etcd's hash includes them.
    revision_bumps: Vec<KeyChange>,
    directory: TempDir,
}

impl Rehearsal {
    /// Imports a file of either format, without etcd's users, below the directory `parent`.
    ///
    /// # Errors
    /// When the file cannot be restored there.
    pub fn of(path: &Path, parent: &Path) -> Result<Self, RestoreError> {
        let options = RestoreOptions { without_auth: true, ..RestoreOptions::default() };
        let etcd_file = EtcdFile::open(path, options, &mut Vec::new())?;
        let directory = tempfile::tempdir_in(parent).map_err(file_error(parent))?;
        let engine = new_member::open_engine(directory.path())?;
        let founding = match &etcd_file {
            Some(file) => {
                let importing = file.begin_import(engine, &mut Vec::new())?;
                file.import_keys(importing, 0, &mut |_| ControlFlow::Continue(()))?
            }
            None => SnapshotFile::open(path, HashCheck::Required)?.restore(engine, directory.path(), None)?,
        };
        // The store never serves, so any configuration will do.
        let finished = founding.finish_with_engine(raft::Configuration::of([NodeId(1)]));
        let store = finished.and_then(|(_, engine)| Store::open(engine));
        let revision_bumps = etcd_file.map(|file| file.revision_bumps.take()).unwrap_or_default();
        let store = store.map_err(|error| file_error(path)(io::Error::other(error)))?;
        Ok(Self { store, revision_bumps, directory })
    }

    /// Imports only the users and leases of a file of etcd, into memory.
    ///
    /// # Errors
    /// When a restore would refuse them.
    pub fn check_users(path: &Path) -> Result<(), RestoreError> {
        let options = RestoreOptions { skip_hash_check: true, ..RestoreOptions::default() };
        if let Some(file) = EtcdFile::open(path, options, &mut Vec::new())? {
            file.begin_import(MemoryKv::default(), &mut Vec::new())?;
        }
        Ok(())
    }

    /// The store as it was imported.
    pub fn view(&self) -> View<<FjallKv as Kv>::Snapshot> {
        self.store.view()
    }

    /// The newest revision.
    pub fn revision(&self) -> i64 {
        self.store.view().revision()
    }

    /// The compacted revision; 0 for none.
    pub fn compacted(&self) -> i64 {
        self.store.view().compacted()
    }

    /// Counts the bytes that the quota limits.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn quota_bytes(&mut self) -> Result<u64, RestoreError> {
        while self.store.count_step(STEP_ENTRIES).map_err(StartError::Store)? == Sweep::Unfinished {}
        Ok(self.store.quota_bytes())
    }

    /// The space that the store takes.
    pub fn bytes_on_disk(&self) -> u64 {
        bytes_on_disk(self.directory.path())
    }

    /// The hash that etcd's `HashKV` gives for these keys up to `revision` (0 for the newest).
    ///
    /// # Errors
    /// When the store does not have the revision, or the disk has no room to sort the changes.
    pub fn etcd_hash(&self, revision: i64) -> io::Result<u32> {
        etcd_hash(&self.store.view(), &self.revision_bumps, revision, self.directory.path().to_owned())
            .map_err(io::Error::other)
    }
}

/// Hashes the keys in a file up to `revision` (0 for the newest), as a member would that was
/// restored from it. The store for that is made in the directory for temporary files. Also returns
/// the file's newest revision.
///
/// # Errors
/// When the file cannot be restored there, or does not have the revision.
pub fn hash_file(path: &Path, revision: i64) -> Result<(i64, RevisionHash), RestoreError> {
    let rehearsal = Rehearsal::of(path, &std::env::temp_dir())?;
    let hash = rehearsal.store.view().hash_kv(revision);
    let hash = hash.map_err(|error| file_error(path)(io::Error::other(error)))?;
    Ok((rehearsal.revision(), hash))
}
