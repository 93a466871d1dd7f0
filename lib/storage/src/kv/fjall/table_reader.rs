//! Reads the blocks of a table, and verifies that each is in its place (`block_checksums.rs`).
//! lsm-tree's own reads cannot do that, so only its merges read the content.
//!
//! For that, each table has a *list* of the offsets and checksums of its blocks, in a small file.
//! If the list is missing, the reader makes it anew from the whole table. If the table turns out to
//! be damaged, it gets only a *remnant*, which lists the blocks that can still be trusted.
//!
//! # Filters and indexes
//! Every lookup in a table needs both. Each is one block of up to a megabyte, and the cache of
//! blocks drops it like any other, or refuses it because the cache has a small part for each core.
//! Then each lookup reads and verifies the whole block again, which takes ten times as long as the
//! rest. So the first lookup *pins* them: the table's reader keeps them, up to a limit for all
//! tables. It also keeps the file open if it may: opening a file costs as much as the rest of a
//! lookup.
//!
//! The tables of the lowest levels are *partitioned*: their filters and indexes are many small
//! blocks, which cannot be pinned. If half of the limit is free, and more than the usual cache, it
//! becomes a cache for all blocks of these tables.
//!
//! In lsm-tree's `regions` of a table, `tli` is the *top index*. `index` is set only if the table
//! is partitioned, and the top index then leads to the partitions of the index.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    fs::File,
    io,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use lsm_tree::{
    Cache, CompressionType, DescriptorTable, GlobalTableId, InternalValue, Result, SeqNo, Table, TreeId,
    table::{
        Block, BlockHandle, DataBlock, IndexBlock,
        block::{BlockType, decoder::ParsedItem as _},
        filter::{block::FilterBlock, standard_bloom},
    },
};

use super::{
    block_checksums::BlockChecksums,
    blocks::{Inspection, inspect},
    limits::Limits,
    tolerant_read::{Access, read_whole},
};

/// Tables that are sorted and do not overlap.
pub type Run = Arc<[Arc<TableReader>]>;

/// The tables of a generation that readers use.
pub struct OpenTables {
    /// The readers that are in use, by the numbers of their tables.
    known: Mutex<BTreeMap<u64, Weak<TableReader>>>,
    shared: Arc<Shared>,
}

/// What the tables of a generation share.
struct Shared {
    tree: TreeId,
    cache: Arc<Cache>,
    files: Arc<DescriptorTable>,
    /// The memory of all pinned blocks, and of the cache `partitions`.
    pinned_bytes: AtomicU64,
    /// The number of pinned tables that may keep their file open.
    pinned_files: AtomicUsize,
    /// The cache for the blocks of partitioned tables, once there is room for one.
    partitions: OnceLock<Arc<Cache>>,
}

/// A table, and what is kept of it in memory.
pub struct TableReader {
    pub table: Table,
    /// The list of the checksums of all blocks, once it is loaded or the file is verified.
    checksums: OnceLock<BlockChecksums>,
    /// Until then, the blocks that can be trusted in a table that is damaged and has no list.
    remnant: OnceLock<BlockChecksums>,
    pinned: OnceLock<Pinned>,
    /// Whether a thread pins the table, or has done so. Others do not wait for it: it may have a
    /// low priority.
    is_claimed: AtomicBool,
    shared: Arc<Shared>,
}

struct Pinned {
    filter: Filter,
    index: IndexBlock,
    /// The cache for the other blocks that lookups read.
    cache: Arc<Cache>,
    /// The slot for its open file; `None` if too many tables have one, so that it shares
    /// lsm-tree's.
    file: Option<Mutex<Option<Arc<File>>>>,
}

#[derive(Clone)]
enum Filter {
    None,
    Whole(FilterBlock),
    Partitioned(IndexBlock),
}

/// A block that an index leads to.
pub struct Located {
    pub handle: BlockHandle,
    pub last_key: Bytes,
}

