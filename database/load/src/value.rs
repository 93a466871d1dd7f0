//! Values of any size, of which a history keeps only a short text.
//!
//! In the model a large value is a text that ends with its size: `17-3~100000`. On the wire,
//! pseudorandom bytes that are derived from the text pad it to that size. So a reader can verify
//! the whole value without storing it.

use bytes::Bytes;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use synod_check::specification::key_value::Blob;

/// Separates the text from the size.
const MARK: char = '~';
/// The padding repeats after this many bytes.
const BLOCK_BYTES: usize = 4 << 10;
/// The prime of the FNV hash, by which a text becomes the seed of its padding.
const FNV_PRIME: u64 = 0x100_0000_01b3;
/// How much of a corrupted value is shown.
const SHOWN_BYTES_MAX: usize = 48;

/// The model's text for a value of `bytes` bytes. If the value has no room for its size and some
/// padding, the text is filled up with dots instead, and is sent as it is.
pub fn sized(text: &str, bytes: usize) -> String {
    let sized = format!("{text}{MARK}{bytes}");
    if sized.len() < bytes { sized } else { format!("{text:.<bytes$}") }
}

/// Converts a value of the model to the one that is sent.
pub fn to_wire(value: &[u8]) -> Bytes {
    let Some(bytes) = size(value) else { return Bytes::copy_from_slice(value) };
    let mut out = value.to_vec();
    out.push(b'\n');
    let seed = value.iter().fold(0_u64, |seed, byte| seed.wrapping_mul(FNV_PRIME) ^ u64::from(*byte));
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let block: Vec<u8> =
        (0..BLOCK_BYTES.min(bytes).div_ceil(8)).flat_map(|_| random.next_u64().to_le_bytes()).collect();
    while out.len() < bytes {
        out.extend_from_slice(&block[..block.len().min(bytes - out.len())]);
    }
    out.into()
}

/// Converts a received value to that of the model. A corrupted value does not equal any that was
/// sent.
pub fn from_wire(value: &Bytes) -> Blob {
    let text = value.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if size(text).is_none_or(|bytes| bytes == value.len()) && to_wire(text) == *value {
        return text.into();
    }
    let begin = String::from_utf8_lossy(&value[..value.len().min(SHOWN_BYTES_MAX)]).into_owned();
    format!("{} other bytes that begin with {begin:?}", value.len()).as_bytes().into()
}

/// The size at the end of a text, if there is one and it exceeds the text's own length.
fn size(text: &[u8]) -> Option<usize> {
    let (_, size) = std::str::from_utf8(text).ok()?.rsplit_once(MARK)?;
    size.parse().ok().filter(|&bytes| bytes > text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_value_is_known_by_its_text_and_a_changed_one_is_not() {
        let text = sized("17-3", 100_000);
        let wire = to_wire(text.as_bytes());
        assert_eq!(wire.len(), 100_000);
        assert_eq!(from_wire(&wire), Blob::from(text.as_bytes()));
        for changed in [0, 5, 50_000, 99_999] {
            let mut bytes = wire.to_vec();
            bytes[changed] ^= 1;
            assert_ne!(from_wire(&bytes.into()), Blob::from(text.as_bytes()), "byte {changed}");
        }
        assert_ne!(from_wire(&wire.slice(..99_999)), Blob::from(text.as_bytes()));
    }

    #[test]
    fn a_small_value_is_itself() {
        assert!((4..20).all(|bytes| to_wire(sized("17-3", bytes).as_bytes()).len() == bytes));
        assert_eq!(to_wire(b"17-3"), Bytes::from_static(b"17-3"));
        assert_eq!(from_wire(&Bytes::from_static(b"17-3")), Blob::from(&b"17-3"[..]));
    }
}
