//! The versions of a key: the newest, and a linked list of the older ones.
//!
//! # Problem
//! Most operations write new versions of existing keys. Superseded versions can be read and watched
//! until they are compacted. If each had an entry in key order, the engine would merge these
//! entries with all others again and again.
//!
//! # How it works
//! The engine's space `Current` has the newest version of each key. The log of changes, `Log`, is
//! ordered by revision, so new entries are at its end and need no merging. It contains the versions
//! too. Each change has a pointer to the key's previous version ([`VersionPointer`]), so all
//! versions can be reached from the newest one. For a key that is written all day that list would
//! be long. So every sixteenth version, and every deletion, has a milestone: a copy of its pointer,
//! in key order. A read of the past starts at the first milestone after the requested revision.
//!
//! A key's first version is in `Current` only, because many keys never have another. When it is
//! superseded, it moves to `Past`. So does a version whose change was swept after a compaction.
//!
//! # Cost
//! A put writes the newest version and the change, which share their memory. A read of the past
//! looks at the newest version, and if that is too new, at the milestones and at up to sixteen
//! changes. History as events is read in the order in which it is stored.
//!
//! # Range tombstones
//! A large deletion leaves its keys in `Current` for a while (`range_tombstones.rs`). A
//! [`LiveReader`] hides them. Reads of the past still need them, and so use its `inner` reader.

use std::iter::Peekable;

use bytes::Bytes;

use super::{
    Revision, StoreError,
    accounting::{deletion_bytes, version_bytes},
    gaps::Gaps,
    overlay::Overlay,
    range_tombstones::LiveReader,
    record::{
        LoggedChange, Position, Version, VersionPointer, attachment_key, damaged, milestone_key,
        milestone_span, milestones_after, split_milestone_key,
    },
    state::State,
};
use crate::kv::{Direction, Entry, HeadReader, KvError, Reader, Space, Span};

/// The end of the error for a pointer that leads to nothing.
const IS_MISSING: &str = ", is missing";

/// The newest version of `key`.
pub(super) fn newest_version<R: Reader>(reader: &R, key: &[u8]) -> Result<Option<Version>, StoreError> {
    reader.get(Space::Current, key)?.map(decode_current).transpose()
}

/// The newest version of `key`, possibly without its value.
pub(super) fn newest_without_value<R: Reader>(reader: &R, key: &[u8]) -> Result<Option<Version>, StoreError> {
    reader.get_beginning(Space::Current, key)?.map(decode_current).transpose()
}

/// Keeps a key's newest version, encoded as `value`, for reads of the past: it is copied to `Past`,
/// unless `Log` has it. Returns the pointer for the change that supersedes it.
pub(super) fn supersede<K>(
    overlay: &mut Overlay<K>,
    state: &State,
    version: &Version,
    value: Bytes,
) -> VersionPointer {
    let pointer = state.pointer_to(version);
    // A version whose value was damaged and left unread stays missing, until a repair fetches it.
    if pointer.in_past && !overlay.concessions.unread.contains(&pointer.position) {
        let key = overlay.key_of(pointer.position);
        overlay.put(Space::Past, key, value);
    }
    pointer
}

/// Deletes one key for the range tombstone at the position `deletion`. `value` is the key's entry
/// in `Current`.
pub(super) fn expand_key<K>(
    overlay: &mut Overlay<K>,
    state: &State,
    key: &Bytes,
    value: Bytes,
    deletion: Position,
) -> Result<(), StoreError> {
    let version = Version::decode_current(value.clone()).map_err(damaged(Space::Current))?;
    overlay.remove(Space::Current, key.clone());
    if version.lease != 0 {
        overlay.remove(Space::LeaseKey, attachment_key(version.lease, key));
    }
    // A version that is compacted already is not kept. Its deletion is: the sweep needs it to find
    // the key's older versions.
    let is_compacted = deletion.main < state.compacted && !overlay.keeps_compacted;
    let pointer =
        if is_compacted { state.pointer_to(&version) } else { supersede(overlay, state, &version, value) };

    // Such a version was only in `Current`, so it is gone and the quota no longer counts it.
    if is_compacted && pointer.in_past {
        overlay.account(key, -version_bytes(key, &version));
    }
    overlay.account(key, deletion_bytes(key));

    overlay.put(Space::Milestone, milestone_key(key, deletion), pointer.encode_milestone());
    let log_key = LoggedChange::expanded_log_key(deletion, key);
    overlay.put(Space::Log, log_key, LoggedChange::encode_delete(pointer, &[]));
    Ok(())
}

/// Reads a superseded version.
pub(super) fn superseded_version<R: Reader>(
    reader: &R,
    pointer: VersionPointer,
) -> Result<Version, StoreError> {
    let VersionPointer { position, in_past } = pointer;
    let value = if in_past {
        reader.get(Space::Past, &position.encode())?
    } else {
        read_change(reader, position)?.version
    };
    decode_current(value.ok_or_else(|| missing("version", position))?)
}

