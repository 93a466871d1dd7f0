//! Makes a store from another database's history, with its revisions.
//!
//! # How it works
//! An [`Importer`] takes the changes in the order of their revisions, and writes what the store
//! would have written had it applied them itself. The content grows beside the present one, which
//! [`Store::install`] then replaces, as with a snapshot of another replica.
//!
//! The store keeps the newest version of each key in the space `Current`, and each change in `Log`,
//! with a *pointer* to the version before it. The *position* of a change is its revision (`main`),
//! and its number within that (`sub`). Deletions and some puts also get a *milestone*, which
//! shortens the search for old versions.
//!
//! The other database may have compacted its history. Of the revisions before the compacted one, it
//! then has only the versions that still existed at the compacted one. So the first change that
//! comes for a key may be, say, its fifth version. Such versions are written only to `Current`, as
//! if the sweep had removed their changes from `Log`.
//!
//! A change *at* the compacted revision can be watched, but the version before it is gone. It gets
//! a pointer to a position that no change has, which no reader follows and no sweep finds.
//!
//! [`Importer::in_place`] writes into an empty engine itself. Each batch records the progress, so
//! the import continues after a crash.
//!
//! # What is checked
//! Revisions ascend, and after the compacted revision each version follows the one before. So
//! with any input, reads of each revision find their versions.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    KeyChange, KeyValue, LeaseId, Revision, StoreError,
    check::check_key,
    encoding::Decoder,
    overlay::Overlay,
    range_tombstones::RangeTombstones,
    record::{
        CurrentVersion, Lease, LoggedChange, Position, Version, VersionPointer, attachment_key, damaged,
        lease_key, meta_key, milestone_key, split, split_lease_key,
    },
    snapshot::Installer,
    state::{FIRST_CHANGE, REVISION_MAX, STATE_KEY, State},
    store::Store,
    versions::supersede,
};
use crate::kv::{Batch, Direction, Entry, Kv, KvError, Reader, Space, Span, Staging};

/// The approximate number of bytes of keys and values that are written to the engine at once.
const BATCH_BYTES: usize = 4 << 20;
/// The memory of a change beside its key and value.
const CHANGE_BYTES: usize = 256;
/// The `Meta` key under which an incomplete import records the position of its last change.
const PROGRESS_KEY: Bytes = Bytes::from_static(&[2]);
/// Stands for the version before a change at the compacted revision.
pub(super) const COMPACTED_VERSION: VersionPointer =
    VersionPointer { position: Position { main: 0, sub: 0 }, in_past: true };

/// Takes another database's history.
pub struct Importer<T> {
    overlay: Overlay<T>,
    /// The state after the last change.
    state: State,
    /// The position of the last change that was added. The next one must be later.
    last: Option<Position>,
    /// The leases that were added. A key is attached only to one of these.
    leases: BTreeSet<LeaseId>,
    /// The size of the changes that the engine does not have yet.
    pending_bytes: usize,
}

impl<K: Kv> Store<K> {
    /// Begins to take another database's history beside the present content. `compacted` is its
    /// compacted revision, 0 for none.
    ///
    /// # Errors
    /// When the engine fails, or there is no such revision.
    pub fn begin_import(&mut self, compacted: Revision) -> Result<Importer<K::Staging>, StoreError> {
        Importer::new(self.overlay.engine.stage()?, compacted)
    }

    /// Raises the revision by `amount` without a change of keys, and compacts all history. After a
    /// restore of older data this makes clients read anew. The revisions that they have seen are
    /// then compacted, and are not given to other changes.
    ///
    /// # Errors
    /// When there is no such revision.
    pub fn bump_revision(&mut self, amount: u64) -> Result<(), StoreError> {
        let revision = self.state.revision.saturating_add_unsigned(amount);
        check_revision(revision, 0)?;
        self.state.revision = revision;
        self.raise_compacted(revision);
        Ok(())
    }
}

