//! Chooses the sizes of the levels, and the time to merge the first one.
//!
//! The first level takes the tables that flushes write. A merge of it rewrites nearly all of the
//! second. That pays if both are of a similar size. But if large values go to value files, a full
//! memtable can become a table of a hundredth of its size. While flushes are that small, the second
//! level therefore shrinks to one table, and the other levels follow below it in their usual sizes.

use std::sync::atomic::{AtomicBool, Ordering};

use fjall::compaction::Leveled;
use lsm_tree::{AbstractTree as _, AnyTree};

/// The number of first-level tables that are merged at once into the second level. The second level
/// has the same number of tables of the size of a memtable, and each further level has ten times as
/// many. A merge rewrites all tables that it overlaps, so merging many small tables at once costs
/// as little as merging few large ones. But a read that finds nothing in memory has to look into
/// all of them.
const TABLES_MERGED: u8 = 8;
/// The ratio of the sizes of two levels.
const LEVEL_RATIO: f32 = 10.0;

/// The policy for the levels of a tree.
pub struct Levels {
    table_bytes: u64,
    /// Whether the first level was smaller than one table of the usual size when its merge was last
    /// due.
    has_small_flushes: AtomicBool,
}

impl Levels {
    /// Merges write tables of `table_bytes`.
    pub fn new(table_bytes: u64) -> Self {
        Self { table_bytes, has_small_flushes: AtomicBool::new(false) }
    }

    /// The strategy for tables that have the size of a memtable.
    pub fn usual(&self) -> Leveled {
        Leveled::default()
            .with_table_target_size(self.table_bytes)
            .with_l0_threshold(TABLES_MERGED)
            .with_level_ratio_policy(vec![LEVEL_RATIO])
    }

    /// The strategy for the next merge, or `None` if that should wait for more flushes.
    pub fn next(&self, tree: &AnyTree) -> Option<Leveled> {
        let (tables, bytes) =
            tree.current_version().level(0).map_or((0, 0), |first| (first.table_count(), first.size()));
        let is_due = tables >= usize::from(TABLES_MERGED);
        if is_due {
            self.has_small_flushes.store(bytes < self.table_bytes, Ordering::Relaxed);
        }
        if !self.has_small_flushes.load(Ordering::Relaxed) {
            return Some(self.usual());
        }

        // lsm-tree's threshold is both the size of the second level in tables, and the number of
        // tables that makes the first level due. With a threshold of 1 it would merge after each
        // flush. So it is asked only when the first level is due, or empty.
        if !is_due && tables > 0 {
            return None;
        }
        // The first ratio makes the third level as large as the second one usually is.
        let ratios = vec![f32::from(TABLES_MERGED), LEVEL_RATIO];
        Some(self.usual().with_l0_threshold(1).with_level_ratio_policy(ratios))
    }
}
