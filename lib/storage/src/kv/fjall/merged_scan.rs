//! Reads the newest entries of a span from all runs, in either direction, through the cache.
//!
//! A *run* is a sequence of tables that are sorted and do not overlap. Each run has a cursor, and
//! of several cursors at one key, that of the newest run counts. The keys begin with the number of
//! their space.

use std::{borrow::Cow, ops::Range};

use bytes::Bytes;
use lsm_tree::{
    Result, Slice,
    table::{IndexBlock, block::decoder::ParsedItem as _, data_block::DataBlockParsedItem},
};

use super::{
    Direction, Entry, successor,
    table_reader::{Run, TableReader},
};

/// A scan of the tree's keys. It must not be used after an error.
pub struct MergedScan {
    keys: Range<Bytes>,
    direction: Direction,
    /// From the newest run to the oldest.
    cursors: Vec<Cursor>,
    /// The indexes of the cursors that have entries left, in the order of their keys, and for equal
    /// keys the newest run first. `None` before the first entry is read.
    order: Option<Vec<usize>>,
    /// The last key that was returned, or found deleted.
    last: Option<Bytes>,
}

/// A position in a run.
struct Cursor {
    run: Run,
    /// The indexes in `run` of the tables that are not begun.
    later: Range<usize>,
    /// The next block to read; `None` if it is in a table that is not begun.
    next: Option<Place>,
    block: Slice,
    /// The entries of the block that are within the span, and not taken yet.
    items: std::vec::IntoIter<DataBlockParsedItem>,
    /// The key of the present entry.
    key: Bytes,
    /// The place of its value in the block; `None` for a tombstone.
    value: Option<Range<usize>>,
}

/// The first block of a table whose last key is not before `key`.
struct Place {
    table: usize,
    key: Bytes,
    /// The table's top index, kept from the read of the block before; `None` for the first block.
    index: Option<IndexBlock>,
}

impl MergedScan {
    /// `runs` go from the newest to the oldest. This reads nothing yet.
    pub fn new(runs: &[Run], keys: Range<Bytes>, direction: Direction) -> Self {
        let cursors = runs.iter().filter_map(|run| Cursor::new(run, &keys)).collect();
        Self { keys, direction, cursors, order: None, last: None }
    }

    /// The next key that is not deleted, with its newest value. No block is read ahead, so damage
    /// behind an entry does not hide it.
    pub fn advance(&mut self) -> Result<Option<Entry>> {
        if self.order.is_none() {
            self.order = Some(self.begin()?);
        }

        let Self { keys, direction, cursors, order, last } = self;
        let order = order.get_or_insert_default();
        while let Some(&first) = order.first() {
            let cursor = &mut cursors[first];
            // An entry with the key `last` is skipped: it was handled already, or is an older one.
            if last.as_ref() != Some(&cursor.key) {
                *last = Some(cursor.key.clone());
                if let Some(place) = cursor.value.clone() {
                    return Ok(Some((cursor.key.clone(), cursor.block.slice(place).into())));
                }
            }
            if !cursor.advance(keys, *direction)? {
                order.remove(0);
                continue;
            }

            // The cursor is moved to its new rank. One run has most entries, so it usually stays in
            // front.
            let is_ahead = |other: &&usize| compare(cursors, *direction, **other, first).is_lt();
            let passed = order[1..].iter().take_while(is_ahead).count();
            order[..=passed].rotate_left(1);
        }
        Ok(None)
    }

    fn begin(&mut self) -> Result<Vec<usize>> {
        let mut order = Vec::with_capacity(self.cursors.len());
        for (number, cursor) in self.cursors.iter_mut().enumerate() {
            if cursor.advance(&self.keys, self.direction)? {
                order.push(number);
            }
        }
        order.sort_by(|one, other| compare(&self.cursors, self.direction, *one, *other));
        Ok(order)
    }
}

fn compare(cursors: &[Cursor], direction: Direction, one: usize, other: usize) -> std::cmp::Ordering {
    let by_key = match direction {
        Direction::Forward => cursors[one].key.cmp(&cursors[other].key),
        Direction::Backward => cursors[other].key.cmp(&cursors[one].key),
    };
    by_key.then(one.cmp(&other))
}

impl Cursor {
    /// `None` if no table of the run has such keys.
    fn new(run: &Run, keys: &Range<Bytes>) -> Option<Self> {
        let first = run.partition_point(|table| *table.last_key() < *keys.start);
        let end = run.partition_point(|table| *table.first_key() < *keys.end);
        (first < end).then(|| Self {
            run: Run::clone(run),
            later: first..end,
            next: None,
            block: Slice::empty(),
            items: Default::default(),
            key: Bytes::new(),
            value: None,
        })
    }