/// An engine into which an [`Importer`] writes directly.
pub struct InPlace<K>(K);

impl<K: Kv> Reader for InPlace<K> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.0.get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.0.scan(space, span, direction)
    }
}

impl<K: Kv> Staging for InPlace<K> {
    fn write(&mut self, batch: Batch) -> Result<(), KvError> {
        self.0.write(batch)
    }
}

impl<K: Kv> Importer<InPlace<K>> {
    /// Begins on an empty engine, or continues an import of the same history that was interrupted
    /// there: see [`Importer::last_change`]. `compacted` is as for [`Store::begin_import`].
    ///
    /// # Errors
    /// When the engine fails or has a complete store, or there is no such revision.
    pub fn in_place(mut engine: K, compacted: Revision) -> Result<Self, StoreError> {
        engine.set_layout(split);
        let mut importer = Importer::new(InPlace(engine), compacted)?;
        let Some(progress) = importer.overlay.get(Space::Meta, &PROGRESS_KEY)? else {
            return match importer.overlay.get(Space::Meta, &STATE_KEY)? {
                None => Ok(importer),
                Some(_) => Err(refused("the engine has a store already".to_owned())),
            };
        };

        let last =
            Position::take(&mut Decoder::new(progress), "imported position").map_err(damaged(Space::Meta))?;
        importer.last = Some(last);
        importer.state.revision = importer.state.revision.max(last.main);
        for entry in importer.overlay.scan(Space::Lease, Span::ALL, Direction::Forward) {
            let (key, _) = entry?;
            let (id, _) = split_lease_key(key).map_err(damaged(Space::Lease))?;
            importer.leases.insert(id);
        }
        Ok(importer)
    }

    /// Makes all that was added durable.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn persist(&mut self) -> Result<(), StoreError> {
        self.flush_with_progress()?;
        Ok(self.overlay.engine.0.persist()?)
    }

    /// As [`Importer::finish`], but returns the store. The import can be continued until the
    /// store's first flush is durable.
    ///
    /// # Errors
    /// When the engine fails, or there is no such revision.
    pub fn into_store(mut self, revision: Revision, applied_index: u64) -> Result<Store<K>, StoreError> {
        self.put_state(revision, applied_index)?;
        self.flush_with_progress()?;
        let mut store = Store::open(self.overlay.engine.0)?;
        // The progress was just written to the engine. Its removal waits in the store's write
        // buffer until that first flush.
        store.overlay.remove(Space::Meta, PROGRESS_KEY);
        Ok(store)
    }
}

impl<T: Staging> Importer<T> {
    fn new(engine: T, compacted: Revision) -> Result<Self, StoreError> {
        check_revision(compacted, 0)?;
        Ok(Importer {
            overlay: Overlay::new(engine),
            state: State {
                revision: compacted.max(1),
                compacted,
                // A sweep ends just after the compacted revision. It counts as finished, because
                // the import leaves out the compacted history.
                swept: Position { main: compacted + 1, sub: 0 },
                ..State::default()
            },
            last: None,
            leases: BTreeSet::new(),
            pending_bytes: 0,
        })
    }

    /// The revision of the last change that was added, and its sub revision. If there is one, all
    /// leases were added too.
    pub fn last_change(&self) -> Option<(Revision, u32)> {
        self.last.map(|last| (last.main, last.sub))
    }

