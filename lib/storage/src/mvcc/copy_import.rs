//! Takes the pages of a copy (`copy.rs`) into a store that applies other spans meanwhile.
//!
//! The first pages *go by keys*: they have the versions from before the copy's *base* revision. The
//! further pages have the changes from the base on, in order. A `Place` says how far a copy has
//! come. Places are ordered as the copy visits them, so every `Place::Key` is less than every
//! `Place::Change`. All writes go to the store's `overlay`, in which they wait for the next flush.
//!
//! # How it works
//! Each change is written as if the store had applied it at its revision. If the store's sweep has
//! passed its position (its revision and sub-revision), the change is also swept at once: it only
//! replaces the key's entry in `Current`, the space of newest versions. Otherwise it goes into the
//! log of changes, where the sweep will find it. So the receiver may compact and sweep during a
//! copy, and nothing is left behind.
//!
//! A change whose previous version is compacted points to [`COMPACTED_VERSION`].
//!
//! A key is attached to its lease even if the store has revoked that lease since. The deletion of
//! the key is then among the further changes, and detaches it.
//!
//! # What is checked
//! A page has a checksum, and names its span and its cursor, so a repeated or foreign one is
//! refused. Its changes must be in order, in the span, and not newer than the store. Each version
//! must follow the one before it.

use bytes::Bytes;

use super::{
    CopyCursor, Revision, Store, StoreError,
    accounting::{deletion_bytes, version_bytes},
    check::check_key,
    copy::{CopiedChange, CopyPage, Place},
    import::COMPACTED_VERSION,
    key_counts::CountChange,
    record::{CurrentVersion, LoggedChange, Position, Version, attachment_key, damaged, milestone_key},
    state::{FIRST_CHANGE, REVISION_MAX},
    versions::{expand_key, supersede},
};
use crate::kv::{Direction, Head, Kv, Reader as _, Space, Span};

impl<K: Kv> Store<K> {
    /// Imports the page of `span` that [`View::copy_page`](super::View::copy_page) gave for
    /// `cursor`, and returns the next cursor. It does not flush, so the owner can store that cursor
    /// in the same batch. The span must be neither read nor applied to, until
    /// [`CopyCursor::complete_up_to`] is the store's revision.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] for a page that is refused and has changed nothing, or a fatal
    /// error of the engine.
    pub fn import_page(
        &mut self,
        span: &Span,
        cursor: &CopyCursor,
        page: &Bytes,
    ) -> Result<CopyCursor, StoreError> {
        let page = CopyPage::of(page)?;
        if page.span != *span || page.cursor != *cursor {
            return Err(refused("the page that was asked for", "another one"));
        }
        self.import_decoded(page)
    }

    /// As [`Store::import_page`], for a caller that has made sure that the page is the next one.
    ///
    /// # Errors
    /// As [`Store::import_page`].
    pub fn import_decoded(&mut self, page: CopyPage) -> Result<CopyCursor, StoreError> {
        self.check_page(&page)?;
        self.overlay.forget_history();

        let cursor = &page.cursor;
        // Only the first page of a copy begins at the empty key.
        if cursor.next_key().is_some_and(Bytes::is_empty) {
            self.begin_copy_into(&page.span, cursor.base)?;
        }

        // The pages that go by keys only add to an empty span, so they cannot fail halfway, and
        // need no undo log.
        let adds_keys = cursor.next_key().is_some();
        let may_roll_back = !adds_keys;
        self.overlay.begin(may_roll_back);
        let mut created_or_deleted = Vec::new();
        for change in page.changes {
            // The key is a slice of the page. A copy lets that be freed.
            let change = CopiedChange { key: Bytes::copy_from_slice(&change.key), ..change };
            let previous = if adds_keys { Ok(None) } else { self.previous_of(&change, cursor.base) };
            let previous = previous.inspect_err(|_| self.overlay.rollback())?;
            let existed = previous.is_some();
            let exists = change.version.is_some();
            if exists != existed {
                created_or_deleted.push(CountChange { key: change.key.clone(), is_created: exists });
            }
            self.write_change(change, previous);
        }

        // This drops the undo log.
        self.overlay.begin_without_undo_log();
        self.counts.update(&mut self.overlay, &created_or_deleted)?;
        // The page may have added changes to a position that is swept in part, so the sweep goes
        // back to the beginning of that position.
        self.sweep_from = None;
        Ok(page.next)
    }

