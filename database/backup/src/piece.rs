//! The format of a piece: a header, its compressed frames, and a SHA-256.
//!
//! The checksum also covers the piece's path, so a file under another name counts as damaged.

use bytes::Bytes;
use ring::digest;
use synod_database::backup::Frame;
use synod_database::codec::Codec;

/// The number is the version of the format.
const HEADER: &[u8] = b"synod changes 1\n";
/// LZ4 cannot compress by a higher factor, so a piece that claims more is invalid.
const RATIO_MAX: usize = 256;

fn checksum(path: &str, content: &[u8]) -> digest::Digest {
    let mut digest = digest::Context::new(&digest::SHA256);
    // Without the suffix, the checksum still fits after the file was decrypted by hand.
    digest.update(path.trim_end_matches(".age").as_bytes());
    digest.update(content);
    digest.finish()
}

/// The content of the piece at `path`, before any encryption. `frames` has the encoded frames, one
/// after the other.
pub fn encode(path: &str, frames: &[u8]) -> Vec<u8> {
    let mut out = [HEADER, &lz4_flex::block::compress_prepend_size(frames)].concat();
    out.extend_from_slice(checksum(path, &out).as_ref());
    out
}

/// The error says what is wrong with the file.
pub fn decode(path: &str, bytes: &[u8]) -> Result<Vec<Frame>, &'static str> {
    let (content, found) =
        bytes.split_last_chunk::<{ digest::SHA256_OUTPUT_LEN }>().ok_or("it is cut off")?;
    if checksum(path, content).as_ref() != found {
        return Err("its checksum does not fit its name and its content");
    }

    let compressed = content.strip_prefix(HEADER).ok_or("it has the format of a later version")?;
    let mut plain =
        Bytes::from(decompress(compressed, RATIO_MAX * bytes.len()).ok_or("it cannot be decompressed")?);
    let mut frames = Vec::new();
    while !plain.is_empty() {
        frames.push(Frame::decode(&mut plain).ok_or("it has an invalid frame")?);
    }
    Ok(frames)
}

/// `None` if the input is invalid, or claims a size above `bytes_max`.
fn decompress(compressed: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let size = u32::from_le_bytes(*compressed.first_chunk()?);
    if size as usize > bytes_max {
        return None;
    }
    lz4_flex::block::decompress_size_prepended(compressed).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        // Guarantee (hostile): A piece of a backup that is changed, cut off or renamed is refused.
        // Arbitrary bytes with a right checksum cause no panic.
        #[test]
        fn only_the_piece_that_was_written_is_read(at: prop::sample::Index, flipped in 1..=255u8, junk: Vec<u8>) {
            let frame = Frame { until: 9, pages: vec![junk.clone().into()], ..Frame::default() };
            let mut piece = encode("a.age", &frame.to_bytes().repeat(2));
            prop_assert_eq!(decode("a", &piece), Ok(vec![frame.clone(), frame]));
            prop_assert!(decode("b", &piece).is_err() && decode("a", &piece[..at.index(piece.len())]).is_err());
            *at.get_mut(&mut piece) ^= flipped;
            prop_assert!(decode("a", &piece).is_err());
            let content = [HEADER, &junk].concat();
            let _ = decode("a", &[&content, checksum("a", &content).as_ref()].concat());
            let _ = decode("a", &encode("a", &junk));
        }
    }
}
