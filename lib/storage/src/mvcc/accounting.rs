//! The bytes that each version, deletion and lease adds to the size that a quota counts, and their
//! count in a whole snapshot. `quota.rs` has the rules.
//!
//! The store keeps a running sum of these bytes. When it has none, a [`Recount`] reads them from a
//! snapshot in small steps. `sizes.rs` uses the same steps for the sizes of spans.
//!
//! A key's newest version is in `Current`. `Log` has each change, with the version that it wrote
//! unless that was the key's first. `Past` has the superseded versions that `Log` lacks. Only the
//! *heads* of entries are read, which lack large values but tell their length, `omitted_bytes`.

use std::{fmt, panic::AssertUnwindSafe, sync::Arc};

use bytes::Bytes;

use super::{
    StoreError,
    census::Census,
    record::{LoggedChange, Version, VersionPointer, damaged},
    state::State,
};
use crate::kv::{Direction, Head, Reader, Space, Span, successor};

/// What a version or a deletion counts beside its key and value. etcd needs at least 36 bytes.
const VERSION_BYTES: i64 = 32;
/// What a lease counts. etcd needs at least 28 bytes.
pub(super) const LEASE_BYTES: i64 = 24;
/// The approximate number of bytes that a step of counting reads.
const STEP_BYTES_MAX: usize = 2 << 20;
/// The spaces that are counted, in order. Versions in `Past` are found through the `Log`, which has
/// their keys.
const SPACES: [Space; 3] = [Space::Current, Space::Log, Space::Lease];

/// What a version counts.
pub(super) fn version_bytes(key: &[u8], version: &Version) -> i64 {
    deletion_bytes(key) + version.value.len() as i64
}

/// What a deletion counts.
pub(super) fn deletion_bytes(key: &[u8]) -> i64 {
    VERSION_BYTES + key.len() as i64
}

/// What the version in a change counts; 0 if it has none.
pub(super) fn logged_version_bytes(change: &LoggedChange) -> Result<i64, StoreError> {
    let Some(version) = change.version.clone() else { return Ok(0) };
    Ok(encoded_bytes(&change.key, Space::Log, version)? + change.omitted_bytes as i64)
}

/// What the superseded version of `key` at `pointer` counts; 0 if it was removed.
pub(super) fn superseded_bytes(
    reader: &impl Reader,
    key: &[u8],
    pointer: VersionPointer,
) -> Result<i64, StoreError> {
    let space = if pointer.in_past { Space::Past } else { Space::Log };
    let at = pointer.position.key();
    match reader.get_head(space, &at)? {
        None => Ok(0),
        Some(head) if pointer.in_past => {
            Ok(encoded_bytes(key, space, head.bytes)? + head.omitted_bytes as i64)
        }
        Some(change) => {
            logged_version_bytes(&LoggedChange::decode_head((at, change)).map_err(damaged(space))?)
        }
    }
}

/// What an encoded version counts, without any part of its value that was not read. `space` is for
/// the error.
fn encoded_bytes(key: &[u8], space: Space, version: Bytes) -> Result<i64, StoreError> {
    Ok(version_bytes(key, &Version::decode_current(version).map_err(damaged(space))?))
}

/// What the store knows about its running sum. The sum itself is `Overlay::sum_bytes`.
#[derive(Clone, Debug, Default)]
pub(super) struct Sizing {
    /// The count of the content that the sum still lacks; `None` if the sum is complete.
    pub recount: Option<Recount>,
    /// The sum in the engine, if that is valid.
    pub stored: Option<u64>,
    /// The size at the last compaction, until the sweep is done. New data up to that size does not
    /// count meanwhile.
    pub ceiling: Option<u64>,
    /// The count of spans that is under way (`sizes.rs`).
    pub census: Option<(Recount, Census)>,
}

/// A callback that gets a user key, and the bytes that an entry counts for it.
type Visit<'v> = &'v mut dyn FnMut(&[u8], i64);

/// Runs [`count`] on a snapshot, for at most so many entries. It is a closure, because the store
/// cannot name the type of the snapshot.
type CountStep = dyn Fn(&mut Cursor, usize, Visit<'_>) -> Result<i64, StoreError> + Send + Sync;

/// A count in progress.
pub(super) struct Recount {
    /// The closure is unwind-safe: its snapshot never changes, so a panic cannot leave it broken.
    step: AssertUnwindSafe<Arc<CountStep>>,
    cursor: Cursor,
}

/// How far a count has come.
#[derive(Clone, Debug, Default)]
pub(super) struct Cursor {
    /// The number of spaces that are done.
    spaces: usize,
    /// The first key of the next space that is not counted.
    next: Bytes,
}

impl Cursor {
    pub fn is_done(&self) -> bool {
        self.spaces >= SPACES.len()
    }

    fn next_space(&mut self) {
        *self = Cursor { spaces: self.spaces + 1, next: Bytes::new() };
    }
}

impl Recount {
    pub fn of(snapshot: impl Reader + Send + Sync + 'static, state: State) -> Self {
        let step = move |cursor: &mut Cursor, entries_max, visit: Visit<'_>| {
            count(&snapshot, &state, &Span::ALL, cursor, entries_max, visit)
        };
        Self { step: AssertUnwindSafe(Arc::new(step)), cursor: Cursor::default() }
    }

    /// Counts up to `entries_max` further entries, and returns their bytes.
    pub fn advance(&mut self, entries_max: usize, visit: Visit<'_>) -> Result<i64, StoreError> {
        (self.step)(&mut self.cursor, entries_max, visit)
    }

    pub fn is_done(&self) -> bool {
        self.cursor.is_done()
    }
}