    /// Checks that the span of a new copy is empty, and records that it has no history below
    /// `base`.
    fn begin_copy_into(&mut self, span: &Span, base: Revision) -> Result<(), StoreError> {
        let is_used = self.overlay.tombstones.first_overlapping(span, 0).is_some()
            || self.overlay.first(Space::Current, span.clone(), Direction::Forward)?.is_some();
        if is_used {
            return Err(refused("an empty span at the start of a copy", "keys in it"));
        }
        self.record_base(span, base)
    }

    /// Raises the revision, so that the pages up to it can be imported.
    ///
    /// # Errors
    /// When the revision is below the present one, or impossibly high.
    #[doc(hidden)]
    pub fn advance_to(&mut self, revision: Revision) -> Result<(), StoreError> {
        if !(self.state.revision..REVISION_MAX).contains(&revision) {
            return Err(refused(&format!("a revision after {}", self.state.revision), &revision.to_string()));
        }
        self.state.revision = revision;
        Ok(())
    }

    /// Switches a known bug on for tests: pages may end after the store's revision.
    #[doc(hidden)]
    pub fn import_later_pages(&mut self) {
        self.imports_later_pages = true;
    }

    /// Lets pages change keys that this store lacks because it was salvaged from a damaged one. The
    /// past of these keys is not known, so the store is compacted up to each such change.
    #[doc(hidden)]
    pub fn import_lacking_keys(&mut self) {
        self.imports_lacking_keys = true;
    }

    /// Checks everything that does not depend on the store's keys.
    fn check_page(&self, page: &CopyPage) -> Result<(), StoreError> {
        let CopyPage { cursor, next, .. } = page;
        let base = cursor.base;
        let compacted = self.state.compacted;
        if base > compacted {
            return Err(refused(&format!("a copy from revision {compacted} or before"), &base.to_string()));
        }

        // The furthest place at which the page may end.
        let last = match cursor.place() {
            Place::Key(_) => Place::before(base),
            Place::Change(..) if self.imports_later_pages => Place::before(REVISION_MAX),
            Place::Change(..) => Place::before(self.state.revision + 1),
        };
        let page_start = cursor.place();
        let page_end = next.place();
        if next.base != base || page_end < page_start || *page_end > last {
            return Err(refused("a page that ends within the store's revisions", "another end"));
        }
        check_changes(page)
    }

    /// The version that a change supersedes; `None` if the key does not exist. Fails unless the
    /// change follows that version.
    fn previous_of(
        &mut self,
        change: &CopiedChange,
        base: Revision,
    ) -> Result<Option<CurrentVersion>, StoreError> {
        let CopiedChange { key, position, version } = change;
        let previous = self.read_superseded(key, *position)?;

        // A key's versions are numbered from 1. A deletion has no number.
        let number = version.as_ref().map(|version| version.version);
        let follows = match &previous {
            Some(CurrentVersion { decoded: previous, .. }) => {
                previous.position < *position && number.is_none_or(|number| number == previous.version + 1)
            }
            // The version before a change at the base is compacted.
            None => number == Some(1) || position.main == base,
        };
        if !follows {
            let is_lacking = previous.is_none() && self.imports_lacking_keys;
            if !is_lacking {
                return Err(refused("the next version of a key", &describe(key, *position)));
            }
            self.raise_compacted(self.state.compacted.max(position.main));
        }
        Ok(previous)
    }

    /// Reads the newest version of `key` for a change at `position`; `None` if the key does not
    /// exist.
    ///
    /// The value may be left out if the version is not going to be kept. Its bytes are then
    /// subtracted from the quota's sum here, because [`Store::write_change`] cannot see them.
    fn read_superseded(
        &mut self,
        key: &Bytes,
        position: Position,
    ) -> Result<Option<CurrentVersion>, StoreError> {
        // The version is not kept if the change is swept at once, so its value need not be read.
        // But a range tombstone may have deleted the key, and `expand_key` needs the whole entry.
        let needs_value = !self.state.is_swept(position) || !self.overlay.tombstones.is_empty();
        let head = if needs_value {
            self.overlay.newest_entry(key)?.map(Head::from)
        } else {
            self.overlay.get_head(Space::Current, key)?
        };
        let Some(Head { bytes: value, omitted_bytes }) = head else { return Ok(None) };

        let deletion = self.overlay.tombstones.deletion(key, &value).map_err(damaged(Space::Current))?;
        if let Some(deletion) = deletion {
            // A large deletion has removed the key, and is now written out for it.
            expand_key(&mut self.overlay, &self.state, key, value, deletion)?;
            return Ok(None);
        }
        let current = CurrentVersion::decode(value)?;
        self.overlay.account(key, -(omitted_bytes as i64));
        Ok(Some(current))
    }