    /// Goes to the next entry. Returns whether the span has one.
    fn advance(&mut self, keys: &Range<Bytes>, direction: Direction) -> Result<bool> {
        while !self.take_item(direction) {
            let Some(place) = self.next.take().or_else(|| self.begin_table(keys, direction)) else {
                return Ok(false);
            };
            self.read_block(place, keys, direction)?;
        }
        Ok(true)
    }

    /// Goes to the next entry of the block. Returns whether there is one.
    fn take_item(&mut self, direction: Direction) -> bool {
        let item = match direction {
            Direction::Forward => self.items.next(),
            Direction::Backward => self.items.next_back(),
        };
        let Some(mut item) = item else { return false };
        // lsm-tree gives the place of each part in the block as its start and its end.
        self.key = match &item.prefix {
            Some(prefix) => {
                [&self.block[prefix.0..prefix.1], &self.block[item.key.0..item.key.1]].concat().into()
            }
            None => self.block.slice(item.key.0..item.key.1).into(),
        };
        // Of several versions of a key, the first is the newest. So a backward scan skips to it.
        let is_same = |other: &DataBlockParsedItem| other.compare_key(&self.key, &self.block).is_eq();
        while direction == Direction::Backward && self.items.as_slice().last().is_some_and(is_same) {
            item = self.items.next_back().expect("it was just seen");
        }
        let is_deleted = item.value_type.is_tombstone();
        self.value = if is_deleted { None } else { item.value.map(|place| place.0..place.1) };
        true
    }

    fn begin_table(&mut self, keys: &Range<Bytes>, direction: Direction) -> Option<Place> {
        match direction {
            Direction::Forward => {
                Some(Place { table: self.later.next()?, key: keys.start.clone(), index: None })
            }
            Direction::Backward => {
                let table = self.later.next_back()?;
                let key = Bytes::copy_from_slice(self.run[table].last_key().min(&keys.end));
                Some(Place { table, key, index: None })
            }
        }
    }

    /// Reads the entries within `keys` of the block at `place`, and sets `next` if the table has a
    /// further block for the scan.
    fn read_block(&mut self, place: Place, keys: &Range<Bytes>, direction: Direction) -> Result<()> {
        let table: &TableReader = &self.run[place.table];
        let index = match place.index {
            Some(index) => Cow::Owned(index),
            None => table.top_index()?,
        };
        let Some(located) = table.locate(&index, &place.key)? else { return Ok(()) };

        // The block may begin with older versions of the last key of the block before it. `start`
        // is set behind these.
        let mut start = keys.start.clone();
        match direction {
            Direction::Forward => {
                start = place.key;
                let key = successor(&located.last_key);
                if *key <= *table.last_key() && key < keys.end {
                    self.next = Some(Place { table: place.table, key, index: Some(index.into_owned()) });
                }
            }
            Direction::Backward => {
                if let Some(key) = table.last_key_before(&index, &place.key)?.filter(|key| *key >= keys.start)
                {
                    start = successor(&key);
                    self.next = Some(Place { table: place.table, key, index: Some(index.into_owned()) });
                }
            }
        }

        if start >= keys.end {
            return Ok(());
        }
        let block = table.data_block(located.handle)?;
        let mut items = block.iter();
        items.seek(&start);
        let is_whole = located.last_key < keys.end;
        let is_within =
            |item: &DataBlockParsedItem| is_whole || item.compare_key(&keys.end, block.as_slice()).is_lt();
        let mut within = Vec::with_capacity(block.len());
        within.extend(items.take_while(is_within));
        self.items = within.into_iter();
        self.block = block.inner.data;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::FileExt as _};

    use lsm_tree::{Cache, InternalValue, Table, ValueType, table::Writer};

    use super::{super::table_reader::OpenTables, *};

    // Guarantee (store): A scan reads the index of a table once, even if the cache does not keep
    // it.
    #[test]
    fn a_scan_keeps_its_index() {
        const KEYS: u8 = 100;
        for direction in [Direction::Forward, Direction::Backward] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("1");
            let mut writer = Writer::new(path.clone(), 1, 0).unwrap();
            for key in 0..KEYS {
                let entry = InternalValue::from_components([key], vec![key; 1_000], 0, ValueType::Value);
                writer.write(entry).unwrap();
            }
            let checksum = writer.finish().unwrap().unwrap().1;
            let cache = Cache::with_capacity_bytes(0).into();
            let table = Table::recover(path.clone(), checksum, 0, 0, cache, None, false, false).unwrap();
            let runs = OpenTables::for_tests().of([std::slice::from_ref(&table)].into_iter());
            let mut scan = MergedScan::new(&runs, vec![0].into()..vec![KEYS].into(), direction);
            scan.advance().unwrap().unwrap();
            let index = table.regions.tli;
            let file = fs::File::options().write(true).open(path).unwrap();
            file.write_all_at(&vec![0; index.size() as usize], *index.offset()).unwrap();
            let rest = std::iter::from_fn(|| scan.advance().unwrap());
            assert_eq!(rest.count(), usize::from(KEYS) - 1);
        }
    }
}
