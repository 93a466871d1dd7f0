//! The SSTables of a version, with their content.
//!
//! # Why lsm-tree's own reads are not used
//! They look up the current tables each time, behind a lock that a flush or a compaction holds
//! while it syncs. Reads would wait for that, and so would most writes, because they read first.
//! Also, they always read the newest tables, while a snapshot needs those of its own time. So the
//! tables are taken once and read directly. These parts of lsm-tree are not documented: its version
//! is pinned, and only this file and `walk.rs` read the content with them.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use lsm_tree::{AbstractTree as _, InternalValue, SeqNo, table::filter::standard_bloom};

use super::{
    Direction, Entry, KvError, Space, Span, TailName, Write,
    errors::damaged,
    generation::{Generation, prefixed},
    memtable::sample,
    name_value,
    pinned::PinnedTable,
    retries::Retries,
    scan_cache::{CachedScan, ScanCache},
    successor,
    value_pointer::Stored,
    value_set::{Files, bytes_of},
    walk::Walk,
};

/// The spaces whose entries may have their tails in value files.
pub const SEPARATED_SPACES: [Space; 3] = [Space::Log, Space::Current, Space::Past];

/// Keys up to this length get the number of their space without an allocation.
const SHORT_KEY_BYTES: usize = 127;
/// The most keys that a flush looks up to estimate how much data becomes dead.
const SAMPLES_MAX: u64 = 1_024;
/// A flush of few keys looks up only one of this many, but at least [`SAMPLES_MIN`].
const SAMPLED_FRACTION: u64 = 16;
const SAMPLES_MIN: u64 = 256;
/// A store is large if it has the size of so many memtables.
const LARGE_STORE_MEMTABLES: u64 = 32;
/// It is below `MEMTABLES_MAX`, so a writer never waits for a flush that is not due.
const LARGE_MEMTABLE_FACTOR: u64 = 5;

type Bounds = (Bound<Bytes>, Bound<Bytes>);
type RawScan = Box<dyn DoubleEndedIterator<Item = lsm_tree::Result<InternalValue>> + Send>;

/// The tables of a version. They keep their files on disk.
pub struct Tables {
    version: u64,
    table_bytes: u64,
    /// The value files that the tables may point to, and their size.
    files: Arc<Files>,
    file_bytes: u64,
    /// Copies from the ledger, whose lock may be held during a sync.
    dead_file_bytes: u64,
    is_converted: bool,
    /// The numbers of the tables, which the generation does not remove while these exist.
    _ids: Arc<[u64]>,
    newest: Option<SeqNo>,
    /// From the newest run to the oldest. The tables of a run are sorted and do not overlap.
    runs: Vec<Vec<Arc<PinnedTable>>>,
    scan: Box<dyn Fn(Bounds) -> RawScan + Send + Sync>,
    cache: Arc<ScanCache>,
    /// Dropped last: this may remove the files.
    generation: Arc<Generation>,
}

/// What the flush of a memtable does to the data beneath it, in bytes.
#[derive(Clone, Copy, Default)]
pub struct Effect {
    /// The size of the new entries without that of the replaced ones.
    pub growth: i64,
    /// The size of the tails that lose their last pointer. Some count twice.
    pub released: u64,
}