impl OpenTables {
    /// `files` is the cache of open files. If it and `tree` are those of lsm-tree itself, lsm-tree
    /// closes the file of a table that it removes.
    pub fn new(tree: TreeId, cache: Arc<Cache>, files: Arc<DescriptorTable>) -> Self {
        let shared = Shared {
            tree,
            cache,
            files,
            pinned_bytes: AtomicU64::new(0),
            pinned_files: AtomicUsize::new(0),
            partitions: OnceLock::new(),
        };
        Self { known: Mutex::default(), shared: Arc::new(shared) }
    }

    /// Readers for these runs. A table that an earlier call has returned keeps its blocks.
    pub fn of<'t>(&self, runs: impl Iterator<Item = &'t [Table]>) -> Vec<Run> {
        let mut known = lock(&self.known);
        known.retain(|_, table| table.strong_count() > 0);
        let mut find = |table: &Table| {
            let weak = known.entry(table.id()).or_default();
            let found = weak.upgrade().unwrap_or_else(|| Arc::new(TableReader::new(table, &self.shared)));
            *weak = Arc::downgrade(&found);
            found
        };
        runs.map(|run| run.iter().map(&mut find).collect()).collect()
    }
}

/// The newest entry of a key, which may be a tombstone. `runs` go from the newest to the oldest.
pub fn look_up(runs: &[Run], key: &[u8], limits: Limits) -> Result<Option<InternalValue>> {
    let hash = standard_bloom::Builder::get_hash(key);
    for run in runs {
        let at = run.partition_point(|reader| reader.last_key() < key);
        if let Some(reader) = run.get(at)
            && reader.first_key() <= key
            && let Some(found) = reader.get(key, hash, limits)?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

impl TableReader {
    fn new(table: &Table, shared: &Arc<Shared>) -> Self {
        Self {
            table: table.clone(),
            checksums: OnceLock::new(),
            remnant: OnceLock::new(),
            pinned: OnceLock::new(),
            is_claimed: AtomicBool::new(false),
            shared: Arc::clone(shared),
        }
    }

    pub fn first_key(&self) -> &[u8] {
        self.table.metadata.key_range.min()
    }

    pub fn last_key(&self) -> &[u8] {
        self.table.metadata.key_range.max()
    }

    /// The checksum that the manifest has for the whole file.
    pub fn file_checksum(&self) -> u128 {
        self.table.checksum().into_u128()
    }

    /// The list of all blocks, if that is in memory or can be loaded.
    pub fn checksums(&self) -> Option<&BlockChecksums> {
        self.checksums.get().or_else(|| {
            let loaded = BlockChecksums::load(&self.table.path, self.file_checksum())?;
            Some(self.checksums.get_or_init(|| loaded))
        })
    }

    /// Takes the list of a file that was found sound. That may be a new file under the old name, so
    /// the open one is closed.
    pub fn trust(&self, checksums: BlockChecksums) {
        self.checksums.get_or_init(|| checksums);
        self.close();
    }

    /// The index, or the index of its partitions. A scan keeps it, because the cache may not.
    pub fn top_index(&self) -> Result<Cow<'_, IndexBlock>> {
        if let Some(pinned) = self.pinned.get() {
            return Ok(Cow::Borrowed(&pinned.index));
        }
        let block = self.cached_block(&self.shared.cache, self.table.regions.tli, BlockType::Index)?;
        Ok(Cow::Owned(IndexBlock::new(block)))
    }

    /// The first block whose last key is not before `key`. `top` is the table's top index.
    pub fn locate(&self, top: &IndexBlock, key: &[u8]) -> Result<Option<Located>> {
        self.locate_through(top, key, &self.shared.cache)
    }

    /// The last key of the last block that ends before `key`.
    pub fn last_key_before(&self, top: &IndexBlock, key: &[u8]) -> Result<Option<Bytes>> {
        if self.table.regions.index.is_some()
            && let Some(partition) = seek(top, key)
        {
            let partition = self.cached_block(&self.shared.cache, partition.handle, BlockType::Index)?;
            if let Some(found) = last_key_before(&IndexBlock::new(partition), key) {
                return Ok(Some(found));
            }
        }
        Ok(last_key_before(top, key))
    }

    /// A block with entries, through the usual cache.
    pub fn data_block(&self, handle: BlockHandle) -> Result<DataBlock> {
        self.cached_block(&self.shared.cache, handle, BlockType::Data).map(DataBlock::new)
    }

    /// Reads a block past the cache.
    pub fn read_block(&self, handle: BlockHandle, expected: BlockType) -> Result<Block> {
        let read = || {
            let block = Block::from_file(&*self.file()?, handle, CompressionType::None)?;
            self.verify(*handle.offset(), block, expected)
        };
        // After an error the file is opened anew: it may have been put back, or its handle be
        // stale.
        read().inspect_err(|_| self.close())
    }

    /// Passes on a block that was read at `offset`, if it was written there.
    pub fn verify(&self, offset: u64, block: Block, expected: BlockType) -> Result<Block> {
        if self.trusted()?.has(offset, &block.header) && block.header.block_type == expected {
            return Ok(block);
        }
        let id = self.table.id();
        Err(io::Error::other(format!("the block at offset {offset} of table {id} was not written there"))
            .into())
    }

    /// The table's newest entry of a key. `hash` is the key's hash for filters.
    fn get(&self, key: &[u8], hash: u64, limits: Limits) -> Result<Option<InternalValue>> {
        let pinned = self.pin(limits)?;
        let cache = pinned.map_or(&self.shared.cache, |pinned| &pinned.cache);
        let filter = match pinned {
            Some(pinned) => Cow::Borrowed(&pinned.filter),
            None => Cow::Owned(self.filter(|handle, expected| self.cached_block(cache, handle, expected))?),
        };

        let may_have_key = match &*filter {
            Filter::None => true,
            Filter::Whole(filter) => filter.maybe_contains_hash(hash)?,
            Filter::Partitioned(index) => match seek_handle(index, key) {
                Some(partition) => {
                    FilterBlock::new(self.cached_block(cache, partition, BlockType::Filter)?)
                        .maybe_contains_hash(hash)?
                }
                None => true,
            },
        };
        if !may_have_key {
            return Ok(None);
        }

        let Some(located) = self.locate_through(&*self.top_index()?, key, cache)? else { return Ok(None) };
        let block = DataBlock::new(self.cached_block(cache, located.handle, BlockType::Data)?);
        let mut found = block.point_read(key, SeqNo::MAX);
        if let Some(entry) = &mut found {
            // The numbers in the file are relative to one that the manifest has for the table.
            entry.key.seqno += self.table.global_seqno();
        }
        Ok(found)
    }

    fn locate_through(&self, top: &IndexBlock, key: &[u8], cache: &Cache) -> Result<Option<Located>> {
        match seek(top, key) {
            Some(partition) if self.table.regions.index.is_some() => {
                let partition = self.cached_block(cache, partition.handle, BlockType::Index)?;
                Ok(seek(&IndexBlock::new(partition), key))
            }
            located => Ok(located),
        }
    }

    fn filter(&self, read: impl Fn(BlockHandle, BlockType) -> Result<Block>) -> Result<Filter> {
        Ok(match (self.table.regions.filter_tli, self.table.regions.filter) {
            (Some(index), _) => Filter::Partitioned(IndexBlock::new(read(index, BlockType::Index)?)),
            (None, Some(filter)) => Filter::Whole(FilterBlock::new(read(filter, BlockType::Filter)?)),
            (None, None) => Filter::None,
        })
    }

    /// Reads a block through a cache. Only verified blocks get into one.
    fn cached_block(&self, cache: &Cache, handle: BlockHandle, expected: BlockType) -> Result<Block> {
        if let Some(block) = cache.get_block(self.global_id(), handle.offset()) {
            return Ok(block);
        }
        let block = self.read_block(handle, expected)?;
        cache.insert_block(self.global_id(), handle.offset(), block.clone());
        Ok(block)
    }

    /// The blocks that may be served. Without a list, this reads the whole table.
    fn trusted(&self) -> io::Result<&BlockChecksums> {
        let in_memory = self.checksums.get().or(self.remnant.get());
        // The method `checksums` tries to load the list from its file.
        if let Some(known) = in_memory.or_else(|| self.checksums()) {
            return Ok(known);
        }
        let mut bytes = read_whole(&self.table.path, Access::Cached)?.bytes;
        Ok(match inspect(&mut bytes, self.file_checksum(), None) {
            Inspection::Sound(checksums) => self.checksums.get_or_init(|| checksums),
            Inspection::Damaged(remnant) => {
                let trusted = if remnant.is_trusted { &remnant.blocks[..] } else { &[] };
                self.remnant.get_or_init(|| BlockChecksums::of_some(&bytes, trusted))
            }
        })
    }

    /// The open file, from the table's own slot if it has one, or else from lsm-tree's cache.
    fn file(&self) -> io::Result<Arc<File>> {
        let own = self.pinned.get().and_then(|pinned| pinned.file.as_ref());
        let open = match own {
            Some(own) => lock(own).clone(),
            None => self.shared.files.access_for_table(&self.global_id()),
        };
        if let Some(file) = open {
            return Ok(file);
        }
        let file = Arc::new(File::open(&*self.table.path)?);
        match own {
            Some(own) => *lock(own) = Some(Arc::clone(&file)),
            None => self.shared.files.insert_for_table(self.global_id(), Arc::clone(&file)),
        }
        Ok(file)
    }

    fn close(&self) {
        self.shared.files.remove_for_table(&self.global_id());
        if let Some(own) = self.pinned.get().and_then(|pinned| pinned.file.as_ref()) {
            *lock(own) = None;
        }
    }

    /// Pins the table, if all pinned blocks then fit into the limit. `None` if it is not pinned.
    fn pin(&self, limits: Limits) -> Result<Option<&Pinned>> {
        let has_claimed = self.claim(limits);
        if has_claimed {
            let pinned = self.read_pinned(limits).inspect_err(|_| self.is_claimed.store(false, Relaxed))?;
            self.shared.pinned_bytes.fetch_add(self.pinned_bytes(), Relaxed);
            self.pinned.get_or_init(|| pinned);
        }
        Ok(self.pinned.get())
    }

    /// Makes this thread the one that pins the table, unless another is, or there is no room.
    fn claim(&self, limits: Limits) -> bool {
        if self.is_claimed.load(Relaxed) {
            return false;
        }
        if self.shared.pinned_bytes.load(Relaxed) + self.pinned_bytes() > limits.pinned_bytes {
            return false;
        }
        let was_claimed = self.is_claimed.swap(true, Relaxed);
        !was_claimed
    }

    fn read_pinned(&self, limits: Limits) -> Result<Pinned> {
        let filter = self.filter(|handle, expected| self.read_block(handle, expected))?;
        let index = IndexBlock::new(self.read_block(self.table.regions.tli, BlockType::Index)?);
        let one_more = |files| (files < limits.table_files).then_some(files + 1);
        let mut file = None;
        let may_keep_file = self.shared.pinned_files.try_update(Relaxed, Relaxed, one_more).is_ok();
        if may_keep_file {
            // If the file is open, it moves from lsm-tree's cache of files to the table's own slot.
            file = Some(Mutex::new(self.shared.files.access_for_table(&self.global_id())));
            self.shared.files.remove_for_table(&self.global_id());
        }
        Ok(Pinned { filter, index, cache: Arc::clone(self.cache_for_lookups(limits)), file })
    }

    /// The usual cache, or for a partitioned table the larger one, as the module's header explains.
    fn cache_for_lookups(&self, limits: Limits) -> &Arc<Cache> {
        let Shared { cache, pinned_bytes, partitions, .. } = &*self.shared;
        let half = limits.pinned_bytes / 2;
        let has_room = partitions.get().is_some() || pinned_bytes.load(Relaxed) <= half;
        let is_partitioned = self.table.regions.index.is_some();
        if !is_partitioned || half <= cache.capacity() || !has_room {
            return cache;
        }
        partitions.get_or_init(|| {
            pinned_bytes.fetch_add(half, Relaxed);
            Cache::with_capacity_bytes(half).into()
        })
    }

    /// The memory that pinning this table takes.
    fn pinned_bytes(&self) -> u64 {
        let regions = &self.table.regions;
        let filter_bytes = regions.filter_tli.map_or(self.table.filter_size(), |index| index.size());
        u64::from(filter_bytes) + u64::from(regions.tli.size())
    }

    fn global_id(&self) -> GlobalTableId {
        (self.shared.tree, self.table.id()).into()
    }
}

impl Drop for TableReader {
    fn drop(&mut self) {
        if let Some(pinned) = self.pinned.get() {
            self.shared.pinned_files.fetch_sub(pinned.file.is_some().into(), Relaxed);
            self.shared.pinned_bytes.fetch_sub(self.pinned_bytes(), Relaxed);
        }
    }
}

/// The first block in `index` whose last key is not before `key`.
fn seek(index: &IndexBlock, key: &[u8]) -> Option<Located> {
    let mut items = index.iter();
    if !items.seek(key, SeqNo::MAX) {
        return None;
    }
    let item = items.next()?.materialize(index.as_slice());
    Some(Located { last_key: item.end_key().clone().into(), handle: item.into_inner() })
}

/// As [`seek`], without a copy of the block's last key.
fn seek_handle(index: &IndexBlock, key: &[u8]) -> Option<BlockHandle> {
    let mut items = index.iter();
    if !items.seek(key, SeqNo::MAX) {
        return None;
    }
    let item = items.next()?;
    Some(BlockHandle::new(item.offset, item.size))
}

fn last_key_before(index: &IndexBlock, key: &[u8]) -> Option<Bytes> {
    let mut items = index.iter();
    items.seek_upper(key, SeqNo::MAX);
    let item = items.rfind(|item| item.compare_key(key, index.as_slice()).is_lt())?;
    Some(item.materialize(index.as_slice()).end_key().clone().into())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
impl OpenTables {
    /// For tables of no tree, without a cache.
    pub fn for_tests() -> Self {
        Self::new(0, Cache::with_capacity_bytes(0).into(), DescriptorTable::new(8).into())
    }
}

#[cfg(test)]
mod tests {
    use lsm_tree::{ValueType, table::Writer};

    use super::*;

    // Guarantee (store): The tables of a large store stay open, up to a limit.
    #[test]
    fn partitioned_tables_share_a_cache_and_keep_only_the_allowed_files_open() {
        let directory = tempfile::tempdir().unwrap();
        let tables = OpenTables::for_tests();
        let limits = Limits { pinned_bytes: 64 << 20, table_files: 2, ..Limits::DEFAULT };
        let write = |id: u64| {
            let path = directory.path().join(id.to_string());
            let mut writer =
                Writer::new(path.clone(), id, 0).unwrap().use_partitioned_index().use_partitioned_filter();
            writer.write(InternalValue::from_components("k", "v", 0, ValueType::Value)).unwrap();
            let checksum = writer.finish().unwrap().unwrap().1;
            Table::recover(path, checksum, 0, 0, Arc::clone(&tables.shared.cache), None, false, false)
                .unwrap()
        };
        let is_open = |reader: &Arc<TableReader>| {
            assert_eq!(reader.pin(limits).unwrap().unwrap().cache.capacity(), limits.pinned_bytes / 2);
            tables.shared.files.remove_for_table(&reader.global_id());
            std::fs::remove_file(&*reader.table.path).unwrap();
            matches!(look_up(&[[Arc::clone(reader)].into()], b"k", limits), Ok(Some(_)))
        };
        // The second run needs the files of the first.
        for run in [[1, 2, 3], [4, 5, 6]].map(|ids| ids.map(write)) {
            assert_eq!(
                Vec::from_iter(tables.of([&run[..]].into_iter())[0].iter().map(is_open)),
                [true, true, false]
            );
            assert_eq!(tables.shared.pinned_bytes.load(Relaxed), limits.pinned_bytes / 2);
        }
    }
}
