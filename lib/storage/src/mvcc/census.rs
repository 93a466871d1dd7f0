//! The sums of neighbouring spans, and a sample of their keys in which every byte has the same chance.
//!
//! Both measure the bytes that a quota counts, and `sizes.rs` fills them. The sums give the exact
//! sizes of spans, such as shards. The sample shows where to cut a span into pieces of about equal
//! size. For that, the bytes of all entries are laid end to end, and *points* are spread over them.
//! A key is in the sample if any point falls on its bytes.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::kv::Span;

/// A sample with more keys, or more bytes of keys, is thinned out.
const SAMPLE_KEYS_MAX: usize = 32_768;
const SAMPLE_BYTES_MAX: usize = 16 << 20;

/// The bytes of neighbouring spans at one moment, and a sample of their keys.
#[derive(Clone, Debug)]
pub struct Census {
    sums: SpanSums,
    sample: Sample,
}

impl Census {
    /// An empty census of the spans that begin at `starts`. At first every byte gets a point.
    pub(super) fn new(starts: Vec<Bytes>) -> Census {
        Census { sums: SpanSums::new(starts), sample: Sample { distance: 1, ..Sample::default() } }
    }

    pub(super) fn add(&mut self, key: &[u8], bytes: i64) {
        let may_roll_back = false;
        self.sums.add(key, bytes, may_roll_back);
        self.sample.add(bytes.unsigned_abs(), || Bytes::copy_from_slice(key));
        while self.sample.keys.len() > SAMPLE_KEYS_MAX || self.sample.key_bytes > SAMPLE_BYTES_MAX {
            self.sample.thin_out();
        }
    }

    /// Ends the census. The sample is sorted by key, which its readers rely on.
    pub(super) fn finish(mut self) -> Census {
        self.sample.keys.sort_unstable();
        self
    }

    /// The bytes of each span.
    pub fn bytes(&self) -> Vec<u64> {
        self.sums.totals()
    }

    /// The keys at the `pieces - 1` places that divide the bytes of a span evenly. A key with many
    /// bytes is at several of them. There are none if the sample has no key of the span.
    pub fn quantiles(&self, span: &Span, pieces: usize) -> Vec<Bytes> {
        let keys = self.sampled(span);
        let total: u128 = keys.iter().map(|(_, points)| u128::from(*points)).sum();
        let mut quantiles = Vec::new();
        // The points up to and including the present key.
        let mut reached = 0;
        for (key, points) in keys {
            reached += u128::from(*points);
            // Cut number `n` is at `n / pieces` of the total.
            let has_passed = |cut: usize| cut < pieces && cut as u128 * total < reached * pieces as u128;
            while has_passed(quantiles.len() + 1) {
                quantiles.push(key.clone());
            }
        }
        quantiles
    }

    /// The keys of the sample within a span, each with its number of points.
    pub(super) fn sampled(&self, span: &Span) -> &[(Bytes, u64)] {
        let keys = &self.sample.keys;
        let from = &keys[keys.partition_point(|(key, _)| *key < span.start)..];
        &from[..from.partition_point(|(key, _)| span.contains(key))]
    }
}

/// A stratified sample: the bytes that are added have one point in each stretch of `distance`. The
/// place within a stretch varies, so that keys which are written in turns have no advantage.
#[derive(Clone, Debug, Default)]
struct Sample {
    /// The keys on which points have fallen, with the number of these.
    keys: Vec<(Bytes, u64)>,
    /// The sum of the lengths of these keys.
    key_bytes: usize,
    /// The bytes for each point. It doubles whenever the sample is thinned out.
    distance: u64,
    /// The bytes that have been added.
    added: u64,
}

impl Sample {
    /// Adds the bytes of an entry. Its key is made only if a point falls on them.
    fn add(&mut self, bytes: u64, key: impl FnOnce() -> Bytes) {
        // The number of points before a byte: one for each whole stretch, and that of its own
        // stretch if it comes earlier. A hash of the stretch's number places the point.
        let points_below = |place: u64| {
            let stretch = place / self.distance;
            let within = place % self.distance;
            stretch + u64::from(within > xxh3_64(&stretch.to_le_bytes()) % self.distance)
        };
        let points = points_below(self.added + bytes) - points_below(self.added);
        self.added += bytes;
        if points > 0 {
            let key = key();
            self.key_bytes += key.len();
            self.keys.push((key, points));
        }
    }

    /// Halves the number of points, by sampling the sample again at twice the distance.
    fn thin_out(&mut self) {
        let dense = std::mem::replace(self, Sample { distance: self.distance * 2, ..Sample::default() });
        for (key, points) in dense.keys {
            self.add(points * dense.distance, || key);
        }
    }
}

/// The sums of neighbouring spans. Without any span it ignores all changes.
#[derive(Clone, Debug, Default)]
pub(super) struct SpanSums {
    /// The first key of each span, ascending. A span ends where the next one begins.
    pub starts: Vec<Bytes>,
    /// One sum for each of `starts`.
    bytes: Vec<i64>,
    /// For each span, the number of versions and deletions that were added since it was last taken.
    pub changes: Vec<u64>,
    /// The additions of an operation that may be rolled back.
    undo: Vec<Addition>,
}

#[derive(Clone, Copy, Debug)]
struct Addition {
    /// The place of the span among all.
    rank: usize,
    bytes: i64,
}

impl SpanSums {
    pub(super) fn new(starts: Vec<Bytes>) -> SpanSums {
        assert!(starts.is_sorted(), "expected ascending starts of spans, found {starts:?}");
        SpanSums { bytes: vec![0; starts.len()], changes: vec![0; starts.len()], starts, undo: Vec::new() }
    }

    /// Adds to the sum of the key's span, or subtracts from it. A key before all spans is ignored.
    pub fn add(&mut self, key: &[u8], bytes: i64, may_roll_back: bool) {
        let Some(rank) = self.starts.partition_point(|start| start[..] <= *key).checked_sub(1) else {
            return;
        };
        self.bytes[rank] += bytes;
        self.changes[rank] += u64::from(bytes > 0);
        if may_roll_back {
            self.undo.push(Addition { rank, bytes });
        }
    }

    /// Adds what a census has counted: the bytes that were there before these sums followed
    /// changes.
    pub fn add_census(&mut self, census: &Census) {
        for (sum, counted) in self.bytes.iter_mut().zip(&census.sums.bytes) {
            *sum += counted;
        }
    }

    /// Begins an operation. [`SpanSums::rollback`] takes back the bytes that are added from here
    /// on.
    pub fn begin(&mut self) {
        self.undo.clear();
    }

    pub fn rollback(&mut self) {
        for Addition { rank, bytes } in self.undo.drain(..) {
            self.bytes[rank] -= bytes;
        }
    }

    pub(super) fn totals(&self) -> Vec<u64> {
        self.bytes.iter().map(|bytes| (*bytes).max(0).cast_unsigned()).collect()
    }
}
