//! Keeps replaced tables and memtables until their last reader is gone.
//!
//! The last owner of merged tables removes their files, which takes milliseconds for each. The last
//! owner of a memtable frees up to a million allocations. Clients wait for readers, so a reader
//! must never be the last owner. This list keeps a reference, and a background thread drops it when
//! it is the only one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{memtable::Memtable, tables::Tables};

#[derive(Default)]
pub struct Retired(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    tables: Vec<Arc<Tables>>,
    memtables: Vec<Memtable>,
}

impl Retired {
    pub fn add(&self, tables: Arc<Tables>, memtables: impl IntoIterator<Item = Memtable>) {
        let mut kept = self.lock();
        kept.tables.push(tables);
        kept.memtables.extend(memtables);
    }

    /// Drops those without a reader. Returns whether others are left.
    pub fn release(&self) -> bool {
        let mut kept = self.lock();
        // The lock is held, so that no other call returns before these files are gone.
        kept.tables.retain(|tables| Arc::strong_count(tables) > 1);
        kept.memtables.retain(Memtable::is_shared);
        !kept.tables.is_empty() || !kept.memtables.is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
