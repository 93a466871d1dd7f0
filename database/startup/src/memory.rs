//! The budget for a member's caches, and its division.
//!
//! The caches of blocks and scans have fixed sizes, because the operating system caches the same
//! files. An eighth of the budget is *pinned*: it is for the filters and indexes of tables, which
//! share it with the blocks of the lowest levels. The rest is for the newest versions of rewritten
//! keys.

use std::fs;
use std::path::Path;

/// The least budget.
pub const CACHE_BYTES_MIN: u64 = 42 << 20;
pub const BLOCK_CACHE_BYTES: u64 = 16 << 20;
/// The size of the scan cache. The engine sets it itself; it is only subtracted here.
const SCAN_CACHE_BYTES: u64 = 12 << 20;
/// The filters and indexes of tables may take the budget divided by this.
const PINNED_FRACTION: u64 = 8;
/// The default budget of a process is its memory divided by this.
const MEMORY_FRACTION: u64 = 32;
/// The highest default. A snapshot or a lost block empties the cache, and changes wait meanwhile.
const DEFAULT_BYTES_MAX: u64 = 1 << 30;

/// The limits for each of the `members` of this process: the bytes of filters and indexes, and
/// those of the cache of versions. `budget` is that of one member, or `None` for the default.
pub fn divide(budget: Option<u64>, members: usize) -> (u64, usize) {
    let budget = budget.unwrap_or_else(|| default_budget(members)).max(CACHE_BYTES_MIN);
    let pinned = budget / PINNED_FRACTION;
    let versions = budget - BLOCK_CACHE_BYTES - SCAN_CACHE_BYTES - pinned;
    (pinned, usize::try_from(versions).unwrap_or(usize::MAX))
}

/// The share of each member; 0 if the memory of the process is not known.
fn default_budget(members: usize) -> u64 {
    let memory = limit(|path| fs::read_to_string(path).ok()).unwrap_or(0);
    let share = memory / MEMORY_FRACTION / members.max(1) as u64;
    share.min(DEFAULT_BYTES_MAX)
}

/// The bytes that Linux allows this process: the machine's, or fewer if its control group or one
/// above that has a limit. `read` returns the text of a file.
fn limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let number = |text: &str| text.split_whitespace().next()?.parse::<u64>().ok();
    let meminfo = read("/proc/meminfo".as_ref())?;
    let (_, kibibytes) = meminfo.split_once("MemTotal:")?;
    let mut least = number(kibibytes)?.saturating_mul(1024);
    for line in read("/proc/self/cgroup".as_ref()).unwrap_or_default().lines() {
        let [_, controllers, group] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        // Version 2 of control groups names no controllers.
        let (root, files): (_, &[_]) = if controllers.is_empty() {
            ("/sys/fs/cgroup", &["memory.max", "memory.high"])
        } else if controllers.split(',').any(|name| name == "memory") {
            ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
        } else {
            continue;
        };
        // A container may have its own group at the root, whatever the path says.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            for file in files {
                let text = read(&Path::new(root).join(group).join(file));
                if let Some(limit) = text.as_deref().and_then(number) {
                    least = least.min(limit);
                }
            }
        }
    }
    Some(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts() {
        for (groups, file, content, expected) in [
            ("0::/a/b\n", "a/b/memory.max", "max\n", 2_048_000),
            ("0::/a/b\n", "a/memory.high", "5000\n", 5_000),
            ("0::/\n", "memory.max", "6000\n", 6_000),
            ("5:cpu:/\n4:pids,memory:/docker/1\n", "memory/memory.limit_in_bytes", "7000\n", 7_000),
            ("4:memory:/\n", "memory/memory.limit_in_bytes", "9223372036854771712\n", 2_048_000),
        ] {
            let read = |path: &Path| match path.to_str()? {
                "/proc/meminfo" => Some("MemTotal:   2000 kB\nMemFree: 1 kB\n".to_owned()),
                "/proc/self/cgroup" => Some(groups.to_owned()),
                _ => (path == Path::new("/sys/fs/cgroup").join(file)).then(|| content.to_owned()),
            };
            assert_eq!(limit(read), Some(expected), "{file}");
        }
        assert_eq!(limit(|_| None), None);
    }
}
