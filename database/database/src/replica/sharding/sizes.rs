//! The sizes and the loads of the shards in this member's store.
//!
//! The store counts the bytes of each shard, after one census for each change of the boundaries.
//! The census also shows where a shard should be split. That knowledge ages as the shard grows, so
//! the census is repeated for a large shard that has grown by a quarter.

use std::time::Duration;

use bytes::Bytes;
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};

use crate::replica::base::Base;
use crate::replica::state::{State, expect_engine};
use crate::shard_map::{ShardLoad, placement};

/// The entries that an idle step of a census reads.
const STEP_ENTRIES: usize = 1_000;
/// A new rate of changes counts as one in so many.
const RATE_SAMPLES: u64 = 8;

#[derive(Default)]
pub(in crate::replica) struct Sizes {
    /// The plan to which `shards` belong.
    planned: Index,
    /// By rank.
    shards: Vec<Measured>,
    /// When the shards were last measured, and when the period of their peaks began.
    measured_at: Duration,
    period_began: Duration,
}

#[derive(Clone, Default)]
struct Measured {
    span: Span,
    /// `None` until it is counted.
    bytes: Option<u64>,
    /// The peaks in this period and in the one before.
    peaks: [u64; 2],
    /// The changes in 1,000 seconds; `None` while it is not held.
    rate: Option<u64>,
    /// Its bytes at the last census, and the cut that was found there.
    cut: (u64, Option<Bytes>),
}

impl Sizes {
    /// Begins a census if the boundaries have changed. Returns whether there is a new plan.
    pub fn follow_map<K: Kv>(&mut self, State { map, store, .. }: &mut State<K>) -> bool {
        if self.planned == map.planned && !store.counted_starts().is_empty() {
            return false;
        }
        self.planned = map.planned;
        let starts = || map.shards.iter().map(|shard| &shard.start);
        if !starts().eq(store.counted_starts()) {
            let known = |span: &Span| {
                let rank = self.shards.binary_search_by(|it| it.span.start.cmp(&span.start)).ok()?;
                Some(self.shards[rank].clone()).filter(|it| it.span == *span)
            };
            let measured = |(span, _)| known(&span).unwrap_or(Measured { span, ..Measured::default() });
            self.shards = map.iter().map(measured).collect();
            expect_engine(store.count_spans(starts().cloned().collect()));
        }
        true
    }

    /// The bytes of each shard in this store; `None` until they are counted.
    pub fn bytes<K: Kv>(&self, state: &State<K>) -> Option<Vec<u64>> {
        let last = || self.shards.iter().map(|shard| shard.bytes).collect();
        // A repair makes the store forget its spans.
        let counted = || state.store.span_bytes().filter(|bytes| bytes.len() == self.shards.len());
        (self.planned == state.map.planned && !self.shards.is_empty()).then(|| counted().or_else(last))?
    }

    /// Continues the census. Returns whether this step has ended it.
    pub fn count<K: Kv>(&mut self, Base { state, impairment, .. }: &mut Base<K>) -> bool {
        let Some(Some(census)) = impairment.upkeep(state.store.census_step(STEP_ENTRIES)) else {
            return false;
        };
        for (shard, bytes) in self.shards.iter_mut().zip(census.bytes()) {
            shard.cut = (
                bytes,
                placement::halve(
                    &shard.span.start,
                    &census.quantiles(&shard.span, placement::HALVING_PIECES),
                ),
            );
        }
        true
    }

    /// The figures of the held shards that are counted, by rank. Shards of at least `cut_bytes_min`
    /// get a cut, which is kept up to date if the planner `may_split` them.
    pub fn measure<K: Kv>(
        &mut self,
        state: &mut State<K>,
        cut_bytes_min: u64,
        may_split: bool,
    ) -> Vec<(u32, ShardLoad)> {
        self.follow_map(state);
        let millis = (state.now - self.measured_at).as_millis() as u64;
        let changes = (millis > 0).then(|| state.store.take_span_changes());
        let is_new_period = state.now - self.period_began >= state.config.sharding.planner.peak_period;
        (self.measured_at, self.period_began) =
            (state.now, if is_new_period { state.now } else { self.period_began });
        let (counted, mut loads, mut has_old_cut) = (state.store.span_bytes(), Vec::new(), false);
        for (rank, shard) in self.shards.iter_mut().enumerate() {
            shard.bytes = counted.as_ref().map(|counted| counted[rank]).or(shard.bytes);
            if is_new_period {
                shard.peaks = [0, shard.peaks[0]];
            }
            let Some(bytes) = shard.bytes.filter(|_| state.holdings.held().covers(&shard.span)) else {
                (shard.rate, shard.peaks) = (None, [0; 2]);
                continue;
            };
            shard.peaks[0] = shard.peaks[0].max(bytes);
            if let Some(rate) = changes.as_ref().map(|changes| changes[rank] * 1_000_000 / millis) {
                // The first interval may have the pages of a copy, so it does not count.
                shard.rate =
                    Some(shard.rate.map_or(0, |mean| (mean * (RATE_SAMPLES - 1) + rate) / RATE_SAMPLES));
            }
            let (is_large, (bytes_at_cut, cut)) = (bytes >= cut_bytes_min, &shard.cut);
            has_old_cut |= is_large && bytes > bytes_at_cut + bytes_at_cut / 4;
            let cut = cut.clone().filter(|_| is_large && bytes <= 2 * bytes_at_cut);
            let (peak_bytes, changes) = (shard.peaks[0].max(shard.peaks[1]), shard.rate.unwrap_or(0) / 1_000);
            loads.push((rank as u32, ShardLoad { bytes, peak_bytes, changes, cut, busy_cut: None }));
        }
        if has_old_cut && may_split && !state.store.has_census() {
            expect_engine(state.store.count_spans(state.store.counted_starts().to_vec()));
        }
        loads
    }
}
