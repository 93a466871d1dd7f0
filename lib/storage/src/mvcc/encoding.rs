//! The primitives of the store's binary encodings: varints and length-prefixed bytes.
//!
//! Unsigned numbers are LEB128. Signed ones are zigzag-encoded first, so that small negative
//! numbers stay short. The decoder checks every length against its input, allocates nothing (byte
//! strings are slices of the input), and refuses numbers that do not fit.

use std::ops::Deref;

use bytes::{Buf, Bytes};

use crate::kv::Span;

/// The length of the checksum at the end of a chunk or a page.
pub(crate) const CHECKSUM_BYTES: usize = 4;
/// The bit of a varint's byte that says that another byte follows.
const CONTINUES: u8 = 0x80;

/// Why bytes could not be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends before the value does.
    #[error("cut off while reading {what}")]
    Truncated {
        /// The name of the value.
        what: &'static str,
    },
    /// A number that does not fit its type.
    #[error("{what} is out of range")]
    OutOfRange {
        /// The name of the value.
        what: &'static str,
    },
    /// A tag that this version does not know.
    #[error("{what} has unknown tag {tag}")]
    UnknownTag {
        /// The name of the value.
        what: &'static str,
        /// The tag found.
        tag: u8,
    },
    /// Written by a newer version, or by another program.
    #[error("{what} has format version {found}, this program reads up to {supported}")]
    UnknownVersion {
        /// The name of the value.
        what: &'static str,
        /// The version found.
        found: u8,
        /// The newest version that is understood.
        supported: u8,
    },
    /// Transactions nested deeper than any valid one.
    #[error("nested too deeply")]
    TooDeep,
    /// More bytes than the value has.
    #[error("{count} bytes too many")]
    TrailingBytes {
        /// The number of extra bytes.
        count: usize,
    },
    /// The checksum does not fit the bytes.
    #[error("the checksum of {what} does not match")]
    Checksum {
        /// The name of the value.
        what: &'static str,
    },
}

