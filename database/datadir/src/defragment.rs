//! Frees the disk space of compacted history in the directory of a member that is stopped.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use synod_storage::kv::{FjallKv, FjallOptions};
use synod_storage::mvcc::{Store, Sweep};

use crate::config::{StartError, directory_error};
use crate::etcd_files::has_data_of_etcd;
use crate::free_space::Reserve;
use crate::identity;

/// Compacted changes that are removed in one batch of the engine.
const STEP_CHANGES: usize = 1_000;

/// Removes compacted history from the store in `data_dir`, and rewrites the rest. No key and no
/// revision changes, and an interruption loses nothing.
///
/// # Errors
/// When the directory has no member or belongs to another user, when the member runs, or when its
/// store cannot be read or written.
pub fn defragment_offline(data_dir: &Path) -> Result<(), StartError> {
    let failed = directory_error(data_dir);
    let refused = |text: &str| Err(failed(io::Error::other(text.to_owned())));
    let member = data_dir.join("member");
    let path = member.join("store");
    if has_data_of_etcd(data_dir) {
        return refused(
            "it has the data of etcd, which `etcdutl defrag` defragments. `synod serve` leaves out \
             the free pages when it takes the data over",
        );
    }
    let owner = fs::metadata(&path).map_err(failed)?.uid();
    if !identity::exists(&member) {
        return refused("expected the data of a member, found none");
    }
    if owner != rustix::process::geteuid().as_raw() {
        return refused(
            "it belongs to another user, who could not read the new files: run this as that user",
        );
    }

    // A running member holds this lock of its log.
    let lock = fs::OpenOptions::new().append(true).create(true).open(member.join("wal").join("LOCK"));
    let lock = lock.map_err(failed)?;
    match lock.try_lock() {
        Ok(()) => {}
        Err(fs::TryLockError::WouldBlock) => {
            return refused(
                "its member runs: stop it, or leave out --data-dir to defragment it while it serves",
            );
        }
        Err(fs::TryLockError::Error(error)) => return Err(failed(error)),
    }

    // Rewriting needs room, which a full disk has only in the reserve.
    Reserve::of(data_dir).release();
    let unusable = |source| StartError::Engine { path: path.clone(), source };
    let engine = FjallKv::open(&path, FjallOptions::default()).map_err(unusable)?;
    let views = engine.views();
    let mut store = Store::open(engine)?;
    while store.compact_step(STEP_CHANGES)? == Sweep::Unfinished {}
    while store.count_step(STEP_CHANGES)? == Sweep::Unfinished {}
    store.flush()?;
    store.persist()?;
    views.defragment().map_err(unusable)
}
