//! Keeps the tables and memtables that are no longer visible, until their last reader is gone.
//!
//! The last owner of merged tables removes their files, which takes milliseconds for each. That of
//! a memtable frees up to a million allocations. Clients wait for readers, so none of these may be
//! the last owner.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{memtable::Memtable, tables::Tables};

#[derive(Default)]
pub struct Retired(Mutex<(Vec<Arc<Tables>>, Vec<Memtable>)>);

impl Retired {
    pub fn add(&self, tables: Arc<Tables>, memtables: impl IntoIterator<Item = Memtable>) {
        let mut retired = self.lock();
        retired.0.push(tables);
        retired.1.extend(memtables);
    }

    /// Drops those without a reader. Returns whether others are left.
    pub fn release(&self) -> bool {
        let mut retired = self.lock();
        let tables = Vec::from_iter(retired.0.extract_if(.., |tables| Arc::strong_count(tables) == 1));
        let memtables = Vec::from_iter(retired.1.extract_if(.., |memtable| !memtable.is_shared()));
        let has_others = !retired.0.is_empty() || !retired.1.is_empty();
        drop((retired, tables, memtables));
        has_others
    }

    fn lock(&self) -> MutexGuard<'_, (Vec<Arc<Tables>>, Vec<Memtable>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
