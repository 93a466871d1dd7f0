//! The keys that this member's store has, and how far.
//!
//! - A *held* span has all versions up to the applied entry. Only such spans are read and applied,
//!   and they consist of whole shards.
//! - A *partial* span has the versions up to a cursor. [`copies`](super::copies) completes it.
//! - A *dropped* span is hidden, and is cleared in idle steps. Then it can be copied again.
//!
//! This state is in the store, and changes in one batch with the keys. It is the member's own, so
//! a snapshot from another member does not replace it.

use std::sync::Arc;

use synod_machine::Output;
use synod_raft::Index;
use synod_storage::kv::{CountCache, Kv, Reader, Span};
use synod_storage::mvcc::{ClearCursor, CopyCursor, Revision, StoreError, Sweep, View};

use super::ShardFlaw;
use crate::codec::{Codec, decode_stored};
use crate::replica::{SWEEP_STEPS_MAX, expect_engine};
use crate::shard_map::{Shard, SpanSet};
use crate::{Node, Replica};

/// The held keys, among the store's metadata; missing while the keyspace is whole.
pub(in crate::replica) const META_HELD: &[u8] = b"held";
/// The partial spans and the dropped ones.
pub(in crate::replica) const META_UNHELD: &[u8] = b"unheld";

/// The keys whose versions a view has; `None` while the keyspace is whole.
///
/// # Errors
/// When the store cannot be read.
pub fn held_keys_of<S: Reader>(view: &View<S>) -> Result<Option<SpanSet>, StoreError> {
    decode_stored(view.meta(META_HELD)?, "held keys")
}

/// Whether metadata of this name is the member's own, and so differs between members.
pub(in crate::replica) fn is_local(name: &[u8]) -> bool {
    [META_HELD, META_UNHELD].contains(&name)
}

#[derive(Default)]
pub(super) struct Holdings {
    pub held: SpanSet,
    /// Disjoint spans. A span may reach over several shards, and a shard may have several spans.
    partial: Vec<(Span, CopyCursor)>,
    dropped: SpanSet,
    /// The dropped spans that are being cleared.
    clearing: Option<(SpanSet, ClearCursor)>,
    /// The last durable entry, and the keys that were held there.
    pub persisted: (Index, SpanSet),
    /// The keys that were held when the engine last began to persist.
    persisting: SpanSet,
    /// Counts for the pages of lists. They are valid for as long as the same keys are held.
    pub counts: Arc<CountCache>,
}

impl Holdings {
    /// The partial spans within a span.
    pub fn partial_in(&self, span: &Span) -> Vec<(Span, CopyCursor)> {
        let overlapping = self.partial.iter().filter(|(part, _)| part.overlaps(span));
        overlapping.map(|(part, cursor)| (part.intersection(span), cursor.clone())).collect()
    }

    /// Whether some keys of a span have yet to be cleared.
    pub fn is_dropped(&self, span: &Span) -> bool {
        self.dropped.overlaps(span)
    }

