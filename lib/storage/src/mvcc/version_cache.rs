//! A cache of the newest versions of recently written keys, so that overwriting them does not read
//! the engine.
//!
//! # Problem
//! A put needs the create revision, the version number and the lease of the version that it
//! replaces. Most keys that are written were written recently, but by then they are in a table on
//! disk. Reading them there took half of the time of applying a put.
//!
//! # How it works
//! Each flush puts here what it writes to `Current`. The cache is set-associative: a hash of the
//! key chooses a row of [`ROW_SLOTS`] slots, and in a full row the slots are replaced in turn. The
//! number of rows doubles as they fill, up to [`ROWS_MAX`]. Values are needed less often than the
//! rest of a version: for watches, for requests for the previous version, and when a key's first
//! version is superseded. So when there are too many bytes of values, these are evicted first, row
//! by row.
//!
//! An entry always equals what the engine holds: deleting a key removes it here too, and replacing
//! the engine's content clears the cache. So no answer depends on what is cached.
//!
//! # Cost
//! At most [`BYTES_MAX`] bytes, [`VALUES_MAX`] of them values, and up to 4.2 MB for the slots.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::record::Version;

/// The slots that a key can be in.
const ROW_SLOTS: usize = 8;
const ROWS_MIN: usize = 16;
const ROWS_MAX: usize = 16_384;
/// The most bytes of keys and versions.
const BYTES_MAX: usize = 10 << 20;
/// The most bytes of values.
const VALUES_MAX: usize = 4 << 20;
/// Longer keys and values are not cached: a few large ones would evict many small ones.
const KEY_BYTES_MAX: usize = 512;
const VALUE_BYTES_MAX: usize = 16 << 10;

/// The cache.
#[derive(Clone, Debug, Default)]
pub(super) struct VersionCache {
    rows: Vec<[Option<Slot>; ROW_SLOTS]>,
    /// The number of slots in use.
    used: usize,
    bytes: usize,
    /// How many of the bytes belong to values.
    values: usize,
    /// The slot that a full row replaces next, and the row that is evicted from next.
    next: usize,
}

#[derive(Clone, Debug)]
struct Slot {
    hash: u64,
    /// The key, followed by its newest version as it is in `Current`, with or without the value.
    data: Box<[u8]>,
    key_bytes: u16,
    value_bytes: u16,
    has_value: bool,
}

impl Slot {
    fn of(hash: u64, key: &[u8], version: &Bytes) -> Option<Self> {
        let key_bytes = u16::try_from(key.len()).ok().filter(|_| key.len() <= KEY_BYTES_MAX)?;
        let value = Version::decode_current(version.clone()).ok()?.value;
        let has_value = value.len() <= VALUE_BYTES_MAX;
        let value_bytes = if has_value { value.len() as u16 } else { 0 };
        let end = if has_value { version.len() } else { version.len() - value.len() };
        let data = [key, &version[..end]].concat().into();
        Some(Self { hash, data, key_bytes, value_bytes, has_value })
    }

    fn key(&self) -> &[u8] {
        &self.data[..usize::from(self.key_bytes)]
    }

    fn version(&self) -> &[u8] {
        &self.data[usize::from(self.key_bytes)..]
    }

    fn matches(&self, hash: u64, key: &[u8]) -> bool {
        self.hash == hash && self.key() == key
    }

    fn without_value(self) -> Self {
        if self.value_bytes == 0 {
            return self;
        }
        let data = self.data[..self.data.len() - usize::from(self.value_bytes)].into();
        Self { data, value_bytes: 0, has_value: false, ..self }
    }
}

impl VersionCache {
    /// The version that the engine has under `key`, if it is cached. Without `with_value` the value
    /// is missing.
    pub fn get(&self, key: &[u8], with_value: bool) -> Option<Bytes> {
        let hash = xxh3_64(key);
        let row = self.rows.get(self.row_of(hash))?;
        let slot = row.iter().flatten().find(|slot| slot.matches(hash, key))?;
        let version = slot.version();
        if with_value {
            slot.has_value.then(|| Bytes::copy_from_slice(version))
        } else {
            Some(Bytes::copy_from_slice(&version[..version.len() - usize::from(slot.value_bytes)]))
        }
    }

