//! The ends of ranges of keys, as the API has them.

use bytes::Bytes;

/// As the end of a range, this means that there is no upper bound. As its start, it is the smallest
/// key.
pub const OPEN: &[u8] = b"\0";

/// The first key after those with a prefix: the last byte below 0xff is incremented, and the rest
/// is cut off.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    match prefix.iter().rposition(|byte| *byte < 0xff) {
        None => Bytes::from_static(OPEN),
        Some(last) => {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            end.into()
        }
    }
}
