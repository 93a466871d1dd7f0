//! The reads of the engine's writer, and those that other threads make ahead of it.
//!
//! A large value has a *head* in its table, and a *tail* in a value file (`separation.rs`). Unlike
//! a snapshot, the writer times its reads of `Current`, the space of the newest versions. If they
//! often wait for the disk (`slow_reads.rs`), other threads read its next keys ahead.

use std::{
    sync::{Arc, MutexGuard, PoisonError, Weak},
    time::Instant,
};

use bytes::Bytes;

use super::{
    Direction, Entry, FjallKv, FjallViews, Head, KvError, Reader, Space, Span,
    slow_reads::has_waited_for_disk,
    snapshot::{self, Lookup},
    tables::Tables,
    value_pointer::Stored,
};

/// A longer tail is neither timed nor read ahead, because it takes long also from memory.
const TAIL_BYTES_MAX: u32 = 32 << 10;

/// The last entry of `Current` that was read without its tail. A change often needs the tail next,
/// and a second search would cost as much as reading it.
pub(super) struct LastHead {
    /// The entry is valid only in these tables.
    tables: Weak<Tables>,
    key: Vec<u8>,
    stored: Stored,
}

impl LastHead {
    fn is_of(&self, tables: &Arc<Tables>, key: &[u8]) -> bool {
        self.tables.as_ptr() == Arc::as_ptr(tables) && self.key == key
    }
}

impl FjallViews {
    /// Whether the writer has lately waited for the disk to read keys.
    #[doc(hidden)]
    pub fn has_slow_reads(&self) -> bool {
        self.state.slow_reads().are_recent(Instant::now)
    }

    /// Brings the newest version of a key into the caches of the engine and the system. Errors are
    /// left to the reader that needs the key.
    #[doc(hidden)]
    pub fn read_ahead(&self, key: &[u8]) {
        let Lookup::AskTables(tables) = self.state.look_up(Space::Current, key) else { return };
        let Some(entry) = tables.peek(Space::Current, key) else { return };
        if tables.has_pointers(Space::Current)
            && let Ok(stored) = Stored::decode(entry)
            && has_short_tail(&stored)
        {
            let _ = tables.whole(stored);
        }
    }
}

impl FjallKv {
    fn last_head(&self) -> MutexGuard<'_, Option<LastHead>> {
        self.last_head.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a read, and counts it if it has waited for the disk.
    fn timed<T>(&self, read: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let found = read();
        let ended = Instant::now();
        if has_waited_for_disk(ended - began) {
            self.state.slow_reads().add(began, ended);
        }
        found
    }
}

impl Reader for FjallKv {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let tables = match self.state.look_up(space, key) {
            Lookup::AskTables(tables) if space == Space::Current => tables,
            lookup => return snapshot::get(lookup, space, key),
        };
        let last = self.last_head().take();
        let stored = match last.filter(|last| last.is_of(&tables, key)) {
            Some(last) => Some(last.stored),
            None => self.timed(|| snapshot::stored(&tables, space, key))?,
        };
        let Some(stored) = stored else { return Ok(None) };
        let Some(pointer) = stored.tail else { return Ok(Some(stored.head)) };

        let is_short = has_short_tail(&stored);
        let read = || tables.value(space, key, stored);
        let value = if is_short { self.timed(read) } else { read() }?;
        // The store may move this version to `Past`, and the flush can then share its tail.
        if let Some(name) = tables.tail_name(key, &value) {
            tables.generation().values().read_tails.add(tables.version(), name, pointer);
        }
        Ok(Some(value))
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        let tables = match self.state.look_up(space, key) {
            Lookup::AskTables(tables) if space == Space::Current => tables,
            lookup => return snapshot::get_head(lookup, space, key),
        };
        let Some(stored) = self.timed(|| snapshot::stored(&tables, space, key))? else { return Ok(None) };

        if stored.tail.is_some() {
            let last =
                LastHead { tables: Arc::downgrade(&tables), key: key.to_vec(), stored: stored.clone() };
            *self.last_head() = Some(last);
        }
        Ok(Some(stored.into_head()))
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        self.state.snapshot().heads(space, span, direction)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.state.snapshot().entries(space, span, direction)
    }

    fn scan_uncached(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.state.snapshot().entries_uncached(space, span)
    }
}

fn has_short_tail(stored: &Stored) -> bool {
    stored.tail.is_some_and(|pointer| pointer.tail.tail_bytes <= TAIL_BYTES_MAX)
}