    /// Records a write to the engine: a version, or `None` for a removed key.
    pub fn update(&mut self, key: &[u8], version: Option<&Bytes>) {
        let hash = xxh3_64(key);
        if version.is_some_and(|version| self.overwrite(hash, key, version)) {
            return;
        }
        let Some(slot) = version.and_then(|version| Slot::of(hash, key, version)) else {
            return self.remove(hash, key);
        };
        if self.used * 2 >= self.rows.len() * ROW_SLOTS && self.rows.len() < ROWS_MAX {
            self.grow();
        }
        self.insert(slot);
        while self.values > VALUES_MAX {
            self.evict_row(|slot| Some(slot.without_value()));
        }
        while self.bytes > BYTES_MAX {
            self.evict_row(|_| None);
        }
    }

    /// Removes everything.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    fn row_of(&self, hash: u64) -> usize {
        // The number of rows is a power of two, or zero.
        hash as usize & self.rows.len().wrapping_sub(1)
    }

    /// Reuses the key's slot if the new version has the same size. Returns whether it has.
    fn overwrite(&mut self, hash: u64, key: &[u8], version: &Bytes) -> bool {
        let row = self.row_of(hash);
        let mut slots = self.rows.get_mut(row).into_iter().flatten().flatten();
        let Some(slot) = slots.find(|slot| slot.matches(hash, key)) else { return false };
        let value_bytes = Version::decode_current(version.clone()).map(|version| version.value.len());
        let fits = slot.has_value
            && slot.version().len() == version.len()
            && value_bytes == Ok(usize::from(slot.value_bytes));
        if fits {
            slot.data[usize::from(slot.key_bytes)..].copy_from_slice(version);
        }
        fits
    }

    fn remove(&mut self, hash: u64, key: &[u8]) {
        let row = self.row_of(hash);
        let is_own = |slot: &Option<Slot>| slot.as_ref().is_some_and(|slot| slot.matches(hash, key));
        if let Some(at) = self.rows.get(row).and_then(|row| row.iter().position(is_own)) {
            self.set(row, at, None);
        }
    }

    fn insert(&mut self, new: Slot) {
        let row = self.row_of(new.hash);
        let slots = &self.rows[row];
        let is_own =
            |slot: &Option<Slot>| slot.as_ref().is_some_and(|slot| slot.matches(new.hash, new.key()));
        let at = slots.iter().position(is_own).or_else(|| slots.iter().position(Option::is_none));
        let at = at.unwrap_or_else(|| {
            self.next = self.next.wrapping_add(1);
            self.next % ROW_SLOTS
        });
        self.set(row, at, Some(new));
    }

    /// Applies `evict` to every slot of the next row.
    fn evict_row(&mut self, evict: impl Fn(Slot) -> Option<Slot>) {
        self.next = self.next.wrapping_add(1) % self.rows.len();
        let row = self.next;
        for at in 0..ROW_SLOTS {
            if let Some(slot) = self.set(row, at, None) {
                self.set(row, at, evict(slot));
            }
        }
    }

    /// Replaces a slot and returns its former content.
    fn set(&mut self, row: usize, at: usize, new: Option<Slot>) -> Option<Slot> {
        if let Some(slot) = &new {
            self.used += 1;
            self.bytes += slot.data.len();
            self.values += usize::from(slot.value_bytes);
        }
        let old = std::mem::replace(&mut self.rows[row][at], new);
        if let Some(slot) = &old {
            self.used -= 1;
            self.bytes -= slot.data.len();
            self.values -= usize::from(slot.value_bytes);
        }
        old
    }

    fn grow(&mut self) {
        let rows = (self.rows.len() * 2).max(ROWS_MIN);
        let old = std::mem::replace(&mut self.rows, vec![Default::default(); rows]);
        (self.used, self.bytes, self.values) = (0, 0, 0);
        for slot in old.into_iter().flatten().flatten() {
            self.insert(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::mvcc::record::Position;

    fn key(number: u32) -> Bytes {
        format!("key-{number}").into()
    }

    fn version(version: i64, value: Vec<u8>) -> Bytes {
        let position = Position { main: version, sub: 0 };
        Version { position, create_revision: 1, version, lease: 0, value: value.into() }.encode_current()
    }

    fn check_totals(cache: &VersionCache) {
        let data: Vec<&Slot> = cache.rows.iter().flatten().flatten().collect();
        assert_eq!(cache.used, data.len());
        assert_eq!(cache.bytes, data.iter().map(|slot| slot.data.len()).sum::<usize>());
        assert_eq!(cache.values, data.iter().map(|slot| usize::from(slot.value_bytes)).sum::<usize>());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// A lookup finds the last write, possibly without its value, or nothing.
        #[test]
        fn what_it_knows_is_what_was_written_last(
            writes in prop::collection::vec((0u32..200, any::<Option<u8>>()), 0..600),
            thinned in 0usize..600,
        ) {
            let mut cache = VersionCache::default();
            let mut model = BTreeMap::new();
            for (step, (number, value)) in writes.into_iter().enumerate() {
                let written = value.map(|value| version(i64::from(value), vec![value; usize::from(value)]));
                cache.update(&key(number), written.as_ref());
                model.insert(key(number), written);
                if step == thinned {
                    (0..cache.rows.len()).for_each(|_| cache.evict_row(|slot| Some(slot.without_value())));
                }
                for (key, written) in &model {
                    if let Some(found) = cache.get(key, true) {
                        prop_assert_eq!(Some(&found), written.as_ref());
                    }
                    if let Some(found) = cache.get(key, false) {
                        let written = Version::decode_current(written.clone().unwrap()).unwrap();
                        let found = Version::decode_current(found).unwrap();
                        prop_assert!(found.value.is_empty() || found.value == written.value);
                        let value = found.value.clone();
                        prop_assert_eq!(found, Version { value, ..written });
                    }
                }
            }
            check_totals(&cache);
        }
    }

    #[test]
    fn it_knows_most_of_as_many_keys_as_three_quarters_of_its_slots() {
        const KEYS: u32 = (ROWS_MAX * ROW_SLOTS / 4 * 3) as u32;
        let mut cache = VersionCache::default();
        for number in 0..KEYS {
            cache.update(&key(number), Some(&version(2, vec![7; 256])));
        }
        let known = (0..KEYS).filter(|number| cache.get(&key(*number), false).is_some()).count();
        assert!(known as u32 > KEYS / 10 * 9, "it knows {known} of {KEYS}");
        let whole = (0..KEYS).filter(|number| cache.get(&key(*number), true).is_some()).count();
        assert!(whole * 256 > VALUES_MAX / 10 * 9, "it knows {whole} values");
    }

    #[test]
    fn its_size_is_bounded() {
        let mut cache = VersionCache::default();
        let value = version(1, vec![0; VALUE_BYTES_MAX]);
        let long = |number| Bytes::from(format!("{number:0$}", KEY_BYTES_MAX));
        for number in 0..40_000 {
            cache.update(&long(number), Some(&value));
            assert!(cache.bytes <= BYTES_MAX && cache.values <= VALUES_MAX && cache.rows.len() <= ROWS_MAX);
        }
        check_totals(&cache);
        assert_eq!(cache.get(&long(39_999), true), Some(value), "the last one is there");
        cache.update(&long(39_999), Some(&version(2, vec![0; VALUE_BYTES_MAX + 1])));
        assert_eq!(cache.get(&long(39_999), true), None, "a value that is too large is not known");
        assert_eq!(cache.get(&long(39_999), false), Some(version(2, vec![])), "but what stands before it is");
    }
}
