//! Removes the spans that the store has given up, such as a shard that has moved away, with all
//! their history, in small steps.
//!
//! Unfinished large deletions in them are completed first (`range_tombstones.rs`). Then their
//! changes leave `Log`, the log of changes, in one pass, with the superseded versions in `Past`
//! that they point to. They go from the newest to the oldest, so that a hash of the whole store
//! never meets a pointer to nothing. The milestones, which are shortcuts into that history, follow,
//! and then the newest versions in `Current`, with their attachments to leases. A last pass over
//! `LeaseKey` removes the attachments of keys that a damaged block has lost. Sweeps may run between
//! the steps.
//!
//! Each step only removes what it finds, so after a crash the steps can begin again.

use bytes::Bytes;

use super::{
    LeaseId, Store, StoreError, Sweep,
    accounting::{deletion_bytes, logged_version_bytes, superseded_bytes, version_bytes},
    changes::place_in,
    key_counts::CountChange,
    record::{LoggedChange, Version, attachment_key, damaged, milestone_span},
};
use crate::kv::{Direction, Head, Kv, Reader, Space, Span, successor};

/// The spaces that are searched, in order.
const SPACES: [Space; 4] = [Space::Log, Space::Milestone, Space::Current, Space::LeaseKey];
/// The approximate number of bytes that a step reads.
const STEP_BYTES_MAX: usize = 8 << 20;

/// How far some spans have been cleared. The default is the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClearCursor {
    /// The number of spaces that are done.
    spaces: usize,
    /// The keys of the next space that are left.
    rest: Span,
}

impl ClearCursor {
    /// The cursor after a step that has taken these entries of `space`.
    fn after_step(&self, space: Space, taken: &Taken) -> ClearCursor {
        let last_key = match taken.entries.last() {
            Some((key, _)) if !taken.is_last => key,
            _ => return ClearCursor { spaces: self.spaces + 1, rest: Span::ALL },
        };
        let mut next = self.clone();
        // `Log` is read backward.
        if space == Space::Log {
            next.rest.end = Some(Bytes::copy_from_slice(last_key));
        } else {
            next.rest.start = successor(last_key);
        }
        next
    }
}

impl<K: Kv> Store<K> {
    /// Removes a part of `spans`, which ascend, by visiting up to `entries_max` entries. Then
    /// flushes. From the first step on the spans must not be read, and they can be copied again
    /// after the last one.
    ///
    /// # Errors
    /// A fatal one of the engine.
    pub fn clear_step(
        &mut self,
        spans: &[Span],
        cursor: &mut ClearCursor,
        entries_max: usize,
    ) -> Result<Sweep, StoreError> {
        let Some(&space) = SPACES.get(cursor.spaces) else { return Ok(Sweep::Done) };
        if spans.iter().all(Span::is_empty) {
            return Ok(Sweep::Done);
        }
        let has_unfinished_deletion =
            spans.iter().any(|span| self.overlay.tombstones.first_overlapping(span, 0).is_some());
        if has_unfinished_deletion {
            return self.compact_step(entries_max);
        }

        self.flush()?;
        self.overlay.forget_history();
        self.overlay.assert_content_flushed();
        let engine = self.overlay.engine.snapshot();
        let taken = read_step(&engine, space, spans, &cursor.rest, entries_max)?;
        // The cursor advances only once the step has succeeded.
        let next = cursor.after_step(space, &taken);

        let mut deleted = Vec::new();
        for (key, head) in taken.entries {
            // The key is a slice of a block of a table. A copy lets that be freed.
            let key = Bytes::copy_from_slice(&key);
            self.clear_entry(spans, space, key, head, &mut deleted)?;
        }

        self.counts.update(&mut self.overlay, &deleted)?;
        self.flush()?;
        *cursor = next;
        Ok(if cursor.spaces < SPACES.len() { Sweep::Unfinished } else { Sweep::Done })
    }