    /// Takes keys out of the partial spans, and returns those that were there.
    fn take_partial(&mut self, keys: &SpanSet) -> SpanSet {
        let mut taken = Vec::new();
        for (span, cursor) in self.partial.extract_if(.., |(span, _)| keys.overlaps(span)).collect::<Vec<_>>()
        {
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

impl<K: Kv> Replica<K> {
    /// The keys that this member holds.
    pub fn held_keys(&self) -> &SpanSet {
        &self.sharding.holdings.held
    }

    /// Whether the keys of shards that this member has given up are still being removed.
    pub fn is_clearing(&self) -> bool {
        !self.sharding.holdings.dropped.spans().is_empty()
    }

    /// The last entry that is durable in the store, and the keys that this member held there.
    pub fn persisted_keys(&self) -> (Index, &SpanSet) {
        let (index, held) = &self.sharding.holdings.persisted;
        (*index, held)
    }

    pub(super) fn load_holdings(&mut self) -> Result<(), StoreError> {
        let held = decode_stored(self.store.meta(META_HELD)?, "held keys")?.unwrap_or_else(SpanSet::all);
        let holdings = &mut self.sharding.holdings;
        (holdings.partial, holdings.dropped) =
            decode_stored(self.store.meta(META_UNHELD)?, "partial spans")?.unwrap_or_default();
        holdings.persisted = (self.point.index, held.clone());
        holdings.held = held;
        Ok(())
    }

    /// Gives up the shards that the map has taken from this member. A merged shard that it holds
    /// only in part becomes partial.
    pub(super) fn follow_map(&mut self) {
        if !self.is_divided() {
            return;
        }
        let (map, holdings) = (&self.sharding.map, &mut self.sharding.holdings);
        let own = || map.iter().filter(|(_, shard)| shard.names(self.config.me)).map(|(span, _)| span);
        let held: SpanSet = own().filter(|span| holdings.held.covers(span)).collect();
        holdings.add_partial(&holdings.held.without(&held), self.store.revision());
        let foreign = SpanSet::all().without(&own().collect());
        self.set_held(held);
        self.drop_partial(&foreign);
        self.review_copies();
    }

    /// Makes the held keys partial, because the store has skipped the entries after a revision.
    /// The new map is not loaded yet.
    pub(in crate::replica) fn fall_behind(&mut self, revision: Revision) {
        let holdings = &mut self.sharding.holdings;
        let held = holdings.held.clone();
        if self.sharding.config.flaw == Some(ShardFlaw::ReturnKeepsShards) {
            return self.set_held(held);
        }
        holdings.add_partial(&held, revision);
        self.set_held(SpanSet::default());
        self.store_unheld();
    }

    /// Records how far a span has been copied.
    pub(super) fn set_partial(&mut self, span: Span, cursor: CopyCursor) {
        self.sharding.holdings.take_partial(&SpanSet::from_iter([span.clone()]));
        self.sharding.holdings.partial.push((span, cursor));
        self.store_unheld();
    }

    /// Gives up the partial spans among these keys.
    pub(super) fn drop_partial(&mut self, keys: &SpanSet) {
        let holdings = &mut self.sharding.holdings;
        holdings.dropped = holdings.take_partial(keys).with(&holdings.dropped);
        self.store_unheld();
    }

    /// Holds a shard whose partial spans are complete up to the store's revision.
    pub(super) fn hold(&mut self, span: Span) {
        let keys = SpanSet::from_iter([span]);
        self.sharding.holdings.take_partial(&keys);
        self.store_unheld();
        self.set_held(keys.with(self.held_keys()));
        expect_engine(self.store.flush());
        self.report_soon();
    }

    fn set_held(&mut self, held: SpanSet) {
        self.store.set_meta(META_HELD, Some(held.to_bytes()));
        if held != self.sharding.holdings.held {
            (self.sharding.holdings.held, self.sharding.holdings.counts) = (held, Arc::default());
        }
    }

    fn store_unheld(&mut self) {
        let Holdings { partial, dropped, .. } = &self.sharding.holdings;
        self.store.set_meta(META_UNHELD, Some((partial.clone(), dropped.clone()).to_bytes()));
    }

    /// Whether [`Replica::clear_step`] has something to do now. A removed member leaves its keys on
    /// the disk: whether they are needed any more is the operator's decision.
    pub(in crate::replica) fn may_clear(&self) -> bool {
        let is_removed = || self.list.as_ref().is_some_and(|list| list.is_former(self.config.me));
        self.is_clearing() && self.persisting.is_none() && !is_removed()
    }

    /// Removes some dropped keys. Like the sweep, it waits for the engine now and then.
    pub(in crate::replica) fn clear_step(&mut self, out: &mut Output<Node>) {
        let holdings = &mut self.sharding.holdings;
        let (keys, cursor) =
            holdings.clearing.get_or_insert_with(|| (holdings.dropped.clone(), ClearCursor::default()));
        let sweep = self.store.clear_step(keys.spans(), cursor, self.config.compact_step_changes);
        if expect_engine(sweep) == Sweep::Done {
            holdings.dropped = holdings.dropped.without(keys);
            holdings.clearing = None;
            self.store_unheld();
            expect_engine(self.store.flush());
            self.review_copies();
        }
        self.sweep_steps += 1;
        if self.sweep_steps >= SWEEP_STEPS_MAX {
            self.begin_persist(out);
        }
    }

    /// Begins to persist if the leader waits for that: after a plan, after a copy, and before the
    /// log is full.
    pub(super) fn persist_holdings(&mut self, out: &mut Output<Node>) {
        self.note_persisted(out);
        let (index, held) = &self.sharding.holdings.persisted;
        let bytes_max = self.config.persist_bytes.min(self.sharding.config.log_bytes_max / 16);
        let map = &self.sharding.map;
        // The truncation point may pass a new copy before the leader has counted it.
        let is_awaited =
            |shard: &Shard| shard.replicas != shard.target && shard.target.contains(&self.config.me);
        let is_due = *index < map.planned
            || (*index < map.truncation && map.shards.iter().any(is_awaited))
            || held != self.held_keys()
            || self.unpersisted.entries >= self.config.persist_entries
            || self.unpersisted.bytes > bytes_max;
        if is_due && self.persisting.is_none() {
            self.begin_persist(out);
        }
    }

    pub(in crate::replica) fn note_persisting_holdings(&mut self) {
        let holdings = &mut self.sharding.holdings;
        holdings.persisting.clone_from(&holdings.held);
    }

    pub(in crate::replica) fn note_persisted_holdings(&mut self, index: Index) {
        let holdings = &mut self.sharding.holdings;
        let (before, held) = std::mem::replace(&mut holdings.persisted, (index, holdings.persisting.clone()));
        if before < self.sharding.map.planned || held != holdings.persisting {
            self.report_soon();
        }
        self.review_status();
    }
}
