//! The store: applies operations by index, returns answers and events, and keeps its data in an
//! engine.
//!
//! # How it is driven
//! One thread applies. It calls [`Store::apply`] for each committed operation in order, and one
//! [`Store::flush`] for many of them. A flush is one atomic batch of the engine and includes the
//! applied index. So after a crash the engine has the state after some operation, and the
//! replicated log has those that follow. Operations see the changes of earlier ones before the
//! flush. A [`View`](super::View) shows flushed state only, and can be read on any thread
//! meanwhile.
//!
//! # Guarantees
//! - The same operations at the same indexes give the same answers, events and state on every
//!   replica, whatever the engine, the batches, the crashes and the progress of physical
//!   compaction. Events of a deletion of many keys come later (`range_tombstones.rs`).
//! - A refused operation changes the applied index and nothing else.
//! - An `Err` of `apply` or `flush` is a failure of the engine. The store must not be used any
//!   more, because the state on disk is unknown. Open it again after a restart. The exception is
//!   damage, which can be repaired (`damage.rs`).
//!
//! # Terms
//! The *owner* is the code that drives the store. Changes wait for the flush in the *overlay*
//! (`overlay.rs`). A deletion of many keys writes only a *range tombstone*, which is later
//! *expanded* into deletions of single keys. A damaged store may have *gaps*, the spans in which
//! entries may be missing. Its [`Tolerance`] says whether an operation may go on without damaged
//! data, and the operation's *concessions* record where it has done so (`concessions.rs`). The
//! tolerances are ordered, each allowing more: `Strict`, `Lenient`, `LastCopy`, `Refusing`.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{
    DeleteRequest, DeleteResponse, Event, KeyRange, LeaseId, Operation, Outcome, Revision, StoreError,
    Tolerance, View,
    accounting::{LEASE_BYTES, Sizing},
    check::{TXN_NESTING_MAX, check_txn},
    damage_record::{DamagedValues, load_resident, skipped},
    execute::{Executed, Execution, attached_keys},
    gaps::Gaps,
    key_counts::{CountChange, KeyCounts, count},
    overlay::{Ignored, Overlay, caches},
    range_tombstones::{RANGE_TOMBSTONES_MAX, RangeTombstone, RangeTombstones},
    record::{Lease, Position, damaged, lease_key, meta_key, split},
    repair_progress::Repair,
    state::{STATE_KEY, State, load_state},
};
use crate::kv::{Blocks, Kv, Reader, Space, Span};

/// A multi-version store over an engine.
#[derive(Clone, Debug)]
pub struct Store<K> {
    pub(super) overlay: Overlay<K>,
    /// The state after the last operation.
    pub(super) state: State,
    /// The numbers of keys in runs of neighbouring keys, from which ranges are counted.
    pub(super) counts: KeyCounts,
    /// What is known about the size that a quota counts (`quota.rs`).
    pub(super) sizing: Sizing,
    /// The state as of the last flush.
    pub(super) flushed: State,
    /// The range tombstones as of the last flush. The present ones are in the overlay.
    flushed_tombstones: RangeTombstones,
    /// The gaps as of the last flush. The present ones are in the overlay.
    pub(super) flushed_gaps: Gaps,
    /// The entries whose values are known to be damaged.
    pub(super) values: DamagedValues,
    /// The condition of the engine's blocks at the last review of the damage.
    pub(super) blocks: Blocks,
    pub(super) repair: Repair,
    /// The number of entries that repairs have restored since it was last taken.
    pub(super) restored: u64,
    /// The keys whose history was broken since this list was last taken (`concessions.rs`).
    pub(super) broken_history: Vec<Span>,
    range_tombstone_keys_min: u64,
    /// A planted bug: a page of a copy may end after the newest revision.
    pub(super) imports_later_pages: bool,
    /// Whether a page of a copy may change keys that this store has lost.
    pub(super) imports_lacking_keys: bool,
    /// The key of `Log` at which the next step of the sweep begins. With `None` it begins at the
    /// position `state.swept`, which several changes may share.
    pub(super) sweep_from: Option<Bytes>,
    /// The revision at which each holder stops the sweep, by the holder's name.
    pub(super) sweep_holds: BTreeMap<&'static str, Revision>,
    /// The compacted revision before the last compaction. The sweep visits the changes of that
    /// revision twice (see `raise_compacted`), and uses this to count each removed version once.
    pub(super) formerly_compacted: Revision,
    /// The number of versions and deletions that the sweep has removed since it was last taken.
    pub(super) swept_versions: u64,
    /// The number of keys that the last revocation of a lease has deleted.
    revoked_keys: u64,
    /// The applied index that survives power loss.
    persisted_index: u64,
    /// The calls of [`Store::begin_persist`] that are not known to be done, oldest first.
    persisting: VecDeque<Persisting>,
}

