//! The time that operations take to apply, by kind and result.
//!
//! Entries are applied in batches, and reading the clock for each entry would be a visible part of
//! its cost. So each operation is given an equal share of its batch's time.

use std::fmt;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use synod_database::Tally;

/// The upper bound of the first bucket, in seconds. The others double, as in etcd.
const FIRST_BOUND: f64 = 0.0001;
/// Buckets with a finite bound.
const BUCKETS: usize = 20;

/// The histograms of `etcd_server_apply_duration_seconds`, in the order of [`Tally::operations`].
/// Each kind has one for its failures, and then one for its successes.
#[derive(Debug, Default)]
pub(crate) struct ApplyDurations(Mutex<[[Series; 2]; Tally::OPERATIONS.len()]>);

/// One histogram.
#[derive(Clone, Copy, Debug, Default)]
struct Series {
    /// The sum of all durations.
    seconds: f64,
    /// The operations in each bucket. The last bucket has no bound.
    counts: [u64; BUCKETS + 1],
}

impl ApplyDurations {
    /// Records a batch.
    pub fn observe(&self, tally: &Tally, took: Duration) {
        let counts = tally.operations.as_flattened();
        let operations: u64 = counts.iter().sum();
        if operations == 0 {
            return;
        }
        let share = took.as_secs_f64() / operations as f64;
        let bucket = bounds().position(|bound| share <= bound).unwrap_or(BUCKETS);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (series, count) in all.as_flattened_mut().iter_mut().zip(counts) {
            if *count > 0 {
                series.seconds += share * *count as f64;
                series.counts[bucket] += count;
            }
        }
    }
}

impl Collector for ApplyDurations {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let all = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let help = "Seconds that each operation took to apply, as its share of a batch.";
        let name = "etcd_server_apply_duration_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
        for (operation, results) in Tally::OPERATIONS.into_iter().zip(all) {
            for (success, series) in ["false", "true"].into_iter().zip(results) {
                let count = series.counts.iter().sum();
                if count > 0 {
                    let buckets: Vec<(f64, u64)> = bounds().zip(series.counts).collect();
                    let labels = [("op", operation), ("success", success), ("version", "v3")];
                    let mut histogram = family.encode_family(&labels)?;
                    histogram.encode_histogram::<NoLabelSet>(series.seconds, count, &buckets, None)?;
                }
            }
        }
        Ok(())
    }
}

/// The upper bounds of all buckets, in seconds.
fn bounds() -> impl Iterator<Item = f64> {
    std::iter::successors(Some(FIRST_BOUND), |bound| Some(bound * 2.0)).take(BUCKETS).chain([f64::INFINITY])
}
