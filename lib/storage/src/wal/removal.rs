//! The only place that removes files of the log.
//!
//! A segment in use is removed or reused only as a [`RetiredSegment`], which cannot be made without
//! the proof that the log needs none of its records. An opening also makes spares of the segments
//! that were retired earlier or never begun (`recovery.rs`).

use std::io;

use super::directory::Directory;
use super::format::{RecordNumber, SegmentHeader};
use super::names::{PREPARING_NAME, segment_name, spare_name};

/// A segment in which the log needs no record.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetiredSegment {
    sequence: u64,
}

impl RetiredSegment {
    /// Retires `segment`, whose records end before `end`, if the log's owner has forgotten all
    /// records before `forgotten_before`.
    pub fn if_forgotten(
        segment: &SegmentHeader,
        end: RecordNumber,
        forgotten_before: RecordNumber,
    ) -> Option<RetiredSegment> {
        (end <= forgotten_before).then_some(RetiredSegment { sequence: segment.sequence })
    }

    /// Retires `segment`, whose records end before `end`, if it has none.
    pub fn if_empty(segment: &SegmentHeader, end: RecordNumber) -> Option<RetiredSegment> {
        (segment.first == end).then_some(RetiredSegment { sequence: segment.sequence })
    }

    pub fn sequence(self) -> u64 {
        self.sequence
    }
}

/// A file without any record that the log needs. The kind of the file is the proof, and determines
/// its name, so no other file can be removed by mistake.
#[derive(Clone, Copy, Debug)]
pub(super) enum UnneededFile {
    /// The file that is being filled with zeros.
    Preparing,
    /// The spare with this sequence.
    Spare(u64),
    Retired(RetiredSegment),
}

/// Removes a file. The removal is durable after the directory's next sync.
pub(super) fn remove(directory: &dyn Directory, file: UnneededFile) -> io::Result<()> {
    let name = match file {
        UnneededFile::Preparing => PREPARING_NAME.to_owned(),
        UnneededFile::Spare(sequence) => spare_name(sequence),
        UnneededFile::Retired(segment) => segment_name(segment.sequence),
    };
    directory.remove(&name)
}
