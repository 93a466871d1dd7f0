//! Which parts of a member are stalled, and for how long. It also has the flags that make a member
//! not ready, or send its clients away (*shedding*).
//!
//! The member's watchdog (`engine/watchdog.rs`) writes the complaints. Probes, `synod status`,
//! metrics and the service manager read them. That takes no lock of the parts themselves, which may
//! hang.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::watch;

/// A watchdog that has not reported for this long is dead itself.
const WATCHDOG_TIMEOUT: Duration = Duration::from_secs(5);

/// The part that complains when a read or a merge has found damage in the store.
pub(crate) const DATA_PART: &str = "data";

/// Why a member of a divided keyspace is not ready.
pub(crate) const CUT_OFF: &str = "this member reaches no replica of a shard that the leader reaches";

/// The health of a member's parts.
#[derive(Debug)]
pub struct Health {
    last: Mutex<Report>,
    is_restoring_shards: AtomicBool,
    is_cut_off: AtomicBool,
    /// Whether the member sends its clients away. Each call reads this flag.
    is_shedding: AtomicBool,
    /// A copy of `is_shedding`, for the connections that wait for a change.
    shedding: watch::Sender<bool>,
    /// The threads for client connections that were started beside the member's own runtime.
    io_threads: Mutex<Vec<Handle>>,
}

#[derive(Debug)]
struct Report {
    at: Instant,
    complaints: Vec<Complaint>,
}

/// A stalled part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// Its label in metrics.
    pub part: &'static str,
    /// The problem, as a sentence without a full stop.
    pub text: String,
}

impl Default for Health {
    /// There are no complaints at first.
    fn default() -> Self {
        let last = Mutex::new(Report { at: Instant::now(), complaints: Vec::new() });
        Health {
            last,
            is_restoring_shards: AtomicBool::new(false),
            is_cut_off: AtomicBool::new(false),
            is_shedding: AtomicBool::new(false),
            shedding: watch::Sender::default(),
            io_threads: Mutex::default(),
        }
    }
}

impl Health {
    /// The parts that are stalled. One that others wait for comes before them.
    pub fn complaints(&self) -> Vec<Complaint> {
        self.lock().complaints.clone()
    }

    /// The complaints that a restart might end. Damage is left out, since a restart would only hide
    /// it.
    pub(crate) fn stalls(&self) -> Vec<Complaint> {
        self.complaints().into_iter().filter(|complaint| complaint.part != DATA_PART).collect()
    }

    /// The damage that a read or a merge has found in the store.
    pub(crate) fn damage(&self) -> Option<Complaint> {
        self.complaints().into_iter().find(|complaint| complaint.part == DATA_PART)
    }

    /// Whether the member needs no restart: the watchdog works, and reports at most damage.
    pub fn is_well(&self) -> bool {
        self.stalls().is_empty() && self.lock().at.elapsed() < WATCHDOG_TIMEOUT
    }

    /// Replaces the last report.
    pub fn report(&self, complaints: Vec<Complaint>) {
        *self.lock() = Report { at: Instant::now(), complaints };
    }

    /// See [`Replica::is_restoring_shards`](synod_database::replica::Replica::is_restoring_shards).
    pub(crate) fn is_restoring_shards(&self) -> bool {
        self.is_restoring_shards.load(Ordering::Acquire)
    }

    pub(crate) fn set_restoring_shards(&self, is_restoring: bool) {
        self.is_restoring_shards.store(is_restoring, Ordering::Release);
    }

    /// See [`Replica::is_cut_off`](synod_database::replica::Replica::is_cut_off).
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Acquire)
    }

    pub(crate) fn set_cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Release);
    }

    /// See [`Node::sheds_clients`](synod_database::node::Node::sheds_clients).
    pub(crate) fn is_shedding(&self) -> bool {
        self.is_shedding.load(Ordering::Relaxed)
    }

    pub(crate) fn set_shedding(&self, is_shedding: bool) {
        self.is_shedding.store(is_shedding, Ordering::Relaxed);
        self.shedding.send_replace(is_shedding);
    }

    /// Resolves when the member begins or ceases to send its clients away.
    pub(crate) fn shedding_changed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut shedding = self.shedding.subscribe();
        async move {
            if shedding.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// The reason that clients are given while the member sends them away.
    pub(crate) fn shedding_reason(&self) -> String {
        let complaint = self.complaints().first().map(|complaint| format!(" ({complaint})"));
        format!(
            "this member is stalled{}, and sends its clients to the others",
            complaint.unwrap_or_default()
        )
    }

    /// The further threads for client connections, which the watchdog checks too.
    pub(crate) fn io_threads(&self) -> MutexGuard<'_, Vec<Handle>> {
        self.io_threads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, Report> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for Complaint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_well_while_the_watchdog_reports_no_stalls() {
        let health = Health::default();
        assert!(health.is_well());
        let complaint = Complaint { part: "log", text: "the disk hangs".to_owned() };
        health.report(vec![complaint.clone()]);
        assert_eq!((health.is_well(), health.complaints()), (false, vec![complaint]));
        health.report(vec![Complaint { part: DATA_PART, text: "a file is damaged".to_owned() }]);
        assert!(health.is_well(), "a restart would not repair it");
        health.report(Vec::new());
        assert!(health.is_well());
        health.lock().at -= WATCHDOG_TIMEOUT;
        assert!(!health.is_well(), "the watchdog is dead");
    }
}