    /// Removes an entry with what depends on it, unless its user key is outside `spans`. `head` is
    /// the beginning of its value. A user key that leaves `Current` is added to `deleted`.
    fn clear_entry(
        &mut self,
        spans: &[Span],
        space: Space,
        key: Bytes,
        head: Head,
        deleted: &mut Vec<CountChange>,
    ) -> Result<(), StoreError> {
        match space {
            Space::Log => {
                let change = LoggedChange::decode_head((key.clone(), head)).map_err(damaged(space))?;
                if place_in(spans, &change.key).is_none() {
                    return Ok(());
                }
                self.clear_versions_of(&change)?;
            }
            Space::Current => {
                let version = Version::decode_current(head.bytes).map_err(damaged(space))?;
                if version.lease != 0 {
                    self.overlay.remove(Space::LeaseKey, attachment_key(version.lease, &key));
                }
                self.overlay.account(&key, -version_bytes(&key, &version) - head.omitted_bytes as i64);
                deleted.push(CountChange::deleted(key.clone()));
            }
            Space::LeaseKey => {
                let user_key = &key[size_of::<LeaseId>()..];
                if place_in(spans, user_key).is_none() {
                    return Ok(());
                }
            }
            _ => {}
        }
        self.overlay.remove(space, key);
        Ok(())
    }

    /// Removes the version in `Past` that a change points to, and subtracts the change from the
    /// size that a quota counts. A key's newest version is subtracted later, with its entry in
    /// `Current`.
    fn clear_versions_of(&mut self, change: &LoggedChange) -> Result<(), StoreError> {
        if let Some(pointer) = change.previous.filter(|pointer| pointer.in_past) {
            self.overlay.account(&change.key, -superseded_bytes(&self.overlay, &change.key, pointer)?);
            self.overlay.remove(Space::Past, pointer.position.key());
        }
        if change.deleted {
            self.overlay.account(&change.key, -deletion_bytes(&change.key));
        } else if change.version.is_some() && !self.is_newest(change)? {
            self.overlay.account(&change.key, -logged_version_bytes(change)?);
        }
        Ok(())
    }
}

/// The entries of a step.
struct Taken {
    entries: Vec<(Bytes, Head)>,
    /// Whether no entry follows them.
    is_last: bool,
}

/// Reads the entries for one step, from the keys of `space` that are left in `rest`.
///
/// `Log` and `LeaseKey` are not ordered by user key, so all their entries are read, and
/// `clear_entry` skips those of other keys. In the other spaces only the `spans` are read.
fn read_step(
    engine: &impl Reader,
    space: Space,
    spans: &[Span],
    rest: &Span,
    entries_max: usize,
) -> Result<Taken, StoreError> {
    match space {
        Space::Log => take(engine.scan_heads(space, rest.clone(), Direction::Backward), entries_max),
        Space::LeaseKey => take(engine.scan_heads(space, rest.clone(), Direction::Forward), entries_max),
        _ => {
            let stored =
                |span: &Span| if space == Space::Milestone { milestone_span(span) } else { span.clone() };
            let left = spans.iter().map(|span| stored(span).intersection(rest));
            let entries = left
                .filter(|span| !span.is_empty())
                .flat_map(|span| engine.scan_heads(space, span, Direction::Forward));
            take(entries, entries_max)
        }
    }
}

/// Takes at least one entry, and more until a limit is reached.
fn take<E: Into<StoreError>>(
    entries: impl Iterator<Item = Result<(Bytes, Head), E>>,
    entries_max: usize,
) -> Result<Taken, StoreError> {
    let mut taken = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        if taken.len() >= entries_max.max(1) || bytes >= STEP_BYTES_MAX {
            return Ok(Taken { entries: taken, is_last: false });
        }
        let (key, value) = entry.map_err(Into::into)?;
        bytes += key.len() + value.bytes.len();
        taken.push((key, value));
    }
    Ok(Taken { entries: taken, is_last: true })
}
