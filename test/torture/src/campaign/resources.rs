//! The memory and the disk space of members and of this tool. The data does not grow during a run,
//! so they must not either, however long it is.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::Campaign;

/// Several times what the data and the history of a window need.
const RESIDENT_BYTES_MAX: u64 = 2 << 30;
const DIRECTORY_BYTES_MAX: u64 = 3 << 29;

impl Campaign {
    /// Notes the largest figures for the report. Returns those that are too large.
    pub(super) fn check_resources(&self) -> Vec<String> {
        let own = resident(std::process::id()).unwrap_or_default();
        let mut figures = vec![("the tool", "MiB of memory of this tool at most", own, RESIDENT_BYTES_MAX)];
        for member in &self.nemesis.cluster.members {
            // The peak, since a burst is over when a window ends.
            let peak = member
                .process
                .as_ref()
                .and_then(|process| memory(process.id(), "VmHWM:"))
                .unwrap_or_default();
            figures.push((&member.name, "MiB of memory of a member at most", peak, RESIDENT_BYTES_MAX));
            let disk = allocated(&member.data) + allocated(&member.log);
            figures.push((&member.name, "MiB of disk of a member at most", disk, DIRECTORY_BYTES_MAX));
        }
        let mut violations = Vec::new();
        for (name, what, bytes, bytes_max) in figures {
            self.shared.journal().raise(what, bytes >> 20);
            if bytes > bytes_max {
                violations.push(format!(
                    "Expected {} {what}, found {} at {name}.",
                    bytes_max >> 20,
                    bytes >> 20
                ));
            }
        }
        violations
    }
}

/// The resident memory of a process.
pub fn resident(process: u32) -> Option<u64> {
    memory(process, "VmRSS:")
}

/// A field of `/proc/ID/status`, in bytes.
pub fn memory(process: u32, field: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?;
    Some(kib.parse::<u64>().ok()? << 10)
}

/// The disk space of a file or a folder. Files may vanish meanwhile.
fn allocated(path: &Path) -> u64 {
    const BLOCK_BYTES: u64 = 512;
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let own = path.metadata().map_or(0, |metadata| metadata.blocks() * BLOCK_BYTES);
    own + entries.map(|entry| allocated(&entry.path())).sum::<u64>()
}
