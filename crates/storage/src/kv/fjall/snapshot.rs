//! A snapshot of the engine: its memtables over the tables of one version.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Direction, Entry, KvError, Reader, Space, Span, generation::Generation, memtable::Memtable, merged,
    tables::Tables,
};

/// A snapshot. It keeps its files and memtables.
#[derive(Clone)]
pub struct FjallSnapshot {
    pub memtable: Memtable,
    pub flushing: Option<Memtable>,
    pub tables: Arc<Tables>,
}

impl FjallSnapshot {
    pub fn of(generation: &Arc<Generation>) -> Self {
        Self { memtable: Memtable::default(), flushing: None, tables: Tables::of(generation) }
    }

    /// The size of its tables and memtables.
    pub fn bytes(&self) -> u64 {
        let flushing = self.flushing.as_ref().map_or(0, Memtable::bytes);
        self.tables.bytes() + flushing + self.memtable.bytes()
    }

    /// The change of a key in the memtables, if there is one.
    pub fn changed(&self, space: Space, key: &[u8]) -> Option<&Option<Bytes>> {
        let flushing = || self.flushing.as_ref().and_then(|memtable| memtable.get(space, key));
        self.memtable.get(space, key).or_else(flushing)
    }

    /// A scan, which keeps what it needs of `self`.
    pub fn entries(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<> {
        let is_listed = space == Space::Current && direction == Direction::Forward;
        let cached = is_listed.then(|| self.tables.cached_scan(space, span.clone()));
        let uncached = (!is_listed).then(|| self.tables.scan(space, span.clone(), direction));
        let tables = cached.into_iter().flatten().chain(uncached.into_iter().flatten());
        self.with_changes(tables, space, span, direction)
    }

    /// A forward scan that does not use the cache.
    pub fn entries_uncached(
        &self,
        space: Space,
        span: Span,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<> {
        let tables = self.tables.scan(space, span.clone(), Direction::Forward);
        self.with_changes(tables, space, span, Direction::Forward)
    }

    /// Merges the entries of the tables with the changes in the memtables.
    fn with_changes<I>(
        &self,
        tables: I,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> + use<I>
    where
        I: Iterator<Item = Result<Entry, KvError>>,
    {
        let changes = |memtable: &Memtable| memtable.changes(space, span.clone(), direction);
        let flushing = self.flushing.as_ref().map(changes).into_iter().flatten();
        merged(merged(tables, flushing, direction), changes(&self.memtable), direction)
    }
}

impl Reader for FjallSnapshot {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match self.changed(space, key) {
            Some(changed) => Ok(changed.clone()),
            None => self.tables.get(space, key),
        }
    }

    fn scan(
        &self,
        space: Space,
        span: Span,
        direction: Direction,
    ) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.entries(space, span, direction)
    }

    fn scan_uncached(&self, space: Space, span: Span) -> impl Iterator<Item = Result<Entry, KvError>> {
        self.entries_uncached(space, span)
    }
}
