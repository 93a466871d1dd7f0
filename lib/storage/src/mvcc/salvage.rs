//! Makes a sound store of what can be read of a damaged one.
//!
//! A key whose newest version is lost is left out with all its history. Where an older version or a
//! change is lost, the new store is compacted up to the revision from which its history is whole.
//! So a client is told that the past is compacted, and never gets a past with a hole.
//!
//! [`View::salvage`] does that, by writing each readable change into an empty store. If whole
//! tables are broken, [`Store::open_remains`] and [`Store::reconcile`] first make what is left
//! usable.
//!
//! The space `Current` has the newest version of each key. `Log` has the changes, each with a
//! pointer to the previous version. A change's *position* is its revision, `main`, and its place
//! within that. A *gap* is a span in which entries may be missing. A lost key is *given up* when an
//! operation replaces or deletes it without having read it. No event shows the end of such a key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{
    Revision, Store, StoreError, View,
    copy::CopiedChange,
    gaps::{GAPS_KEY, Gap, revision_of, revisions},
    import::COMPACTED_VERSION,
    key_counts::{CountChange, restore_first_fence},
    record::{CurrentVersion, Lease, LoggedChange, Position, Version, damaged, lease_key, meta_key},
    state::{STATE_KEY, State, load_state},
    versions::{is_missing, newest_version, superseded_version, written_version},
};
use crate::kv::{Batch, Direction, Kv, Reader, Space, Span, describe_value};

/// The new store flushes after this many bytes.
const BATCH_BYTES: usize = 4 << 20;
/// The memory of a change beside its key and value.
const CHANGE_BYTES: usize = 256;
/// The time to live of a lease of which only keys are left. Its holder has time to renew it.
const LOST_TTL_SECONDS: i64 = 600;
const LOST_STATE: &str = "some of the store's own state. Leases, users and roles may be older or missing, keys of an \
                          ended lease or a large deletion may be back, and earlier damage may not be listed";

/// What a salvage has to leave out.
struct Losses {
    /// The revision from which the history is whole.
    whole_from: Revision,
    /// The keys whose newest change is lost.
    keys: BTreeSet<Bytes>,
}

/// What a pass over the changes could not read.
struct UnreadableChanges {
    /// The revision from which no change lacks its previous version.
    whole_from: Revision,
    /// The keys whose last put cannot be read, each with the revision of that put.
    last_puts: BTreeMap<Bytes, Revision>,
}

impl<K: Kv> Store<K> {
    /// Opens an engine that has lost entries, also of the store's own state.
    ///
    /// # Errors
    /// When the engine fails.
    #[doc(hidden)]
    pub fn open_remains(mut engine: K) -> Result<Self, StoreError> {
        restore_first_fence(&mut engine)?;
        let (state, tombstones) = load_state(&engine)?;
        // The store would refuse to open if the list of gaps were lost while the state announces
        // one.
        if state.has_gaps && engine.get(Space::Meta, &GAPS_KEY)?.is_none() {
            let mut batch = Batch::default();
            let without_gaps = State { has_gaps: false, ..state };
            batch.push(Space::Meta, STATE_KEY, Some(without_gaps.encode_with(&tombstones)));
            engine.write(batch)?;
        }
        Self::open(engine)
    }

    /// Makes the revision and the leases fit the keys, after entries of these `lost` spaces have
    /// become older or absent. Returns whether the revision was high enough already, and a
    /// description of each loss. All other damage must have been reviewed.
    ///
    /// # Errors
    /// When the engine fails.
    #[doc(hidden)]
    pub fn reconcile(&mut self, lost: &[(Space, Span)]) -> Result<(bool, Vec<String>), StoreError> {
        let reader = self.overlay.engine.snapshot();
        let mut leases = BTreeSet::new();
        let last = reader.scan_heads(Space::Log, Span::ALL, Direction::Backward).next().transpose()?;
        let mut newest = last.map_or(0, |(key, _)| revision_of(&key));
        for entry in reader.scan_heads(Space::Current, Span::ALL, Direction::Forward) {
            let (_, head) = entry?;
            let head = Version::decode_current(head.bytes).map_err(damaged(Space::Current))?;
            newest = newest.max(head.position.main);
            if head.lease != 0 {
                leases.insert(head.lease);
            }
        }

        let was_revision_high_enough = newest <= self.state.revision;
        self.state.revision = self.state.revision.max(newest);

        let mut descriptions = Vec::new();
        for (_, span) in lost.iter().filter(|(space, _)| *space == Space::Current) {
            let keys = Gap { space: Space::Current, span: span.clone(), until: 0 }.describe();
            descriptions
                .push(format!("some of {keys}; others there may be older, or back after their deletion"));
        }
        if lost.iter().any(|(space, _)| [Space::Lease, Space::LeaseKey, Space::Meta].contains(space)) {
            descriptions.push(LOST_STATE.to_owned());
        }

        // A lease that keys name and that is gone is granted again.
        leases.retain(|id| matches!(reader.get(Space::Lease, &lease_key(*id)), Ok(None)));
        for id in &leases {
            let lease = Lease { ttl_seconds: LOST_TTL_SECONDS, remaining_seconds: None };
            self.overlay.put(Space::Lease, lease_key(*id), lease.encode());
        }
        if !leases.is_empty() {
            descriptions.push(format!(
                "the time to live of {} leases, which is now {LOST_TTL_SECONDS} s",
                leases.len()
            ));
        }

        // The history may not fit the keys any more. With a gap over all of it, the salvage keeps
        // none.
        if lost.iter().any(|(space, _)| ![Space::Lease, Space::LeaseKey, Space::Count].contains(space)) {
            self.overlay.gaps.add(Space::Log, revisions(0, self.state.revision + 1), 0);
        }
        self.flush()?;
        Ok((was_revision_high_enough, descriptions))
    }
}