/// Flushed operations that are becoming durable.
#[derive(Clone, Copy, Debug)]
struct Persisting {
    /// They are durable when the engine has persisted up to this number.
    sequence: u64,
    applied_index: u64,
}

/// The state before an operation, as far as a rollback of the overlay does not restore it.
pub(super) struct Before {
    applied_index: u64,
    /// `None` unless the operation may add a range tombstone.
    counts_and_tombstones: Option<Box<CountsAndTombstones>>,
}

/// What a new range tombstone changes, and no rollback of the overlay restores.
struct CountsAndTombstones {
    counts: KeyCounts,
    tombstones: RangeTombstones,
}

/// What has become of an operation that has failed with a fatal error.
#[must_use]
pub(super) enum TakenBack {
    /// It counts as applied, and the error is its answer.
    Refused,
    /// The applied index is restored too, so that it can be applied again after a repair.
    NotApplied,
}

/// Whether to return events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Events {
    /// Return them.
    Collect,
    /// There are no watches.
    Skip,
}

/// The effects of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The answer, or why the operation was refused.
    pub outcome: Result<Outcome, StoreError>,
    /// The store's revision after it.
    pub revision: Revision,
    /// The changes in order, all of that revision; empty if not requested.
    pub events: Vec<Event>,
    /// The range of a deletion that wrote a range tombstone. Its events come later:
    /// [`View::history`] has them once [`Store::compact_step`] has expanded the tombstone.
    pub later: Option<KeyRange>,
}

impl Applied {
    fn without_change(outcome: Result<Outcome, StoreError>, revision: Revision) -> Self {
        Applied { outcome, revision, events: Vec::new(), later: None }
    }
}

/// From this number of keys on, a deletion writes a range tombstone. Deleting fewer keys takes
/// about thirty milliseconds.
pub const RANGE_TOMBSTONE_KEYS_MIN: u64 = 4_096;

impl<K: Kv> Store<K> {
    /// Opens the store in the engine, or an empty one. It reads one stored count for about a
    /// thousand keys, and all keys only if no counts are stored yet.
    pub fn open(mut engine: K) -> Result<Self, StoreError> {
        engine.set_layout(split);
        let (state, tombstones) = load_state(&engine)?;

        let mut overlay = Overlay::new(engine);
        overlay.tombstones = tombstones.clone();
        overlay.has_originals = overlay.engine.originals() > 0;
        overlay.resident = Some(load_resident(&overlay.engine)?);
        overlay.gaps = if state.has_gaps { Gaps::load(&overlay.engine)? } else { Gaps::default() };
        let counts = KeyCounts::load(&mut overlay)?;

        let mut store = Self {
            flushed_gaps: overlay.gaps.clone(),
            values: DamagedValues::load(&overlay.engine)?,
            blocks: Blocks::Sound,
            repair: Repair::default(),
            restored: 0,
            broken_history: Vec::new(),
            overlay,
            state,
            counts,
            sizing: Sizing::default(),
            flushed: state,
            flushed_tombstones: tombstones,
            range_tombstone_keys_min: RANGE_TOMBSTONE_KEYS_MIN,
            imports_later_pages: false,
            imports_lacking_keys: false,
            sweep_from: None,
            sweep_holds: BTreeMap::new(),
            formerly_compacted: 0,
            swept_versions: 0,
            revoked_keys: 0,
            persisted_index: state.applied_index,
            persisting: VecDeque::new(),
        };
        store.load_size()?;
        Ok(store)
    }

