//! The metrics of a node, in the text format of OpenMetrics, which Prometheus reads.

use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::protocol::Status;

pub const MEDIA_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

type Label = [(&'static str, String); 1];

pub struct Metrics {
    durations: Family<Answered, Histogram, fn() -> Histogram>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Answered {
    request: &'static str,
    status: u16,
}

impl Metrics {
    pub fn new() -> Metrics {
        let histogram: fn() -> Histogram = || Histogram::new(exponential_buckets(0.000_25, 2.0, 15));
        Metrics { durations: Family::new_with_constructor(histogram) }
    }

    pub fn observe(&self, request: &'static str, status: u16, duration: Duration) {
        self.durations.get_or_create(&Answered { request, status }).observe(duration.as_secs_f64());
    }

    /// A node whose disk hangs may have no status, and its metrics matter most then.
    pub fn encode(&self, status: Option<&Status>, is_healthy: bool) -> String {
        let mut registry = Registry::with_prefix("synod_available");
        registry.register("request_duration_seconds", "Time until the answer", self.durations.clone());
        registry.register("healthy", "Whether /health answers 200", ConstGauge::new(i64::from(is_healthy)));
        if let Some(status) = status {
            for (name, help, value) in [
                ("replicas", "Copies that each key should have", status.replicas.into()),
                ("members", "Members of the group", status.members.len() as u64),
                ("keys", "Keys that this node owns, with deleted ones", status.keys),
                ("keys_to_hand_over", "Keys that it holds for other nodes", status.keys_to_hand_over),
                (
                    "partitions_awaited",
                    "Partitions that it has yet to receive",
                    status.partitions_awaited as u64,
                ),
                ("warnings", "Warnings in its status", status.warnings.len() as u64),
            ] {
                registry.register(name, help, ConstGauge::new(value as i64));
            }
            let up = Family::<Label, Gauge>::default();
            for member in &status.members {
                up.get_or_create(&[("member", format!("n{}", member.node))]).set(member.is_up.into());
            }
            registry.register("member_up", "Whether a member answers this node", up);
            let events = Family::<Label, Counter>::default();
            for (name, count) in &status.counters {
                events
                    .get_or_create(&[("event", name.trim_start_matches("available.").to_owned())])
                    .inc_by(*count);
            }
            registry.register("events", "The counters of its status", events);
        }
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("a string takes all");
        text
    }
}