impl<S: Reader> View<S> {
    /// Fills an empty engine with all of this view that can be read. Returns its store, and a
    /// description of each part that is left out.
    ///
    /// # Errors
    /// When an engine fails, or this view has damaged blocks that are not recorded as gaps. Also
    /// [`StoreError::Snapshot`] while the keys of a large deletion are being removed.
    pub fn salvage<K: Kv>(&self, engine: K) -> Result<(Store<K>, Vec<String>), StoreError> {
        if !self.tombstones.is_empty() {
            return Err(StoreError::Snapshot("a large deletion is under way; try again".to_owned()));
        }

        let Losses { whole_from: compacted, keys: mut lost } = self.find_losses()?;
        let mut target = Target { store: Store::open(engine)?, bytes: 0 };
        let state = &mut target.store.state;
        state.applied_index = self.state.applied_index;
        state.compacted = compacted;
        // If even the newest revision is not whole, `compacted` is the one after it. The store's
        // revision must not be below that.
        state.revision = self.state.revision.max(compacted);
        // The new store has nothing to sweep, so its sweep stands just after `compacted`.
        state.swept = Position { main: compacted + 1, sub: 0 };

        self.salvage_history(&mut target, compacted, &lost)?;
        self.salvage_unchanged_keys(&mut target, compacted, &mut lost)?;

        let reader = &self.snapshot.inner;
        let mut store = target.store;
        for (space, span) in [(Space::Lease, Span::ALL), (Space::Meta, Span::prefix(meta_key(&[])))] {
            for entry in reader.scan(space, span, Direction::Forward) {
                let (key, value) = entry?;
                store.overlay.put(space, key, value);
            }
        }
        store.restart_count()?;

        let mut descriptions = Vec::from_iter(lost.iter().map(|key| describe_value(Space::Current, key)));
        descriptions
            .extend(self.snapshot.gaps.of(Space::Current).map(|gap| format!("some of {}", gap.describe())));
        if compacted > self.state.compacted {
            descriptions.push(format!("the history before revision {compacted}"));
        }
        Ok((store, descriptions))
    }

    /// Writes the changes from the new `compacted` revision on, in their order, except for those of
    /// the `lost` keys.
    fn salvage_history<K: Kv>(
        &self,
        target: &mut Target<K>,
        compacted: Revision,
        lost: &BTreeSet<Bytes>,
    ) -> Result<(), StoreError> {
        let reader = &self.snapshot.inner;
        for change in self.changes_from(compacted) {
            let change = change?;
            if lost.contains(&change.key) {
                continue;
            }
            // A read at `compacted` sees an older version if only a later revision supersedes it.
            // Such a version is needed too, and is written just before the change that does so.
            let is_still_readable = |at: Position| at.main < compacted && change.position.main > compacted;
            if let Some(pointer) = change.previous
                && pointer != COMPACTED_VERSION
                && is_still_readable(pointer.position)
            {
                target.add(&change.key, pointer.position, Some(superseded_version(reader, pointer)?))?;
            }
            let version = if change.deleted { None } else { Some(any_copy(reader, &change)?) };
            target.add(&change.key, change.position, version)?;
        }
        Ok(())
    }

    /// Writes the keys that have not changed since before the new `compacted` revision. Those that
    /// cannot be read are added to `lost`.
    fn salvage_unchanged_keys<K: Kv>(
        &self,
        target: &mut Target<K>,
        compacted: Revision,
        lost: &mut BTreeSet<Bytes>,
    ) -> Result<(), StoreError> {
        let reader = &self.snapshot.inner;
        for entry in reader.scan_heads(Space::Current, Span::ALL, Direction::Forward) {
            let (key, head) = entry?;
            let position = Version::decode_position(&head.bytes).map_err(damaged(Space::Current))?;
            if position.main >= compacted {
                continue;
            }
            match if_sound(reader.get(Space::Current, &key).map_err(StoreError::from))?.flatten() {
                Some(entry) => {
                    let version = Version::decode_current(entry).map_err(damaged(Space::Current))?;
                    target.add(&key, position, Some(version))?;
                }
                None => {
                    lost.insert(key);
                }
            }
        }
        Ok(())
    }