pub(crate) fn put_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= u64::from(CONTINUES) {
        out.push(number as u8 | CONTINUES);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn put_signed(out: &mut Vec<u8>, number: i64) {
    put_varint(out, ((number << 1) ^ (number >> 63)) as u64);
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends the start, a flag for whether there is an end, and the end, which is empty otherwise.
pub(crate) fn put_span(out: &mut Vec<u8>, span: &Span) {
    put_bytes(out, &span.start);
    out.push(u8::from(span.end.is_some()));
    put_bytes(out, span.end.as_deref().unwrap_or_default());
}

pub(crate) fn with_checksum(mut out: Vec<u8>) -> Bytes {
    let checksum = crc32fast::hash(&out);
    out.extend_from_slice(&checksum.to_le_bytes());
    out.into()
}

/// Checks and removes the checksum at the end.
pub(crate) fn without_checksum(bytes: &Bytes, what: &'static str) -> Result<Bytes, DecodeError> {
    let cut = bytes.len().checked_sub(CHECKSUM_BYTES).ok_or(DecodeError::Truncated { what })?;
    if crc32fast::hash(&bytes[..cut]).to_le_bytes() != bytes[cut..] {
        return Err(DecodeError::Checksum { what });
    }
    Ok(bytes.slice(..cut))
}

/// What a [`Decoder`] reads. Each piece that is split from [`Bytes`] costs two atomic operations,
/// so a caller that keeps none of them passes a plain slice.
pub(crate) trait Input: Buf + Deref<Target = [u8]> + Clone {
    /// Removes and returns the first bytes.
    fn take_front(&mut self, length: usize) -> Self;
}

impl Input for Bytes {
    fn take_front(&mut self, length: usize) -> Self {
        self.split_to(length)
    }
}

impl Input for &[u8] {
    fn take_front(&mut self, length: usize) -> Self {
        let (front, rest) = self.split_at(length);
        *self = rest;
        front
    }
}

/// Reads values from the front of some bytes. The argument `what` of its methods names the value in
/// an error.
pub(crate) struct Decoder<B = Bytes> {
    rest: B,
}

impl Decoder {
    pub fn new(bytes: Bytes) -> Self {
        Self::of(bytes)
    }

    pub fn span(&mut self, what: &'static str) -> Result<Span, DecodeError> {
        let start = self.bytes(what)?;
        let has_end = self.flag(what)?;
        let end = self.bytes(what)?;
        Ok(Span { start, end: has_end.then_some(end) })
    }
}

impl<B: Input> Decoder<B> {
    pub fn of(bytes: B) -> Self {
        Self { rest: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn byte(&mut self, what: &'static str) -> Result<u8, DecodeError> {
        let byte = *self.rest.first().ok_or(DecodeError::Truncated { what })?;
        self.rest.advance(1);
        Ok(byte)
    }

    /// Reads a format byte, and refuses every format except `supported`.
    pub fn format(&mut self, what: &'static str, supported: u8) -> Result<(), DecodeError> {
        match self.byte(what)? {
            found if found == supported => Ok(()),
            found => Err(DecodeError::UnknownVersion { what, found, supported }),
        }
    }

    pub fn varint(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        let mut number = 0u64;
        for (index, byte) in self.rest.iter().enumerate() {
            // Nine bytes hold 63 bits; the tenth holds the last one.
            if index == 9 && *byte > 1 {
                return Err(DecodeError::OutOfRange { what });
            }
            number |= u64::from(byte & !CONTINUES) << (7 * index);
            if byte & CONTINUES == 0 {
                self.rest.advance(index + 1);
                return Ok(number);
            }
        }
        Err(DecodeError::Truncated { what })
    }

    pub fn signed(&mut self, what: &'static str) -> Result<i64, DecodeError> {
        let number = self.varint(what)?;
        Ok((number >> 1) as i64 ^ -((number & 1) as i64))
    }

    pub fn unsigned_32(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        u32::try_from(self.varint(what)?).map_err(|_| DecodeError::OutOfRange { what })
    }

    pub fn flag(&mut self, what: &'static str) -> Result<bool, DecodeError> {
        match self.byte(what)? {
            0 => Ok(false),
            1 => Ok(true),
            tag => Err(DecodeError::UnknownTag { what, tag }),
        }
    }

    /// Length-prefixed bytes, as a slice of the input.
    pub fn bytes(&mut self, what: &'static str) -> Result<B, DecodeError> {
        match usize::try_from(self.varint(what)?) {
            Ok(length) if length <= self.rest.len() => Ok(self.rest.take_front(length)),
            _ => Err(DecodeError::Truncated { what }),
        }
    }

    /// Exactly `N` bytes.
    pub fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], DecodeError> {
        let array = self.rest.first_chunk::<N>().copied().ok_or(DecodeError::Truncated { what })?;
        self.rest.advance(N);
        Ok(array)
    }

    /// Everything that is left.
    pub fn rest(self) -> B {
        self.rest
    }

    /// Fails if anything is left.
    pub fn finish(self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            count => Err(DecodeError::TrailingBytes { count }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn numbers_and_bytes_come_back(number: u64, signed: i64, bytes: Vec<u8>) {
            let mut out = Vec::new();
            put_varint(&mut out, number);
            put_signed(&mut out, signed);
            put_bytes(&mut out, &bytes);
            let mut decoder = Decoder::new(out.into());
            prop_assert_eq!(decoder.varint("a"), Ok(number));
            prop_assert_eq!(decoder.signed("b"), Ok(signed));
            prop_assert_eq!(decoder.bytes("c").unwrap(), bytes);
            prop_assert_eq!(decoder.finish(), Ok(()));
        }
    }

    #[test]
    fn a_number_that_does_not_fit_is_refused() {
        let mut decoder = Decoder::new(Bytes::from_static(&[0xff; 10]));
        assert_eq!(decoder.varint("n"), Err(DecodeError::OutOfRange { what: "n" }));
        let mut decoder = Decoder::new(Bytes::from_static(&[0xff; 4]));
        assert_eq!(decoder.varint("n"), Err(DecodeError::Truncated { what: "n" }));
    }

    #[test]
    fn a_claimed_length_beyond_the_input_is_refused() {
        let mut out = Vec::new();
        put_varint(&mut out, u64::MAX);
        out.push(1);
        assert_eq!(Decoder::new(out.into()).bytes("b"), Err(DecodeError::Truncated { what: "b" }));
    }
}
