//! Logs why clients' connections are refused: each reason for each address once per period.
//!
//! An operator who sets up a client needs to know why its certificate failed. But a client that
//! retries every second, or a scanner, must not fill the disk.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The same reason is logged again for an address after this time.
const PERIOD: Duration = Duration::from_secs(10 * 60);
/// Lines that are logged within a period.
const LINES_MAX: usize = 256;

/// The lines of the last period.
#[derive(Debug, Default)]
pub struct Refusals {
    recent: Mutex<BTreeMap<(IpAddr, String), Line>>,
}

#[derive(Debug)]
struct Line {
    logged_at: Instant,
    /// How often the same has happened since.
    repeated: u64,
}

impl Refusals {
    pub fn log(&self, address: IpAddr, why: &str) {
        if let Some(repeated) = self.note(address, why, Instant::now()) {
            // Programs search the log for either phrase. The second is etcd's.
            let message = "refused a client's connection (rejected connection on client endpoint)";
            tracing::warn!(%address, why, repeated, "{message}");
        }
    }

    /// Whether to log it; if so, how many repetitions were left out since the last time.
    fn note(&self, address: IpAddr, why: &str, now: Instant) -> Option<u64> {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        // Reasons that differ in times or lengths only are the same.
        let reason: String = why.chars().filter(|char| !char.is_ascii_digit()).collect();
        let key = (address.to_canonical(), reason);
        let is_old = |line: &Line| now.saturating_duration_since(line.logged_at) >= PERIOD;
        if let Some(line) = recent.get_mut(&key)
            && !is_old(line)
        {
            line.repeated += 1;
            return None;
        }
        let repeated = recent.remove(&key).map_or(0, |line| line.repeated);
        if recent.len() >= LINES_MAX {
            recent.retain(|_, line| !is_old(line));
        }
        if recent.len() >= LINES_MAX {
            return None;
        }
        recent.insert(key, Line { logged_at: now, repeated: 0 });
        Some(repeated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (hostile): The log gives the reason for each refused connection.
    #[test]
    fn each_reason_is_said_once_in_a_while_for_each_address() {
        let refusals = Refusals::default();
        let begin = Instant::now();
        let [one, other] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        let note = |address, why, seconds| refusals.note(address, why, begin + Duration::from_secs(seconds));
        assert_eq!(note(one, "expired 9 s ago", 0), Some(0));
        assert_eq!(note(one, "expired 10 s ago", 1), None);
        assert_eq!(note(one, "no certificate", 2), Some(0), "another reason");
        assert_eq!(note(other, "expired 9 s ago", 3), Some(0), "another address");
        assert_eq!(note(one, "expired 599 s ago", 599), None);
        assert_eq!(note(one, "expired 600 s ago", 600), Some(2), "it says how often it was silent");
    }

    // Guarantee (hostile): A port scanner cannot fill the log.
    #[test]
    fn a_scanner_of_many_addresses_fills_no_disk() {
        let refusals = Refusals::default();
        let begin = Instant::now();
        let said = |from: u32, at| {
            (from..from + 10_000)
                .filter(|n| refusals.note(IpAddr::from(n.to_be_bytes()), "x", at).is_some())
                .count()
        };
        assert_eq!(said(0, begin), LINES_MAX);
        assert_eq!(said(50_000, begin + PERIOD / 2), 0);
        assert_eq!(said(90_000, begin + PERIOD), LINES_MAX, "there is room again");
    }
}
