//! The file that makes `--force-new-cluster` act only once.
//!
//! An operator may forget to remove the flag. It must not throw out the members that were added
//! since, or those of a cluster that was restored since. So a file in the directory says that there
//! is nothing to do, as long as the flag is given.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::checked_file;
use crate::config::{StartError, directory_error};
use crate::removal::{self, Proof};

const MARK: &str = removal::FORCED;

/// Whether the flag would act. After the member was forced or restored, it does so only once the
/// member has started without the flag.
pub fn can_be_forced(data_dir: &Path) -> bool {
    !path(data_dir).exists()
}

/// The file in a data directory.
pub(crate) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join("member").join(MARK)
}

/// Makes the flag do nothing, durably. `directory` is the folder `member`, or one that will become
/// it.
pub(crate) fn mark(directory: &Path) -> Result<(), StartError> {
    checked_file::create(&directory.join(MARK), io::empty()).map_err(directory_error(directory))
}

/// Makes [`force_new_cluster`](crate::force_new_cluster) do nothing, for a member that has started
/// with the flag. Call it while the member runs, so that the directory is locked.
///
/// # Errors
/// When the directory cannot be written.
pub fn mark_forced(data_dir: &Path) -> Result<(), StartError> {
    if can_be_forced(data_dir) { mark(&data_dir.join("member")) } else { Ok(()) }
}

/// Allows [`force_new_cluster`](crate::force_new_cluster) again. Call it while the member runs, so
/// that the directory is locked: a process that is then refused must not arm the flag of the one
/// that runs.
///
/// # Errors
/// When the directory cannot be written.
pub fn forget_forced(data_dir: &Path) -> Result<(), StartError> {
    let directory = data_dir.join("member");
    match removal::remove(&directory.join(MARK), Proof::HoldsNoData) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => {
            removed.and_then(|()| fs::File::open(&directory)?.sync_all()).map_err(directory_error(&directory))
        }
    }
}
