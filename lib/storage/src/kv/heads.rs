//! Heads and tails of values. An engine may keep the tail of a long value apart from its key, and
//! readers that need only the head do not pay for the tail.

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

/// Says where an entry of `Log`, `Current` or `Past` may be divided. It gives the same answer for
/// the head alone. An owner with a layout has written no value there that begins with the byte 255.
pub type Layout = fn(Space, key: &Bytes, value: &Bytes) -> Option<Split>;

/// Entries with one name probably have the same tail. It is the key of the one in `Log`.
pub type TailName = [u8; 12];

/// The place where a value may be divided.
#[cfg_attr(not(feature = "disk"), allow(dead_code))]
pub struct Split {
    /// The length of the head.
    pub(crate) head_bytes: usize,
    pub(crate) name: TailName,
    /// The place in the head of an entry of `Log` that has its key of `Current`.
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
