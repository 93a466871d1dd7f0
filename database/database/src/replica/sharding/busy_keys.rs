//! A sample of the keys that have changed lately. From it a busy shard gets a *cut*: a key at which
//! a split would divide the shard's changes. The bytes of a shard say nothing about that, since a
//! few small keys may get all changes.
//!
//! The sample comes from the history, so applying a change costs nothing more.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{HistoryLimits, KeyRange, Revision};

use crate::replica::state::State;
use crate::shard_map::placement::halve_changes;

/// The number of keys that are drawn for each report of the load.
const SAMPLES_PER_REPORT: usize = 8;
/// The most keys in the sample. They are drawn in about a minute.
const SAMPLES_MAX: usize = 512;
/// The sample keeps at most this many bytes of the beginning of a key.
const PREFIX_BYTES_MAX: usize = 1_024;
/// A page with these limits has one revision.
const ONE_REVISION: HistoryLimits = HistoryLimits { events_max: 1, bytes_max: 1, changes_max: 1 };
/// The multiples of this odd number are scattered, so no rhythm of the clients biases the sample.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Default)]
pub(super) struct BusyKeys {
    /// The sample, with the oldest key first.
    keys: VecDeque<Bytes>,
    /// The store's revision at the last call of [`BusyKeys::cuts`].
    revision: Revision,
    /// How many numbers have been drawn.
    draws: u64,
}

impl BusyKeys {
    /// Extends the sample while this member `is_busy`, and drops it otherwise. Returns the cuts
    /// that the sample gives, by the ranks of their shards.
    pub fn cuts<K: Kv>(&mut self, state: &State<K>, is_busy: bool) -> BTreeMap<u32, Bytes> {
        let before = std::mem::replace(&mut self.revision, state.store.revision());
        if !is_busy {
            self.keys.clear();
            return BTreeMap::new();
        }

        self.sample(state, before.max(state.store.compacted()));
        let mut by_rank = BTreeMap::<u32, Vec<Bytes>>::new();
        for key in &self.keys {
            by_rank.entry(state.map.rank(key) as u32).or_default().push(key.clone());
        }
        by_rank.into_iter().filter_map(|(rank, keys)| Some((rank, halve_changes(&keys)?))).collect()
    }

    /// Draws some of the revisions since `after`, and adds one changed key of each.
    fn sample<K: Kv>(&mut self, state: &State<K>, after: Revision) {
        if self.revision <= after {
            return;
        }
        let view = state.store.view();
        let prev_kv = false;
        for _ in 0..SAMPLES_PER_REPORT {
            let revision = after + 1 + self.draw(self.revision.abs_diff(after)) as Revision;
            // A sample can do without history that is damaged.
            let Ok(page) = view.history(&KeyRange::all(), revision, prev_kv, ONE_REVISION) else { continue };
            let place = self.draw(page.events.len().max(1) as u64) as usize;
            if let Some(event) = page.events.get(place) {
                let key = &event.kv.key;
                self.keys.push_back(Bytes::copy_from_slice(&key[..key.len().min(PREFIX_BYTES_MAX)]));
            }
        }

        let surplus = self.keys.len().saturating_sub(SAMPLES_MAX);
        self.keys.drain(..surplus);
    }

    /// A pseudo-random number below `bound`.
    fn draw(&mut self, bound: u64) -> u64 {
        self.draws += 1;
        // The scattered number is a fraction of 2^64, and the result is that fraction of the bound.
        let fraction = self.draws.wrapping_mul(SCATTER);
        ((u128::from(fraction) * u128::from(bound)) >> u64::BITS) as u64
    }
}