/// The version that a put wrote.
pub(super) fn written_version<R: Reader>(reader: &R, change: &LoggedChange) -> Result<Version, StoreError> {
    let position = change.position;
    match &change.version {
        Some(value) if change.omitted_bytes == 0 => decode_current(value.clone()),
        // The change was read without the user's value, so its entry is read again.
        Some(_) => superseded_version(reader, VersionPointer { position, in_past: false }),
        // A key's first version is not in `Log`. It is in `Current`, or has moved to `Past`.
        None => match newest_version(reader, &change.key) {
            Ok(Some(version)) if version.position == position => Ok(version),
            // Damage to a later version is no reason to fail.
            newest => match superseded_version(reader, VersionPointer { position, in_past: true }) {
                Ok(version) => Ok(version),
                Err(error) => Err(newest.err().unwrap_or(error)),
            },
        },
    }
}

/// The version of `key` at `revision`; none if it did not exist then.
pub(super) fn version_at<R: Reader>(
    reader: &LiveReader<'_, R>,
    key: &[u8],
    revision: Revision,
) -> Result<Option<Version>, StoreError> {
    let milestone = reader.first(Space::Milestone, milestones_after(key, revision), Direction::Forward)?;
    let milestone = milestone.map(|(_, value)| decode_milestone(value)).transpose()?;
    let newest = match milestone {
        None => reader.inner.get(Space::Current, key)?,
        Some(_) => None,
    };
    find_version(reader, key, revision, milestone, newest)
}

/// The version of each key in `span` at `revision`, without keys that did not exist then.
pub(super) fn versions_at<R: Reader>(
    reader: &LiveReader<'_, R>,
    span: &Span,
    revision: Revision,
    direction: Direction,
) -> impl Iterator<Item = Result<(Bytes, Version), StoreError>> {
    let version = move |SearchStart { key, milestone, newest }| {
        let version = find_version(reader, &key, revision, milestone, newest)?;
        Ok(version.map(|version| (key, version)))
    };
    search_starts(reader, span, revision, direction)
        .filter_map(move |start| start.and_then(version).transpose())
}

/// As [`versions_at`] forward, but with the keys that did not exist then, so that the caller can
/// limit its work.
pub(super) fn keys_with_versions_at<R: Reader>(
    reader: &LiveReader<'_, R>,
    span: &Span,
    revision: Revision,
) -> impl Iterator<Item = Result<(Bytes, Option<Version>), StoreError>> {
    search_starts(reader, span, revision, Direction::Forward).map(move |start| {
        let SearchStart { key, milestone, newest } = start?;
        find_version(reader, &key, revision, milestone, newest).map(|version| (key, version))
    })
}

/// Counts the keys in `span` at `revision` by visiting each of them.
pub(super) fn count_by_walk<R: Reader>(
    reader: &LiveReader<'_, R>,
    span: &Span,
    revision: Revision,
) -> Result<u64, StoreError> {
    let mut count = 0;
    for start in search_starts(reader, span, revision, Direction::Forward) {
        let SearchStart { key, milestone, newest } = start?;
        // A live key that was created by then needs no search for its old version.
        let is_older = match &newest {
            Some(value) if reader.tombstones.is_empty() => {
                decode_current(value.clone())?.create_revision <= revision
            }
            _ => false,
        };
        count += u64::from(is_older || find_version(reader, &key, revision, milestone, newest)?.is_some());
    }
    Ok(count)
}

/// The start of the search for a key's version at some revision.
struct SearchStart {
    key: Bytes,
    /// The pointer of the key's first milestone after the revision.
    milestone: Option<VersionPointer>,
    /// The key's entry in `Current`.
    newest: Option<Bytes>,
}

/// Merges `Current` and the milestones of `span`, with one item for each key.
fn search_starts<R: Reader>(
    reader: &LiveReader<'_, R>,
    span: &Span,
    revision: Revision,
    direction: Direction,
) -> impl Iterator<Item = Result<SearchStart, StoreError>> {
    let mut current = reader.inner.scan(Space::Current, span.clone(), direction).peekable();
    let mut milestones =
        reader.scan(Space::Milestone, milestone_span(span), direction).map(milestone).peekable();
    let is_forward = direction == Direction::Forward;
    std::iter::from_fn(move || next_start(&mut current, &mut milestones, revision, is_forward).transpose())
}

/// Takes the entries of the next key from both scans.
fn next_start(
    current: &mut Peekable<impl Iterator<Item = Result<Entry, KvError>>>,
    milestones: &mut Peekable<impl Iterator<Item = Result<Milestone, StoreError>>>,
    revision: Revision,
    is_forward: bool,
) -> Result<Option<SearchStart>, StoreError> {
    // Both scans advance, also if the first has failed.
    current.peek();
    milestones.peek();
    take_error(current)?;
    take_error(milestones)?;

    let key = match (current.peek(), milestones.peek()) {
        (Some(Ok((key, _))), Some(Ok(found))) if is_forward => key.min(&found.key).clone(),
        (Some(Ok((key, _))), Some(Ok(found))) => key.max(&found.key).clone(),
        (Some(Ok((key, _))), _) => key.clone(),
        (_, Some(Ok(found))) => found.key.clone(),
        _ => return Ok(None),
    };
    let newest = next_of(current, |(at, _)| *at == key).map(|(_, value)| value);

    let mut milestone = None;
    while let Some(found) = next_of(milestones, |found| found.key == key) {
        // A backward scan meets the earliest milestone last.
        if found.position.main > revision && (milestone.is_none() || !is_forward) {
            milestone = Some(found.previous);
        }
    }
    // Further milestones of this key may be among those that cannot be read.
    take_error(milestones)?;
    Ok(Some(SearchStart { key, milestone, newest }))
}

