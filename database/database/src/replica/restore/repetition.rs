//! Repeats the [frames](Frame) of a continuous backup on top of a snapshot.
//!
//! A frame has two parts. Its *changes* are those of the revisions after `frame.after`, up to
//! `frame.until`. Its *state*, the leases and users, comes from one view of a member, at the entry
//! `frame.index` and the revision `frame.revision`, which may be later than the changes. `Founding`
//! has the store and the users of the new cluster, and the keys that this member is to hold.
//!
//! The result depends only on the snapshot, the frames and the last revision, and not on the keys
//! that a member holds. So all members of a new cluster get the same leases and users.

use std::collections::{BTreeMap, BTreeSet};

use synod_storage::kv::Kv;
use synod_storage::mvcc::{CopyPage, LeaseId, Revision, StoreError, Sweep, View};

use super::{CLEAR_ENTRIES_MAX, Founding};
use crate::auth::AuthState;
use crate::backup::Frame;
use crate::move_state::{GUESSED_TTL, UNKNOWN_TTL};
use crate::times;

/// A snapshot that takes later frames.
#[doc(hidden)]
pub struct Repetition<'f, K: Kv> {
    founding: &'f mut Founding<K>,
    /// The last entry of the view whose leases and users the store has. That is the snapshot at
    /// first, and then the view from which a frame was made.
    index: u64,
    /// Leases that keys name but that their frame lacks, so that their time to live is a guess.
    /// Each has a revision by which it has ended, and is removed once the store gets there.
    guessed_leases: BTreeMap<LeaseId, Revision>,
    /// Whether the history is kept. Otherwise it is compacted before the changes of each frame are
    /// added.
    keeps_history: bool,
}

impl<'f, K: Kv> Repetition<'f, K> {
    /// Begins at a snapshot.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn begin(founding: &'f mut Founding<K>) -> Result<Self, StoreError> {
        // Frames have no renewals, so each lease gets its full time.
        for (id, _) in founding.store.view().lease_checkpoints()? {
            founding.store.checkpoint_lease(id, None)?;
        }
        founding.store.flush()?;
        Ok(Repetition {
            index: founding.index.0,
            founding,
            guessed_leases: BTreeMap::new(),
            keeps_history: true,
        })
    }

    /// Announces that all history up to about `until` will be compacted. If it is compacted on the
    /// way, a change only has to replace its key. But the snapshot's history must be swept first,
    /// so that is done only if the revisions to add are at least half as many as those of that
    /// history: for a snapshot with the revisions 600 to 1,000, from an `until` of 1,200 on.
    pub fn expect_compaction(&mut self, until: Revision) {
        let revision = self.founding.store.revision();
        let compacted = self.founding.store.compacted();
        self.keeps_history = until - revision < (revision - compacted) / 2;
    }

    /// Announces that the snapshot lacks some keys, which the frames may change or delete. The
    /// history before such a change is compacted.
    pub fn expect_lacking_keys(&mut self) {
        self.founding.store.import_lacking_keys();
    }

    /// The revision, and the index of the view whose leases and users the store has.
    pub fn position(&self) -> (Revision, u64) {
        (self.founding.store.revision(), self.index)
    }

    /// The store as it is now.
    pub fn view(&self) -> View<K::Snapshot> {
        self.founding.store.view()
    }

    /// Adds the changes of a frame up to the revision `until`, as far as the store lacks them.
    ///
    /// # Errors
    /// When they do not follow the keys in the store, or the engine fails.
    pub fn add_changes(&mut self, frame: &Frame, until: Revision) -> Result<(), StoreError> {
        let after = self.founding.store.revision();
        let last = until.min(frame.until);
        if frame.after > after {
            let found = frame.after;
            return Err(StoreError::Snapshot(format!("expected revision {after} before it, found {found}")));
        }

        self.founding.store.advance_to(last.max(after))?;
        if !self.keeps_history {
            self.compact(last)?;
        }
        if last > after {
            for page in &frame.pages {
                let page = CopyPage::of(page)?.between(after, last);
                self.add_page(frame, &page)?;
            }
        }

        let store = &mut self.founding.store;
        for mark in frame.marks.iter().filter(|mark| mark.revision <= until) {
            times::add(store, *mark, None)?;
        }
        store.flush()
    }

    /// Adds the held keys of one page of a frame, after the leases to which they are attached.
    fn add_page(&mut self, frame: &Frame, page: &CopyPage) -> Result<(), StoreError> {
        let Founding { store, held, .. } = &mut *self.founding;
        for id in BTreeSet::from_iter(page.leases()) {
            if store.has_lease(id)? {
                continue;
            }
            let ttl = frame.leases.get(&id);
            store.set_lease(id, Some(ttl.map_or(GUESSED_TTL, ttl_or_guess)))?;
            if ttl.is_none() {
                self.guessed_leases.insert(id, frame.revision);
            }
        }

        for span in held.spans().iter().filter(|span| span.overlaps(&page.span)) {
            store.import_decoded(page.within(span))?;
        }
        store.flush()
    }

    /// Takes the leases and users of a frame, unless the store has newer ones. The caller must go
    /// on to the frame's revision at least, because the keys of its ended leases are deleted only
    /// there.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn add_state(&mut self, frame: &Frame) -> Result<(), StoreError> {
        let Founding { store, auth, .. } = &mut *self.founding;
        let mut ended = Vec::new();
        if frame.index > self.index {
            self.index = frame.index;
            ended.clone_from(&frame.ended_leases);
            if frame.has_all_leases {
                let all = store.present_leases()?.into_iter().map(|(id, ..)| id);
                ended.extend(all.filter(|id| !frame.leases.contains_key(id)));
            }
            for (id, ttl) in &frame.leases {
                self.guessed_leases.remove(id);
                store.set_lease(*id, Some(ttl_or_guess(ttl)))?;
            }
            if let Some((_, users)) = &frame.users {
                *auth = AuthState::load(Some(users.clone()))?;
            }
        }

        let revision = store.revision();
        ended.extend(self.guessed_leases.extract_if(.., |_, at| *at <= revision).map(|(id, _)| id));
        for id in ended {
            store.set_lease(id, None)?;
        }
        store.flush()
    }

    /// Compacts the history as far as the store has it, and frees its space.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn compact(&mut self, revision: Revision) -> Result<(), StoreError> {
        let revision = revision.min(self.founding.store.revision());
        if revision > self.founding.store.compacted() {
            self.founding.store.compact(revision)?;
            while self.founding.store.compact_step(CLEAR_ENTRIES_MAX)? == Sweep::Unfinished {}
            self.founding.store.flush()?;
        }
        Ok(())
    }
}

/// A lease's time to live, or a guess if it is unknown. A cluster that follows another one does not
/// know the time of a new lease at once.
fn ttl_or_guess(ttl: &i64) -> i64 {
    if *ttl == UNKNOWN_TTL { GUESSED_TTL } else { *ttl }
}