impl Clone for Recount {
    fn clone(&self) -> Self {
        Self { step: AssertUnwindSafe(Arc::clone(&self.step)), cursor: self.cursor.clone() }
    }
}

impl fmt::Debug for Recount {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.cursor.fmt(formatter)
    }
}

/// Counts the next entries, and returns the bytes of the leases and of the keys of `span` among them.
pub(super) fn count(
    snapshot: &impl Reader,
    state: &State,
    span: &Span,
    cursor: &mut Cursor,
    entries_max: usize,
    visit: Visit<'_>,
) -> Result<i64, StoreError> {
    let mut sum = 0;
    let mut entries = 0;
    // The bytes that this step has read, roughly.
    let mut read = 0;
    while let Some(&space) = SPACES.get(cursor.spaces) {
        let rest = Span { start: cursor.next.clone(), end: None };
        let rest = if space == Space::Current { rest.intersection(span) } else { rest };
        if rest.is_empty() {
            cursor.next_space();
            continue;
        }

        for entry in snapshot.scan_heads(space, rest, Direction::Forward) {
            let (key, head) = entry?;
            let stored = key.len() + head.bytes.len();
            let bytes = entry_bytes(snapshot, state, span, space, (key.clone(), head), visit)?;
            sum += bytes;
            entries += 1;
            // A small change may have led to a large version in `Past`.
            read += stored.max(bytes as usize);
            if entries >= entries_max || read >= STEP_BYTES_MAX {
                cursor.next = successor(&key);
                return Ok(sum);
            }
        }
        cursor.next_space();
    }
    Ok(sum)
}

/// What an entry adds. A version that is in `Current` and in the `Log` is counted in the `Log`.
fn entry_bytes(
    reader: &impl Reader,
    state: &State,
    span: &Span,
    space: Space,
    entry: (Bytes, Head),
    visit: Visit<'_>,
) -> Result<i64, StoreError> {
    let (key, bytes) = match space {
        Space::Current => {
            let (key, head) = entry;
            let version = Version::decode_current(head.bytes).map_err(damaged(space))?;
            // The pointer says whether the `Log` should have this version. That is checked too,
            // because a span that is being cleared loses its entries in the `Log` before those in
            // `Current`. The version then has to be counted here.
            let is_logged = !state.pointer_to(&version).in_past
                && reader.get_beginning(Space::Log, &version.position.key())?.is_some();
            let bytes = if is_logged { 0 } else { version_bytes(&key, &version) + head.omitted_bytes as i64 };
            (key, bytes)
        }
        Space::Log => {
            let change = LoggedChange::decode_head(entry).map_err(damaged(space))?;
            if !span.contains(&change.key) {
                return Ok(0);
            }
            let own =
                if change.deleted { deletion_bytes(&change.key) } else { logged_version_bytes(&change)? };
            // An entry of `Past` lacks its user key, so it is counted with the change that points
            // to it.
            let past = match change.previous {
                Some(pointer) if pointer.in_past => superseded_bytes(reader, &change.key, pointer)?,
                _ => 0,
            };
            (change.key, own + past)
        }
        // A lease belongs to no key, and is not visited.
        _ => return Ok(LEASE_BYTES),
    };
    visit(&key, bytes);
    Ok(bytes)
}

/// Visits the newest versions, and then the history. An older version is found through the change
/// that has superseded it. `visit` takes the key, the bytes, and whether they are history.
pub(super) fn visit_by_age(
    reader: &impl Reader,
    visit: &mut dyn FnMut(&[u8], i64, bool),
) -> Result<(), StoreError> {
    for entry in reader.scan_heads(Space::Current, Span::ALL, Direction::Forward) {
        let (key, head) = entry?;
        let bytes = encoded_bytes(&key, Space::Current, head.bytes)? + head.omitted_bytes as i64;
        let is_history = false;
        visit(&key, bytes, is_history);
    }
    for entry in reader.scan_heads(Space::Log, Span::ALL, Direction::Forward) {
        let change = LoggedChange::decode_head(entry?).map_err(damaged(Space::Log))?;
        let older = match change.previous {
            Some(pointer) => superseded_bytes(reader, &change.key, pointer)?,
            None => 0,
        };
        let own = if change.deleted { deletion_bytes(&change.key) } else { 0 };
        let bytes = older + own;
        if bytes > 0 {
            let is_history = true;
            visit(&change.key, bytes, is_history);
        }
    }
    Ok(())
}
