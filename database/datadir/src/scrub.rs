//! The scrubber's check of the files beside the store's content: the log and the small files.
//!
//! Only a start reads these, and it repairs them. A running member can only tell its operator, and
//! make its store durable, so that it no longer needs the damaged entries.

use std::fs;
use std::path::{Path, PathBuf};

use synod_storage::kv::{damaged_small_files, read_error_of, read_from_disk, read_from_disk_into};
use synod_storage::wal::format::{RecordNumber, SegmentHeader};
use synod_storage::wal::scan::scan;

use crate::checked_file;

/// The small files that have a checksum, and are replaced as a whole.
const CHECKED_FILES: [&str; 4] = ["identity", "membership", "lives", "lives.copy"];
/// Those that may be missing or half written, so that only an error of the system counts.
const OTHER_FILES: [&str; 3] = ["condition", "lives.recent", "wal/EXTENT"];
static ZEROS: [u8; 4096] = [0; 4096];

/// Reads these files of a running member. `pace` is told the bytes of each, and returns whether to
/// go on. Returns the damaged ones.
pub fn damaged_files(data_dir: &Path, mut pace: impl FnMut(u64) -> bool) -> Vec<PathBuf> {
    let member = data_dir.join("member");
    // A segment must reach up to the next one, so that one is read first.
    let segments = segments_from_newest(&member.join("wal"));

    // A file that is just being replaced may look damaged, so each finding is checked again.
    let mut damaged = damaged_small_files(&member.join("store"));
    damaged.retain(|path| damaged_small_files(&member.join("store")).contains(path));
    let others = OTHER_FILES.iter().map(|name| member.join(name));
    damaged.extend(others.filter(|path| read_error_of(path).is_some()));

    let mut buffer = Vec::new();
    // The first record of the following segment, up to which the present one must reach. It is
    // `None` before any segment in use has been read, and after a damaged header.
    let mut next = None;
    for path in CHECKED_FILES.iter().map(|name| member.join(name)).chain(segments) {
        let (bytes, has_failed) = read_from_disk_into(&path, &mut buffer);
        let offset = find_damage(&path, bytes, next);
        let is_unreadable = has_failed && read_error_of(&path).is_some();
        let is_damaged = is_unreadable || offset.is_some_and(|offset| is_still_damaged(&path, offset, next));
        if is_damaged {
            damaged.push(path.clone());
        }

        match SegmentHeader::decode(bytes) {
            Ok(header) if is_own(&path, &header) => next = Some(header.first),
            _ if is_damaged => next = None,
            _ => {}
        }
        let goes_on = pace(bytes.len() as u64);
        if !goes_on {
            break;
        }
    }
    damaged
}

/// The segments in the log's directory, from the newest to the oldest. Errors of the listing are
/// ignored.
fn segments_from_newest(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut segments = Vec::from_iter(files.filter(|path| is_segment(path)));
    segments.sort_unstable_by(|one, other| other.cmp(one));
    segments
}

/// Reads a file again. One that is being written looks damaged, but not twice at one `offset`. One
/// that does not exist is not damaged.
fn is_still_damaged(path: &Path, offset: u64, next: Option<RecordNumber>) -> bool {
    find_damage(path, &read_from_disk(path).unwrap_or_default(), next) == Some(offset) && path.exists()
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "wal")
}

/// Whether the header belongs to the file's name. That of a recycled file does not.
fn is_own(segment: &Path, header: &SegmentHeader) -> bool {
    segment.file_stem().is_some_and(|stem| *stem == *format!("{:016x}", header.sequence))
}

/// The offset of the first damage in a file. `next` is the first record of the next segment.
fn find_damage(path: &Path, bytes: &[u8], next: Option<RecordNumber>) -> Option<u64> {
    if !is_segment(path) {
        let is_damaged = checked_file::verify(&String::from_utf8_lossy(bytes)).is_none();
        return is_damaged.then_some(0);
    }
    match SegmentHeader::decode(bytes) {
        // A recycled file keeps its old content until it is used again. That is damage only if a
        // later segment is in use.
        Ok(header) if !is_own(path, &header) => next.is_some().then_some(0),
        Ok(header) => scan(bytes, &header, next).err().map(|damage| damage.offset),
        // The segment after the last one is filled with zeros in advance.
        Err(_) => (next.is_some() || !is_blank(bytes)).then_some(0),
    }
}

/// Whole chunks are compared, which is many times faster than a test of each byte.
fn is_blank(bytes: &[u8]) -> bool {
    bytes.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk))
}

#[cfg(test)]
mod tests {
    use synod_storage::wal::{Log, LogOptions};

    use super::*;

    // Guarantee (damage): The scrubber finds a segment whose end is lost, and takes no recycled one
    // for damage.
    #[test]
    fn each_segment_must_reach_up_to_the_next() {
        let data = tempfile::tempdir().unwrap();
        let options = LogOptions { segment_bytes: 64 << 10, background: false, ..LogOptions::default() };
        let (mut log, _) = Log::open(&data.path().join("member/wal"), options).unwrap();
        let damaged =
            || Vec::from_iter(damaged_files(data.path(), |_| true).into_iter().filter(|it| is_segment(it)));
        for round in 0..40 {
            log.append(&[vec![1; 10_000]]).unwrap();
            log.sync().unwrap();
            if round == 25 {
                log.forget(log.segment_start()).unwrap();
            }
            assert_eq!(damaged(), [""; 0].map(PathBuf::from), "round {round}");
        }
        let files = fs::read_dir(data.path().join("member/wal")).unwrap().map(|entry| entry.unwrap().path());
        let oldest = files.filter(|path| is_segment(path)).min().unwrap();
        let mut bytes = fs::read(&oldest).unwrap();
        bytes[32 << 10..].fill(0);
        fs::write(&oldest, bytes).unwrap();
        assert_eq!(damaged(), [oldest]);
    }
}
