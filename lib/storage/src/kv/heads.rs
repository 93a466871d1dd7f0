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
/// has no tail. An owner that gives a layout must ensure two things:
///
/// - The function gives the same answer for a value's head as for the whole value.
/// - No value in these spaces begins with the byte 255. The engine on disk uses that byte to mark
///   an entry whose tail is elsewhere.
pub type Layout = fn(Space, key: &Bytes, value: &Bytes) -> Option<Split>;

/// The name of a tail: the key that its entry has, or would have, in `Log`. It tells an engine
/// where to look for a copy of the tail that it has written already. The name is only a hint. The
/// engine compares the bytes or their checksum before it lets two entries share a copy.
pub type TailName = [u8; 12];

/// The place where a value may be divided.
#[cfg_attr(not(feature = "disk"), allow(dead_code))]
pub struct Split {
    /// The length of the head.
    pub(crate) head_bytes: usize,
    pub(crate) name: TailName,
    /// For an entry of `Log`, the bytes of its head that are the user key, which is its key in
    /// `Current`. The engine uses it to check whether the entry there shares the tail. The range is
    /// empty for the other spaces.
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
