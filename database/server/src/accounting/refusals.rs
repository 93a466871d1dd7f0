//! Logs why connections and requests are refused: each reason for each client once per period.
//!
//! An operator who sets up a client needs to know why its certificate failed. But a client that
//! retries every second, or a scanner, must not fill the disk.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::client::Client;
use super::throttle::Throttle;

/// The time after which a reason is logged again for a client.
const PERIOD: Duration = Duration::from_secs(10 * 60);
/// The most different lines within a period, apart from those that `Refusals::overflow` admits.
const LINES_MAX: usize = 256;

/// The refusals that were logged within the last period.
#[derive(Debug, Default)]
pub struct Refusals {
    /// The lines by client and reason.
    recent: Mutex<BTreeMap<(Client, String), Line>>,
    /// Admits further lines at a low rate when `LINES_MAX` is reached; `None` to drop them all.
    overflow: Option<Mutex<Throttle>>,
}

#[derive(Debug)]
struct Line {
    logged_at: Instant,
    /// How often the client has been refused for this reason since.
    repeated: u64,
}

impl Refusals {
    /// The form for refused requests. One client can use up `LINES_MAX` with invented user names,
    /// and that must not hide the refusals of all others.
    pub(super) fn with_overflow() -> Refusals {
        Refusals { overflow: Some(Mutex::default()), ..Refusals::default() }
    }

    /// Logs a refused connection, unless it is a repetition or one too many.
    pub fn log(&self, address: IpAddr, why: &str) {
        if let Some(repeated) = self.note(&Client::at(address), why, Instant::now()) {
            // Programs search the log for either phrase. The second is etcd's.
            let message = "refused a client's connection (rejected connection on client endpoint)";
            tracing::warn!(%address, why, repeated, "{message}");
        }
    }

    /// Counts a refusal, and decides whether it is logged. If so, returns the number of its
    /// repetitions that were left out since its last line. A line that `overflow` admits gets the
    /// number of all lines that were left out there.
    pub(super) fn note(&self, client: &Client, why: &str, now: Instant) -> Option<u64> {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        // Reasons that differ in times or lengths only are the same.
        let reason: String = why.chars().filter(|char| !char.is_ascii_digit()).collect();
        let key = (client.clone(), reason);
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
            return self.overflow.as_ref()?.lock().unwrap_or_else(PoisonError::into_inner).admit(now);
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
        let note = |address, why, seconds| {
            refusals.note(&Client::at(address), why, begin + Duration::from_secs(seconds))
        };
        assert_eq!(note(one, "expired 9 s ago", 0), Some(0));
        assert_eq!(note(one, "expired 10 s ago", 1), None);
        assert_eq!(note(one, "no certificate", 2), Some(0), "another reason");
        assert_eq!(note(other, "expired 9 s ago", 3), Some(0), "another address");
        assert_eq!(note(one, "expired 599 s ago", 599), None);
        assert_eq!(note(one, "expired 600 s ago", 600), Some(2), "it says how often it was silent");
    }

    #[test]
    fn invented_users_do_not_silence_later_refusals() {
        let refusals = Refusals::with_overflow();
        let begin = Instant::now();
        let note = |user: &str, at| refusals.note(&Client::at([10, 0, 0, 1].into()).with_user(user), "x", at);
        let said = (0..1_000).filter(|n| note(&n.to_string(), begin).is_some()).count();
        assert_eq!(said, LINES_MAX + 10);
        assert_eq!(note("root", begin + Duration::from_secs(1)), Some(1_000 - said as u64));
    }

    // Guarantee (hostile): A port scanner cannot fill the log.
    #[test]
    fn a_scanner_of_many_addresses_fills_no_disk() {
        let refusals = Refusals::default();
        let begin = Instant::now();
        let said = |from: u32, at| {
            (from..from + 10_000)
                .filter(|n| refusals.note(&Client::at(n.to_be_bytes().into()), "x", at).is_some())
                .count()
        };
        assert_eq!(said(0, begin), LINES_MAX);
        assert_eq!(said(50_000, begin + PERIOD / 2), 0);
        assert_eq!(said(90_000, begin + PERIOD), LINES_MAX, "there is room again");
    }
}