    /// Adds a lease. All leases come before the keys that are attached to them.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn grant(&mut self, id: LeaseId, ttl_seconds: i64) -> Result<(), StoreError> {
        if id == 0 || !self.leases.insert(id) {
            return Err(refused(format!("lease {id:x} is there twice, or has no number")));
        }
        let lease = Lease { ttl_seconds, remaining_seconds: None };
        self.overlay.put(Space::Lease, lease_key(id), lease.encode());
        self.add_to_batch_size(0)
    }

    /// Sets the owner's entry `name`.
    pub fn set_meta(&mut self, name: &[u8], value: Bytes) {
        self.overlay.put(Space::Meta, meta_key(name), value);
    }

    /// Adds the next change.
    ///
    /// # Errors
    /// When it does not fit those before, or the engine fails.
    pub fn add(&mut self, change: &KeyChange) -> Result<(), StoreError> {
        let kv = &change.kv;
        let has_lease = self.leases.contains(&kv.lease);
        let position = Position { main: kv.mod_revision, sub: change.sub_revision };
        ChangeWriter { overlay: &mut self.overlay, state: self.state, has_lease }.add(change, self.last)?;
        self.last = Some(position);
        self.state.revision = self.state.revision.max(position.main);
        self.add_to_batch_size(kv.key.len() + kv.value.len())
    }

    /// Ends the import at the last change or at `revision`, whichever is later. `applied_index` is
    /// that of the store.
    ///
    /// # Errors
    /// When the engine fails, or there is no such revision.
    pub fn finish(mut self, revision: Revision, applied_index: u64) -> Result<Installer<T>, StoreError> {
        self.put_state(revision, applied_index)?;
        self.overlay.remove(Space::Meta, PROGRESS_KEY);
        self.flush()?;
        Ok(Installer::complete(self.overlay.engine, self.state))
    }

    fn put_state(&mut self, revision: Revision, applied_index: u64) -> Result<(), StoreError> {
        check_revision(revision, 0)?;
        self.state.revision = self.state.revision.max(revision);
        self.state.applied_index = applied_index;

        // Such a state could not be read again.
        let State { revision, compacted, .. } = self.state;
        assert!(compacted <= revision, "expected a revision from {compacted} on, found {revision}");
        let state = self.state.encode_with(&RangeTombstones::default());
        self.overlay.put(Space::Meta, STATE_KEY, state);
        Ok(())
    }

    /// Counts an entry with so many bytes of key and value, and flushes if the batch is full.
    fn add_to_batch_size(&mut self, bytes: usize) -> Result<(), StoreError> {
        self.pending_bytes += bytes + CHANGE_BYTES;
        if self.pending_bytes < BATCH_BYTES { Ok(()) } else { self.flush_with_progress() }
    }

    fn flush_with_progress(&mut self) -> Result<(), StoreError> {
        if let Some(last) = self.last {
            let mut progress = Vec::new();
            last.put(&mut progress);
            self.overlay.put(Space::Meta, PROGRESS_KEY, progress.into());
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.pending_bytes = 0;
        let batch = self.overlay.take_batch();
        Ok(self.overlay.engine.write(batch)?)
    }
}

/// Writes one change of another database. It updates neither the counts of keys nor the size that a
/// quota counts.
pub(super) struct ChangeWriter<'a, T> {
    pub overlay: &'a mut Overlay<T>,
    /// The state of the store that takes the change.
    pub state: State,
    /// Whether the key is attached to the lease that it names.
    pub has_lease: bool,
}

