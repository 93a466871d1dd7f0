//! The scrubber's check of the files beside the store: the log's segments and the small files.
//!
//! Only a start reads these, and it repairs them. A running member can only tell its operator, and
//! make its store durable, so that it no longer needs the damaged entries.

use std::fs;
use std::path::{Path, PathBuf};

use synod_storage::kv::read_from_disk;
use synod_storage::wal::format::SegmentHeader;
use synod_storage::wal::scan::scan;

use crate::checked_file;

/// The small files that have a checksum, and are replaced as a whole.
const CHECKED_FILES: [&str; 4] = ["identity", "membership", "lives", "lives.copy"];

/// Reads these files of a running member. `pace` is told the bytes of each, and returns whether to
/// go on. Returns the damaged ones.
pub fn damaged_files(data_dir: &Path, mut pace: impl FnMut(u64) -> bool) -> Vec<PathBuf> {
    let member = data_dir.join("member");
    let segments = fs::read_dir(member.join("wal")).into_iter().flatten().flatten().map(|entry| entry.path());
    let segments = Vec::from_iter(segments.filter(|path| is_segment(path)));
    let mut damaged = Vec::new();
    for path in CHECKED_FILES.iter().map(|name| member.join(name)).chain(segments) {
        let (bytes, place) = find_damage(&path);
        // A file that is being written looks damaged, but not twice at one place.
        if place.is_some() && find_damage(&path).1 == place && path.exists() {
            damaged.push(path);
        }
        if !pace(bytes) {
            break;
        }
    }
    damaged
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "wal")
}

/// The length of a file, and the offset of its first damage.
fn find_damage(path: &Path) -> (u64, Option<u64>) {
    let bytes = read_from_disk(path).unwrap_or_default();
    let place = match SegmentHeader::decode(&bytes) {
        _ if !is_segment(path) => {
            checked_file::verify(&String::from_utf8_lossy(&bytes)).is_none().then_some(0)
        }
        Ok(header) => scan(&bytes, &header, None).err().map(|damage| damage.offset),
        // The next segment is filled with zeros in advance.
        Err(_) => bytes.iter().any(|byte| *byte != 0).then_some(0),
    };
    (bytes.len() as u64, place)
}