    /// Index of the last operation applied; 0 before the first.
    pub fn applied_index(&self) -> u64 {
        self.state.applied_index
    }

    /// The index up to which a power cut loses nothing. The log before it is not needed any more.
    pub fn persisted_index(&self) -> u64 {
        self.persisted_index
    }

    /// The newest revision; 1 in an empty store.
    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// The compacted revision: the oldest that can be read; 0 before the first compaction.
    pub fn compacted(&self) -> Revision {
        self.state.compacted
    }

    /// Applies the operation at `index`. The outer error is a fatal one of the engine; a refused
    /// operation is in [`Applied::outcome`].
    ///
    /// # Panics
    /// If `index` is not greater than the last one. Applying an operation twice would silently
    /// corrupt this replica.
    pub fn apply(
        &mut self,
        index: u64,
        operation: &Operation,
        events: Events,
    ) -> Result<Applied, StoreError> {
        // The limit on operations is the proposer's configuration. Here only the nesting matters,
        // which could exhaust the stack.
        if let Operation::Txn(request) = operation
            && let Err(error) = check_txn(request, usize::MAX, TXN_NESTING_MAX)
        {
            self.skip(index);
            return Ok(Applied::without_change(Err(error), self.state.revision));
        }
        self.apply_unchecked(index, operation, events)
    }

    /// As [`Store::apply`], but a transaction may change a key twice.
    #[doc(hidden)]
    pub fn apply_unchecked(
        &mut self,
        index: u64,
        operation: &Operation,
        events: Events,
    ) -> Result<Applied, StoreError> {
        let before = self.begin_operation(index, operation);
        let executed = self.execute(operation, events).and_then(|applied| {
            let revision = self.revision_with_concessions(applied.revision)?;
            Ok(Applied { revision, ..applied })
        });
        match executed {
            Ok(mut applied) => {
                let previous = self.state.revision;
                let found = applied.revision;
                assert!(
                    found == previous || found == previous + 1,
                    "expected revision {previous} or the next, found {found}"
                );
                self.state.revision = applied.revision;
                let incomplete_answer = self.settle_concessions(found, &mut applied.events);
                if let Some(error) = incomplete_answer {
                    applied.outcome = Err(error);
                }
                Ok(applied)
            }
            // The engine has failed, or the operation has met damage.
            Err(error) if error.is_fatal() => match self.take_back(before, &error) {
                TakenBack::Refused => Ok(Applied::without_change(Err(error), self.state.revision)),
                TakenBack::NotApplied => Err(error),
            },
            // This is an ordinary refusal.
            Err(error) => {
                self.overlay.rollback();
                Ok(Applied::without_change(Err(error), self.state.revision))
            }
        }
    }

