//! A cache of the newest versions of recently written keys, so that overwriting them does not read
//! the engine.
//!
//! # Problem
//! A put needs the create revision, the version number and the lease of the version that it
//! replaces. Most keys that are written were written recently, but by then they are in a table on
//! disk. Reading them there took half of the time of applying a put.
//!
//! # How it works
//! Each flush of the store puts here what it writes to `Current`, the engine's space of newest
//! versions. The cache is set-associative: a hash of the key chooses a row of [`ROW_SLOTS`] slots,
//! and in a full row the slots are replaced in turn. The rows are split one at a time as they fill,
//! so growth causes no pause (Litwin, "Linear hashing", VLDB 1980). Values are needed less often
//! than the rest of a version: for watches, for requests for the previous version, and when a
//! superseded version is copied to the space `Past`. So they are evicted first, row by row, until
//! they have a quarter of the capacity.
//!
//! Many keys never get a second version. So only a nearly empty cache takes first versions, and its
//! size follows the keys that are rewritten.
//!
//! An entry always equals what the engine holds: deleting a key removes it here too, and replacing
//! the engine's content clears the cache. So no answer depends on what is cached.
//!
//! # Cost
//! About 80 bytes for each key beside the key and its value, up to the capacity. Full rows drop
//! about a tenth of the keys while the cache grows, and each costs one read of the engine.

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::record::Version;
use crate::kv::Head;

/// The number of slots in a row, all of which may hold any key of that row.
const ROW_SLOTS: usize = 8;
/// The number of rows in one allocation.
const CHUNK_ROWS: usize = 256;
/// The capacity in bytes, unless the owner sets another.
pub(super) const CAPACITY: usize = 14 << 20;
/// A cache with this many bytes of keys and versions takes no first versions.
const FIRST_VERSIONS_BYTES_MAX: usize = 4 << 20;
/// Longer keys and values are not cached: a few large ones would evict many small ones.
const KEY_BYTES_MAX: usize = 512;
const VALUE_BYTES_MAX: usize = 16 << 10;

type Row = [Option<Slot>; ROW_SLOTS];

/// How much of a version a reader wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// The user's value may be left out.
    Head,
    WithValue,
}

impl Reading {
    pub fn with_value_if(wants_value: bool) -> Self {
        if wants_value { Self::WithValue } else { Self::Head }
    }
}

/// The cached versions, in rows that a hash of the key chooses.
#[derive(Clone, Debug)]
pub(super) struct VersionCache {
    /// The most bytes of rows, keys and versions.
    capacity: usize,
    /// The rows, in allocations of up to [`CHUNK_ROWS`], so that growth never moves all of them.
    chunks: Vec<Vec<Row>>,
    /// The number of rows in all chunks, at least 1.
    rows: usize,
    /// The number of slots in use.
    used: usize,
    /// The bytes of the keys and versions in these slots.
    bytes: usize,
    /// How many of the bytes belong to values.
    values: usize,
    /// One counter for two rotations: it chooses the slot that a full row replaces, and the row
    /// that is evicted from.
    next: usize,
}

#[derive(Clone, Debug)]
struct Slot {
    /// The hash of the key.
    hash: u64,
    /// The key, followed by its newest version as it is in `Current`, with or without the value.
    data: Box<[u8]>,
    key_bytes: u16,
    /// The length of the value if `data` has it; otherwise 0.
    value_bytes: u16,
    /// The length of the value if `data` lacks it; otherwise 0.
    omitted_bytes: u32,
}

impl Slot {
    /// The slot for an encoded version; `None` if that is not to be cached. `takes_first` says
    /// whether a key's first version is cached.
    fn of(hash: u64, key: &[u8], version: &Bytes, takes_first: bool) -> Option<Self> {
        if key.len() > KEY_BYTES_MAX {
            return None;
        }
        let key_bytes = u16::try_from(key.len()).ok()?;
        let decoded = Version::decode_current(&version[..]).ok()?;
        if !takes_first && decoded.version <= 1 {
            return None;
        }

        let value = decoded.value;
        let value_bytes = if value.len() <= VALUE_BYTES_MAX { value.len() } else { 0 };
        let omitted_bytes = u32::try_from(value.len() - value_bytes).ok()?;
        let data = [key, &version[..version.len() - omitted_bytes as usize]].concat().into();
        Some(Self { hash, data, key_bytes, value_bytes: value_bytes as u16, omitted_bytes })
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
        Self { data, value_bytes: 0, omitted_bytes: self.value_bytes.into(), ..self }
    }
}

