//! Keeps the filters and indexes of tables in memory, up to a limit.
//!
//! Every lookup in a table needs both. Each is one block of up to a megabyte, and the cache of
//! blocks drops it like any other, or refuses it because the cache has a small part for each core.
//! Then each lookup reads and verifies the whole block again, which takes ten times as long as the
//! rest. lsm-tree pins only some of these blocks, by the options of a store's first day. So a table
//! is opened once more at its first lookup, and that handle pins them. It also keeps the file open
//! if it may: opening a file costs as much as the rest of a lookup.
//!
//! The tables of the lowest levels are *partitioned*: their filters and indexes are many small
//! blocks, which cannot be pinned. If half of the limit is free, and more than the usual cache, it
//! becomes a cache for all blocks of these tables.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use lsm_tree::{AbstractTree as _, AnyTree, Cache, Table};

use super::{limits::Limits, panics::catch_panic, recovery_check::has_right_checksum};

/// The tables of a generation that readers use.
#[derive(Default)]
pub struct PinnedTables {
    known: Mutex<BTreeMap<u64, Weak<PinnedTable>>>,
    used: Arc<Used>,
}

/// What all second handles take.
#[derive(Default)]
struct Used {
    bytes: AtomicU64,
    files: AtomicUsize,
    partitions: OnceLock<Arc<Cache>>,
}

/// A table, and its second handle once it has one.
pub struct PinnedTable {
    /// `None` if the table could not be opened again. Its first handle then reports the cause.
    pinned: OnceLock<Option<Table>>,
    /// Only one thread pins the table. Others do not wait for it: it may have a low priority.
    is_claimed: AtomicBool,
    pub table: Table,
    is_kept_open: AtomicBool,
    used: Arc<Used>,
}

impl PinnedTables {
    /// The tables of these runs. A table that an earlier call has returned keeps its blocks.
    pub fn of<'t>(&self, runs: impl Iterator<Item = &'t [Table]>) -> Vec<Vec<Arc<PinnedTable>>> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, table| table.strong_count() > 0);
        let mut find = |table: &Table| {
            let weak = known.entry(table.id()).or_default();
            let (table, used) = (table.clone(), Arc::clone(&self.used));
            let (pinned, is_claimed, is_kept_open) = Default::default();
            let new = || Arc::new(PinnedTable { pinned, is_claimed, table, is_kept_open, used });
            let found = weak.upgrade().unwrap_or_else(new);
            *weak = Arc::downgrade(&found);
            found
        };
        runs.map(|run| run.iter().map(&mut find).collect()).collect()
    }
}

impl PinnedTable {
    /// The handle for a lookup. The table is pinned if all pinned blocks fit into the limit.
    pub fn for_lookup(&self, tree: &AnyTree, limits: Limits) -> &Table {
        if !self.is_claimed.load(Relaxed)
            && self.used.bytes.load(Relaxed) + self.bytes() <= limits.pinned_bytes
            && !self.is_claimed.swap(true, Relaxed)
        {
            self.pinned.get_or_init(|| self.pin(tree, limits));
        }
        self.pinned.get().and_then(Option::as_ref).unwrap_or(&self.table)
    }

    fn pin(&self, tree: &AnyTree, limits: Limits) -> Option<Table> {
        let (table, config) = (&self.table, tree.tree_config());
        if !has_right_checksum(&table.path, None).ok()? {
            return None;
        }
        let one_more = |files| (files < limits.table_files).then_some(files + 1);
        let is_kept_open = self.used.files.fetch_update(Relaxed, Relaxed, one_more).is_ok();
        self.is_kept_open.store(is_kept_open, Relaxed);
        let files = config.descriptor_table.clone().filter(|_| !is_kept_open);
        let (path, cache) = (table.path.to_path_buf(), Arc::clone(self.cache(&config.cache, limits)));
        let (checksum, offset) = (table.checksum(), table.global_seqno());
        let open = || Table::recover(path, checksum, offset, tree.id(), cache, files, true, true);
        // A damaged directory may have another table under this name.
        let pinned = catch_panic(&table.path, open).ok()?.ok().filter(|it| it.id() == table.id())?;
        self.used.bytes.fetch_add(self.bytes(), Relaxed);
        Some(pinned)
    }

    fn cache<'c>(&'c self, usual: &'c Arc<Cache>, limits: Limits) -> &'c Arc<Cache> {
        let (Used { bytes, partitions, .. }, half) = (&*self.used, limits.pinned_bytes / 2);
        let has_room = partitions.get().is_some() || bytes.load(Relaxed) <= half;
        if self.table.regions.index.is_none() || half <= usual.capacity() || !has_room {
            return usual;
        }
        partitions.get_or_init(|| {
            bytes.fetch_add(half, Relaxed);
            Cache::with_capacity_bytes(half).into()
        })
    }

    fn bytes(&self) -> u64 {
        let regions = &self.table.regions;
        u64::from(regions.filter_tli.map_or(self.table.filter_size(), |it| it.size()))
            + u64::from(regions.tli.size())
    }
}

impl Drop for PinnedTable {
    fn drop(&mut self) {
        self.used.files.fetch_sub(self.is_kept_open.load(Relaxed).into(), Relaxed);
        if let Some(Some(_)) = self.pinned.get() {
            self.used.bytes.fetch_sub(self.bytes(), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use lsm_tree::{
        Config, InternalValue, SeqNo, ValueType,
        table::{Writer, filter::standard_bloom::Builder},
    };

    use super::*;

    // Guarantee (store): The tables of a large store stay open, up to a limit.
    #[test]
    fn partitioned_tables_share_a_cache_and_keep_only_the_allowed_files_open() {
        let (directory, tables) = (tempfile::tempdir().unwrap(), PinnedTables::default());
        let tree = Config::new(directory.path().join("tree"), Default::default(), Default::default())
            .open()
            .unwrap();
        let (config, limits) =
            (tree.tree_config(), Limits { pinned_bytes: 64 << 20, table_files: 2, ..Limits::DEFAULT });
        let write = |id: u64| {
            let path = directory.path().join(id.to_string());
            let mut writer =
                Writer::new(path.clone(), id, 0).unwrap().use_partitioned_index().use_partitioned_filter();
            writer.write(InternalValue::from_components("k", "v", 0, ValueType::Value)).unwrap();
            let (checksum, files) = (writer.finish().unwrap().unwrap().1, config.descriptor_table.clone());
            Table::recover(path, checksum, 0, tree.id(), config.cache.clone(), files, false, false).unwrap()
        };
        let is_open = |table: &Arc<PinnedTable>| {
            let handle = table.for_lookup(&tree, limits);
            assert_eq!(handle.cache.capacity(), limits.pinned_bytes / 2);
            std::fs::remove_file(&*handle.path).unwrap();
            matches!(handle.get(b"k", SeqNo::MAX, Builder::get_hash(b"k")), Ok(Some(_)))
        };
        // The second run needs the files of the first.
        for run in [[1, 2, 3], [4, 5, 6]].map(|ids| ids.map(write)) {
            assert_eq!(
                Vec::from_iter(tables.of([&run[..]].into_iter())[0].iter().map(is_open)),
                [true, true, false]
            );
            assert_eq!(tables.used.bytes.load(Relaxed), limits.pinned_bytes / 2);
        }
    }
}
