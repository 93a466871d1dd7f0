//! The form that an entry has in a table when its tail is in a value file.
//!
//! ```text
//! ff 00 value                            a whole value that begins with ff
//! ff 01 pointer head                     a head, whose tail is in a value file
//! pointer = file (8) · offset (8) · ordinal (4) · stored bytes (4) · tail bytes (4) · checksum (4)
//! ```
//! Every other entry is a whole value. Numbers are little-endian. The checksum is in the pointer
//! and not in the file, so an old or misplaced file is refused like a flipped bit.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{Head, KvError};

const TAG: u8 = 0xff;
const ESCAPED: u8 = 0;
const SEPARATED: u8 = 1;
const POINTER_BYTES: usize = 32;

/// The place of a tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pointer {
    /// The number of the value file.
    pub file: u64,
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
pub struct Stored {
    pub head: Bytes,
    pub tail: Option<Pointer>,
}

impl Pointer {
    /// The entry for this tail behind `head`.
    pub fn encode(&self, head: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(2 + POINTER_BYTES + head.len());
        out.extend_from_slice(&[TAG, SEPARATED]);
        [self.file, self.offset].into_iter().for_each(|number| out.put_u64_le(number));
        let rest = [self.ordinal, self.stored_bytes, self.tail_bytes, self.checksum];
        rest.into_iter().for_each(|number| out.put_u32_le(number));
        out.extend_from_slice(head);
        out.into()
    }
}

impl Stored {
    pub fn whole(value: Bytes) -> Self {
        Self { head: value, tail: None }
    }

    pub fn decode(mut entry: Bytes) -> Result<Self, KvError> {
        match entry[..] {
            [TAG, ESCAPED, ..] => Ok(Self::whole(entry.slice(2..))),
            [TAG, SEPARATED, ..] if entry.len() >= 2 + POINTER_BYTES => {
                entry.advance(2);
                let pointer = Pointer {
                    file: entry.get_u64_le(),
                    offset: entry.get_u64_le(),
                    ordinal: entry.get_u32_le(),
                    stored_bytes: entry.get_u32_le(),
                    tail_bytes: entry.get_u32_le(),
                    checksum: entry.get_u32_le(),
                };
                Ok(Self { head: entry, tail: Some(pointer) })
            }
            [TAG, ..] => Err(KvError::Damaged {
                what: "an entry of a table".to_owned(),
                cause: format!(
                    "expected a pointer to a value, found {:?}",
                    entry.slice(..entry.len().min(8))
                ),
            }),
            _ => Ok(Self::whole(entry)),
        }
    }

    pub fn into_head(self) -> Head {
        Head { bytes: self.head, omitted_bytes: self.tail.map_or(0, |tail| tail.tail_bytes as usize) }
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
            mut value in prop::collection::vec(any::<u8>(), 0..60),
            beginning in prop::sample::select(vec![&[][..], &[TAG], &[TAG, ESCAPED], &[TAG, SEPARATED]]),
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
        let pointer = Pointer { file: 1, offset: 2, ordinal: 3, stored_bytes: 4, tail_bytes: 5, checksum: 6 };
        let entry = pointer.encode(b"head");
        let expected =
            b"\xff\x01\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\x04\0\0\0\x05\0\0\0\x06\0\0\0head";
        assert_eq!(entry, expected[..]);
        assert_eq!(Stored::decode(entry).unwrap().tail, Some(pointer));
    }
}
