//! The form that an entry has in a table when its value is divided (`separation.rs`): the short
//! *head* stays in the table, with a *pointer* to the *tail* in a value file.
//!
//! ```text
//! ff 00 value                            a whole value that begins with ff
//! ff 01 file (8) extent head             a head, whose tail is in a value file
//! ff 02 file (8) extent extent head      the same for a tail that has a base
//! extent = offset (8) · ordinal (4) · stored bytes (4) · tail bytes (4) · checksum (4)
//! ```
//! Every other entry is a whole value. Numbers are little-endian. The checksum is in the pointer
//! and not in the file, so an old or misplaced file is refused like a flipped bit.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{Head, KvError};

/// The first byte of a pointer or an escaped value. The store begins none of its own values with it
/// (see `Layout`), so those of format 3 need no escape.
const TAG: u8 = u8::MAX;
const ESCAPED: u8 = 0;
const SEPARATED: u8 = 1;
const WITH_BASE: u8 = 2;
/// The length of the tag and the kind.
const PREFIX_BYTES: usize = 2;
const FILE_BYTES: usize = 8;
const EXTENT_BYTES: usize = 24;
/// An error quotes so many bytes of an entry.
const QUOTED_BYTES_MAX: usize = 8;

/// The place of a tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The number of the value file.
    pub file: u64,
    pub tail: Extent,
    /// An earlier tail of the file, which is the dictionary for this one. It has no base itself.
    pub base: Option<Extent>,
}

/// The bytes of a tail in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    pub offset: u64,
    /// The number of tails before it in the file.
    pub ordinal: u32,
    /// Its length in the file. It is compressed with LZ4 if this is less than `tail_bytes`.
    pub stored_bytes: u32,
    pub tail_bytes: u32,
    /// The low bits of the XXH3 of the stored bytes.
    pub checksum: u32,
}

/// A decoded entry: a whole value, or a head with the place of its tail.
#[derive(Clone)]
pub struct Stored {
    pub head: Bytes,
    pub tail: Option<Pointer>,
}

impl Pointer {
    /// Appends the beginning of the entry for this tail. The head follows.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[TAG, if self.base.is_some() { WITH_BASE } else { SEPARATED }]);
        out.put_u64_le(self.file);
        for extent in self.extents() {
            out.put_u64_le(extent.offset);
            out.put_u32_le(extent.ordinal);
            out.put_u32_le(extent.stored_bytes);
            out.put_u32_le(extent.tail_bytes);
            out.put_u32_le(extent.checksum);
        }
    }

    /// The parts of the file that a read needs.
    pub fn extents(&self) -> impl Iterator<Item = Extent> + use<> {
        std::iter::once(self.tail).chain(self.base)
    }
}

impl Extent {
    fn take(entry: &mut Bytes) -> Self {
        Self {
            offset: entry.get_u64_le(),
            ordinal: entry.get_u32_le(),
            stored_bytes: entry.get_u32_le(),
            tail_bytes: entry.get_u32_le(),
            checksum: entry.get_u32_le(),
        }
    }
}

impl Stored {
    pub fn whole(value: Bytes) -> Self {
        Self { head: value, tail: None }
    }

    pub fn decode(entry: Bytes) -> Result<Self, KvError> {
        const POINTER_BYTES: usize = PREFIX_BYTES + FILE_BYTES + EXTENT_BYTES;
        match entry[..] {
            [TAG, ESCAPED, ..] => Ok(Self::whole(entry.slice(PREFIX_BYTES..))),
            [TAG, SEPARATED, ..] if entry.len() >= POINTER_BYTES => Ok(Self::separated(entry)),
            [TAG, WITH_BASE, ..] if entry.len() >= POINTER_BYTES + EXTENT_BYTES => Ok(Self::separated(entry)),
            [TAG, ..] => {
                let found = entry.slice(..entry.len().min(QUOTED_BYTES_MAX));
                let cause = format!("expected a pointer to a value, found {found:?}");
                Err(KvError::Damaged { what: "an entry of a table".to_owned(), cause })
            }
            _ => Ok(Self::whole(entry)),
        }
    }

    /// Decodes an entry that is long enough for its pointer.
    fn separated(mut entry: Bytes) -> Self {
        let has_base = matches!(entry[..], [TAG, WITH_BASE, ..]);
        entry.advance(PREFIX_BYTES);
        let file = entry.get_u64_le();
        let tail = Extent::take(&mut entry);
        let base = if has_base { Some(Extent::take(&mut entry)) } else { None };
        Self { head: entry, tail: Some(Pointer { file, tail, base }) }
    }

    pub fn into_head(self) -> Head {
        Head {
            bytes: self.head,
            omitted_bytes: self.tail.map_or(0, |pointer| pointer.tail.tail_bytes as usize),
        }
    }
}

/// Whether a whole value would be taken for a pointer.
#[inline]
pub fn needs_escape(value: &[u8]) -> bool {
    value.first() == Some(&TAG)
}

/// The entry for a whole value.
#[inline]
pub fn escape(value: Bytes) -> Bytes {
    if needs_escape(&value) { [&[TAG, ESCAPED], &value[..]].concat().into() } else { value }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_are_a_value_and_decode_without_a_panic(
            mut value in prop::collection::vec(any::<u8>(), 0..80),
            beginning in prop::sample::select(vec![&[][..], &[TAG], &[TAG, ESCAPED], &[TAG, SEPARATED], &[TAG, WITH_BASE]]),
        ) {
            value.splice(..0, beginning.iter().copied());
            let value = Bytes::from(value);
            let _ = Stored::decode(value.clone());
            let stored = Stored::decode(escape(value.clone())).unwrap();
            prop_assert_eq!((stored.head, stored.tail), (value, None));
        }
    }

    #[test]
    fn the_bytes_of_a_pointer_are_fixed() {
        let tail = Extent { offset: 2, ordinal: 3, stored_bytes: 4, tail_bytes: 5, checksum: 6 };
        let base = Extent { offset: 7, ordinal: 8, stored_bytes: 9, tail_bytes: 10, checksum: 11 };
        let first = &b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\x04\0\0\0\x05\0\0\0\x06\0\0\0"[..];
        let second = &b"\x07\0\0\0\0\0\0\0\x08\0\0\0\x09\0\0\0\x0a\0\0\0\x0b\0\0\0"[..];
        for (base, expected) in [
            (None, [b"\xff\x01", first, b"head"].concat()),
            (Some(base), [b"\xff\x02", first, second, b"head"].concat()),
        ] {
            let pointer = Pointer { file: 1, tail, base };
            let entry = crate::arena::Arena::default().store(|out| pointer.encode(out), b"head");
            assert_eq!(entry, expected);
            assert_eq!(Stored::decode(entry).unwrap().tail, Some(pointer));
        }
    }
}
