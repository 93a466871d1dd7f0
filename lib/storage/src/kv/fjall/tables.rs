//! The SSTables of a *version*, which is the set of tables between two flushes or merges, and the
//! reads of their entries.
//!
//! All spaces share these tables. So a key in a table begins with one byte, the number of its
//! space, which the reads here add and remove.
//!
//! A large value has only its *head* in a table, with a *pointer* to its *tail* in a value file
//! (`separation.rs`). The *ledger* lists the value files (`value_set.rs`). An *original* is a
//! generation that is preserved after damage (`originals.rs`).
//!
//! # Why lsm-tree's own reads are not used
//! They look up the current tables each time, behind a lock that a flush or a compaction holds
//! while it syncs. Reads would wait for that, and so would most writes, because they read first.
//! Also, they always read the newest tables, while a snapshot needs those of its own time. So the
//! tables are taken once and read directly. These parts of lsm-tree are not documented, so its
//! version is pinned. `table_reader.rs` reads their blocks.

use std::{path::PathBuf, sync::Arc};

use bytes::{Buf as _, Bytes};
use lsm_tree::{AbstractTree as _, SeqNo, Table};

use super::{
    Direction, Entry, KvError, Space, Span, TailName, Write,
    errors::disk_damage,
    generation::{Generation, prefixed},
    memtable::sample,
    merged_scan::MergedScan,
    name_value,
    retries::Retries,
    scan_cache::{CachedScan, ScanCache},
    successor,
    table_reader::{Run, TableReader, look_up},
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
/// How many times larger the memtable of a large store is.
///
/// It must be below `MEMTABLES_MAX`, the multiple at which the writer of a small store waits for a
/// flush. The store may become large during that wait, and the flush must still be due then.
const LARGE_MEMTABLE_FACTOR: u64 = 5;

/// The tables of a version. They keep their files on disk.
pub struct Tables {
    version: u64,
    table_bytes: u64,
    /// The value files that the tables may point to, and their size.
    files: Arc<Files>,
    file_bytes: u64,
    /// The dead bytes in these files. This and the next field are copies from the ledger, whose
    /// lock may be held during a sync.
    dead_file_bytes: u64,
    is_converted: bool,
    /// The numbers of the tables, which the generation does not remove while these exist.
    _ids: Arc<[u64]>,
    newest: Option<SeqNo>,
    /// From the newest run to the oldest. The tables of a run are sorted and do not overlap.
    runs: Vec<Run>,
    cache: Arc<ScanCache>,
    /// Dropped last: this may remove the files.
    generation: Arc<Generation>,
}

/// What the flush of a memtable does to the data beneath it, in bytes.
#[derive(Clone, Copy, Default)]
pub struct Effect {
    /// The size of the new entries without that of the replaced ones.
    pub growth: i64,
    /// The size of the tails that lose their last pointer. A shared tail may count twice.
    pub released: u64,
}

impl Tables {
    /// The current tables of `generation`.
    pub fn of(generation: &Arc<Generation>) -> Arc<Self> {
        // The generation's `readers` list the numbers of the tables that are in use. Their lock is
        // taken first, so that none of these files is removed as a leftover before it is listed.
        let mut readers = generation.readers();
        let tree = generation.tree();
        // A file is listed before a table points to it, and until none does. So the version is read
        // under the ledger's lock, and the list then has all its files.
        let ledger = generation.values().ledger();
        let tables = tree.current_version();
        let files = Arc::clone(&ledger.files);
        let dead_file_bytes = ledger.dead_bytes;
        let is_converted = ledger.is_converted;
        drop(ledger);

        let ids: Arc<[u64]> = tables.iter_tables().map(|table| table.id()).collect();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(&ids));

        let runs = tables.iter_levels().flat_map(|level| level.iter()).map(|run| &run[..]);
        Arc::new(Self {
            version: tables.id(),
            file_bytes: bytes_of(&files),
            files,
            dead_file_bytes,
            is_converted,
            table_bytes: tables.iter_tables().map(|table| table.metadata.file_size).sum(),
            _ids: ids,
            newest: tables.iter_tables().map(|table| table.get_highest_seqno()).max(),
            runs: generation.open_tables().of(runs),
            cache: Arc::default(),
            generation: Arc::clone(generation),
        })
    }

    /// The `tables` of the original in `path`, in the order of its manifest.
    pub fn of_original(path: PathBuf, tables: &[Table], live: &Generation) -> Result<Arc<Self>, KvError> {
        let (generation, runs) = Generation::open_original(path, tables, live)?;
        let files = Arc::clone(&generation.values().ledger().files);
        Ok(Arc::new(Self {
            version: 0,
            table_bytes: tables.iter().map(|table| table.metadata.file_size).sum(),
            file_bytes: bytes_of(&files),
            files,
            dead_file_bytes: 0,
            is_converted: false,
            _ids: Arc::default(),
            newest: tables.iter().map(Table::get_highest_seqno).max(),
            runs,
            cache: Arc::default(),
            generation,
        }))
    }

    /// The tables, in the order in which a read looks into them.
    pub fn readers(&self) -> impl Iterator<Item = &Arc<TableReader>> {
        self.runs.iter().flat_map(|run| run.iter())
    }

    /// See [`Kv::next_block`](super::Kv::next_block).
    pub fn next_block(&self, space: Space, key: &[u8]) -> Option<Bytes> {
        let key = prefixed(space, key);
        // The next key after `key` at which a block of this table begins or has ended.
        let boundary = |table: &Arc<TableReader>| {
            if *key < *table.first_key() {
                return Bytes::copy_from_slice(table.first_key());
            }
            match table.top_index().and_then(|index| table.locate(&index, &key)) {
                Ok(Some(block)) => successor(&block.last_key),
                Ok(None) | Err(_) => successor(table.last_key()),
            }
        };
        let next = self.readers().filter(|table| *key <= *table.last_key()).map(boundary).min()?;
        (next[0] == space as u8).then(|| next.slice(1..))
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
    /// A memtable becomes a much smaller table, and for each such table a large store rewrites many
    /// times as much in merges. So it flushes less often, unless it may use only little memory. The
    /// limit for filters and indexes, `pinned_bytes`, is the measure of that: the larger memtable
    /// must not exceed it.
    pub fn memtable_factor(&self) -> u64 {
        let usual = self.generation.table_bytes();
        let limits = self.generation.format().limits();
        let is_large = self.bytes() / LARGE_STORE_MEMTABLES >= usual;
        if is_large && limits.pinned_bytes / LARGE_MEMTABLE_FACTOR >= usual {
            LARGE_MEMTABLE_FACTOR
        } else {
            1
        }
    }

    /// Whether all large values from format 3 have been moved to value files.
    pub fn is_converted(&self) -> bool {
        self.is_converted
    }

    pub fn files(&self) -> &Files {
        &self.files
    }

    /// Estimates from a sample what the writes of a memtable do to these tables.
    pub fn effect(&self, writes: &[Write]) -> Effect {
        let samples = (writes.len() as u64 / SAMPLED_FRACTION).clamp(SAMPLES_MIN, SAMPLES_MAX);
        // Each sample stands for this many writes.
        let every = (writes.len() as u64).div_ceil(samples).max(1);
        let mut effect = Effect::default();
        for &Write { space, ref key, ref value } in sample(writes, every as usize) {
            let bytes = |value: &Bytes| (key.len() + value.len()) as i64;
            let replaced = self.peek(space, key);
            let growth = value.as_ref().map_or(0, bytes) - replaced.as_ref().map_or(0, bytes);
            effect.growth += every.cast_signed() * growth;
            if let Some(entry) = replaced {
                effect.released += every * self.released_bytes(space, key, entry, writes);
            }
        }
        effect
    }

    /// The stored bytes of the tail that loses its last pointer when `writes` replace this entry.
    fn released_bytes(&self, space: Space, key: &Bytes, entry: Bytes, writes: &[Write]) -> u64 {
        if !self.has_pointers(space) {
            return 0;
        }
        let Ok(stored) = Stored::decode(entry) else { return 0 };
        match stored.tail {
            Some(pointer) if !self.stays_shared(space, key, &stored, writes) => {
                pointer.tail.stored_bytes.into()
            }
            _ => 0,
        }
    }

    /// Whether another entry points to the tail of a replaced one after the sorted `writes`.
    fn stays_shared(&self, space: Space, key: &Bytes, stored: &Stored, writes: &[Write]) -> bool {
        let Some(tail) = stored.tail else { return false };
        // The store's function `layout` finds in a head where the other entries with its tail are.
        let Some(layout) = self.generation.format().layout() else { return false };
        let Some(split) = layout(space, key, &stored.head) else { return false };

        // Whether the entry of a key points to that tail after the writes.
        let points_to_it = |space, key: &[u8]| {
            let entry = match writes.binary_search_by_key(&(space, key), |write| (write.space, &write.key)) {
                Ok(at) => writes[at].value.clone(),
                Err(_) => self.peek(space, key),
            };
            entry.and_then(|entry| Stored::decode(entry).ok()?.tail) == Some(tail)
        };
        // An entry of `Current` may share its tail with those of `Log` and `Past` under the tail's
        // name. One of `Log` may share it with that of `Current` whose key it contains.
        match space {
            Space::Current => points_to_it(Space::Log, &split.name) || points_to_it(Space::Past, &split.name),
            Space::Log => points_to_it(Space::Current, &stored.head[split.current_key]),
            _ => false,
        }
    }

    /// The name of the tail of an entry of `Current`. `value` may be only its head.
    pub fn tail_name(&self, key: &[u8], value: &Bytes) -> Option<TailName> {
        let layout = self.generation.format().layout()?;
        layout(Space::Current, &Bytes::copy_from_slice(key), value).map(|split| split.name)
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
            Err(disk_damage(&folder.file_path(pointer.file), evidence))
        }
    }

    /// As [`Tables::whole`], but damage is noted with the entry's key, so that it gets repaired.
    pub fn value(&self, space: Space, key: &[u8], stored: Stored) -> Result<Bytes, KvError> {
        let pointer = stored.tail;
        let note = |error| {
            // A flush reuses the places of tails that were read lately (`read_tails.rs`). These may
            // be damaged too, so they are dropped, and the next flush checks the tails itself.
            self.generation.values().read_tails.take();
            self.generation.found().note_value(space, key, pointer, name_value(error, space, key))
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

    /// The generation that they belong to, which they keep open.
    pub fn generation(&self) -> &Arc<Generation> {
        &self.generation
    }

    /// An entry as the tables have it, which may be a pointer. Scans give such entries, too.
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
        // A short key gets the number of its space on the stack, and a long one on the heap.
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
        let found = look_up(&self.runs, key, self.generation.format().limits())?;
        Ok(found.filter(|entry| !entry.is_tombstone()).map(|entry| entry.value.into()))
    }

    /// Visits the entries of a space from `start` on, until `visit` returns false. Returns the key
    /// at which it has done so, or `None` at the end of the space.
    pub fn walk(
        &self,
        space: Space,
        start: &[u8],
        mut visit: impl FnMut(&[u8], Bytes) -> Result<bool, KvError>,
    ) -> Result<Option<Vec<u8>>, KvError> {
        let failed =
            |near: &[u8], error| self.generation.read_error(space, near.get(1..).unwrap_or(start), error);
        let start = prefixed(space, start);
        let end = [space as u8 + 1];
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
        let tables = Arc::clone(self);
        let mut scan =
            Scan { merged: None, space, span, direction, last: None, retries: Retries::default(), tables };
        scan.seek();
        scan
    }
}

/// A scan. It ends after an error.
pub struct Scan {
    /// `None` once it has ended.
    merged: Option<MergedScan>,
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
        if span.is_empty() {
            self.merged = None;
            return;
        }

        let start = prefixed(self.space, &span.start);
        let end = match &span.end {
            Some(end) => prefixed(self.space, end),
            None => Bytes::copy_from_slice(&[self.space as u8 + 1]),
        };
        self.merged = Some(MergedScan::new(&self.tables.runs, start..end, self.direction));
    }
}

impl Iterator for Scan {
    type Item = Result<Entry, KvError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.merged.as_mut()?.advance().transpose() {
                Some(Ok((mut key, value))) => {
                    // Drops the number of the space.
                    key.advance(1);
                    self.last = Some(key.clone());
                    return Some(Ok((key, value)));
                }
                Some(Err(error)) if should_retry(&mut self.retries, &error) => self.seek(),
                Some(Err(error)) => {
                    self.merged = None;
                    let near = self.last.as_ref().unwrap_or(&self.span.start);
                    return Some(Err(self.tables.generation.read_error(self.space, near, error)));
                }
                None => {
                    self.merged = None;
                    return None;
                }
            }
        }
    }
}

fn should_retry(retries: &mut Retries, error: &lsm_tree::Error) -> bool {
    matches!(error, lsm_tree::Error::Io(error) if retries.should_retry(error))
}
