//! The steps that a restore and a take-over share, when they make a member in an empty directory.

use std::fs;
use std::path::Path;

use synod_database::node::Write;
use synod_database::{Restored, raft};
use synod_storage::kv::{FjallKv, FjallOptions, Kv, KvError};
use synod_storage::mvcc::{Store, StoreError, Sweep};
use synod_storage::wal::{Log, LogError, LogOptions};

use crate::config::MemberConfig;
use crate::lives::LivesRecord;
use crate::removal::{self, Proof};
use crate::restore_error::{RestoreError, file_error};
use crate::{force_mark, identity, placeholder};

/// The entries that one step counts or sweeps.
pub(crate) const STEP_ENTRIES: usize = 10_000;

/// Makes the temporary `directory` an empty directory.
pub(crate) fn clear(directory: &Path) -> Result<(), RestoreError> {
    if directory.exists() {
        removal::remove(directory, Proof::Unfinished).map_err(file_error(directory))?;
    }
    fs::create_dir_all(directory).map_err(file_error(directory))
}

/// Opens the engine of the member that is made in the directory `fresh`.
pub(crate) fn open_engine(fresh: &Path) -> Result<FjallKv, KvError> {
    let engine = FjallKv::open(&fresh.join("store"), FjallOptions::default())?;
    // A new store keeps large values in value files. An import that is continued keeps its format.
    if engine.size_bytes() == 0 {
        engine.views().separate_values()?;
    }
    Ok(engine)
}

/// Counts the store of a new member, so that it starts with its exact size. Returns
/// a note for the operator if that has reached the quota, which is 0 for none.
pub(crate) fn check_new_store(engine: impl Kv, quota_bytes: u64) -> Result<Option<String>, StoreError> {
    let mut store = Store::open(engine)?;
    while store.count_step(STEP_ENTRIES)? == Sweep::Unfinished {}
    let is_full = |store: &Store<_>| quota_bytes > 0 && store.quota_bytes() >= quota_bytes;
    // Compacted history counts until it is swept, so it may fit afterwards.
    if is_full(&store) {
        while store.compact_step(STEP_ENTRIES)? == Sweep::Unfinished {}
    }
    store.flush()?;
    store.persist()?;
    Ok(is_full(&store).then(|| {
        format!(
            "the keys and their history take {} bytes, but the quota is {quota_bytes}, so the member will raise the \
             alarm NOSPACE and refuse puts. Start it with a larger --quota-backend-bytes, or delete keys and compact \
             the history once it serves",
            store.quota_bytes()
        )
    }))
}

/// Adds all other files of a member to its store in the directory `fresh`, durably. The member
/// begins in `term`.
pub(crate) fn complete(
    config: &MemberConfig,
    fresh: &Path,
    restored: &Restored,
    term: raft::Term,
) -> Result<(), RestoreError> {
    create_log(&fresh.join("wal"), restored, term)?;
    let directory_id = identity::create(fresh, config)?;
    LivesRecord { is_restored: true, ..LivesRecord::new(directory_id) }.write(fresh)?;
    placeholder::create(fresh)?;
    // An operator may have left `--force-new-cluster` in the configuration, which would throw out
    // the other members of the new cluster. The mark makes the flag do nothing until the member has
    // started once without it.
    Ok(force_mark::mark(fresh)?)
}

/// Creates a log that begins after the snapshot.
fn create_log(path: &Path, restored: &Restored, term: raft::Term) -> Result<(), LogError> {
    let (mut log, _) = Log::open(path, LogOptions::default())?;
    let writes = [raft::Write::Vote { term, vote: None }, raft::Write::Reset(restored.point.clone())];
    for write in writes {
        log.append(&[Write::Raft(write).to_record()])?;
    }
    log.sync()?;
    log.close()
}
