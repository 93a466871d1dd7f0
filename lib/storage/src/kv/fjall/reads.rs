//! The reads of the engine's writer, and those that other threads make ahead of it.

use std::{
    sync::{Arc, MutexGuard, PoisonError, Weak},
    time::Instant,
};

use bytes::Bytes;

use super::{
    Direction, Entry, FjallKv, FjallViews, Head, KvError, Reader, Space, Span,
    slow_reads::has_waited_for_disk, snapshot, tables::Tables, value_pointer::Stored,
};

/// A longer tail is neither timed nor read ahead, because it takes long also from memory.
const TAIL_BYTES_MAX: u32 = 32 << 10;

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
        let Err(tables) = self.state.look_up(Space::Current, key) else { return };
        let entry = tables.peek(Space::Current, key).filter(|_| tables.has_pointers(Space::Current));
        let stored = entry.and_then(|entry| Stored::decode(entry).ok());
        let _ = stored.filter(has_short_tail).map(|stored| tables.whole(stored));
    }
}

impl FjallKv {
    fn last_head(&self) -> MutexGuard<'_, Option<(Weak<Tables>, Vec<u8>, Stored)>> {
        self.last_head.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn timed<T>(&self, read: impl FnOnce() -> T) -> T {
        let (began, found, ended) = (Instant::now(), read(), Instant::now());
        if has_waited_for_disk(ended - began) {
            self.state.slow_reads().add(began, ended);
        }
        found
    }
}

impl Reader for FjallKv {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        let tables = match self.state.look_up(space, key) {
            Err(tables) if space == Space::Current => tables,
            lookup => return snapshot::get(lookup, space, key),
        };
        let last = self.last_head().take();
        let stored = match last
            .filter(|(found_in, last, _)| found_in.as_ptr() == Arc::as_ptr(&tables) && last == key)
        {
            Some((.., stored)) => Some(stored),
            None => self.timed(|| snapshot::stored(&tables, space, key))?,
        };
        let Some(stored) = stored else { return Ok(None) };
        let Some(pointer) = stored.tail else { return Ok(Some(stored.head)) };
        let (is_short, read) = (has_short_tail(&stored), || tables.value(space, key, stored));
        let value = if is_short { self.timed(read) } else { read() }?;
        if let Some(name) = tables.tail_name(key, &value) {
            tables.generation().values().read_tails.add(tables.version(), name, pointer);
        }
        Ok(Some(value))
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        match self.state.look_up(space, key) {
            Err(tables) if space == Space::Current => {
                Ok(self.timed(|| snapshot::stored(&tables, space, key))?.map(|stored| {
                    if stored.tail.is_some() {
                        *self.last_head() = Some((Arc::downgrade(&tables), key.to_vec(), stored.clone()));
                    }
                    stored.into_head()
                }))
            }
            lookup => snapshot::get_head(lookup, space, key),
        }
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