    /// Finds the lost keys and the lost history. The history is whole at best from the end of the
    /// last gap in `Log`, and each further loss may raise that revision.
    fn find_losses(&self) -> Result<Losses, StoreError> {
        let ends = self.snapshot.gaps.of(Space::Log).filter_map(|gap| gap.span.end.as_ref());
        let after_gaps = ends.map(|end| revision_of(end)).fold(self.state.compacted, Revision::max);
        let UnreadableChanges { mut whole_from, last_puts } = self.find_unreadable_changes(after_gaps)?;

        let mut keys = BTreeSet::new();
        for (key, main) in last_puts {
            // The history shows no change after this unreadable put. If the key is absent all the
            // same, a later revision has given it up. Then no key is lost, and it is enough that
            // the history begins after the put.
            let is_deleted = main < self.state.revision
                && matches!(self.snapshot.get_head(Space::Current, &key), Ok(None));
            if is_deleted {
                whole_from = whole_from.max(main + 1);
            } else {
                keys.insert(key);
            }
        }

        // A gap in `Milestone` can record that lost keys were given up (`concessions.rs`). They
        // were deleted by its revision `until`, which their history does not show.
        let given_up = self.snapshot.gaps.of(Space::Milestone).map(|gap| gap.until.min(self.state.revision));
        Ok(Losses { whole_from: given_up.fold(whole_from, Revision::max), keys })
    }

    /// Tries to read what each change from the revision `first` on has written and superseded.
    fn find_unreadable_changes(&self, first: Revision) -> Result<UnreadableChanges, StoreError> {
        let reader = &self.snapshot.inner;
        let mut whole_from = first;
        let mut last_puts = BTreeMap::new();
        for change in self.changes_from(first) {
            let change = change?;
            let main = change.position.main;
            let was_lost = last_puts.remove(&change.key).is_some();
            if let Some(pointer) = change.previous.filter(|pointer| *pointer != COMPACTED_VERSION) {
                if if_sound(superseded_version(reader, pointer))?.is_none() {
                    // The superseded version is lost. A history that begins at `main` does not need
                    // it, because no read can see it there. But if revision `main` has written it
                    // too, its put would be a part of that history, which must then begin later.
                    let is_same_revision = pointer.position.main == main;
                    whole_from = whole_from.max(if is_same_revision { main + 1 } else { main });
                }
            } else if was_lost {
                // This change has no previous version, although the key had an unreadable one. So
                // the key was given up, and is created again here. The history begins after this
                // revision, or with it if it is the newest.
                whole_from = whole_from.max((main + 1).min(self.state.revision));
            }
            if !change.deleted && if_sound(any_copy(reader, &change))?.is_none() {
                last_puts.insert(Bytes::copy_from_slice(&change.key), main);
            }
        }
        Ok(UnreadableChanges { whole_from, last_puts })
    }

    fn changes_from(&self, revision: Revision) -> impl Iterator<Item = Result<LoggedChange, StoreError>> {
        let span = revisions(revision, self.state.revision + 1);
        let entries = self.snapshot.inner.scan_heads(Space::Log, span, Direction::Forward);
        entries.map(|entry| LoggedChange::decode_head(entry?).map_err(damaged(Space::Log)))
    }
}

/// The version that a put has written. The newest one has a second entry, which may be sound.
fn any_copy(reader: &impl Reader, change: &LoggedChange) -> Result<Version, StoreError> {
    written_version(reader, change).or_else(|error| {
        let newest = newest_version(reader, &change.key).ok().flatten();
        newest.filter(|version| version.position == change.position).ok_or(error)
    })
}

/// `None` for what is damaged or missing.
fn if_sound<T>(read: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match read {
        Err(error) if error.is_damage() || is_missing(&error) => Ok(None),
        read => read.map(Some),
    }
}

/// The new store, and the bytes that it has not flushed.
struct Target<K> {
    store: Store<K>,
    bytes: usize,
}

impl<K: Kv> Target<K> {
    /// Writes the next change of a key: a version, or a deletion for `None`.
    fn add(&mut self, key: &[u8], position: Position, version: Option<Version>) -> Result<(), StoreError> {
        let key = Bytes::copy_from_slice(key);
        let store = &mut self.store;
        self.bytes += CHANGE_BYTES + key.len() + version.as_ref().map_or(0, |version| version.value.len());

        let previous = store.overlay.newest_entry(&key)?.map(CurrentVersion::decode).transpose()?;
        let changes_count = previous.is_some() != version.is_some();
        let counted = changes_count.then(|| CountChange { key: key.clone(), is_created: version.is_some() });
        store.write_change(CopiedChange { key, position, version }, previous);
        store.counts.update(&mut store.overlay, counted.as_slice())?;
        if self.bytes >= BATCH_BYTES {
            self.bytes = 0;
            store.flush()?;
        }
        Ok(())
    }
}
