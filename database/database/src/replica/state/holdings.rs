//! The keys that this member's store has, and up to which revision it has them.
//!
//! - A *held* span has all versions up to the applied entry. Only such spans are read and applied,
//!   and they consist of whole shards.
//! - A *partial* span has the versions up to a cursor. A copy completes it.
//! - A *dropped* span is hidden, and is cleared in idle steps. Then it can be copied again.
//!
//! This state is in the store, and changes in one batch with the keys. It is the member's own, so
//! a snapshot from another member does not replace it.

use std::sync::Arc;

use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::{CountCache, Kv, Span};
use synod_storage::mvcc::{ClearCursor, CopyCursor, CopyPage, Revision, Store, StoreError, Sweep};

use crate::codec::{Codec, decode_stored};
use crate::metadata::{META_HELD, META_UNHELD};
use crate::replica::failure::expect_engine;
use crate::shard_map::{ShardMap, SpanSet};

#[derive(Default)]
pub(in crate::replica) struct Holdings {
    held: SpanSet,
    /// Disjoint spans, each with the point up to which it has been copied. A span may reach over
    /// several shards, and a shard may have several spans.
    partial: Vec<(Span, CopyCursor)>,
    dropped: SpanSet,
    /// The dropped spans that are being cleared, and how far that has got.
    clearing: Option<(SpanSet, ClearCursor)>,
    pub persisted: PersistedKeys,
    /// Cached numbers of keys, for the pages of range requests. They are valid for as long as the
    /// same keys are held.
    pub counts: Arc<CountCache>,
}

/// What a crash would leave of the holdings.
#[derive(Clone, Default)]
pub(in crate::replica) struct PersistedKeys {
    /// The last entry that is durable in the store.
    pub index: Index,
    /// The keys that were held at that entry.
    pub held: SpanSet,
}

/// Why a member may give up keys.
#[derive(Clone, Copy)]
pub(in crate::replica) enum DropProof<'a> {
    /// Only unfinished copies are given up. No read uses them, and the held keys stay.
    Unfinished,
    /// The committed map does not name this member for any of the keys.
    Reassigned { map: &'a ShardMap, me: NodeId },
    /// An operator has abandoned the keys at the revision `at`. This member has no version of them
    /// after the revision `seen`.
    Abandoned { seen: Revision, at: Revision },
}

impl Holdings {
    /// Reads the holdings of a store that is durable up to this entry.
    pub fn load<K: Kv>(&mut self, store: &Store<K>, index: Index) -> Result<(), StoreError> {
        // A member of an undivided keyspace holds all keys, and has stored no such record.
        self.held = decode_stored(store.meta(META_HELD)?, "held keys")?.unwrap_or_else(SpanSet::all);
        let (partial, dropped) =
            decode_stored(store.meta(META_UNHELD)?, "partial spans")?.unwrap_or_default();
        self.partial = partial;
        self.dropped = dropped;
        self.persisted = PersistedKeys { index, held: self.held.clone() };
        Ok(())
    }

    pub fn held(&self) -> &SpanSet {
        &self.held
    }

    /// The partial spans within a span.
    pub fn partial_in(&self, span: &Span) -> Vec<(Span, CopyCursor)> {
        let overlapping = self.partial.iter().filter(|(part, _)| part.overlaps(span));
        overlapping.map(|(part, cursor)| (part.intersection(span), cursor.clone())).collect()
    }

    /// Whether some keys of a span have yet to be cleared.
    pub fn is_dropped(&self, span: &Span) -> bool {
        self.dropped.overlaps(span)
    }

    /// Whether any keys have yet to be cleared.
    pub fn is_clearing(&self) -> bool {
        !self.dropped.spans().is_empty()
    }

    /// Gives up the shards that the map has taken from this member. A merged shard that it holds
    /// only in part becomes partial.
    pub fn follow_map<K: Kv>(&mut self, store: &mut Store<K>, map: &ShardMap, me: NodeId) {
        let own = || map.iter().filter(|(_, shard)| shard.names(me)).map(|(span, _)| span);
        let held: SpanSet = own().filter(|span| self.held.covers(span)).collect();
        let gained = held.without(&self.held);
        assert!(gained.spans().is_empty(), "expected to gain keys only by a copy, found {gained:?}");

        // All keys that are no longer held become partial. Then those outside the member's own
        // shards are dropped.
        self.add_partial(&self.held.without(&held), store.revision());
        self.set_held(store, held);
        let foreign = SpanSet::all().without(&own().collect());
        self.give_up(store, &foreign, DropProof::Reassigned { map, me });
    }

    /// Makes the held keys partial, because the store has skipped the entries after a revision.
    pub fn fall_behind<K: Kv>(&mut self, store: &mut Store<K>, revision: Revision) {
        self.add_partial(&self.held.clone(), revision);
        self.set_held(store, SpanSet::default());
        self.store_unheld(store);
    }

    /// Records how far a span has been copied.
    pub fn set_partial<K: Kv>(&mut self, store: &mut Store<K>, span: Span, cursor: CopyCursor) {
        self.take_partial(&SpanSet::from_iter([span.clone()]));
        self.partial.push((span, cursor));
        self.store_unheld(store);
    }