impl VersionCache {
    /// An empty cache for so many bytes.
    pub fn new(capacity: usize) -> Self {
        Self { capacity, chunks: vec![vec![Row::default()]], rows: 1, used: 0, bytes: 0, values: 0, next: 0 }
    }

    /// The version that the engine has under `key`, if it is cached. The value is omitted if it is
    /// not wanted, or not cached.
    pub fn get(&self, key: &[u8], reading: Reading) -> Option<Head> {
        let hash = xxh3_64(key);
        let row = self.row(self.row_of(hash));
        let slot = row.iter().flatten().find(|slot| slot.matches(hash, key))?;
        let version = slot.version();
        let cut = if reading == Reading::WithValue { 0 } else { usize::from(slot.value_bytes) };
        let bytes = Bytes::copy_from_slice(&version[..version.len() - cut]);
        Some(Head { bytes, omitted_bytes: slot.omitted_bytes as usize + cut })
    }

    /// Records a write to the engine: a version, or `None` for a removed key.
    pub fn update(&mut self, key: &[u8], version: Option<&Bytes>) {
        let hash = xxh3_64(key);
        let was_overwritten = version.is_some_and(|version| self.overwrite(hash, key, version));
        if was_overwritten {
            return;
        }

        let takes_first = self.bytes < FIRST_VERSIONS_BYTES_MAX;
        let Some(slot) = version.and_then(|version| Slot::of(hash, key, version, takes_first)) else {
            self.remove(hash, key);
            return;
        };

        // The table grows by one row whenever half of its slots are used.
        if self.used * 2 >= self.rows * ROW_SLOTS {
            self.split_row();
        }
        self.insert(slot);

        while self.used > 0 && self.size() > self.capacity {
            // Only values are dropped while they take more than a quarter, and then whole slots.
            let keeps_keys = self.values > self.capacity / 4;
            self.evict_row(|slot| if keeps_keys { Some(slot.without_value()) } else { None });
        }
    }

    /// Removes everything.
    pub fn clear(&mut self) {
        *self = Self::new(self.capacity);
    }

    /// The bytes that count against the capacity.
    fn size(&self) -> usize {
        self.bytes + self.rows * size_of::<Row>()
    }

    /// The row for a hash, by its lowest bits. With 5 rows, three bits count. Their values 0 to 4
    /// choose these rows, and 5, 6 and 7 choose the rows 1, 2 and 3.
    fn row_of(&self, hash: u64) -> usize {
        let rows_rounded_up = self.rows.next_power_of_two();
        let row = hash as usize & (rows_rounded_up - 1);
        // A row that is not added yet is still a part of the one from which it will be split.
        if row < self.rows { row } else { row - rows_rounded_up / 2 }
    }

    fn row(&self, row: usize) -> &Row {
        &self.chunks[row / CHUNK_ROWS][row % CHUNK_ROWS]
    }

    fn row_mut(&mut self, row: usize) -> &mut Row {
        &mut self.chunks[row / CHUNK_ROWS][row % CHUNK_ROWS]
    }

    /// Overwrites the key's slot in place, if it has a whole version of the same size as the new
    /// one. Returns whether it has done so.
    fn overwrite(&mut self, hash: u64, key: &[u8], version: &Bytes) -> bool {
        let row = self.row_of(hash);
        let mut slots = self.row_mut(row).iter_mut().flatten();
        let Some(slot) = slots.find(|slot| slot.matches(hash, key)) else { return false };
        let value_bytes = Version::decode_current(&version[..]).map(|version| version.value.len());
        let fits = slot.omitted_bytes == 0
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
        if let Some(at) = self.row(row).iter().position(is_own) {
            self.set(row, at, None);
        }
    }

    fn insert(&mut self, new: Slot) {
        let row = self.row_of(new.hash);
        let slots = self.row(row);
        let is_own =
            |slot: &Option<Slot>| slot.as_ref().is_some_and(|slot| slot.matches(new.hash, new.key()));
        // It takes the key's own slot, or else a free one, or else the next one in turn.
        let at = slots.iter().position(is_own).or_else(|| slots.iter().position(Option::is_none));
        let at = at.unwrap_or_else(|| {
            self.next = self.next.wrapping_add(1);
            self.next % ROW_SLOTS
        });
        self.set(row, at, Some(new));
    }