impl Tables {
    /// The current tables of `generation`.
    pub fn of(generation: &Arc<Generation>) -> Arc<Self> {
        // The lock is taken first, so that none of these files is removed as a leftover before it
        // is registered.
        let (mut readers, tree) = (generation.readers(), generation.tree());
        // A file is listed before a table points to it, and until none does. So the list has all
        // files of any version that is read while it cannot change.
        let ledger = generation.values().ledger();
        // Both must be of the same version.
        let (tables, to_scan) = loop {
            let tables = tree.current_version();
            let to_scan = tree.get_version_history_lock().latest_version();
            if tree.current_version().id() == tables.id() {
                break (tables, to_scan);
            }
        };
        let (files, dead_file_bytes, is_converted) =
            (Arc::clone(&ledger.files), ledger.dead_bytes, ledger.is_converted);
        drop(ledger);
        let ids: Arc<[u64]> = tables.iter_tables().map(|table| table.id()).collect();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(&ids));
        Arc::new(Self {
            version: tables.id(),
            file_bytes: bytes_of(&files),
            files,
            dead_file_bytes,
            is_converted,
            table_bytes: tables.iter_tables().map(|table| table.metadata.file_size).sum(),
            _ids: ids,
            newest: tables.iter_tables().map(|table| table.get_highest_seqno()).max(),
            runs: generation
                .pinned()
                .of(tables.iter_levels().flat_map(|level| level.iter()).map(|run| &run[..])),
            scan: Box::new(move |bounds| {
                Box::new(lsm_tree::Tree::create_internal_range(to_scan.clone(), &bounds, SeqNo::MAX, None))
            }),
            cache: Arc::default(),
            generation: Arc::clone(generation),
        })
    }

    /// The number of the version. It grows within a generation.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Their size on disk in bytes, with the value files.
    pub fn bytes(&self) -> u64 {
        self.table_bytes + self.file_bytes
    }

    /// Their size without the value files.
    pub fn table_bytes(&self) -> u64 {
        self.table_bytes
    }

    /// Their size without dead data, as far as that is known.
    pub fn live_bytes(&self) -> u64 {
        let tables = self.generation.live_bytes().map_or(self.table_bytes, |live| live.min(self.table_bytes));
        tables + self.file_bytes.saturating_sub(self.dead_file_bytes)
    }

    /// How many times larger than usual the memtable above them may be.
    ///
    /// A memtable becomes a much smaller table, and a large store would merge many times as much
    /// for each of them. An engine with little memory has to accept that.
    pub fn memtable_factor(&self) -> u64 {
        let (usual, limits) = (self.generation.table_bytes(), self.generation.format().limits());
        let is_large = self.bytes() / LARGE_STORE_MEMTABLES >= usual;
        if is_large && limits.pinned_bytes / LARGE_MEMTABLE_FACTOR >= usual {
            LARGE_MEMTABLE_FACTOR
        } else {
            1
        }
    }

    /// Whether they have no large value of the format before.
    pub fn is_converted(&self) -> bool {
        self.is_converted
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Estimates from a sample what the writes of a memtable do to these tables.
    pub fn effect(&self, writes: &[Write]) -> Effect {
        let samples = (writes.len() as u64 / SAMPLED_FRACTION).clamp(SAMPLES_MIN, SAMPLES_MAX);
        let every = (writes.len() as u64).div_ceil(samples).max(1);
        let mut effect = Effect::default();
        for &Write { space, ref key, ref value } in sample(writes, every as usize) {
            let bytes = |value: &Bytes| (key.len() + value.len()) as i64;
            let replaced = self.peek(space, key);
            effect.growth +=
                every.cast_signed() * (value.as_ref().map_or(0, bytes) - replaced.as_ref().map_or(0, bytes));
            let tail = replaced
                .filter(|_| self.has_pointers(space))
                .and_then(|entry| Stored::decode(entry).ok())
                .filter(|stored| self.stays_shared(space, key, stored, writes) != Some(true))
                .and_then(|stored| stored.tail);
            effect.released += every * tail.map_or(0, |pointer| u64::from(pointer.tail.stored_bytes));
        }
        effect
    }

    /// Whether another entry points to the tail of a replaced one after the sorted `writes`.
    fn stays_shared(&self, space: Space, key: &Bytes, stored: &Stored, writes: &[Write]) -> Option<bool> {
        let (tail, split) = (stored.tail?, self.generation.format().layout()?(space, key, &stored.head)?);
        let points_to_it = |space, key: &[u8]| {
            let entry = match writes.binary_search_by_key(&(space, key), |it| (it.space, &it.key)) {
                Ok(at) => writes[at].value.clone(),
                Err(_) => self.peek(space, key),
            };
            entry.and_then(|entry| Stored::decode(entry).ok()?.tail) == Some(tail)
        };
        Some(match space {
            Space::Current => points_to_it(Space::Log, &split.name) || points_to_it(Space::Past, &split.name),
            Space::Log => points_to_it(Space::Current, &stored.head[split.current_key]),
            _ => false,
        })
    }

    /// The name of the tail of an entry of `Current`, which may be only its head.
    pub fn tail_name(&self, key: &[u8], value: &Bytes) -> Option<TailName> {
        Some(self.generation.format().layout()?(Space::Current, &Bytes::copy_from_slice(key), value)?.name)
    }

    /// Whether the entries of a space have the form of `value_pointer.rs`.
    pub fn has_pointers(&self, space: Space) -> bool {
        SEPARATED_SPACES.contains(&space) && self.generation.format().separates_values()
    }

    /// The whole value of an entry.
    pub fn whole(&self, stored: Stored) -> Result<Bytes, KvError> {
        let Some(pointer) = stored.tail else { return Ok(stored.head) };
        let folder = &self.generation.values().folder;
        if self.files.contains_key(&pointer.file) {
            folder.read(&stored.head, &pointer)
        } else {
            let evidence = "expected it in the list of value files, since a table points to it";
            Err(damaged(&folder.file_path(pointer.file), evidence))
        }
    }

    /// The same for an entry whose damage is noted, so that it gets repaired.
    pub fn value(&self, space: Space, key: &[u8], stored: Stored) -> Result<Bytes, KvError> {
        let note = |error| {
            self.generation.values().read_tails.take();
            self.generation.found().note_value(space, key, name_value(error, space, key))
        };
        self.whole(stored).map_err(note)
    }

    /// An entry as [`Tables::get`] gives it, for callers that can do without it after an error.
    pub fn peek(&self, space: Space, key: &[u8]) -> Option<Bytes> {
        self.get_without_retries(space, key).ok().flatten()
    }

    /// The sequence number of their newest entry. It grows with each flush.
    pub fn newest(&self) -> Option<SeqNo> {
        self.newest
    }

    /// Their generation.
    pub fn generation(&self) -> &Arc<Generation> {
        &self.generation
    }

    /// An entry as the tables have it, which may be a pointer. The same goes for scans.
    pub fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let mut retries = Retries::default();
        loop {
            match self.get_without_retries(space, key) {
                Err(error) if should_retry(&mut retries, &error) => {}
                Err(error) => return Err(self.generation.read_error(space, key, error)),
                Ok(found) => return Ok(found),
            }
        }
    }

    /// Reads a value without retries.
    fn get_without_retries(&self, space: Space, key: &[u8]) -> lsm_tree::Result<Option<Bytes>> {
        let mut short = [0; SHORT_KEY_BYTES + 1];
        let long;
        let key = match short.get_mut(..=key.len()) {
            Some(short) => {
                short[0] = space as u8;
                short[1..].copy_from_slice(key);
                &*short
            }
            None => {
                long = prefixed(space, key);
                &long[..]
            }
        };
        let (hash, tree) = (standard_bloom::Builder::get_hash(key), self.generation.tree());
        let limits = self.generation.format().limits();
        // The first table that has the key has its newest value.
        for run in &self.runs {
            let at = run.partition_point(|it| it.table.metadata.key_range.max().as_ref() < key);
            if let Some(table) = run.get(at).filter(|it| it.table.metadata.key_range.min().as_ref() <= key)
                && let Some(found) = table.for_lookup(tree, limits).get(key, SeqNo::MAX, hash)?
            {
                return Ok((!found.is_tombstone()).then(|| found.value.into()));
            }
        }
        Ok(None)
    }

    /// Visits the entries of a space from `start` on, until `visit` returns false. Returns the key
    /// at which it has done so.
    pub fn walk(
        &self,
        space: Space,
        start: &[u8],
        mut visit: impl FnMut(&[u8], Bytes) -> Result<bool, KvError>,
    ) -> Result<Option<Vec<u8>>, KvError> {
        let failed =
            |near: &[u8], error| self.generation.read_error(space, near.get(1..).unwrap_or(start), error);
        let (start, end) = (prefixed(space, start), [space as u8 + 1]);
        let mut walk = Walk::new(&self.runs, &start[..]..&end).map_err(|error| failed(&start, error))?;
        while let Some(entry) = walk.advance().map_err(|error| failed(&walk.key, error))? {
            if !visit(&walk.key[1..], entry)? {
                return Ok(Some(walk.key.split_off(1)));
            }
        }
        Ok(None)
    }

    /// A forward scan that uses and fills the cache.
    pub fn cached_scan(
        self: &Arc<Self>,
        space: Space,
        span: Span,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<> {
        let tables = Arc::clone(self);
        CachedScan::new(Arc::clone(&self.cache), span, move |span| {
            tables.scan(space, span, Direction::Forward)
        })
    }

    pub fn scan(self: &Arc<Self>, space: Space, span: Span, direction: Direction) -> Scan {
        let (last, retries, tables) = (None, Retries::default(), Arc::clone(self));
        let mut scan = Scan { found: None, space, span, direction, last, retries, tables };
        scan.seek();
        scan
    }
}

