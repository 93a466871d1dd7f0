//! The errors of the engine on disk: each names its file, and gives advice where there is any.
//!
//! A [`KvError::Damaged`] makes the engine examine its files and the store repair them, and a
//! [`KvError::Failed`] does not. So these functions also decide which errors count as damage. Those
//! that return a closure are meant for `map_err`.

use std::{fmt::Display, io, path::Path};

use super::KvError;
use crate::kv::damage::{MISSING, UNREADABLE};
pub use crate::wal::is_bad_sector;

const ADVICE: &str = "check the disk";

/// The error of an operation that has failed without any damage.
pub fn failure(doing: impl Display, cause: impl Display) -> KvError {
    KvError::Failed { doing: doing.to_string(), cause: cause.to_string() }
}

/// The error for a damaged file, with exactly this `cause`. [`disk_damage`] adds advice.
pub fn file_damage(path: &Path, cause: impl Display) -> KvError {
    KvError::Damaged { what: path.display().to_string(), cause: cause.to_string() }
}

/// Describes an I/O error of `doing` something to `path`.
pub fn io_failure(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> KvError {
    move |error| failure(format!("{doing} {}", path.display()), error)
}

/// The error for damage that only another copy of the data repairs. It advises to check the disk.
pub fn disk_damage(path: &Path, evidence: impl Display) -> KvError {
    file_damage(path, format!("{evidence}; {ADVICE}"))
}

/// Whether the error of a read is the file's fault, and not that of the process. A failing file
/// system gives nearly any error, so the process's own errors are listed instead.
pub fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| ![libc::EMFILE, libc::ENFILE, libc::EINTR].contains(&code))
}

/// Whether an error of work that both reads and writes, such as a merge, may come from a file that
/// is cut off, missing or unreadable.
pub fn may_be_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{NotFound, PermissionDenied, UnexpectedEof};
    is_bad_sector(error) || matches!(error.kind(), UnexpectedEof | NotFound | PermissionDenied)
}

pub fn missing(path: &Path) -> KvError {
    file_damage(path, format!("it {MISSING}; put it back if you have it"))
}

/// The error for a file that does not belong in the engine's directory.
pub fn foreign(path: &Path) -> KvError {
    let cause = "expected only the store's own files here, found this one; move it out of the data directory";
    failure(format!("checking {}", path.display()), cause)
}

/// Describes an error in reading `path`. It is damage unless it is the fault of the process.
pub fn unreadable(path: &Path) -> impl Fn(io::Error) -> KvError {
    move |error| match error.kind() {
        io::ErrorKind::NotFound => missing(path),
        io::ErrorKind::PermissionDenied => {
            file_damage(path, format!("it {UNREADABLE}: {error}; check its owner and its permissions"))
        }
        _ if is_unreadable(&error) => disk_damage(path, format!("it {UNREADABLE}: {error}")),
        io::ErrorKind::UnexpectedEof => disk_damage(path, "it is cut off"),
        _ => io_failure("reading", path)(error),
    }
}

/// Describes an error in opening the table in `path`.
pub fn table_error(path: &Path) -> impl Fn(lsm_tree::Error) -> KvError {
    move |error| match error {
        lsm_tree::Error::Io(error) if error.raw_os_error().is_some() => unreadable(path)(error),
        error => disk_damage(path, evidence_of(error)),
    }
}

/// Describes an error in reading the entries of the tree in `path`. It does not name the table.
pub fn entry_error(path: &Path, error: lsm_tree::Error) -> KvError {
    match error {
        lsm_tree::Error::Io(error) if error.raw_os_error().is_some() && !is_unreadable(&error) => {
            io_failure("reading a table in", path)(error)
        }
        error => {
            KvError::Damaged { what: format!("a table in {}", path.display()), cause: evidence_of(error) }
        }
    }
}

fn evidence_of(error: lsm_tree::Error) -> String {
    match error {
        lsm_tree::Error::Io(error) if is_unreadable(&error) => format!("it {UNREADABLE}: {error}"),
        lsm_tree::Error::Io(error) => error.to_string(),
        lsm_tree::Error::ChecksumMismatch { .. } => "a checksum does not match".to_owned(),
        error => format!("expected a part of a table, found {error:?}"),
    }
}

/// Describes an error in opening the generation in `path`. It does not name the file.
pub fn opening_error(path: &Path) -> impl Fn(fjall::Error) -> KvError {
    move |error| match error {
        fjall::Error::Io(error) | fjall::Error::Storage(lsm_tree::Error::Io(error))
            if is_bad_sector(&error) =>
        {
            unreadable(path)(error)
        }
        error => database_error(format!("opening {}", path.display()), error),
    }
}

pub fn database_error(doing: String, error: fjall::Error) -> KvError {
    match error {
        fjall::Error::Storage(error) => tree_error(doing, error),
        fjall::Error::Io(error) => failure(doing, error),
        fjall::Error::Locked => failure(doing, "another process has it open"),
        error => failure(doing, format!("{error:?}")),
    }
}

/// Describes an error of lsm-tree in work that writes. Only I/O errors are not damage.
pub fn tree_error(doing: String, error: lsm_tree::Error) -> KvError {
    match error {
        lsm_tree::Error::Io(error) => failure(doing, error),
        error => KvError::Damaged { what: doing, cause: evidence_of(error) },
    }
}