    /// Replaces each used slot of the next row by the result of `evict`, where `None` empties it.
    fn evict_row(&mut self, evict: impl Fn(Slot) -> Option<Slot>) {
        self.next = self.next.wrapping_add(1) % self.rows;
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
        let old = std::mem::replace(&mut self.row_mut(row)[at], new);
        if let Some(slot) = &old {
            self.used -= 1;
            self.bytes -= slot.data.len();
            self.values -= usize::from(slot.value_bytes);
        }
        old
    }

    /// Adds a row, which takes about half of the keys of an older one.
    fn split_row(&mut self) {
        let new = self.rows;
        // The older row has the new one's number without its highest bit.
        let old = self.rows - (1 << self.rows.ilog2());
        self.chunks.resize_with(new / CHUNK_ROWS + 1, Vec::new);
        self.chunks[new / CHUNK_ROWS].push(Row::default());
        self.rows += 1;
        for at in 0..ROW_SLOTS {
            if self.row(old)[at].as_ref().is_some_and(|slot| self.row_of(slot.hash) == new) {
                self.row_mut(new)[at] = self.row_mut(old)[at].take();
            }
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
        let data: Vec<&Slot> = cache.chunks.iter().flatten().flatten().flatten().collect();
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
            capacity in 0usize..60_000,
        ) {
            let mut cache = VersionCache::new(capacity);
            let mut model = BTreeMap::new();
            for (step, (number, value)) in writes.into_iter().enumerate() {
                let written = value.map(|value| version(i64::from(value), vec![value; usize::from(value)]));
                cache.update(&key(number), written.as_ref());
                model.insert(key(number), written);
                if step == thinned {
                    (0..cache.rows).for_each(|_| cache.evict_row(|slot| Some(slot.without_value())));
                }
                for (key, written) in &model {
                    let readings = [Reading::WithValue, Reading::Head];
                    for found in readings.into_iter().filter_map(|reading| cache.get(key, reading)) {
                        let written = written.as_deref().unwrap();
                        prop_assert_eq!(&found.bytes, &written[..written.len() - found.omitted_bytes]);
                        prop_assert!([0, Version::decode_current(written).unwrap().value.len()].contains(&found.omitted_bytes));
                    }
                }
            }
            check_totals(&cache);
        }
    }

    // Guarantee (store): The cache of versions grows with the keys that are rewritten, up to its
    // capacity.
    #[test]
    fn it_keeps_rewritten_keys_and_gives_up_their_values_first() {
        const KEYS: u32 = 20_000;
        // The percentages of the keys and of the values that it knows.
        for (capacity, written, keys, values) in [
            (32 << 20, 2, 85..=100, 85..=100),
            (8 << 20, 2, 85..=100, 25..=40),
            (32 << 20, 1, 15..=25, 15..=25),
        ] {
            let (mut cache, version) = (VersionCache::new(capacity), version(written, vec![7; 1_000]));
            (0..KEYS).for_each(|number| cache.update(&key(number), Some(&version)));
            for (reading, expected) in [(Reading::Head, keys), (Reading::WithValue, values)] {
                let heads = (0..KEYS).filter_map(|number| cache.get(&key(number), reading));
                let known = heads.filter(|head| reading == Reading::Head || head.omitted_bytes == 0).count();
                assert!(
                    expected.contains(&(known as u32 * 100 / KEYS)),
                    "{known} of version {written} in {capacity}"
                );
            }
        }
    }

    #[test]
    fn its_size_is_bounded() {
        let mut cache = VersionCache::new(CAPACITY);
        let value = version(2, vec![0; VALUE_BYTES_MAX]);
        let long = |number| Bytes::from(format!("{number:0$}", KEY_BYTES_MAX));
        for number in 0..40_000 {
            cache.update(&long(number), Some(&value));
            assert!(cache.size() <= CAPACITY);
        }
        check_totals(&cache);
        assert_eq!(cache.get(&long(39_999), Reading::WithValue), Some(value.into()), "the last one is there");
        cache.update(&long(39_999), Some(&version(2, vec![0; VALUE_BYTES_MAX + 1])));
        let head = Head { bytes: version(2, vec![]), omitted_bytes: VALUE_BYTES_MAX + 1 };
        assert_eq!(
            cache.get(&long(39_999), Reading::WithValue),
            Some(head),
            "a value that is too large is omitted"
        );
    }
}
