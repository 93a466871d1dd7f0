//! The errors of the log, and what each means for the node.

use super::format::RecordNumber;
use super::scan::Evidence;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// An error of the log. The log stays usable only after [`LogError::TooLarge`] and
/// [`LogError::NoSegment`].
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Another process, or another log of this process, holds the directory.
    #[error("the log directory {} is in use by another process; stop that process first", directory.display())]
    Locked {
        /// The path with which the log was opened.
        directory: PathBuf,
    },
    /// A segment has damage that no crash explains. No record of the log is returned.
    #[error(
        "{file} is corrupt at offset {offset}, where record {record} is expected: {evidence}. Check the disk"
    )]
    Corrupt {
        /// The name of the segment file in the log directory.
        file: String,
        /// Where the damage begins, in bytes.
        offset: u64,
        /// The record that was expected there.
        record: RecordNumber,
        /// Why it is not a torn tail.
        evidence: Evidence,
    },
    /// A segment file does not belong to this log or this place.
    #[error("{file} is unusable at offset {offset}: {reason}. Check the disk")]
    Unusable {
        /// The name of the segment file in the log directory.
        file: String,
        /// Where the damage begins, in bytes.
        offset: u64,
        /// What is wrong with the file, as a clause of the message.
        reason: String,
    },
    /// A segment was written by another version of the format.
    #[error(
        "{file} has log format version {found}, this program reads version {supported}; \
         use the version that wrote it"
    )]
    Version {
        /// The name of the segment file in the log directory.
        file: String,
        /// The version in the file.
        found: u32,
        /// The only version that this program reads.
        supported: u32,
    },
    /// The directory or a file could not be read or prepared when the log was opened.
    #[error("{operation}: {source}")]
    Io {
        /// The operation, with the file's name.
        operation: String,
        /// What the operating system has reported.
        source: io::Error,
    },
    /// A record or a batch exceeds the limit. Nothing was appended.
    #[error("{bytes} bytes are over the log's limit of {bytes_max}")]
    TooLarge {
        /// The size of the record, or of the batch with its frames.
        bytes: usize,
        /// The limit for a record or for a batch, whichever was exceeded.
        bytes_max: usize,
    },
    /// The next segment could not be prepared, usually because the disk is full. Nothing was
    /// appended, and no acknowledged record is affected. The append may be tried again when there
    /// is space.
    #[error("{}", describe_no_segment(source))]
    NoSegment {
        /// What the operating system has reported.
        source: io::Error,
    },
    /// A write or a sync has failed, now or earlier. The log accepts nothing any more: stop the
    /// node.
    #[error("the log failed and must not be used any more: {reason}")]
    Fatal {
        /// The first failure.
        reason: Arc<str>,
    },
}

impl LogError {
    /// Whether a segment is damaged, so that only [what remains](super::Remains) can be read.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            LogError::Corrupt { .. } | LogError::Unusable { .. } => true,
            LogError::Io { source, .. } => is_bad_sector(source),
            _ => false,
        }
    }

    /// A function for `map_err` that makes a [`LogError::Io`] about this operation.
    pub(super) fn io(operation: impl Into<String>) -> impl FnOnce(io::Error) -> LogError {
        let operation = operation.into();
        move |source| LogError::Io { operation, source }
    }
}

/// The errors by which a disk or a file system reports damage. Beside `EIO`, they stand for a wrong
/// checksum in ext4 and XFS, a medium error, a failed integrity check, a device that is gone, and a
/// file that an NFS server has lost.
const DAMAGE_CODES: &[i32] = &[
    libc::EIO,
    libc::EBADMSG,
    libc::ENODATA,
    libc::EILSEQ,
    libc::ENXIO,
    libc::ESTALE,
    #[cfg(target_os = "linux")]
    libc::EUCLEAN,
    #[cfg(target_os = "linux")]
    libc::EREMOTEIO,
];

/// Whether the disk or its file system has reported that it cannot read, as for a bad sector or a
/// damaged inode.
pub fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| DAMAGE_CODES.contains(&code))
}

/// Whether the disk was full.
pub(super) fn lacks_room(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The message of [`LogError::NoSegment`]. It advises to free space only if the disk is full.
fn describe_no_segment(source: &io::Error) -> String {
    if lacks_room(source) {
        format!("no room for the next log segment: {source}; nothing was appended, free space and try again")
    } else {
        format!("cannot prepare the next log segment: {source}; nothing was appended, check the disk")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_disk_brings_the_advice_to_free_space() {
        let describe = |kind: io::ErrorKind| describe_no_segment(&kind.into());
        assert!(describe(io::ErrorKind::StorageFull).ends_with("free space and try again"));
        assert!(describe(io::ErrorKind::ReadOnlyFilesystem).ends_with("check the disk"));
    }
}
