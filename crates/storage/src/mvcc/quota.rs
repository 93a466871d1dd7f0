//! The size of the store that a quota counts.
//!
//! # Problem
//! A quota must mean what it means in etcd: whatever fits there has to fit here. The size of the
//! engine is of no use for that. It includes dead data that a merge will remove, and the store has
//! some values and keys twice. It also differs between engines, and between equal replicas.
//!
//! # What counts
//! Each version counts once, with its key, its value and [`VERSION_BYTES`], until the sweep removes
//! it. A deletion counts like a version without a value, and a lease counts [`LEASE_BYTES`]. etcd
//! stores all of this and more. The owner's entries do not count.
//!
//! # How it works
//! Whatever adds or removes a version, a deletion or a lease also updates the sum. A put only adds,
//! so it needs nothing of the version before it. Each flush stores the sum in `Meta`, with a
//! checksum of the store's state. An older program changes the state but not that entry, which
//! shows that the sum is stale.
//!
//! Without a valid sum, the store counts a snapshot of its engine in steps, and adds the changes
//! since. The same happens after an import, and after a snapshot was installed.
//!
//! # Guarantees
//! The size never includes more than etcd would store, except for history that a hold keeps
//! (`retention.rs`). It is too low while the store is being counted, while range tombstones are
//! expanded, and while compacted history is being removed: new data is then assumed to take the
//! place of that history, so that a slow sweep causes no refusal. A further compaction or a restart
//! ends that allowance, or frequent compactions would suspend the quota.

use std::{fmt, panic::AssertUnwindSafe, sync::Arc};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Store, StoreError, Sweep,
    encoding::{DecodeError, Decoder, put_varint},
    record::{FORMAT, LoggedChange, Version, VersionPointer, damaged},
    state::State,
};
use crate::kv::{Entry, Kv, Reader, Space, Span, successor};

/// The `Meta` key of the sum. Snapshots and hashes leave it out.
pub(super) const SIZE_KEY: Bytes = Bytes::from_static(&[4]);
/// What a version or a deletion counts beside its key and value. etcd needs at least 36 bytes.
const VERSION_BYTES: i64 = 32;
/// What a lease counts. etcd needs at least 28 bytes.
pub(super) const LEASE_BYTES: i64 = 24;
/// The entries that a store counts when it is opened, so that a small one is exact from the start.
const FIRST_STEP_ENTRIES: usize = 4_096;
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
    change.version.clone().map_or(Ok(0), |version| encoded_bytes(&change.key, Space::Log, version))
}

/// What the superseded version of `key` at `pointer` counts; 0 if it was removed.
pub(super) fn superseded_bytes(
    reader: &impl Reader,
    key: &[u8],
    pointer: VersionPointer,
) -> Result<i64, StoreError> {
    let (space, at) = (if pointer.in_past { Space::Past } else { Space::Log }, pointer.position.key());
    match reader.get(space, &at)? {
        None => Ok(0),
        Some(version) if pointer.in_past => encoded_bytes(key, space, version),
        Some(change) => logged_version_bytes(&LoggedChange::decode((at, change)).map_err(damaged(space))?),
    }
}

fn encoded_bytes(key: &[u8], space: Space, version: Bytes) -> Result<i64, StoreError> {
    Ok(version_bytes(key, &Version::decode_current(version).map_err(damaged(space))?))
}

/// What the store knows about the sum, which is in the overlay.
#[derive(Clone, Debug, Default)]
pub(super) struct Sizing {
    /// The part of the content that the sum lacks.
    recount: Option<Recount>,
    /// The sum in the engine, if that is valid.
    stored: Option<u64>,
    /// The size at the last compaction, until the sweep is done.
    ceiling: Option<u64>,
}

impl<K: Kv> Store<K> {
    /// The size in bytes that a quota counts: the key, the value and 32 bytes for each version and
    /// deletion that is not compacted, and 24 bytes for each lease. It does not depend on the
    /// engine, and etcd needs more for the same content.
    ///
    /// It falls as [`Store::compact_step`] removes compacted history. Until that is done, new data
    /// does not count, up to the size at the compaction. It is too low while
    /// [`Store::is_counting`].
    pub fn quota_bytes(&self) -> u64 {
        let sum = self.sum();
        // The sweep cannot remove more than there was at the compaction.
        self.sizing.ceiling.map_or(sum, |ceiling| sum.min(ceiling).max(sum.saturating_sub(ceiling)))
    }

    /// Whether [`Store::count_step`] has work: the content was imported, installed, or last changed
    /// by an older program.
    pub fn is_counting(&self) -> bool {
        self.sizing.recount.is_some()
    }

    /// Adds up to `entries_max` entries of the engine to [`Store::quota_bytes`]. Operations may be
    /// applied between the steps. The first flush after the last step stores the result.
    ///
    /// # Errors
    /// A fatal one of the engine.
    pub fn count_step(&mut self, entries_max: usize) -> Result<Sweep, StoreError> {
        let Some(Recount { step, cursor }) = &mut self.sizing.recount else { return Ok(Sweep::Done) };
        self.overlay.sum_bytes += step(cursor, entries_max)?;
        if cursor.spaces < SPACES.len() {
            return Ok(Sweep::Unfinished);
        }
        self.sizing.recount = None;
        Ok(Sweep::Done)
    }

