//! The SSTables of a version, with their content.
//!
//! # Why lsm-tree's own reads are not used
//! They look up the current tables each time, behind a lock that a flush or a compaction holds
//! while it syncs. Reads would wait for that, and so would most writes, because they read first.
//! Also, they always read the newest tables, while a snapshot needs those of its own time. So the
//! tables are taken once and read directly. These parts of lsm-tree are not documented: its version
//! is pinned, and only this file reads the content with them.

use std::{ops::Bound, sync::Arc, thread, time::Duration};

use bytes::Bytes;
use lsm_tree::{AbstractTree as _, InternalValue, SeqNo, UserValue, table::filter::standard_bloom};

use super::{
    Direction, Entry, KvError, Space, Span,
    errors::tree_error,
    generation::{Generation, prefixed},
    memtable::Memtable,
    scan_cache::{CachedScan, ScanCache},
    successor,
};

/// Keys up to this length get the number of their space without an allocation.
const SHORT_KEY_BYTES: usize = 127;
/// The most retries of a read while the process has too many open files. The pauses between them
/// double.
const RETRIES_MAX: u32 = 10;
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// The number of keys that a flush looks up to estimate how much data becomes dead.
const SAMPLES_MAX: u64 = 1_024;

type Bounds = (Bound<Bytes>, Bound<Bytes>);
type RawScan = Box<dyn DoubleEndedIterator<Item = lsm_tree::Result<InternalValue>> + Send>;

/// The tables of a version. They keep their files on disk.
pub struct Tables {
    version: u64,
    bytes: u64,
    /// The numbers of the tables, which the generation does not remove while these exist.
    _ids: Arc<[u64]>,
    newest: Option<SeqNo>,
    get: Box<dyn Fn(&[u8]) -> lsm_tree::Result<Option<UserValue>> + Send + Sync>,
    scan: Box<dyn Fn(Bounds) -> RawScan + Send + Sync>,
    cache: Arc<ScanCache>,
    /// Dropped last: this may remove the files.
    generation: Arc<Generation>,
}

impl Tables {
    /// The current tables of `generation`.
    pub fn of(generation: &Arc<Generation>) -> Arc<Self> {
        // The lock is taken first, so that none of these files is removed as a leftover before it
        // is registered.
        let (mut readers, tree) = (generation.readers(), generation.tree());
        // Both must be of the same version.
        let (tables, to_scan) = loop {
            let tables = tree.current_version();
            let to_scan = tree.get_version_history_lock().latest_version();
            if tree.current_version().id() == tables.id() {
                break (tables, to_scan);
            }
        };
        let ids: Arc<[u64]> = tables.iter_tables().map(|table| table.id()).collect();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(&ids));
        Arc::new(Self {
            version: tables.id(),
            bytes: tables.iter_tables().map(|table| table.metadata.file_size).sum(),
            _ids: ids,
            newest: tables.iter_tables().map(|table| table.get_highest_seqno()).max(),
            get: Box::new(move |key| {
                let hash = standard_bloom::Builder::get_hash(key);
                let runs = tables.iter_levels().flat_map(|level| level.iter());
                // The first table that has the key has its newest value.
                for table in runs.filter_map(|run| run.get_for_key(key)) {
                    if let Some(found) = table.get(key, SeqNo::MAX, hash)? {
                        return Ok((!found.is_tombstone()).then_some(found.value));
                    }
                }
                Ok(None)
            }),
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

    /// Their size on disk in bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Their size without dead data, as far as that is known.
    pub fn live_bytes(&self) -> u64 {
        self.generation.live_bytes().map_or(self.bytes, |live| live.min(self.bytes))
    }

    /// Estimates how many bytes of live data the changes of `memtable` add to these tables: the
    /// size of the new entries without that of the replaced ones. Computed from a sample.
    pub fn growth(&self, memtable: &Memtable) -> i64 {
        let every = memtable.entries().div_ceil(SAMPLES_MAX).max(1);
        let sampled = memtable.every(every as usize).map(|(space, key, value)| {
            let bytes = |value: &Bytes| (key.len() + value.len()) as i64;
            // A read error does not matter here. Readers that need the entry report it.
            let replaced = self.get_without_retries(space, &key).ok().flatten();
            value.as_ref().map_or(0, bytes) - replaced.as_ref().map_or(0, bytes)
        });
        every.cast_signed() * sampled.sum::<i64>()
    }

    /// The sequence number of their newest entry. It grows with each flush.
    pub fn newest(&self) -> Option<SeqNo> {
        self.newest
    }

    /// Their generation.
    pub fn generation(&self) -> &Arc<Generation> {
        &self.generation
    }

    pub fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let mut retries = Retries::default();
        loop {
            match self.get_without_retries(space, key) {
                Err(error) if retries.should_retry(&error) => {}
                Err(error) => return Err(tree_error(format!("reading space {}", space.name()), error)),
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
        Ok((self.get)(key)?.map(Bytes::from))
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
                Some(Err(error)) if self.retries.should_retry(&error) => self.seek(),
                Some(Err(error)) => {
                    self.found = None;
                    return Some(Err(tree_error(format!("scanning space {}", self.space.name()), error)));
                }
                None => {
                    self.found = None;
                    return None;
                }
            }
        }
    }
}

/// Counts the retries of a read while the process has too many open files. Many new connections can
/// cause that, and it passes: it must not end a member.
#[derive(Default)]
struct Retries(u32);

impl Retries {
    /// Waits and returns true if the read should be retried.
    fn should_retry(&mut self, error: &lsm_tree::Error) -> bool {
        let lsm_tree::Error::Io(error) = error else { return false };
        let is_short_of_files =
            error.raw_os_error().is_some_and(|code| code == libc::EMFILE || code == libc::ENFILE);
        if !is_short_of_files || self.0 >= RETRIES_MAX {
            return false;
        }
        thread::sleep(FIRST_PAUSE * 2_u32.pow(self.0));
        self.0 += 1;
        true
    }
}
