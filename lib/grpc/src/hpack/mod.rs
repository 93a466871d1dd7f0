//! HPACK (RFC 7541), the compression of header fields.
//!
//! For each direction both sides keep the same table of fields: 61 static ones, and those that the
//! sender adds, within a size that the receiver allows. A field in the table takes one byte. So the
//! headers of repeated requests, and of all responses, take a few bytes.
//!
//! # Hostile senders
//! One byte can refer to a field of 4 KiB. So [`Decoder`] passes fields by reference, without a
//! copy. The receiver adds up their sizes and ignores fields beyond its limit. They are still
//! decoded, since the tables of both sides must stay equal. Integers and the table have limits,
//! too.

mod decoder;
mod encoder;
mod huffman;
mod table;

pub use decoder::{Decoder, Text};
pub use encoder::{Block, Encoder, Field};

/// The default size of a table (RFC 9113, section 6.5.2). We never request another.
pub const TABLE_BYTES: usize = 4_096;
/// How much a field counts beyond its name and value (RFC 7541, section 4.1).
pub const FIELD_OVERHEAD_BYTES: usize = 32;
/// The longest integer, without its prefix. This bounds its value.
const INTEGER_BYTES_MAX: usize = 4;

/// Why a header block is invalid. This ends the connection, since the tables are no longer equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HpackError {
    /// It ends within a field.
    #[error("a header block ends within a field")]
    Truncated,
    /// An integer is too large.
    #[error("an integer of a header block is too large")]
    Integer,
    /// An index is beyond the table.
    #[error("a header field refers to no entry of the table")]
    Index,
    /// A string is not valid Huffman code.
    #[error("a header string is not in Huffman's code")]
    Huffman,
    /// The table's size is changed within a block, or to more than we allow.
    #[error("the table's size is changed where or as it must not be")]
    TableSize,
}

/// Decodes an integer that begins with the last `prefix_bits` of the first byte (RFC 7541, section
/// 5.1).
fn integer(bytes: &mut &[u8], prefix_bits: u32) -> Result<usize, HpackError> {
    let (first, mut rest) = bytes.split_first().ok_or(HpackError::Truncated)?;
    let mask = (1_usize << prefix_bits) - 1;
    let mut value = usize::from(*first) & mask;
    if value == mask {
        let mut read = 0;
        loop {
            let (byte, after) = rest.split_first().ok_or(HpackError::Truncated)?;
            rest = after;
            if read == INTEGER_BYTES_MAX {
                return Err(HpackError::Integer);
            }
            value += usize::from(byte & 0x7f) << (7 * read);
            read += 1;
            if byte & 0x80 == 0 {
                break;
            }
        }
    }
    *bytes = rest;
    Ok(value)
}

/// Encodes an integer after the first bits of `first`.
fn put_integer(out: &mut bytes::BytesMut, first: u8, prefix_bits: u32, value: usize) {
    use bytes::BufMut as _;
    let mask = (1_usize << prefix_bits) - 1;
    if value < mask {
        out.put_u8(first | value as u8);
        return;
    }
    out.put_u8(first | mask as u8);
    let mut rest = value - mask;
    while rest >= 0x80 {
        out.put_u8(0x80 | (rest & 0x7f) as u8);
        rest >>= 7;
    }
    out.put_u8(rest as u8);
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use proptest::prelude::*;

    #[test]
    fn the_standards_integers_are_read() {
        // RFC 7541, appendix C.1.
        let read = |bytes: &[u8], prefix| integer(&mut &*bytes, prefix);
        assert_eq!(read(&[0b1110_1010], 5), Ok(10));
        assert_eq!(read(&[0x1f, 0x9a, 0x0a], 5), Ok(1_337));
        assert_eq!(read(&[0x2a], 8), Ok(42));
        assert_eq!(read(&[0x1f, 0x9a], 5), Err(HpackError::Truncated));
        assert_eq!(read(&[0x1f, 0xff, 0xff, 0xff, 0xff, 0x01], 5), Err(HpackError::Integer));
    }

    proptest! {
        #[test]
        fn integers_survive(value in 0_usize..1 << 28, prefix in 4_u32..8) {
            let mut written = BytesMut::new();
            put_integer(&mut written, 0, prefix, value);
            let mut rest = &written[..];
            prop_assert_eq!(integer(&mut rest, prefix), Ok(value));
            prop_assert!(rest.is_empty());
        }
    }
}
