//! A snapshot of the engine: its memtables over the tables of one version.
//!
//! A memtable has whole values. In a space that *has pointers*, a table has a large value as a
//! *head* and a pointer to its *tail* in a value file, and *escapes* a value that would look like a
//! pointer (`value_pointer.rs`). Scans merge all entries in that *stored* form, and decode them
//! last.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Direction, Entry, Head, KvError, Reader, Space, Span,
    generation::Generation,
    memtable::Memtable,
    merged,
    tables::Tables,
    value_pointer::{Stored, escape, needs_escape},
};

/// A snapshot. Its files and memtables stay as long as it exists.
#[derive(Clone)]
pub struct FjallSnapshot {
    pub memtable: Memtable,
    /// The memtable before that one, while it is written to disk.
    pub flushing: Option<Memtable>,
    pub tables: Arc<Tables>,
}

impl FjallSnapshot {
    pub fn of(generation: &Arc<Generation>) -> Self {
        Self::of_tables(Tables::of(generation))
    }

    pub fn of_tables(tables: Arc<Tables>) -> Self {
        Self { memtable: Memtable::default(), flushing: None, tables }
    }

    /// The size of its tables and memtables.
    pub fn bytes(&self) -> u64 {
        let flushing = self.flushing.as_ref().map_or(0, Memtable::bytes);
        self.tables.bytes() + flushing + self.memtable.bytes()
    }

    /// Looks for a key in the memtables.
    pub fn look_up(&self, space: Space, key: &[u8]) -> Lookup<&Arc<Tables>> {
        let flushing = || self.flushing.as_ref().and_then(|memtable| memtable.get(space, key));
        match self.memtable.get(space, key).or_else(flushing) {
            Some(changed) => Lookup::InMemtable(changed.clone()),
            None => Lookup::AskTables(&self.tables),
        }
    }

    /// A scan with whole values, which does not borrow `self`.
    pub fn entries(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<> {
        let has_pointers = self.tables.has_pointers(space);
        let tables = Arc::clone(&self.tables);
        let entries = self.stored_entries(space, span, direction, has_pointers);
        entries.map(move |entry| with_whole_value(&tables, space, has_pointers, entry))
    }

    /// A scan without the tails that are in value files.
    pub fn heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> + use<> {
        let has_pointers = self.tables.has_pointers(space);
        self.stored_entries(space, span, direction, has_pointers).map(move |entry| {
            let (key, entry) = entry?;
            Ok((key, decode(has_pointers, entry)?.into_head()))
        })
    }

    /// A forward scan that does not use the cache.
    pub fn entries_uncached(
        &self,
        space: Space,
        span: Span,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<> {
        let has_pointers = self.tables.has_pointers(space);
        let tables = Arc::clone(&self.tables);
        let beneath = self.tables.scan(space, span.clone(), Direction::Forward);
        let entries = self.with_changes(beneath, space, span, Direction::Forward, has_pointers);
        entries.map(move |entry| with_whole_value(&tables, space, has_pointers, entry))
    }

    /// A scan of entries in the form that the tables have.
    fn stored_entries(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
        has_pointers: bool,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<> {
        // Only the scans by which clients list keys use the cache (`scan_cache.rs`).
        let is_listed = space == Space::Current && direction == Direction::Forward;
        // Exactly one of the two scans runs. They have different types.
        let cached = is_listed.then(|| self.tables.cached_scan(space, span.clone()));
        let uncached = (!is_listed).then(|| self.tables.scan(space, span.clone(), direction));
        let tables = cached.into_iter().flatten().chain(uncached.into_iter().flatten());
        self.with_changes(tables, space, span, direction, has_pointers)
    }

    /// Merges the entries of the tables with the changes in the memtables. This comes before the
    /// tails are read, so that none is read for an entry that a change replaces.
    fn with_changes<I>(
        &self,
        tables: I,
        space: Space,
        span: Span,
        direction: Direction,
        has_pointers: bool,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<I>
    where
        I: Iterator<Item = Result<Entry, KvError>>,
    {
        let to_stored_form = move |(key, value): (Bytes, Option<Bytes>)| {
            (key, if has_pointers { value.map(escape) } else { value })
        };
        let changes =
            |memtable: &Memtable| memtable.changes(space, span.clone(), direction).map(to_stored_form);
        let flushing = self.flushing.as_ref().map(changes).into_iter().flatten();
        merged(merged(tables, flushing, direction), changes(&self.memtable), direction)
    }
}

/// The result of looking for a key in the memtables.
pub enum Lookup<T> {
    /// Its value, or `None` if it is deleted there.
    InMemtable(Option<Bytes>),
    /// No memtable knows the key, so these tables have to be read.
    AskTables(T),
}

/// Completes a lookup with the whole value.
pub fn get(lookup: Lookup<impl AsRef<Tables>>, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
    let tables = match lookup {
        Lookup::InMemtable(changed) => return Ok(changed),
        Lookup::AskTables(tables) => tables,
    };
    let tables = tables.as_ref();
    let Some(stored) = stored(tables, space, key)? else { return Ok(None) };
    tables.value(space, key, stored).map(Some)
}

/// Completes a lookup with the head of the value.
pub fn get_head(
    lookup: Lookup<impl AsRef<Tables>>,
    space: Space,
    key: &[u8],
) -> Result<Option<Head>, KvError> {
    match lookup {
        Lookup::InMemtable(changed) => Ok(changed.map(Head::from)),
        Lookup::AskTables(tables) => Ok(stored(tables.as_ref(), space, key)?.map(Stored::into_head)),
    }
}

/// Reads an entry of the tables, without its tail.
pub fn stored(tables: &Tables, space: Space, key: &[u8]) -> Result<Option<Stored>, KvError> {
    tables.get(space, key)?.map(|entry| decode(tables.has_pointers(space), entry)).transpose()
}

/// Turns a stored entry into its whole value. Every entry of a list passes through here, so a
/// plain one is not taken apart.
#[inline]
fn with_whole_value(
    tables: &Tables,
    space: Space,
    has_pointers: bool,
    entry: Result<Entry, KvError>,
) -> Result<Entry, KvError> {
    match entry {
        // `needs_escape` tests for the first byte that pointers and escaped values have.
        Ok((key, entry)) if has_pointers && needs_escape(&entry) => {
            tables.value(space, &key, Stored::decode(entry)?).map(|value| (key, value))
        }
        plain => plain,
    }
}

fn decode(has_pointers: bool, entry: Bytes) -> Result<Stored, KvError> {
    if has_pointers { Stored::decode(entry) } else { Ok(Stored::whole(entry)) }
}

impl Reader for FjallSnapshot {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        get(self.look_up(space, key), space, key)
    }

    fn get_head(&self, space: Space, key: &[u8]) -> Result<Option<Head>, KvError> {
        get_head(self.look_up(space, key), space, key)
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.entries(space, span, direction)
    }

    fn scan_heads(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<(Bytes, Head), KvError>> {
        self.heads(space, span, direction)
    }

    fn scan_uncached(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.entries_uncached(space, span)
    }
}
