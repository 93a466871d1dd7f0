//! The time that requests take in the member, by type and result.
//!
//! Every thread that serves clients records here, so the buckets are atomic numbers without a lock.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// The types of requests that are measured. Their names are etcd's labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestType {
    Compaction,
    DeleteRange,
    LeaseGrant,
    LeaseRevoke,
    Put,
    Range,
    ReadonlyTxn,
    Txn,
}

impl RequestType {
    const ALL: [RequestType; 8] = {
        use RequestType::*;
        [Compaction, DeleteRange, LeaseGrant, LeaseRevoke, Put, Range, ReadonlyTxn, Txn]
    };
}

/// The label `success` of the two histograms in each pair.
const RESULTS: [&str; 2] = ["false", "true"];

/// The histograms of `etcd_server_{request,range}_duration_seconds`, with etcd's buckets.
#[derive(Debug, Default)]
pub(crate) struct RequestDurations {
    requests: [[Series<1_000, 14>; 2]; RequestType::ALL.len()],
    ranges: [Series<100, 20>; 2],
}

impl RequestDurations {
    /// Records a whole request.
    pub fn observe(&self, request: RequestType, has_succeeded: bool, took: Duration) {
        self.requests[request as usize][usize::from(has_succeeded)].observe(took);
    }

    /// Records the part of a range that reads the store.
    pub fn observe_range(&self, has_succeeded: bool, took: Duration) {
        self.ranges[usize::from(has_succeeded)].observe(took);
    }
}

impl Collector for RequestDurations {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let name = "etcd_server_request_duration_seconds";
        let help = "Seconds that requests took, by type.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (request, pair) in RequestType::ALL.into_iter().zip(&self.requests) {
            let request = format!("{request:?}");
            for (success, series) in RESULTS.into_iter().zip(pair) {
                series.encode(family.encode_family(&[("success", success), ("type", request.as_str())])?)?;
            }
        }

        let name = "etcd_server_range_duration_seconds";
        let help = "Seconds that ranges took in the store.";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (success, series) in RESULTS.into_iter().zip(&self.ranges) {
            series.encode(family.encode_family(&[("success", success)])?)?;
        }
        Ok(())
    }
}

/// A histogram with `BOUNDS` finite upper bounds, which double from `FIRST_MICROS` microseconds on.
#[derive(Debug)]
struct Series<const FIRST_MICROS: u64, const BOUNDS: usize> {
    /// The sum of all durations.
    nanos: AtomicU64,
    counts: [AtomicU64; BOUNDS],
    /// The number of durations above the last finite bound.
    beyond: AtomicU64,
}

impl<const FIRST_MICROS: u64, const BOUNDS: usize> Default for Series<FIRST_MICROS, BOUNDS> {
    fn default() -> Self {
        let zero = AtomicU64::default;
        Series { nanos: zero(), counts: std::array::from_fn(|_| zero()), beyond: zero() }
    }
}

impl<const FIRST_MICROS: u64, const BOUNDS: usize> Series<FIRST_MICROS, BOUNDS> {
    fn observe(&self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        // The first bucket whose bound is not below the duration: log2(duration / first bound),
        // rounded up.
        let bucket = nanos.div_ceil(FIRST_MICROS * 1_000).next_power_of_two().trailing_zeros();
        self.counts.get(bucket as usize).unwrap_or(&self.beyond).fetch_add(1, Ordering::Relaxed);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    /// The upper bound of each bucket in seconds, with its count.
    fn buckets(&self) -> Vec<(f64, u64)> {
        let bounds = (0..BOUNDS).map(|bucket| (FIRST_MICROS << bucket) as f64 / 1e6).chain([f64::INFINITY]);
        let counts = self.counts.iter().chain([&self.beyond]).map(|count| count.load(Ordering::Relaxed));
        bounds.zip(counts).collect()
    }

    fn encode(&self, mut encoder: MetricEncoder) -> fmt::Result {
        let buckets = self.buckets();
        let seconds = self.nanos.load(Ordering::Relaxed) as f64 / 1e9;
        let count = buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(seconds, count, &buckets, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let series = Series::<1_000, 3>::default();
        for micros in [0, 1_000, 1_001, 2_000, 2_001, 4_000, 4_001, 9_000_000] {
            series.observe(Duration::from_micros(micros));
        }
        assert_eq!(series.buckets(), [(0.001, 2), (0.002, 2), (0.004, 2), (f64::INFINITY, 2)]);
    }
}