    /// Takes the sum from the engine, or begins to count. The overlay must have no changes of keys.
    pub(super) fn load_size(&mut self) -> Result<(), StoreError> {
        let checksum = xxh3_64(&self.state.encode_with(&self.overlay.tombstones));
        let stored = self.overlay.get(Space::Meta, &SIZE_KEY)?.and_then(|value| decode(value).ok());
        let stored = stored.filter(|(_, of_state)| *of_state == checksum).map(|(sum, _)| sum);
        let recount = stored.is_none().then(|| Recount::of(self.overlay.engine.snapshot(), self.state));
        self.overlay.sum_bytes = stored.map_or(0, u64::cast_signed);
        self.sizing = Sizing { recount, stored, ceiling: None };
        self.count_step(FIRST_STEP_ENTRIES).map(drop)
    }

    /// Whether the engine lacks the present sum.
    pub(super) fn has_size_changed(&self) -> bool {
        !self.is_counting() && self.sizing.stored != Some(self.sum())
    }

    /// Adds the sum to the batch that has this encoded state.
    pub(super) fn put_size(&mut self, state: &[u8]) {
        if self.is_counting() {
            return;
        }
        let sum = self.sum();
        self.overlay.put(Space::Meta, SIZE_KEY, encode(sum, xxh3_64(state)));
        self.sizing.stored = Some(sum);
    }

    /// Records that compacted history waits for the sweep from now on.
    pub(super) fn begin_sweep(&mut self) {
        self.sizing.ceiling = (!self.is_counting()).then(|| self.sum());
    }

    /// Records that the sweep has done all that it may.
    pub(super) fn end_sweep(&mut self) {
        if !self.is_sweep_held() {
            self.sizing.ceiling = None;
        }
    }

    fn sum(&self) -> u64 {
        // The sweep may remove what is not counted yet.
        self.overlay.sum_bytes.max(0).cast_unsigned()
    }
}

fn encode(sum: u64, checksum: u64) -> Bytes {
    let mut out = Vec::with_capacity(20);
    out.push(FORMAT);
    put_varint(&mut out, sum);
    out.extend_from_slice(&checksum.to_le_bytes());
    out.into()
}

fn decode(bytes: Bytes) -> Result<(u64, u64), DecodeError> {
    let mut decoder = Decoder::new(bytes);
    decoder.format("size", FORMAT)?;
    let found = (decoder.varint("size")?, u64::from_le_bytes(decoder.array("checksum of the state")?));
    decoder.finish().map(|()| found)
}

/// Counts the next entries of a snapshot. A closure, because [`Store`] cannot name that type.
type CountStep = dyn Fn(&mut Cursor, usize) -> Result<i64, StoreError> + Send + Sync;

/// A count in progress.
struct Recount {
    /// A snapshot never changes, so a panic cannot leave it broken.
    step: AssertUnwindSafe<Arc<CountStep>>,
    cursor: Cursor,
}

#[derive(Clone, Debug, Default)]
struct Cursor {
    /// The number of spaces that are done.
    spaces: usize,
    /// The first key of the next space that is not counted.
    next: Bytes,
}

impl Recount {
    fn of(snapshot: impl Reader + Send + Sync + 'static, state: State) -> Self {
        let step = move |cursor: &mut Cursor, entries_max| count(&snapshot, &state, cursor, entries_max);
        Self { step: AssertUnwindSafe(Arc::new(step)), cursor: Cursor::default() }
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

fn count(
    snapshot: &impl Reader,
    state: &State,
    cursor: &mut Cursor,
    entries_max: usize,
) -> Result<i64, StoreError> {
    let (mut sum, mut entries, mut read) = (0, 0, 0);
    while let Some(&space) = SPACES.get(cursor.spaces) {
        for entry in snapshot.scan_uncached(space, Span { start: cursor.next.clone(), end: None }) {
            let (key, value) = entry?;
            let stored = key.len() + value.len();
            let bytes = entry_bytes(snapshot, state, space, (key.clone(), value))?;
            // A small change may have led to a large version in `Past`.
            (sum, entries, read) = (sum + bytes, entries + 1, read + stored.max(bytes as usize));
            if entries >= entries_max || read >= STEP_BYTES_MAX {
                cursor.next = successor(&key);
                return Ok(sum);
            }
        }
        *cursor = Cursor { spaces: cursor.spaces + 1, next: Bytes::new() };
    }
    Ok(sum)
}

/// What an entry adds. A version that is in `Current` and in the `Log` is counted in the `Log`.
fn entry_bytes(reader: &impl Reader, state: &State, space: Space, entry: Entry) -> Result<i64, StoreError> {
    match space {
        Space::Current => {
            let (key, version) = (entry.0, Version::decode_current(entry.1).map_err(damaged(space))?);
            // A span that is being cleared loses its changes before its newest versions.
            let is_logged = !state.pointer_to(&version).in_past
                && reader.get_beginning(Space::Log, &version.position.key())?.is_some();
            Ok(if is_logged { 0 } else { version_bytes(&key, &version) })
        }
        Space::Log => {
            let change = LoggedChange::decode(entry).map_err(damaged(space))?;
            let own =
                if change.deleted { deletion_bytes(&change.key) } else { logged_version_bytes(&change)? };
            match change.previous.filter(|pointer| pointer.in_past) {
                Some(pointer) => Ok(own + superseded_bytes(reader, &change.key, pointer)?),
                None => Ok(own),
            }
        }
        _ => Ok(LEASE_BYTES),
    }
}
