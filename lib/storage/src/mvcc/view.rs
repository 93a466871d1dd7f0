//! A snapshot of the store, readable on any thread.
//!
//! This file has the basic reads. Other modules add methods for history, hashes, copies and
//! snapshots. The *owner's entries* are named values that the user of the store keeps in it, apart
//! from the clients' keys.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    LeaseId, RangeRequest, RangeResponse, Revision, StoreError, TxnRequest, TxnResponse,
    execute::{attached_keys, first_attached_key, read_only_txn},
    gaps::{Gaps, Guarded},
    range::range,
    range_tombstones::{LiveReader, RangeTombstones},
    record::{Lease, damaged, lease_key, meta_key, split_lease_key},
    state::{State, Window, load_state},
    versions::as_damage,
};
use crate::kv::{CountCache, Direction, Reader, Space, Span};

/// The store as it was after a [`Store::flush`](super::Store::flush). Cloning is cheap. A view
/// never changes, and keeps its data in memory and on disk.
#[derive(Clone, Debug)]
pub struct View<S> {
    /// The engine's snapshot. Reads fail where damage may have removed entries.
    pub(super) snapshot: Guarded<S>,
    pub(super) state: State,
    /// The large deletions whose keys are still in the snapshot, and must be hidden
    /// ([`View::live`]).
    pub(super) tombstones: RangeTombstones,
    count_cache: Option<Arc<CountCache>>,
}

impl<S: Reader> View<S> {
    pub(super) fn new(snapshot: S, state: State, tombstones: RangeTombstones, gaps: Gaps) -> Self {
        Self { snapshot: Guarded { inner: snapshot, gaps }, state, tombstones, count_cache: None }
    }

    /// The store as of the last flush that is in a snapshot of its engine.
    pub fn of(snapshot: S) -> Result<Self, StoreError> {
        let (state, tombstones) = load_state(&snapshot)?;
        let gaps = if state.has_gaps { Gaps::load(&snapshot)? } else { Gaps::default() };
        Ok(Self::new(snapshot, state, tombstones, gaps))
    }

    /// Shares counts at old revisions with other views of the same store, which makes paged lists
    /// faster.
    #[must_use]
    pub fn with_count_cache(self, cache: Arc<CountCache>) -> Self {
        Self { count_cache: Some(cache), ..self }
    }

    /// Index of the last operation that is included.
    pub fn applied_index(&self) -> u64 {
        self.state.applied_index
    }

    /// The newest revision that is included.
    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// The compacted revision: the oldest that can be read; 0 before the first compaction.
    pub fn compacted(&self) -> Revision {
        self.state.compacted
    }

    /// The revision that a read of `requested` sees. 0 or less stands for the newest.
    #[doc(hidden)]
    pub fn resolve(&self, requested: Revision) -> Result<Revision, StoreError> {
        self.window().resolve(requested)
    }