    /// Begins the operation at `index`, and returns what is needed to take it back.
    pub(super) fn begin_operation(&mut self, index: u64, operation: &Operation) -> Before {
        // Only a sweep or a repair may read past gaps regardless of the tolerance.
        let ignored = self.overlay.ignored;
        assert!(ignored == Ignored::None, "expected an operation to ignore no gaps, found {ignored:?}");

        let applied_index = self.state.applied_index;
        self.skip(index);

        let range = match operation {
            Operation::Delete(request) if !request.range.is_single() => Some(request.range.span()),
            _ => None,
        };
        // Only an operation that may fail after its first change needs an undo log. The others read
        // everything before they change anything. The exception is a put that expands its key from
        // a range tombstone, and is then refused. Without an undo log, that expansion stays. This
        // is harmless if it has read the key's value. But above `Strict` it may have left a damaged
        // value unread, and a refused operation records no such concession.
        let is_compound = matches!(operation, Operation::Txn(_) | Operation::LeaseRevoke { .. });
        let needs_undo_log = range.is_some() || is_compound || self.overlay.tolerance > Tolerance::Strict;
        self.overlay.begin(needs_undo_log);

        let is_large =
            |span: &Span| !span.is_empty() && self.counts.upper_bound(span) >= self.range_tombstone_keys_min;
        let counts_and_tombstones = if range.as_ref().is_some_and(is_large) {
            Some(Box::new(CountsAndTombstones {
                counts: self.counts.clone(),
                tombstones: self.overlay.tombstones.clone(),
            }))
        } else {
            None
        };
        Before { applied_index, counts_and_tombstones }
    }

    /// Takes back the operation that has failed with this fatal error.
    pub(super) fn take_back(&mut self, before: Before, error: &StoreError) -> TakenBack {
        self.overlay.rollback();
        if let Some(saved) = before.counts_and_tombstones {
            self.counts = saved.counts;
            self.overlay.tombstones = saved.tombstones;
        }

        if error.is_damage() && self.overlay.tolerance == Tolerance::Refusing {
            return TakenBack::Refused;
        }
        self.state.applied_index = before.applied_index;
        // The preserved stores may have become readable. They are tried again, so that no key is
        // given up while one of them can supply it.
        self.repair.reread_originals();
        TakenBack::NotApplied
    }

    /// Skips `index`: the entry of the log does not concern the store.
    ///
    /// # Panics
    /// If `index` is not greater than the last one.
    pub fn skip(&mut self, index: u64) {
        let applied = self.state.applied_index;
        assert!(index > applied, "expected an index beyond the applied one, {applied}, found {index}");
        self.state.applied_index = index;
    }

    /// Sets or removes the owner's entry `name`, atomically with the operations of the same flush.
    pub fn set_meta(&mut self, name: &[u8], value: Option<Bytes>) {
        self.overlay.change(Space::Meta, meta_key(name), value);
    }

