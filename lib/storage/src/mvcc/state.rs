//! The store's own numbers and its range tombstones: one entry in `Meta`, written with every batch.
//!
//! A compaction only raises `compacted`. The sweep then removes the old versions from the engine,
//! in the order of `Log`, the store's history of changes, and `swept` says how far it has come. A
//! *position* is a revision (`main`) and the number of a change within it (`sub`). The keys that
//! one deletion removes can all share a position. A *range tombstone* is a large deletion whose
//! keys are still being removed (`range_tombstones.rs`).

use bytes::Bytes;

use super::{
    Revision, StoreError,
    encoding::{DecodeError, Decoder, put_signed, put_varint},
    gaps::Gaps,
    range_tombstones::RangeTombstones,
    record::{FORMAT, Position, Version, VersionPointer, damaged},
};
use crate::kv::{CountCache, Reader, Space};

/// The `Meta` key of the store's own state.
pub(super) const STATE_KEY: Bytes = Bytes::from_static(&[0]);
/// The format byte of the state while the store has gaps. Older programs refuse it.
const FORMAT_WITH_GAPS: u8 = FORMAT + 1;
/// The revision of the first change of a store.
pub(super) const FIRST_CHANGE: Revision = 2;

/// The store's own numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct State {
    /// Index of the last operation that was applied.
    pub applied_index: u64,
    /// The newest revision; 1 in an empty store.
    pub revision: Revision,
    /// The oldest revision that can be read; 0 before the first compaction.
    pub compacted: Revision,
    /// Compacted changes below this position have been removed from the engine. Answers and hashes
    /// do not depend on it.
    pub swept: Position,
    /// Whether entries may be missing (`gaps.rs`).
    pub has_gaps: bool,
}

impl Default for State {
    fn default() -> Self {
        Self {
            applied_index: 0,
            revision: 1,
            compacted: 0,
            swept: Position { main: 1, sub: 0 },
            has_gaps: false,
        }
    }
}

/// A million changes a second for a hundred thousand years do not reach this revision: a higher one
/// is damage.
pub(super) const REVISION_MAX: Revision = 1 << 62;

impl State {
    /// Where a key's newest version is once a change supersedes it. The `Log` does not have a key's
    /// first version, nor one whose change was swept: these are in `Current` only, and move to
    /// `Past` (`compaction.rs`).
    pub fn pointer_to(&self, version: &Version) -> VersionPointer {
        let position = version.position;
        VersionPointer { position, in_past: version.version == 1 || self.is_swept(position) }
    }

    /// Whether the sweep has removed the change at this position.
    pub fn is_swept(&self, position: Position) -> bool {
        position.main < self.compacted && position < self.swept
    }

    /// The oldest revision of which the sweep has removed no change, but at most the compacted one.
    ///
    /// It is 7 if `swept` is (7, 0), and 8 if `swept` is (7, 3).
    ///
    /// A sweep can also stop in the middle of a deletion whose keys share the position (8, 0). To
    /// store (8, 0) would then claim that revision 8 is untouched. So it stores the position just
    /// before that one, (7, `u32::MAX`), which no change has. The result is then 9.
    pub fn oldest(&self) -> Revision {
        // The number of revisions from `swept.main` on that cannot count as whole.
        let swept_in_part = match self.swept.sub {
            0 => 0,
            u32::MAX => 2,
            _ => 1,
        };
        self.compacted.min(self.swept.main + swept_in_part)
    }

    /// Checks that the applied index and the compacted revision have not fallen since `earlier`.
    pub fn assert_follows(&self, earlier: &State) {
        let follows = self.applied_index >= earlier.applied_index && self.compacted >= earlier.compacted;
        assert!(follows, "expected a state that follows {earlier:?}, found {self:?}");
    }

    /// Encodes the state and the range tombstones.
    pub fn encode_with(&self, tombstones: &RangeTombstones) -> Bytes {
        let mut out = self.encode().to_vec();
        tombstones.encode(&mut out);
        out.into()
    }

    /// Encodes the state alone, which decodes as one without range tombstones.
    pub fn encode(&self) -> Bytes {
        let mut out = vec![if self.has_gaps { FORMAT_WITH_GAPS } else { FORMAT }];
        put_varint(&mut out, self.applied_index);
        put_signed(&mut out, self.revision);
        put_signed(&mut out, self.compacted);
        self.swept.put(&mut out);
        out.into()
    }

    /// Decodes what [`State::encode_with`] wrote.
    pub fn decode_with(bytes: Bytes) -> Result<(Self, RangeTombstones), DecodeError> {
        let mut decoder = Decoder::new(bytes);
        let state = Self::decode_from(&mut decoder)?;
        let tombstones = RangeTombstones::decode(&mut decoder)?;
        Ok((state, tombstones))
    }

    fn decode_from(decoder: &mut Decoder) -> Result<Self, DecodeError> {
        let what = "the store's state";
        let has_gaps = match decoder.byte(what)? {
            FORMAT => false,
            FORMAT_WITH_GAPS => true,
            found => return Err(DecodeError::UnknownVersion { what, found, supported: FORMAT_WITH_GAPS }),
        };
        let state = Self {
            has_gaps,
            applied_index: decoder.varint("applied index")?,
            revision: decoder.signed("revision")?,
            compacted: decoder.signed("compacted revision")?,
            swept: Position::take(decoder, "swept position")?,
        };
        let sound = (1..=REVISION_MAX).contains(&state.revision)
            && (0..=state.revision).contains(&state.compacted)
            && (0..=state.compacted + 1).contains(&state.swept.main);
        if sound { Ok(state) } else { Err(DecodeError::OutOfRange { what }) }
    }
}

/// The revisions that a read may ask for, and what it needs to count the keys of a range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window<'c> {
    /// The revision of `Current`.
    pub newest: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    /// Whether the stored counts of keys (`key_counts.rs`) are up to date. They are not within an
    /// operation that has created or deleted a key.
    pub counts_are_current: bool,
    /// The results of earlier counts at old revisions, if the reader keeps them.
    pub count_cache: Option<&'c CountCache>,
    /// The store's gaps. A count fails if its range meets one, because the stored counts may be
    /// wrong where keys are lost. With `None` this is not checked.
    pub gaps: Option<&'c Gaps>,
}

impl Window<'_> {
    /// The revisions of a store in that state.
    pub fn of(state: &State) -> Self {
        Self {
            newest: state.revision,
            compacted: state.compacted,
            counts_are_current: true,
            count_cache: None,
            gaps: None,
        }
    }

    /// The revision that a request asks for; 0 or less is the newest.
    pub fn resolve(self, requested: Revision) -> Result<Revision, StoreError> {
        match requested {
            ..=0 => Ok(self.newest),
            _ if requested > self.newest => {
                Err(StoreError::FutureRevision { requested, current: self.newest })
            }
            _ if requested < self.compacted => {
                Err(StoreError::Compacted { requested, compacted: self.compacted })
            }
            _ => Ok(requested),
        }
    }
}

/// The state and range tombstones in an engine; those of an empty store if it has none.
pub(super) fn load_state(reader: &impl Reader) -> Result<(State, RangeTombstones), StoreError> {
    match reader.get(Space::Meta, &STATE_KEY)? {
        Some(value) => State::decode_with(value).map_err(damaged(Space::Meta)),
        None => Ok((State::default(), RangeTombstones::default())),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let _ = State::decode_with(bytes.into());
        }
    }
}
