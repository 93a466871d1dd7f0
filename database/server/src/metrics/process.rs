//! Metrics of the process, read from `/proc` on demand. On systems without it they stay zero.

use std::fs;

use super::{Metrics, signed};

/// Clock ticks per second in `/proc`, the same on all current Linux systems.
const TICKS_PER_SECOND: f64 = 100.0;
/// The positions of fields in `/proc/self/stat`, from 0 for the first after the command's name.
const USER_TICKS_FIELD: usize = 11;
const SYSTEM_TICKS_FIELD: usize = 12;
const START_TICKS_FIELD: usize = 19;

pub fn observe(metrics: &Metrics) {
    if let Ok(status) = fs::read_to_string("/proc/self/status") {
        let bytes = |field| kibibytes(&status, field).map(|kibibytes| kibibytes * 1024);
        metrics.resident_bytes.set(bytes("VmRSS:").unwrap_or(0));
        metrics.virtual_bytes.set(bytes("VmSize:").unwrap_or(0));
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        metrics.open_files.set(signed(files.count() as u64));
    }
    if let Ok(limits) = fs::read_to_string("/proc/self/limits") {
        metrics.open_files_max.set(signed(limit(&limits, "Max open files")));
        metrics.virtual_bytes_max.set(limit(&limits, "Max address space") as f64);
    }
    if let Ok(stat) = fs::read_to_string("/proc/self/stat")
        && let Some((processor_ticks, started_ticks)) = ticks(&stat)
    {
        metrics.processor_seconds.set(processor_ticks / TICKS_PER_SECOND);
        if let Some(boot_seconds) = fs::read_to_string("/proc/stat").ok().as_deref().and_then(boot_seconds) {
            metrics.started_seconds.set(boot_seconds + started_ticks / TICKS_PER_SECOND);
        }
    }
}

fn kibibytes(status: &str, field: &str) -> Option<i64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field))?;
    line.split_whitespace().next()?.parse().ok()
}

/// The soft limit of a resource; the largest number if there is none.
fn limit(limits: &str, name: &str) -> u64 {
    let line = limits.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(u64::MAX)
}

/// The processor time (user and system) and the start time since the boot, both in ticks. The
/// fields are counted from the last bracket, since the command's name before it may contain spaces
/// and brackets.
fn ticks(stat: &str) -> Option<(f64, f64)> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let field = |index: usize| fields.get(index)?.parse::<f64>().ok();
    let processor_ticks = field(USER_TICKS_FIELD)? + field(SYSTEM_TICKS_FIELD)?;
    Some((processor_ticks, field(START_TICKS_FIELD)?))
}

/// The time of the machine's boot from `/proc/stat`, in seconds since 1970.
fn boot_seconds(stat: &str) -> Option<f64> {
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_whatever_the_command_is_called() {
        let stat = "7 (a) b) c) S 1 2 3 4 5 6 7 8 9 10 150 50 13 14 15 16 17 18 900 20";
        assert_eq!(ticks(stat), Some((200.0, 900.0)));
        assert_eq!(ticks("nonsense"), None);
        assert_eq!(kibibytes("Name:\tx\nVmRSS:\t  12 kB\n", "VmRSS:"), Some(12));
        let limits = "Max open files    1024    4096    files\nMax address space  unlimited  unlimited\n";
        assert_eq!((limit(limits, "Max open files"), limit(limits, "Max address space")), (1024, u64::MAX));
        assert_eq!(boot_seconds("cpu 1\nbtime 1700000000\n"), Some(1_700_000_000.0));
    }
}
