//! Heads and tails of values. An engine may keep the tail of a long value apart from its key, and
//! readers that need only the head do not pay for the tail.
//!
//! In the store, the tail is a user's value, and the head is all that precedes it in the entry,
//! such as its revisions and its lease. The engine does not know the format of entries, so its
//! owner, the store, gives it a [`Layout`] that finds the boundary.

use std::ops::Range;

use bytes::Bytes;

use super::{Direction, Entry, KvError, Reader, Space, Span};

/// The beginning of a value, which is all of it unless the engine keeps a tail elsewhere.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// The part of the value that is stored with the key.
    pub bytes: Bytes,
    /// The length of the rest in bytes.
    pub omitted_bytes: usize,
}

impl From<Bytes> for Head {
    fn from(bytes: Bytes) -> Self {
        Self { bytes, omitted_bytes: 0 }
    }
}

/// A function that says where an entry of `Log`, `Current` or `Past` may be divided; `None` if it
/// has no tail. It gives the same answer for the head alone. An owner with a layout has written no
/// value in these spaces that begins with the byte 255, with which the engine on disk marks an
/// entry whose tail is elsewhere.
pub type Layout = fn(Space, key: &Bytes, value: &Bytes) -> Option<Split>;

/// The name of a tail. Entries with one name probably have the same tail, so an engine can keep one
/// copy for all of them. The name is the key that such an entry has in `Log`.
pub type TailName = [u8; 12];

/// The place where a value may be divided.
#[cfg_attr(not(feature = "disk"), allow(dead_code))]
pub struct Split {
    /// The length of the head.
    pub(crate) head_bytes: usize,
    pub(crate) name: TailName,
    /// For an entry of `Log`, the bytes of its head that are the user key, which is its key in
    /// `Current`. The range is empty for the other spaces.
    pub(crate) current_key: Range<usize>,
}

/// A reader that gives heads in place of values.
pub struct HeadReader<'r, R>(pub &'r R);

impl<R: Reader> Reader for HeadReader<'_, R> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.0.get_beginning(space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.0.scan_heads(space, span, direction).map(|entry| entry.map(|(key, head)| (key, head.bytes)))
    }
}
