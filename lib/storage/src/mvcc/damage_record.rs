//! What a store keeps about its damage beside the gaps. `damage.rs` explains its use.
//!
//! A *gap* is a span in which entries may be missing. A *damaged value* is an entry that is there,
//! but whose user's value cannot be read. The types here say which values are damaged, how far an
//! operation may go without such data, and what it has done without them.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    Revision, StoreError,
    encoding::{Decoder, put_bytes},
    record::Position,
};
use crate::kv::{Direction, MemorySnapshot, Reader, Space, Span};

/// The `Meta` key of the damaged values. Snapshots and hashes leave it out.
pub(super) const VALUES_KEY: Bytes = Bytes::from_static(&[6]);
/// The spaces of which the store keeps a second copy in memory. The space `Count` is not listed,
/// because its second copy is the store's `KeyCounts`.
pub(super) const RESIDENT: [Space; 2] = [Space::Lease, Space::Meta];

/// What an operation or a sweep does when it needs data that is damaged. Each level allows more
/// than the one before it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Tolerance {
    /// It fails.
    #[default]
    Strict,
    /// It has the same effect as in a sound store, or fails. Events may lack their previous
    /// versions, and an answer that would be incomplete is an error.
    Lenient,
    /// A put or a deletion also replaces keys that may be missing in a gap. So the effect may
    /// differ from that in a sound store: this is only for the last copy. Comparisons still fail
    /// there.
    LastCopy,
    /// An operation that still depends on lost data is refused.
    Refusing,
}

/// What an operation did when it was first applied.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum FirstOutcome {
    /// It has not been applied before.
    #[default]
    None,
    /// It may have been applied, and no record says with which outcome.
    Unknown,
    /// It changed no key.
    Unchanged,
    /// It took a revision.
    Changed {
        /// One bit for each transaction that ran, outer before inner. It is set if a comparison
        /// failed.
        failures: u8,
    },
}

/// The answer of an operation that was skipped because it had changed nothing at first. Its first
/// words make it [`StoreError::is_damage`].
pub(super) fn skipped() -> StoreError {
    StoreError::Engine(
        "bad data on disk: the request has changed nothing, and its answer is not known".into(),
    )
}

/// What the present operation has done without damaged data. `concessions.rs` acts on it.
#[derive(Clone, Debug, Default)]
pub(super) struct Concessions {
    /// The versions that it has superseded without their values.
    pub unread: BTreeSet<Position>,
    /// The keys of these versions.
    pub unread_keys: Vec<Bytes>,
    /// The damage that the last of these reads has met.
    pub unread_because: Option<StoreError>,
    /// The spans that it has deleted, noted only while there are gaps. Gaps are closed there.
    pub deleted: Vec<Span>,
    /// The spans that it has changed or deleted, although some of their keys may be missing.
    pub passed: Vec<Span>,
    /// Why its answer is incomplete.
    pub incomplete: Option<StoreError>,
}

/// Which unreadable values are kept in an original, that is, in a preserved store. A read error may
/// be temporary, so an operation may supersede an unreadable value only once an original has it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeptValues {
    /// The versions up to this revision are kept. It is `Revision::MAX` if none needs to be kept.
    pub up_to_revision: Revision,
    /// Set if the disk had no room for an original. While the store stays at this revision, an
    /// operation may go on without one, because it may be what makes room.
    pub waived_at: Option<Revision>,
    /// The revision of a version after `up_to_revision`. An operation has failed to supersede it,
    /// and waits for an original that has it.
    pub wanted: Option<Revision>,
    /// The store's revision when the last attempt to make an original failed, unless the reason was
    /// a lack of room.
    pub failed_at: Option<Revision>,
}

/// The damaged values of a store.
#[derive(Clone, Debug, Default)]
pub(super) struct DamagedValues {
    /// The space and the key of each entry whose value is damaged.
    pub entries: BTreeSet<(Space, Bytes)>,
    /// Whether `entries` have changed since they were last written to `Meta`.
    pub has_changed: bool,
    /// Further ones that an operation has met, for the next review of the damage.
    pub unreviewed: Vec<(Space, Bytes)>,
}

impl DamagedValues {
    /// Reads the list from `Meta`. It is only a hint, so it ends at whatever cannot be decoded.
    pub fn load(reader: &impl Reader) -> Result<Self, StoreError> {
        let mut decoder = Decoder::new(reader.get(Space::Meta, &VALUES_KEY)?.unwrap_or_default());
        let mut values = Self::default();
        while let Some(value) = take_value(&mut decoder) {
            values.entries.insert(value);
        }
        Ok(values)
    }

    /// Notes that the value of an entry is not damaged any more, if it was.
    pub fn remove(&mut self, space: Space, key: Bytes) {
        if self.entries.remove(&(space, key)) {
            self.has_changed = true;
        }
    }

    /// The entry in `Meta`; `None` if no value is damaged.
    pub fn encode(&self) -> Option<Bytes> {
        let mut out = Vec::new();
        for (space, key) in &self.entries {
            out.push(*space as u8);
            put_bytes(&mut out, key);
        }
        (!out.is_empty()).then(|| out.into())
    }
}

/// The space and key of the next damaged value; `None` at the end, or if it cannot be decoded.
fn take_value(decoder: &mut Decoder) -> Option<(Space, Bytes)> {
    const WHAT: &str = "a damaged value";
    let space = Space::from_number(decoder.byte(WHAT).ok()?)?;
    let key = decoder.bytes(WHAT).ok()?;
    Some((space, key))
}

/// Reads the spaces of which the store keeps a second copy.
pub(super) fn load_resident(engine: &impl Reader) -> Result<MemorySnapshot, StoreError> {
    let mut resident = MemorySnapshot::default();
    for space in RESIDENT {
        for entry in engine.scan(space, Span::ALL, Direction::Forward) {
            let (key, value) = entry?;
            // The bytes are copied, because a slice would keep its table's whole block in memory.
            resident.set(space, Bytes::copy_from_slice(&key), Some(Bytes::copy_from_slice(&value)));
        }
    }
    Ok(resident)
}