    /// Drops the partial spans among these keys, and the held ones too if they are abandoned. They
    /// are then cleared in idle steps. No other function marks keys as dropped.
    ///
    /// # Panics
    /// If the proof does not hold.
    pub fn give_up<K: Kv>(&mut self, store: &mut Store<K>, keys: &SpanSet, proof: DropProof<'_>) {
        match proof {
            DropProof::Unfinished => {}
            DropProof::Reassigned { map, me } => {
                let own = map.iter().find(|(span, shard)| shard.names(me) && keys.overlaps(span));
                let own = own.map(|(span, _)| span);
                assert!(own.is_none(), "expected only other members' keys to give up, found {own:?}");
            }
            DropProof::Abandoned { seen, at } => {
                assert!(seen < at, "expected keys from before revision {at} to give up, found {seen}");
                let kept = self.held.without(keys);
                self.add_partial(&self.held.without(&kept), store.revision());
                self.set_held(store, kept);
            }
        }
        self.dropped = self.take_partial(keys).with(&self.dropped);
        self.store_unheld(store);
    }

    /// Holds a shard whose partial spans are complete up to the store's revision.
    pub fn hold<K: Kv>(&mut self, store: &mut Store<K>, span: Span) {
        let keys = SpanSet::from_iter([span]);
        let copied = self.take_partial(&keys);
        assert!(copied == keys, "expected a copy of {keys:?} to hold, found one of {copied:?}");
        self.set_held(store, keys.with(&self.held));
        self.store_unheld(store);
        expect_engine(store.flush());
    }

    /// Begins to hold a span of which the store has nothing. The span has no keys and no history.
    pub fn hold_empty<K: Kv>(&mut self, store: &mut Store<K>, span: &Span) -> Result<(), StoreError> {
        let held = self.held.within(span);
        assert!(held.spans().is_empty(), "expected no held keys in {span:?}, found {held:?}");
        assert!(!self.is_dropped(span), "expected {span:?} to be cleared, found dropped keys in it");

        let cursor = CopyCursor::new(store.compacted());
        store.import_page(span, &cursor, &CopyPage::empty(span, &cursor, store.revision()))?;
        self.set_held(store, self.held.with(&SpanSet::from_iter([span.clone()])));
        self.store_unheld(store);
        Ok(())
    }

    /// Removes some dropped keys from the store. `changes` bounds the work of the step.
    pub fn clear_step<K: Kv>(&mut self, store: &mut Store<K>, changes: usize) -> Result<Sweep, StoreError> {
        let (keys, cursor) =
            self.clearing.get_or_insert_with(|| (self.dropped.clone(), ClearCursor::default()));
        let kept = keys.without(&self.dropped);
        assert!(kept.spans().is_empty(), "expected to clear only dropped keys, found {kept:?} among them");

        let sweep = store.clear_step(keys.spans(), cursor, changes)?;
        if sweep == Sweep::Done {
            self.dropped = self.dropped.without(keys);
            self.clearing = None;
            self.store_unheld(store);
            expect_engine(store.flush());
        }
        Ok(sweep)
    }

    pub fn set_held<K: Kv>(&mut self, store: &mut Store<K>, held: SpanSet) {
        store.set_meta(META_HELD, Some(held.to_bytes()));
        if held != self.held {
            self.held = held;
            self.counts = Arc::default();
        }
    }

    /// Stores the partial and the dropped spans, after a check that no key is in two states.
    fn store_unheld<K: Kv>(&self, store: &mut Store<K>) {
        for (span, _) in &self.partial {
            assert!(
                !self.held.overlaps(span),
                "expected the partial span {span:?} outside the held keys, found it within"
            );
            assert!(
                !self.dropped.overlaps(span),
                "expected the partial span {span:?} outside the dropped keys, found it within"
            );
        }
        for span in self.dropped.spans() {
            assert!(
                !self.held.overlaps(span),
                "expected the dropped span {span:?} outside the held keys, found it within"
            );
        }
        store.set_meta(META_UNHELD, Some((self.partial.clone(), self.dropped.clone()).to_bytes()));
    }

    /// Takes keys out of the partial spans, and returns those that were there.
    fn take_partial(&mut self, keys: &SpanSet) -> SpanSet {
        let mut taken = Vec::new();
        let overlapping: Vec<_> = self.partial.extract_if(.., |(span, _)| keys.overlaps(span)).collect();
        for (span, cursor) in overlapping {
            let all = SpanSet::from_iter([span]);
            let left = all.without(keys);
            taken.extend_from_slice(all.without(&left).spans());
            self.partial.extend(left.spans().iter().map(|span| (span.clone(), cursor.clone())));
        }
        taken.into_iter().collect()
    }

    /// Records that these keys are complete up to a revision.
    fn add_partial(&mut self, keys: &SpanSet, revision: Revision) {
        self.partial.extend(keys.spans().iter().map(|span| (span.clone(), CopyCursor::after(revision))));
    }
}

#[cfg(test)]
mod tests {
    use synod_storage::kv::MemoryKv;

    use super::*;

    /// Gives up all keys of a member that holds them, and returns its holdings.
    fn give_up_all(proof: DropProof<'_>) -> Holdings {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        let mut holdings = Holdings::default();
        holdings.load(&store, Index(0)).unwrap();
        holdings.give_up(&mut store, &SpanSet::all(), proof);
        holdings
    }

    #[test]
    fn held_keys_are_dropped_only_if_they_are_abandoned() {
        let holdings = give_up_all(DropProof::Unfinished);
        assert_eq!(holdings.held(), &SpanSet::all());
        assert!(!holdings.is_clearing());

        let holdings = give_up_all(DropProof::Abandoned { seen: 1, at: 3 });
        assert_eq!(holdings.held(), &SpanSet::default());
        assert!(holdings.is_dropped(&Span::ALL));
    }

    #[test]
    #[should_panic(expected = "expected keys from before revision 3 to give up")]
    fn keys_from_after_an_abandonment_are_not_given_up() {
        give_up_all(DropProof::Abandoned { seen: 3, at: 3 });
    }
}
