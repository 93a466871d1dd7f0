//! The metrics of snapshots that travel between members, in one direction.

use std::time::Duration;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use super::{doubling, register};

type Peer = [(&'static str, String); 1];

/// The snapshots that a member sends, or those that it receives.
pub(crate) struct SnapshotMetrics {
    /// The name of the label that has the peer.
    label: &'static str,
    running: Family<Peer, Gauge>,
    successes: Family<Peer, Gauge>,
    failures: Family<Peer, Gauge>,
    seconds: Family<Peer, Histogram, fn() -> Histogram>,
}

impl SnapshotMetrics {
    /// `direction` is `send` or `receive`.
    pub(super) fn register(registry: &mut Registry, direction: &str, label: &'static str) -> Self {
        let name = |suffix| format!("etcd_network_snapshot_{direction}_{suffix}");
        let mut gauges = |suffix, help| register(registry, &name(suffix), help, Family::default());
        let running = gauges("inflights_total", "Transfers of snapshots that are under way");
        let successes = gauges("success", "Transfers of snapshots that were completed");
        let failures = gauges("failures", "Transfers of snapshots that were given up");
        let new: fn() -> Histogram = || doubling(0.1, 10);
        let help = "Seconds that completed transfers of snapshots took";
        let seconds =
            register(registry, &name("total_duration_seconds"), help, Family::new_with_constructor(new));
        SnapshotMetrics { label, running, successes, failures, seconds }
    }

    /// Starts the series of a peer at 0, unless they exist.
    pub(super) fn add_peer(&self, peer: u64) {
        for family in [&self.running, &self.successes, &self.failures] {
            drop(family.get_or_create(&self.labels(peer)));
        }
    }

    /// Sets whether a transfer with a peer is in progress.
    pub fn set_running(&self, peer: u64, is_running: bool) {
        self.running.get_or_create(&self.labels(peer)).set(i64::from(is_running));
    }

    /// Counts the end of a transfer; `took` is `None` if it has failed.
    pub fn count(&self, peer: u64, took: Option<Duration>) {
        let labels = self.labels(peer);
        self.successes.get_or_create(&labels).inc_by(i64::from(took.is_some()));
        self.failures.get_or_create(&labels).inc_by(i64::from(took.is_none()));
        if let Some(took) = took {
            self.seconds.get_or_create(&labels).observe(took.as_secs_f64());
        }
    }

    fn labels(&self, peer: u64) -> Peer {
        [(self.label, format!("{peer:x}"))]
    }
}
