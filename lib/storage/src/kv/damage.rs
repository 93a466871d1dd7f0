//! The damage that an engine has found, for the store that repairs it.

use bytes::Bytes;

use super::{Batch, KvError, Space, Span};

/// The words by which the text in `KvError::Damaged` says that the system has given an error, or
/// that a file is missing. The text is searched for them, because the released type cannot take
/// another variant.
pub(super) const UNREADABLE: &str = "cannot be read";
pub(super) const MISSING: &str = "is missing";

impl KvError {
    /// Whether it is damage that showed as an error of the system, and not as wrong bytes.
    #[doc(hidden)]
    pub fn is_unreadable(&self) -> bool {
        matches!(self, KvError::Damaged { cause, .. } if cause.contains(UNREADABLE))
    }

    /// Whether it is damage that may end by itself: a file is unreadable or missing.
    #[doc(hidden)]
    pub fn may_pass(&self) -> bool {
        matches!(self, KvError::Damaged { cause, .. } if is_passing_cause(cause))
    }
}

/// Whether the words for some damage say that a file is unreadable or missing.
pub(crate) fn is_passing_cause(words: &str) -> bool {
    words.contains(UNREADABLE) || words.contains(MISSING)
}

/// What an engine has found since it was last asked.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Findings {
    /// The keys of entries with a damaged value: its head, which is stored with the key, could be
    /// read, and its tail in a value file could not.
    pub values: Vec<(Space, Bytes)>,
    /// The state of the blocks that hold the keys.
    pub blocks: Blocks,
}

/// The state of the blocks that hold an engine's keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Blocks {
    /// No damage is known.
    #[default]
    Sound,
    /// A read has failed, and the engine is finding out how far the damage reaches.
    Suspect,
    /// Some are lost, and [`Kv::excise`](super::Kv::excise) removes them.
    Lost,
    /// Some are lost, and the last attempt to remove them has found too little free space.
    LostWithoutRoom,
}

impl Blocks {
    pub(crate) fn are_lost(self) -> bool {
        matches!(self, Blocks::Lost | Blocks::LostWithoutRoom)
    }
}

/// The store's callback for [`Kv::excise`](super::Kv::excise). It gets the spans whose entries may
/// have been lost, and returns the batch that records them.
pub type RecordLoss<'r> = &'r mut dyn FnMut(&[(Space, Span)]) -> Batch;

/// Names the entry in the error for its damaged value.
pub(super) fn name_value(error: KvError, space: Space, key: &[u8]) -> KvError {
    let KvError::Damaged { what, cause } = error else { return error };
    KvError::Damaged { what: format!("{} in {what}", describe_value(space, key)), cause }
}

/// The words for the value of an entry. The keys of the history begin with their revision.
pub(crate) fn describe_value(space: Space, key: &[u8]) -> String {
    match key.first_chunk() {
        Some(revision) if space != Space::Current => {
            format!("a value of revision {}", i64::from_be_bytes(*revision))
        }
        _ => format!("the value of \"{}\"", key.escape_ascii()),
    }
}