    /// Writes a change on top of the key's `previous` version. It also updates the key's attachment
    /// to a lease, and the quota's sum (`account`).
    pub(super) fn write_change(&mut self, change: CopiedChange, previous: Option<CurrentVersion>) {
        let CopiedChange { key, position, version } = change;
        let overlay = &mut self.overlay;
        let state = &self.state;

        // The lease 0 means that there is none.
        let old_lease = previous.as_ref().map_or(0, |previous| previous.decoded.lease);
        let new_lease = version.as_ref().map_or(0, |version| version.lease);
        if old_lease != new_lease && old_lease != 0 {
            overlay.remove(Space::LeaseKey, attachment_key(old_lease, &key));
        }
        if old_lease != new_lease && new_lease != 0 {
            overlay.put(Space::LeaseKey, attachment_key(new_lease, &key), Bytes::new());
        }

        let previous_bytes = previous.as_ref().map_or(0, |previous| version_bytes(&key, &previous.decoded));
        overlay.account(&key, version.as_ref().map_or(0, |version| version_bytes(&key, version)));
        // The change is below the compacted revision, and the sweep has passed it. So only its
        // result is kept.
        if state.is_swept(position) {
            overlay.account(&key, -previous_bytes);
            overlay.change(Space::Current, key, version.map(|version| version.encode_current()));
            return;
        }

        // Two cases are left. If the sweep has not reached the change, the previous version is
        // kept. If it has passed the change, that is at the compacted revision. The sweep leaves
        // such changes, but not the versions of earlier revisions that they supersede. So the
        // previous version is then kept only if it is of the same revision.
        let pointer = match previous {
            Some(CurrentVersion { decoded, entry })
                if position >= state.swept || decoded.position.main == position.main =>
            {
                supersede(overlay, state, &decoded, entry)
            }
            _ => COMPACTED_VERSION,
        };
        if pointer == COMPACTED_VERSION {
            overlay.account(&key, -previous_bytes);
        }
        // Each deletion and some versions leave a milestone, at which reads of the past can start
        // (`versions.rs`).
        if version.as_ref().is_none_or(Version::leaves_milestone) {
            overlay.put(Space::Milestone, milestone_key(&key, position), pointer.encode_milestone());
        }

        let Some(version) = version else {
            overlay.account(&key, deletion_bytes(&key));
            let log_key = LoggedChange::expanded_log_key(position, &key);
            overlay.put(Space::Log, log_key, LoggedChange::encode_delete(pointer, &[]));
            overlay.remove(Space::Current, key);
            return;
        };
        // A key's first version has no previous one.
        let pointer = (version.version > 1).then_some(pointer);
        let put = LoggedChange::encode_put(&mut overlay.arena, pointer, &key, &version);
        overlay.put_encoded(put);
    }
}

/// Checks that the changes of a page are valid, ascend, and lie between its start and its end.
fn check_changes(page: &CopyPage) -> Result<(), StoreError> {
    let CopyPage { span, cursor, changes, next } = page;
    let mut previous_place: Option<Place> = None;
    for CopiedChange { key, position, version } in changes {
        let (place, revisions) = match cursor.place() {
            Place::Key(_) if version.is_some() => (Place::Key(key.clone()), FIRST_CHANGE..cursor.base),
            Place::Key(_) => return Err(refused("a version", "a deletion")),
            Place::Change(..) => (Place::at(*position, key), FIRST_CHANGE..REVISION_MAX),
        };
        let is_valid = span.contains(key)
            && check_key(key).is_ok()
            && revisions.contains(&position.main)
            && version.as_ref().is_none_or(|version| (1..REVISION_MAX).contains(&version.version));
        let is_in_page = *cursor.place() <= place && place < *next.place();
        let ascends = previous_place.is_none_or(|previous| previous < place);
        if !(is_valid && is_in_page && ascends) {
            return Err(refused("the changes of the span in order", &describe(key, *position)));
        }
        previous_place = Some(place);
    }
    Ok(())
}

fn describe(key: &[u8], Position { main, sub }: Position) -> String {
    format!("a change of \"{}\" at revision {main}, sub revision {sub}", key.escape_ascii())
}

fn refused(expected: &str, found: &str) -> StoreError {
    StoreError::Snapshot(format!("expected {expected}, found {found}"))
}
