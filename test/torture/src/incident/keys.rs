//! The keys and values of an incident.
//!
//! Every value begins with the *mark* of its key. The store does not compress random bytes, so the
//! marks in a file show which keys a damaged range has held.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_load::Rng;

const MARK_BYTES: usize = 8;
/// The first keys of the shards after the first one, if the keyspace is divided.
pub const BOUNDARIES: [&str; 3] = ["k01000", "k02000", "v"];

/// Keys with values of one size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// The values are in tables.
    Small,
    /// The values are in value files.
    Large,
}

impl Family {
    pub const ALL: [Self; 2] = [Self::Small, Self::Large];

    pub fn count(self) -> usize {
        match self {
            Self::Small => 3_000,
            Self::Large => 300,
        }
    }

    pub fn key(self, number: usize) -> String {
        match self {
            Self::Small => format!("k{number:05}"),
            Self::Large => format!("v{number:05}"),
        }
    }

    /// A value that no earlier write has had.
    pub fn new_value(self, key: &str, rng: &mut Rng) -> Bytes {
        let length = match self {
            Self::Small => 64,
            Self::Large => 600,
        };
        let noise = (MARK_BYTES..length).map(|_| rng.below(256) as u8);
        mark(key).into_iter().chain(noise).collect()
    }
}

/// One new key in each shard.
pub fn fresh_keys(number: u64) -> Vec<String> {
    let starts = ["a"].into_iter().chain(BOUNDARIES);
    starts.map(|start| format!("{start}/{number:05}")).collect()
}

/// The offset of the last mark of a key.
pub fn find(bytes: &[u8], key: &str) -> Option<usize> {
    let mark = mark(key);
    bytes.windows(MARK_BYTES).rposition(|window| window == mark)
}

/// Those of the keys whose marks are in the bytes.
pub fn marked_in<'k>(bytes: &[u8], keys: impl Iterator<Item = &'k String>) -> BTreeSet<String> {
    let by_mark: BTreeMap<[u8; MARK_BYTES], &String> = keys.map(|key| (mark(key), key)).collect();
    bytes.windows(MARK_BYTES).filter_map(|window| by_mark.get(window)).map(|key| (*key).clone()).collect()
}

fn mark(key: &str) -> [u8; MARK_BYTES] {
    let number = key.bytes().fold(0_u64, |number, byte| number.wrapping_mul(131).wrapping_add(byte.into()));
    Rng::new(number, 0).below(u64::MAX).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_file_tell_their_keys() {
        let mut rng = Rng::new(1, 1);
        let keys: Vec<String> = (0..100).map(|number| Family::Small.key(number)).collect();
        let file: Vec<u8> = keys.iter().flat_map(|key| Family::Small.new_value(key, &mut rng)).collect();
        let from = find(&file, "k00010").unwrap();
        let to = find(&file, "k00012").unwrap();
        assert_eq!(Vec::from_iter(marked_in(&file[from..to], keys.iter())), ["k00010", "k00011"]);
        assert_eq!(find(&file, "k00100"), None);
    }
}
