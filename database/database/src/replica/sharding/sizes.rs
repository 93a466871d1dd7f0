//! The sizes and the loads of the shards in this member's store.
//!
//! After each change of the boundaries, a *census* reads the store in idle steps and counts the
//! bytes of each shard. From then on the store keeps these sums up to date. The census also finds
//! each shard's *cut*, the key at which a split would halve it. That knowledge ages as the shard
//! grows, so the census is repeated for a large shard that has grown by a quarter.
//!
//! Each *measurement* turns these sums into the loads for the planner. A load has the shard's
//! *rate* of changes, and its *peak*: the most bytes in the present *period* and the one before.
//! Unlike the bytes, the peak does not drop at each compaction.

use std::time::Duration;

use bytes::Bytes;
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};

use crate::replica::base::Base;
use crate::replica::failure::expect_engine;
use crate::replica::state::State;
use crate::shard_map::{ShardLoad, placement};

/// The entries that an idle step of a census reads.
const STEP_ENTRIES: usize = 1_000;
/// The rate of changes is a moving average, in which a new measurement is one part in this many.
const RATE_SAMPLES: u64 = 8;
/// A rate is the number of changes in this many seconds, so that a low one is not rounded away.
const RATE_SECONDS: u64 = 1_000;
const RATE_MILLIS: u64 = RATE_SECONDS * 1_000;

#[derive(Default)]
pub(super) struct Sizes {
    /// The entry of the plan to which `shards` belong.
    planned: Index,
    /// The figures of each shard, in the order of the map.
    shards: Vec<Measured>,
    /// When the shards were last measured, and when the period of their peaks began.
    measured_at: Duration,
    period_began: Duration,
}

#[derive(Clone, Default)]
struct Measured {
    span: Span,
    /// The shard's bytes in this store; `None` until they are counted.
    bytes: Option<u64>,
    /// The most bytes in this period.
    peak: u64,
    /// The most bytes in the period before.
    former_peak: u64,
    /// The changes in [`RATE_SECONDS`]; `None` while it is not held.
    rate: Option<u64>,
    /// The key that halved it at the last census.
    cut: Option<Bytes>,
    /// Its bytes at that census.
    bytes_at_cut: u64,
}

impl Measured {
    fn add_rate(&mut self, rate: u64) {
        self.rate = Some(match self.rate {
            Some(mean) => (mean * (RATE_SAMPLES - 1) + rate) / RATE_SAMPLES,
            // The first interval may have the pages of a copy, so it does not count.
            None => 0,
        });
    }

    /// Forgets the load of a shard that is not held, or not counted.
    fn forget_load(&mut self) {
        self.rate = None;
        self.peak = 0;
        self.former_peak = 0;
    }

    fn begin_period(&mut self) {
        self.former_peak = self.peak;
        self.peak = 0;
    }

    /// Whether the shard has grown by more than a quarter since its cut was found.
    fn is_cut_old(&self, bytes: u64) -> bool {
        bytes > self.bytes_at_cut + self.bytes_at_cut / 4
    }

    /// The load of the shard, which has `bytes` now. Only a large one gets a cut, and that is
    /// useless once the shard has doubled.
    fn load(&self, bytes: u64, is_large: bool) -> ShardLoad {
        let has_cut = is_large && bytes <= 2 * self.bytes_at_cut;
        ShardLoad {
            bytes,
            peak_bytes: self.peak.max(self.former_peak),
            changes: self.rate.unwrap_or(0) / RATE_SECONDS,
            cut: if has_cut { self.cut.clone() } else { None },
            busy_cut: None,
        }
    }
}

impl Sizes {
    /// Begins a census if the boundaries have changed, or the store counts no spans. Returns
    /// whether there is a new plan, or the store had to begin counting.
    pub fn follow_map<K: Kv>(&mut self, State { map, store, .. }: &mut State<K>) -> bool {
        if self.planned == map.planned && !store.counted_starts().is_empty() {
            return false;
        }

        self.planned = map.planned;
        let starts = || map.shards.iter().map(|shard| &shard.start);
        if !starts().eq(store.counted_starts()) {
            // A shard whose boundaries are unchanged keeps its figures.
            let known = |span: &Span| {
                let rank = self.shards.binary_search_by(|shard| shard.span.start.cmp(&span.start)).ok()?;
                let shard = &self.shards[rank];
                (shard.span == *span).then(|| shard.clone())
            };
            let measured = |(span, _)| known(&span).unwrap_or(Measured { span, ..Measured::default() });
            self.shards = map.iter().map(measured).collect();
            expect_engine(store.count_spans(starts().cloned().collect()));
        }
        true
    }

    /// The bytes of each shard in this store; `None` until they are counted.
    pub fn bytes<K: Kv>(&self, state: &State<K>) -> Option<Vec<u64>> {
        if self.planned != state.map.planned || self.shards.is_empty() {
            return None;
        }
        match state.store.span_bytes() {
            Some(counted) if counted.len() == self.shards.len() => Some(counted),
            // A repair makes the store forget its spans.
            _ => self.shards.iter().map(|shard| shard.bytes).collect(),
        }
    }

    /// Continues the census. Returns whether this step has ended it.
    pub fn count<K: Kv>(&mut self, Base { state, impairment, .. }: &mut Base<K>) -> bool {
        // The outer `None` means damage, and the inner one a census that is not finished.
        let Some(Some(census)) = impairment.upkeep(state.store.census_step(STEP_ENTRIES)) else {
            return false;
        };
        for (shard, bytes) in self.shards.iter_mut().zip(census.bytes()) {
            let quantiles = census.quantiles(&shard.span, placement::HALVING_PIECES);
            shard.cut = placement::halve(&shard.span.start, &quantiles);
            shard.bytes_at_cut = bytes;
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
        // A rate needs an interval, so without one the changes are left for the next measurement.
        let changes = if millis > 0 { Some(state.store.take_span_changes()) } else { None };
        self.measured_at = state.now;
        let is_new_period = state.now - self.period_began >= state.config.sharding.planner.peak_period;
        if is_new_period {
            self.period_began = state.now;
        }

        let counted = state.store.span_bytes();
        let mut loads = Vec::new();
        let mut has_old_cut = false;
        for (rank, shard) in self.shards.iter_mut().enumerate() {
            if let Some(counted) = &counted {
                shard.bytes = Some(counted[rank]);
            }
            if is_new_period {
                shard.begin_period();
            }
            let bytes = match shard.bytes {
                Some(bytes) if state.holdings.held().covers(&shard.span) => bytes,
                _ => {
                    shard.forget_load();
                    continue;
                }
            };

            shard.peak = shard.peak.max(bytes);
            if let Some(changes) = &changes {
                shard.add_rate(changes[rank] * RATE_MILLIS / millis);
            }

            let is_large = bytes >= cut_bytes_min;
            has_old_cut |= is_large && shard.is_cut_old(bytes);
            loads.push((rank as u32, shard.load(bytes, is_large)));
        }
        if has_old_cut && may_split && !state.store.has_census() {
            // This begins a new census of the same spans.
            expect_engine(state.store.count_spans(state.store.counted_starts().to_vec()));
        }
        loads
    }
}
