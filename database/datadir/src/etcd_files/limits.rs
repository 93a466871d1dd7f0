//! Finds the keys and values in a file of etcd that are beyond Synod's limits.

use std::fmt::Write as _;

use synod_storage::mvcc::KEY_BYTES_MAX;

/// Members send each other an entry as a whole, in messages of at most 16 MiB.
const ENTRY_BYTES_MAX: usize = 15 << 20;
/// The most keys that the refusal names. Further changes are only counted.
const LISTED_MAX: usize = 100;
/// The refusal shows only the beginning of a longer key.
const SHOWN_KEY_BYTES_MAX: usize = 200;

/// Whether a change is beyond a limit. `entry_bytes` is its whole size in the file.
pub fn is_oversized(key: &[u8], entry_bytes: usize) -> bool {
    key.len() > KEY_BYTES_MAX || entry_bytes > ENTRY_BYTES_MAX
}

/// The changes beyond a limit.
#[derive(Default)]
pub struct Oversized {
    /// The hash of each key, and a line about its last such change.
    listed: Vec<(u32, String)>,
    unlisted: u64,
}

impl Oversized {
    /// Notes a change if it is beyond a limit.
    pub fn check(&mut self, key: &[u8], entry_bytes: usize, revision: i64) {
        if !is_oversized(key, entry_bytes) {
            return;
        }
        let shown = String::from_utf8_lossy(&key[..key.len().min(SHOWN_KEY_BYTES_MAX)]);
        let cut = if key.len() > SHOWN_KEY_BYTES_MAX { "..." } else { "" };
        let size = if key.len() > KEY_BYTES_MAX {
            format!("the key has {} bytes, and the limit is {KEY_BYTES_MAX}", key.len())
        } else {
            format!("the key and its value have {entry_bytes} bytes, and the limit is {ENTRY_BYTES_MAX}")
        };
        let hash = crc32c::crc32c(key);
        self.listed.retain(|(other, _)| *other != hash);
        if self.listed.len() < LISTED_MAX {
            self.listed.push((hash, format!("{shown:?}{cut} at revision {revision}: {size}")));
        } else {
            self.unlisted += 1;
        }
    }

    /// Why the file cannot be imported, and the cure; `None` if all is within the limits.
    pub fn refusal(self) -> Option<String> {
        if self.listed.is_empty() {
            return None;
        }
        let mut text = "these keys, or old versions of them, are too large for Synod:".to_owned();
        for (_, line) in &self.listed {
            let _ = write!(text, "\n  {line}");
        }
        if self.unlisted > 0 {
            let _ = write!(text, "\n  and {} more changes", self.unlisted);
        }
        // etcd keeps a deletion at the compacted revision, so the advice is to write another key
        // first.
        Some(
            text + "\nDelete or shorten them in etcd, write any other key, and compact at its revision with --physical",
        )
    }
}
