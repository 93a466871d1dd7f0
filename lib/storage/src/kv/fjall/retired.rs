//! Keeps replaced tables and memtables until their last reader is gone.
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
        // The lock is held, so that no other call returns before these files are gone.
        retired.0.retain(|tables| Arc::strong_count(tables) > 1);
        retired.1.retain(Memtable::is_shared);
        !retired.0.is_empty() || !retired.1.is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, (Vec<Arc<Tables>>, Vec<Memtable>)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