    /// The owner's entry `name`, as last set.
    pub fn meta(&self, name: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.overlay.get(Space::Meta, &meta_key(name))?)
    }

    /// Whether a lease exists, with what was not flushed yet.
    pub fn has_lease(&self, id: LeaseId) -> Result<bool, StoreError> {
        Ok(self.overlay.get(Space::Lease, &lease_key(id))?.is_some())
    }

    /// The keys attached to a lease, in order, with what was not flushed yet.
    pub fn lease_keys(&self, id: LeaseId) -> Result<Vec<Bytes>, StoreError> {
        attached_keys(&self.overlay.live(), id)
    }

    /// The first key from `from` on that is attached to a lease, with what was not flushed yet.
    #[doc(hidden)]
    pub fn first_lease_key(&self, id: LeaseId, from: &[u8]) -> Result<Option<Bytes>, StoreError> {
        super::execute::first_attached_key(&self.overlay.live(), id, from)
    }

    /// The number of keys that [`Store::apply`] has deleted for the last lease that it revoked.
    #[doc(hidden)]
    pub fn last_revoked_keys(&self) -> u64 {
        self.revoked_keys
    }

    /// Records how much of a lease's time remains, atomically with the operations of the same
    /// flush; `None` for all of it. Does nothing if there is no such lease.
    pub fn checkpoint_lease(
        &mut self,
        id: LeaseId,
        remaining_seconds: Option<i64>,
    ) -> Result<(), StoreError> {
        let key = lease_key(id);
        if let Some(value) = self.overlay.get(Space::Lease, &key)? {
            let lease = Lease::decode(value).map_err(damaged(Space::Lease))?;
            self.overlay.put(Space::Lease, key, Lease { remaining_seconds, ..lease }.encode());
        }
        Ok(())
    }

    /// Writes everything since the last flush to the engine as one atomic batch. Later views show
    /// it; it is durable after [`Store::persist`].
    pub fn flush(&mut self) -> Result<(), StoreError> {
        self.state.assert_follows(&self.flushed);
        self.put_damage();
        let has_changed = self.state != self.flushed || self.overlay.tombstones != self.flushed_tombstones;
        // The stored size has a checksum of the state, so a new state needs a new entry for it.
        if has_changed || self.has_size_changed() {
            let state = self.state.encode_with(&self.overlay.tombstones);
            self.put_size(&state);
            if has_changed {
                self.overlay.put(Space::Meta, STATE_KEY, state);
            }
        }

        // The size that a quota counts lacks the entries that were restored. So it is counted anew
        // when the last gap is closed, whatever has closed it. The stored size is removed, even if
        // it was put just above. The count begins below, once the engine has the batch.
        let is_whole_again = self.overlay.gaps.is_empty() && !self.flushed_gaps.is_empty();
        if is_whole_again {
            self.discard_stored_size();
        }

        let batch = self.overlay.take_batch();
        if !batch.is_empty() {
            self.overlay.engine.write(batch)?;
        }

        self.flushed = self.state;
        self.flushed_tombstones.clone_from(&self.overlay.tombstones);
        self.flushed_gaps.clone_from(&self.overlay.gaps);
        if is_whole_again {
            self.begin_count();
        }
        self.review_originals();
        Ok(())
    }

    /// Waits until everything flushed survives power loss. Returns the index up to which that is.
    pub fn persist(&mut self) -> Result<u64, StoreError> {
        self.overlay.engine.persist()?;
        self.persisting.clear();
        self.advance_persisted(self.flushed.applied_index);
        Ok(self.persisted_index)
    }

    /// Begins to make everything flushed survive power loss, without waiting. Returns a sequence
    /// number: it is done once [`Store::persisted`] returns that number or a higher one.
    pub fn begin_persist(&mut self) -> Result<u64, StoreError> {
        let sequence = self.overlay.engine.begin_persist()?;
        self.persisting.push_back(Persisting { sequence, applied_index: self.flushed.applied_index });
        self.persisted()?;
        Ok(sequence)
    }

    /// The engine's sequence number up to which everything survives power loss. This call also
    /// advances [`Store::persisted_index`].
    pub fn persisted(&mut self) -> Result<u64, StoreError> {
        let reached = self.overlay.engine.persisted()?;
        while let Some(done) = self.persisting.pop_front_if(|oldest| oldest.sequence <= reached) {
            self.advance_persisted(done.applied_index);
        }
        Ok(reached)
    }

    /// Raises the durable index. The owner drops its log up to there, so it must neither fall nor
    /// pass the last flush.
    fn advance_persisted(&mut self, index: u64) {
        let persisted = self.persisted_index;
        let flushed = self.flushed.applied_index;
        assert!(
            (persisted..=flushed).contains(&index),
            "expected a durable index from {persisted} to {flushed}, found {index}"
        );
        self.persisted_index = index;
    }

    /// A snapshot of the flushed state, for readers on any thread.
    pub fn view(&self) -> View<K::Snapshot> {
        View::new(
            self.overlay.engine.snapshot(),
            self.flushed,
            self.flushed_tombstones.clone(),
            self.flushed_gaps.clone(),
        )
    }

    /// Changes [`RANGE_TOMBSTONE_KEYS_MIN`], for tests. All replicas need the same number, for as
    /// long as they exist.
    #[doc(hidden)]
    pub fn set_range_tombstone_keys_min(&mut self, keys: u64) {
        self.range_tombstone_keys_min = keys;
    }

    /// Empties the caches with which changes and sweeps avoid reading versions from the engine, and
    /// sets their limit in bytes. The limit is 14 MiB at first. The caches grow only when keys are
    /// rewritten.
    pub fn set_version_cache_bytes(&mut self, bytes: usize) {
        let (cache, superseded_sizes) = caches(bytes);
        self.overlay.cache = cache;
        self.overlay.superseded_sizes = superseded_sizes;
    }

    /// The approximate size of the engine in bytes. A quota counts [`Store::quota_bytes`].
    pub fn size_bytes(&self) -> u64 {
        self.overlay.engine.size_bytes()
    }

    /// The engine, to inspect it.
    pub fn engine(&self) -> &K {
        &self.overlay.engine
    }

    /// The engine, for simulated damage.
    #[doc(hidden)]
    pub fn engine_mut(&mut self) -> &mut K {
        &mut self.overlay.engine
    }

    /// Returns the engine. What was not flushed is lost, as in a crash.
    pub fn into_engine(self) -> K {
        self.overlay.engine
    }

    /// Continues with the engine's new content, which has this state and is durable.
    pub(super) fn reset(&mut self, state: State, tombstones: RangeTombstones) -> Result<(), StoreError> {
        self.state = state;
        self.flushed = state;
        self.overlay.tombstones = tombstones.clone();
        self.flushed_tombstones = tombstones;
        self.flushed_gaps = Gaps::default();
        self.values = DamagedValues::default();
        self.blocks = Blocks::default();
        self.repair = Repair::default();

        self.overlay.resident = Some(load_resident(&self.overlay.engine)?);
        self.sweep_from = None;
        self.persisting.clear();
        self.persisted_index = state.applied_index;
        self.counts = KeyCounts::load(&mut self.overlay)?;
        self.load_size()
    }

    /// Makes the last check that can fail an operation with damage, and then updates the counts of
    /// keys. They come last, because no rollback takes them back.
    pub(super) fn end_execution(&mut self, created_or_deleted: &[CountChange]) -> Result<(), StoreError> {
        self.check_unread_are_known()?;
        self.counts.update(&mut self.overlay, created_or_deleted)
    }

    fn execute(&mut self, operation: &Operation, events: Events) -> Result<Applied, StoreError> {
        let before = self.state;
        let unchanged = |outcome| Applied::without_change(Ok(outcome), before.revision);
        // A damaged store may be told that the operation changed no key when it was first applied,
        // before a crash. It must then change none (`first_outcome.rs`).
        let keeps_keys = self.overlay.must_change_nothing();
        if keeps_keys && matches!(operation, Operation::Put(_) | Operation::Delete(_) | Operation::Txn(_)) {
            return Ok(Applied::without_change(Err(skipped()), before.revision));
        }
        if let Operation::Delete(request) = operation
            && self.needs_range_tombstone(request)?
        {
            return self.write_range_tombstone(request);
        }

        let mut execution = Execution::new(&mut self.overlay, before, events == Events::Collect);
        let outcome = match operation {
            Operation::Put(request) => Outcome::Put(execution.put(request)?),
            Operation::Delete(request) => Outcome::Delete(execution.delete(request)?),
            Operation::Txn(request) => Outcome::Txn(execution.txn(request)?),
            Operation::LeaseRevoke { id } => {
                execution.revoke(*id, |_| !keeps_keys)?;
                Outcome::LeaseRevoke
            }
            &Operation::Compact { revision } => {
                self.compact(revision)?;
                return Ok(unchanged(Outcome::Compact));
            }
            &Operation::LeaseGrant { id, ttl_seconds } => {
                self.grant(id, ttl_seconds)?;
                return Ok(unchanged(Outcome::LeaseGrant { id, ttl_seconds }));
            }
        };

        let Executed { revision, events, created_or_deleted } = execution.finish();
        self.end_execution(&created_or_deleted)?;
        if matches!(outcome, Outcome::LeaseRevoke) {
            self.revoked_keys = created_or_deleted.len() as u64;
        }
        Ok(Applied { outcome: Ok(outcome), revision, events, later: None })
    }

    /// Whether a deletion writes a range tombstone. All replicas decide alike: the number of keys
    /// does not depend on what is expanded.
    pub(super) fn needs_range_tombstone(&self, request: &DeleteRequest) -> Result<bool, StoreError> {
        let span = request.range.span();
        if request.prev_kv
            || span.is_empty()
            || self.counts.upper_bound(&span) < self.range_tombstone_keys_min
        {
            return Ok(false);
        }
        Ok(count(&self.overlay.live(), &span)? >= self.range_tombstone_keys_min)
    }

    /// Deletes the keys of a span at the next revision, and returns their number.
    pub(super) fn add_range_tombstone(&mut self, span: Span) -> Result<i64, StoreError> {
        // The bounds are kept short, because every chunk of a snapshot has all tombstones, and must
        // fit into a message.
        let span = span.shortened(super::KEY_BYTES_MAX);
        while self.overlay.tombstones.len() >= RANGE_TOMBSTONES_MAX {
            self.expand_oldest(usize::MAX, usize::MAX)?;
        }

        let deleted = self.counts.clear(&mut self.overlay, &span)? as i64;
        let position = Position { main: self.state.revision + 1, sub: 0 };
        // Only the last copy gives up the keys that are missing in the span. Any other store keeps
        // its gap and fetches them from a peer, because the expansion needs them for its events.
        if self.overlay.tolerance >= Tolerance::LastCopy {
            self.overlay.note_deleted(|| span.clone());
            self.overlay.note_passed(|| span.clone());
        }
        self.overlay.tombstones.push(RangeTombstone { span, position });
        Ok(deleted)
    }

    fn write_range_tombstone(&mut self, request: &DeleteRequest) -> Result<Applied, StoreError> {
        let revision = self.state.revision + 1;
        let deleted = self.add_range_tombstone(request.range.span())?;
        Ok(Applied {
            outcome: Ok(Outcome::Delete(DeleteResponse { deleted, prev_kvs: Vec::new() })),
            revision,
            events: Vec::new(),
            later: Some(request.range.clone()),
        })
    }

    /// As [`Operation::Compact`], but outside the log: the applied index stays.
    ///
    /// # Errors
    /// When the revision is compacted already, or does not exist yet.
    #[doc(hidden)]
    pub fn compact(&mut self, requested: Revision) -> Result<(), StoreError> {
        let State { revision: current, compacted, .. } = self.state;
        if requested <= compacted {
            return Err(StoreError::Compacted { requested, compacted });
        }
        if requested > current {
            return Err(StoreError::FutureRevision { requested, current });
        }
        self.raise_compacted(requested);
        Ok(())
    }

    /// Compacts at `revision`, which the caller has checked, and prepares the sweep.
    pub(super) fn raise_compacted(&mut self, revision: Revision) {
        let compacted = self.state.compacted;
        assert!(revision >= compacted, "expected to compact at {compacted} or later, found {revision}");
        self.state.compacted = revision;
        self.formerly_compacted = compacted;
        self.begin_sweep();
        self.sweep_from = None;
        // The sweep kept the changes at the former compacted revision, because they could still be
        // watched. It now has to go back and visit them again.
        self.state.swept = self.state.swept.min(Position { main: compacted, sub: 0 });
    }

    pub(super) fn grant(&mut self, id: i64, ttl_seconds: i64) -> Result<(), StoreError> {
        let key = lease_key(id);
        if id == 0 || self.overlay.get(Space::Lease, &key)?.is_some() {
            return Err(StoreError::LeaseExists(id));
        }
        self.overlay.put(Space::Lease, key, Lease { ttl_seconds, remaining_seconds: None }.encode());
        self.overlay.sum_bytes += LEASE_BYTES;
        Ok(())
    }
}