/// A scan. It ends after an error.
pub struct Scan {
    found: Option<RawScan>,
    space: Space,
    span: Span,
    direction: Direction,
    /// The last key that was returned.
    last: Option<Bytes>,
    retries: Retries,
    /// Dropped last, because it may remove the files.
    tables: Arc<Tables>,
}

impl Scan {
    /// Starts behind the last key.
    fn seek(&mut self) {
        let mut span = self.span.clone();
        match (&self.last, self.direction) {
            (None, _) => {}
            (Some(last), Direction::Forward) => span.start = successor(last),
            (Some(last), Direction::Backward) => span.end = Some(last.clone()),
        }
        self.found = (!span.is_empty()).then(|| {
            let end = match &span.end {
                Some(end) => prefixed(self.space, end),
                None => Bytes::copy_from_slice(&[self.space as u8 + 1]),
            };
            (self.tables.scan)((Bound::Included(prefixed(self.space, &span.start)), Bound::Excluded(end)))
        });
    }
}

impl Iterator for Scan {
    type Item = Result<Entry, KvError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let found = self.found.as_mut()?;
            let found = match self.direction {
                Direction::Forward => found.next(),
                Direction::Backward => found.next_back(),
            };
            match found {
                Some(Ok(found)) => {
                    let key = Bytes::from(found.key.user_key).slice(1..);
                    self.last = Some(key.clone());
                    return Some(Ok((key, found.value.into())));
                }
                Some(Err(error)) if should_retry(&mut self.retries, &error) => self.seek(),
                Some(Err(error)) => {
                    self.found = None;
                    let near = self.last.as_ref().unwrap_or(&self.span.start);
                    return Some(Err(self.tables.generation.read_error(self.space, near, error)));
                }
                None => {
                    self.found = None;
                    return None;
                }
            }
        }
    }
}

fn should_retry(retries: &mut Retries, error: &lsm_tree::Error) -> bool {
    matches!(error, lsm_tree::Error::Io(error) if retries.should_retry(error))
}
