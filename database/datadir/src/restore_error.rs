//! The errors of restoring a member from a snapshot or from etcd's files.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use synod_storage::kv::KvError;
use synod_storage::mvcc::StoreError;
use synod_storage::wal::LogError;

use crate::config::StartError;

/// Why a snapshot was not restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory has a member already.
    #[error("{} has a member already: give another data directory, or remove it", .0.display())]
    Exists(PathBuf),
    /// A file or directory cannot be used.
    #[error("{}: {source}", path.display())]
    File {
        /// The file or directory at which the operation failed.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file is not a complete snapshot.
    #[error("{}: {found}; expected a snapshot that `synod snapshot save` or `etcdctl snapshot save` took, or the \
             `member/snap/db` of an etcd that was stopped", path.display())]
    NoCopy {
        /// The file that was given as a snapshot.
        path: PathBuf,
        /// The defect.
        found: String,
    },
    /// The new store cannot be written.
    #[error(transparent)]
    Engine(#[from] KvError),
    /// The new log cannot be written.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The new directory cannot be claimed.
    #[error(transparent)]
    Directory(#[from] StartError),
}

impl RestoreError {
    pub(crate) fn of_content(path: &Path, found: &str) -> RestoreError {
        RestoreError::NoCopy { path: path.to_owned(), found: found.to_owned() }
    }

    /// The error when the store does not take the content of a file.
    pub(crate) fn of_store(path: &Path, error: StoreError) -> RestoreError {
        match error {
            // A full disk says nothing about the file.
            StoreError::Engine(_) => StartError::Store(error).into(),
            error => RestoreError::of_content(path, &error.to_string()),
        }
    }
}

pub(crate) fn file_error(path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    move |source| RestoreError::File { path: path.to_owned(), source }
}

/// Makes the renames in a directory durable.
pub(crate) fn sync_directory(path: &Path) -> Result<(), RestoreError> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(file_error(path))
}