/// Finds the version at `revision`, from the first milestone after it or, if there is none, from
/// the entry in `Current`.
fn find_version<R: Reader>(
    reader: &LiveReader<'_, R>,
    key: &[u8],
    revision: Revision,
    milestone: Option<VersionPointer>,
    newest: Option<Bytes>,
) -> Result<Option<Version>, StoreError> {
    if let Some(pointer) = milestone {
        return follow_pointers(reader, Some(pointer), revision);
    }
    let Some(newest) = newest else { return Ok(None) };

    let deletion = reader.tombstones.deletion(key, &newest).map_err(damaged(Space::Current))?;
    let newest = decode_current(newest)?;
    if newest.position.main <= revision {
        let is_deleted = deletion.is_some_and(|deletion| deletion.main <= revision);
        return Ok(if is_deleted { None } else { Some(newest) });
    }
    if newest.create_revision > revision {
        return Ok(None);
    }
    let change = read_change(&HeadReader(reader), newest.position)?;
    follow_pointers(reader, change.previous, revision)
}

/// Follows pointers from a version after `revision` to the one at `revision`.
fn follow_pointers<R: Reader>(
    reader: &R,
    mut pointer: Option<VersionPointer>,
    revision: Revision,
) -> Result<Option<Version>, StoreError> {
    while let Some(before) = pointer {
        if before.position.main <= revision {
            return superseded_version(reader, before).map(Some);
        }
        // A version in `Past` is the key's first one: the other reason to be there is that it was
        // compacted, and then it is not after `revision`.
        pointer =
            if before.in_past { None } else { read_change(&HeadReader(reader), before.position)?.previous };
        // In a damaged history the pointers may form a circle, which must not hang the reader.
        if pointer.is_some_and(|next| next.position >= before.position) {
            return Err(missing("predecessor of the version", before.position));
        }
    }
    Ok(None)
}

fn read_change<R: Reader>(reader: &R, position: Position) -> Result<LoggedChange, StoreError> {
    let log_key = position.key();
    let value = reader.get(Space::Log, &log_key)?.ok_or_else(|| missing("change", position))?;
    LoggedChange::decode((log_key, value)).map_err(damaged(Space::Log))
}

/// The error for a pointer that leads to nothing. [`is_missing`] knows it by its last words.
fn missing(what: &str, Position { main, sub }: Position) -> StoreError {
    StoreError::Engine(format!("the {what} at revision {main}, sub revision {sub}{IS_MISSING}"))
}

/// Whether the error is that a pointer leads to nothing.
pub(super) fn is_missing(error: &StoreError) -> bool {
    matches!(error, StoreError::Engine(text) if text.ends_with(IS_MISSING))
}

/// Turns the error for a pointer that leads to nothing into damage, if a gap explains it.
pub(super) fn as_damage(error: StoreError, gaps: &Gaps) -> StoreError {
    // Any gap may explain it. The error names that of `Past`, if there is one.
    match gaps.of(Space::Past).chain(gaps.iter()).next() {
        Some(gap) if is_missing(&error) => gap.error().into(),
        _ => error,
    }
}

fn decode_current(value: Bytes) -> Result<Version, StoreError> {
    Version::decode_current(value).map_err(damaged(Space::Current))
}

fn decode_milestone(value: Bytes) -> Result<VersionPointer, StoreError> {
    VersionPointer::decode_milestone(value).map_err(damaged(Space::Milestone))
}

/// A decoded entry of the space `Milestone`.
struct Milestone {
    key: Bytes,
    /// The position of the change that has left the milestone.
    position: Position,
    /// The key's version before that change.
    previous: VersionPointer,
}

fn milestone(entry: Result<Entry, KvError>) -> Result<Milestone, StoreError> {
    let (milestone_key, value) = entry?;
    let (key, position) = split_milestone_key(&milestone_key).map_err(damaged(Space::Milestone))?;
    Ok(Milestone { key, position, previous: decode_milestone(value)? })
}

/// Takes the next item if it is an error, and fails with it.
fn take_error<T, E>(items: &mut Peekable<impl Iterator<Item = Result<T, E>>>) -> Result<(), E> {
    match items.next_if(Result::is_err) {
        Some(Err(error)) => Err(error),
        _ => Ok(()),
    }
}

/// The next item, if it is no error and `is_wanted`.
fn next_of<T, E>(
    items: &mut Peekable<impl Iterator<Item = Result<T, E>>>,
    is_wanted: impl Fn(&T) -> bool,
) -> Option<T> {
    items.next_if(|next| next.as_ref().is_ok_and(&is_wanted))?.ok()
}
