//! Keeps the filters and indexes of tables in memory, up to a limit.
//!
//! Every lookup in a table needs both. Each is one block of up to a megabyte, and the cache of
//! blocks drops it like any other, or refuses it because the cache has a small part for each core.
//! Then each lookup reads and verifies the whole block again, which takes ten times as long as the
//! rest. lsm-tree pins only some of these blocks, by the options of a store's first day. So a table
//! is opened once more at its first lookup, and that handle pins them.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use lsm_tree::{AbstractTree as _, AnyTree, Table};

use super::{panics::catch_panic, recovery_check::has_right_checksum};

/// The tables of a generation that readers use.
#[derive(Default)]
pub struct PinnedTables {
    known: Mutex<BTreeMap<u64, Weak<PinnedTable>>>,
    bytes: Arc<AtomicU64>,
}

/// A table, and its second handle once it has one.
pub struct PinnedTable {
    /// `None` if the table could not be opened again. Its first handle then reports the cause.
    pinned: OnceLock<Option<Table>>,
    /// Only one thread pins the table. Others do not wait for it: it may have a low priority.
    is_claimed: AtomicBool,
    pub table: Table,
    total_bytes: Arc<AtomicU64>,
}

impl PinnedTables {
    /// The tables of these runs. A table that an earlier call has returned keeps its blocks.
    pub fn of<'t>(&self, runs: impl Iterator<Item = &'t [Table]>) -> Vec<Vec<Arc<PinnedTable>>> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, table| table.strong_count() > 0);
        let mut find = |table: &Table| {
            let weak = known.entry(table.id()).or_default();
            let (table, total_bytes) = (table.clone(), Arc::clone(&self.bytes));
            let new = || {
                Arc::new(PinnedTable {
                    pinned: OnceLock::new(),
                    is_claimed: false.into(),
                    table,
                    total_bytes,
                })
            };
            let found = weak.upgrade().unwrap_or_else(new);
            *weak = Arc::downgrade(&found);
            found
        };
        runs.map(|run| run.iter().map(&mut find).collect()).collect()
    }
}

impl PinnedTable {
    /// The handle for a lookup. The table is pinned if all pinned blocks fit into `bytes_max`.
    pub fn for_lookup(&self, tree: &AnyTree, bytes_max: u64) -> &Table {
        if !self.is_claimed.load(Relaxed)
            && self.total_bytes.load(Relaxed) + self.bytes() <= bytes_max
            && !self.is_claimed.swap(true, Relaxed)
        {
            self.pinned.get_or_init(|| self.pin(tree));
        }
        self.pinned.get().and_then(Option::as_ref).unwrap_or(&self.table)
    }

    fn pin(&self, tree: &AnyTree) -> Option<Table> {
        let (table, config) = (&self.table, tree.tree_config());
        // A partitioned table has small blocks, and lsm-tree pins their index.
        if table.regions.index.is_some() || !has_right_checksum(&table.path, None).ok()? {
            return None;
        }
        let (path, cache, files) =
            (table.path.to_path_buf(), config.cache.clone(), config.descriptor_table.clone());
        let (checksum, offset) = (table.checksum(), table.global_seqno());
        let open = || Table::recover(path, checksum, offset, tree.id(), cache, files, true, true);
        // A damaged directory may have another table under this name.
        let pinned = catch_panic(&table.path, open).ok()?.ok().filter(|it| it.id() == table.id())?;
        self.total_bytes.fetch_add(self.bytes(), Relaxed);
        Some(pinned)
    }

    fn bytes(&self) -> u64 {
        u64::from(self.table.filter_size()) + u64::from(self.table.regions.tli.size())
    }
}

impl Drop for PinnedTable {
    fn drop(&mut self) {
        if let Some(Some(_)) = self.pinned.get() {
            self.total_bytes.fetch_sub(self.bytes(), Relaxed);
        }
    }
}