impl<T: Reader> ChangeWriter<'_, T> {
    /// Adds a change, and returns the version that it replaces. The change must be after the
    /// position `last`, if that is given.
    pub fn add(&mut self, change: &KeyChange, last: Option<Position>) -> Result<Option<Version>, StoreError> {
        let KeyChange { kv, sub_revision, deleted } = change;
        let position = Position { main: kv.mod_revision, sub: *sub_revision };
        let refused = |found: &str| {
            let Position { main, sub } = position;
            let key = kv.key.escape_ascii();
            refused(format!("the change of \"{key}\" at revision {main}, sub revision {sub}, {found}"))
        };
        check_revision(position.main, FIRST_CHANGE)?;
        check_key(&kv.key).map_err(|error| refused(&format!("cannot be taken over: {error}")))?;
        if last.is_some_and(|last| last >= position) {
            return Err(refused("is not after the one before it"));
        }

        let previous = self.overlay.newest_entry(&kv.key)?.map(CurrentVersion::decode).transpose()?;
        // Versions count from 1, so 0 stands for a key that does not exist.
        let present_version = previous.as_ref().map_or(0, |previous| previous.decoded.version);
        let is_next = if *deleted { present_version > 0 } else { kv.version == present_version + 1 };
        // Compaction may have removed the version before.
        let may_skip = position.main <= self.state.compacted && (*deleted || kv.version >= 1);
        if !is_next && !may_skip {
            return Err(refused("does not follow the key's version before it"));
        }

        if let Some(CurrentVersion { decoded: previous, .. }) = &previous
            && previous.lease != 0
        {
            self.overlay.remove(Space::LeaseKey, attachment_key(previous.lease, &kv.key));
        }

        let replaced = previous.as_ref().map(|previous| previous.decoded.clone());
        // The key may be a slice of a large buffer. A copy lets that be freed.
        let kv = &KeyValue { key: Bytes::copy_from_slice(&kv.key), ..kv.clone() };
        if position.main < self.state.compacted {
            self.write_compacted(kv, position, *deleted);
        } else {
            self.write_watchable(kv, position, *deleted, previous);
        }
        Ok(replaced)
    }

    /// Takes over a change before the compacted revision, of which only the result counts.
    fn write_compacted(&mut self, kv: &KeyValue, position: Position, deleted: bool) {
        if deleted {
            self.overlay.remove(Space::Current, kv.key.clone());
            return;
        }
        self.attach(kv);
        self.overlay.put(Space::Current, kv.key.clone(), version_of(kv, position).encode_current());
    }

    /// Takes over a change that can be watched. `previous` is the key's present version.
    fn write_watchable(
        &mut self,
        kv: &KeyValue,
        position: Position,
        deleted: bool,
        previous: Option<CurrentVersion>,
    ) {
        let compacted = self.state.compacted;
        let is_first_version = !deleted && kv.version == 1;
        let pointer = match previous {
            _ if is_first_version => None,
            // A change at the compacted revision keeps its previous version only if that is of the
            // same revision.
            Some(CurrentVersion { decoded, entry })
                if position.main > compacted || decoded.position.main == compacted =>
            {
                Some(supersede(self.overlay, &self.state, &decoded, entry))
            }
            _ => Some(COMPACTED_VERSION),
        };

        let version = version_of(kv, position);
        if let Some(pointer) = pointer
            && (deleted || version.leaves_milestone())
        {
            self.overlay.put(Space::Milestone, milestone_key(&kv.key, position), pointer.encode_milestone());
        }

        // Each arm updates `Current`, and gives the entry for `Log`. A deletion always has a
        // pointer, so the second arm is for puts.
        let change = match pointer {
            Some(pointer) if deleted => {
                self.overlay.remove(Space::Current, kv.key.clone());
                LoggedChange::encode_delete(pointer, &kv.key)
            }
            pointer => {
                self.attach(kv);
                let put = LoggedChange::encode_put(&mut self.overlay.arena, pointer, &kv.key, &version);
                let (current_key, current) = put.current;
                self.overlay.put(Space::Current, current_key, current);
                let (_, logged) = put.logged;
                logged
            }
        };
        self.overlay.put(Space::Log, position.key(), change);
    }

    fn attach(&mut self, kv: &KeyValue) {
        if self.has_lease {
            self.overlay.put(Space::LeaseKey, attachment_key(kv.lease, &kv.key), Bytes::new());
        }
    }
}

fn version_of(kv: &KeyValue, position: Position) -> Version {
    Version {
        position,
        create_revision: kv.create_revision,
        version: kv.version,
        lease: kv.lease,
        value: kv.value.clone(),
    }
}

fn check_revision(found: Revision, least: Revision) -> Result<(), StoreError> {
    if (least..REVISION_MAX).contains(&found) {
        Ok(())
    } else {
        Err(refused(format!("revision {found} is impossible")))
    }
}

fn refused(found: String) -> StoreError {
    StoreError::Snapshot(found)
}