    /// Reads a range.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, StoreError> {
        // A version that is missing is damage, and not a bug, if the store has a gap.
        range(&self.live(), self.window(), request).map_err(|error| as_damage(error, &self.snapshot.gaps))
    }

    /// Runs a transaction whose chosen path only reads.
    pub fn txn(&self, request: &TxnRequest) -> Result<TxnResponse, StoreError> {
        read_only_txn(&self.live(), self.window(), request)
            .map_err(|error| as_damage(error, &self.snapshot.gaps))
    }

    /// The time to live that a lease was granted, in seconds; `None` if there is no such lease.
    pub fn lease_ttl_seconds(&self, id: LeaseId) -> Result<Option<i64>, StoreError> {
        let value = self.snapshot.get(Space::Lease, &lease_key(id))?;
        let lease = value.map(Lease::decode).transpose().map_err(damaged(Space::Lease))?;
        Ok(lease.map(|lease| lease.ttl_seconds))
    }

    /// The keys attached to a lease, in order.
    pub fn lease_keys(&self, id: LeaseId) -> Result<Vec<Bytes>, StoreError> {
        attached_keys(&self.live(), id)
    }

    /// The first key from `from` on that is attached to a lease.
    #[doc(hidden)]
    pub fn first_lease_key(&self, id: LeaseId, from: &[u8]) -> Result<Option<Bytes>, StoreError> {
        first_attached_key(&self.live(), id, from)
    }

    /// All leases by ascending id, with the seconds that each was granted.
    pub fn leases(&self) -> Result<Vec<(LeaseId, i64)>, StoreError> {
        Ok(self.scan_leases()?.into_iter().map(|(id, lease)| (id, lease.ttl_seconds)).collect())
    }

    /// The leases with a [checkpoint](super::Store::checkpoint_lease) since their last renewal, by
    /// ascending id, with the seconds that remained then.
    pub fn lease_checkpoints(&self) -> Result<Vec<(LeaseId, i64)>, StoreError> {
        let leases = self.scan_leases()?.into_iter();
        Ok(leases.filter_map(|(id, lease)| Some((id, lease.remaining_seconds?))).collect())
    }

    fn scan_leases(&self) -> Result<Vec<(LeaseId, Lease)>, StoreError> {
        let mut leases = Vec::new();
        for entry in self.snapshot.scan(Space::Lease, Span::ALL, Direction::Forward) {
            let (key, value) = entry?;
            let (id, _) = split_lease_key(key).map_err(damaged(Space::Lease))?;
            leases.push((id, Lease::decode(value).map_err(damaged(Space::Lease))?));
        }
        Ok(leases)
    }

    /// The owner's entry `name`.
    pub fn meta(&self, name: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.snapshot.get(Space::Meta, &meta_key(name))?)
    }

    /// The owner's entries whose names begin with `prefix`, by name.
    pub fn metas(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        let mut entries = Vec::new();
        for entry in self.snapshot.scan(Space::Meta, Span::prefix(meta_key(prefix)), Direction::Forward) {
            let (key, value) = entry?;
            // The name follows the one byte that `meta_key` puts before it.
            entries.push((key.slice(1..), value));
        }
        Ok(entries)
    }

    /// A reader without the versions that range tombstones deleted.
    pub(super) fn live(&self) -> LiveReader<'_, Guarded<S>> {
        LiveReader { inner: &self.snapshot, tombstones: &self.tombstones }
    }

    /// The revisions that a read of this view may ask for.
    pub(super) fn window(&self) -> Window<'_> {
        Window {
            count_cache: self.count_cache.as_deref(),
            gaps: Some(&self.snapshot.gaps),
            ..Window::of(&self.state)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        kv::{Kv as _, MemoryKv},
        mvcc::{Events, KeyRange, Operation, PutRequest, SnapshotCursor, Store},
    };

    // Guarantee (store): A view that contains data newer than itself is rejected, and is never sent
    // to a follower.
    /// An engine whose snapshots change would combine the state of one store with the entries of a
    /// later one.
    #[test]
    fn a_view_that_holds_what_is_newer_is_refused() {
        let mut store = Store::open(MemoryKv::new()).unwrap();
        let mut put = |index| {
            let put = PutRequest { key: "a".into(), ..PutRequest::default() };
            store.apply(index, &Operation::Put(put), Events::Skip).unwrap();
            store.flush().unwrap();
            (store.view(), store.engine().snapshot())
        };
        let (before, _) = put(1);
        let (_, later) = put(2);
        let changed = View::new(later, before.state, before.tombstones.clone(), Gaps::default());
        for refused in [
            changed.range(&RangeRequest { range: KeyRange::all(), ..RangeRequest::default() }).err(),
            changed.snapshot_chunk(&SnapshotCursor::default(), 1_000).err(),
        ] {
            let error = refused.expect("it is not the view that it was").to_string();
            assert!(error.contains("expected nothing newer than revision 2"), "{error}");
        }
    }
}
