//! The keys that this member holds: its store has all their versions up to the applied entry.

use synod_protocols::consensus::raft::Index;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{StoreError, View};

use crate::Replica;
use crate::codec::{Codec, decode_stored};
use crate::shard_map::SpanSet;

/// The held keys, among the store's metadata; missing while the keyspace is whole.
const META_HELD: &[u8] = b"held";

/// The keys whose versions a view has; `None` while the keyspace is whole.
///
/// # Errors
/// When the store cannot be read.
pub fn held_keys_of<S: Reader>(view: &View<S>) -> Result<Option<SpanSet>, StoreError> {
    decode_stored(view.meta(META_HELD)?, "held keys")
}

#[derive(Default)]
pub(super) struct Holdings {
    /// Whole shards only.
    pub held: SpanSet,
    /// The last durable entry, and the keys that were held there.
    pub persisted: (Index, SpanSet),
    /// The keys that were held when the engine last began to persist.
    persisting: SpanSet,
}

impl<K: Kv> Replica<K> {
    /// The keys that this member holds.
    pub fn held_keys(&self) -> &SpanSet {
        &self.sharding.holdings.held
    }

    pub(super) fn load_holdings(&mut self) -> Result<(), StoreError> {
        let held = decode_stored(self.store.meta(META_HELD)?, "held keys")?.unwrap_or_else(SpanSet::all);
        let holdings = &mut self.sharding.holdings;
        holdings.persisted = (self.point.index, held.clone());
        holdings.held = held;
        Ok(())
    }

    /// Gives up the shards that the map has taken from this member.
    pub(super) fn follow_map(&mut self) {
        if !self.is_divided() {
            return;
        }
        let (map, held) = (&self.sharding.map, &mut self.sharding.holdings.held);
        let kept = map.iter().filter(|(span, shard)| shard.names(self.config.me) && held.covers(span));
        *held = kept.map(|(span, _)| span).collect();
        self.store.set_meta(META_HELD, Some(held.to_bytes()));
        if map.planned == map.version {
            // The leader waits for reports about a durable state after the plan.
            self.unpersisted.entries = self.config.persist_entries;
        }
    }

    pub(in crate::replica) fn note_persisting_holdings(&mut self) {
        let holdings = &mut self.sharding.holdings;
        holdings.persisting.clone_from(&holdings.held);
    }

    pub(in crate::replica) fn note_persisted_holdings(&mut self, index: Index) {
        let holdings = &mut self.sharding.holdings;
        holdings.persisted = (index, holdings.persisting.clone());
    }
}
