//! Reads the entries of all tables in order, for the collector and the scrubber.
//!
//! They visit millions of entries and keep hardly any. An ordinary scan (`merged_scan.rs`)
//! allocates each key, and displaces the blocks that clients need from the cache. A walk merges the
//! entries in their blocks, and reads many blocks at once.
//!
//! A `Walk` merges several runs of sorted tables. Each `Run` is a cursor with four levels: a table,
//! a *piece* of it that one read has fetched, a block of that piece, and an entry of that block.

use std::{io, ops::Range, os::unix::fs::FileExt as _, sync::Arc};

use bytes::{Buf as _, Bytes};
use lsm_tree::{
    CompressionType, Result,
    table::{
        Block, BlockHandle, DataBlock, IndexBlock,
        block::{BlockType, decoder::ParsedItem as _},
        data_block::DataBlockParsedItem,
    },
};

use super::{
    retries::{Retries, open_file},
    table_reader::{self, TableReader},
};

/// A read takes the blocks that begin within this many bytes.
const PIECE_BYTES: u64 = 64 << 10;

/// A forward scan of a span. It must not be used after an error.
pub struct Walk<'t> {
    runs: Vec<Run<'t>>,
    /// The indexes of the runs that have entries left, in the order of their keys, and then from
    /// the newest to the oldest.
    order: Vec<usize>,
    /// The last key that was returned, or found deleted.
    pub key: Vec<u8>,
}

/// A position in tables that are sorted and do not overlap.
#[derive(Default)]
struct Run<'t> {
    start: &'t [u8],
    end: &'t [u8],
    /// The tables that are not begun.
    later: &'t [Arc<TableReader>],
    table: Option<&'t TableReader>,
    /// The table's blocks that are not read yet.
    unread: Vec<BlockHandle>,
    /// The bytes of the blocks that are read, but not decoded.
    piece: Bytes,
    /// The offset of `piece` in the table.
    offset: u64,
    /// The decoded block, whose remaining entries are `items`.
    block: Bytes,
    items: std::vec::IntoIter<DataBlockParsedItem>,
    /// The key of the present entry.
    key: Vec<u8>,
    /// The place of its value in the block; `None` for a tombstone.
    value: Option<Range<usize>>,
}

impl<'t> Walk<'t> {
    /// `runs` go from the newest to the oldest. The keys have their spaces in front.
    pub fn new(runs: &'t [table_reader::Run], Range { start, end }: Range<&'t [u8]>) -> Result<Self> {
        let mut walk = Self { runs: Vec::new(), order: Vec::new(), key: Vec::new() };
        for tables in runs {
            let first = tables.partition_point(|table| table.last_key() < start);
            let mut run = Run { start, end, later: &tables[first..], ..Run::default() };
            while run.advance()? {
                if *run.key >= *start {
                    walk.order.push(walk.runs.len());
                    break;
                }
            }
            walk.runs.push(run);
        }
        // The sort is stable, so the newest of several runs with one key comes first.
        walk.order.sort_by_key(|run| &walk.runs[*run].key);
        Ok(walk)
    }

    /// Goes to the next key that is not deleted, and returns its newest entry.
    pub fn advance(&mut self) -> Result<Option<Bytes>> {
        while let Some(&first) = self.order.first() {
            let run = &mut self.runs[first];
            // A run stays at the entry that is returned. The next call finds `self.key` there and
            // moves on, as it does for the older entries of that key in other runs.
            if run.key != self.key {
                self.key.clone_from(&run.key);
                if let Some(place) = run.value.clone() {
                    return Ok(Some(run.block.slice(place)));
                }
            }
            if run.advance()? {
                self.reorder_first();
            } else {
                self.order.remove(0);
            }
        }
        Ok(None)
    }

    /// Moves the first run of `order`, which has advanced, to its new rank. One run has most
    /// entries, so it usually stays in front.
    fn reorder_first(&mut self) {
        let first = self.order[0];
        let rank = |run: usize| (&self.runs[run].key, run);
        let passed = self.order[1..].iter().take_while(|other| rank(**other) < rank(first)).count();
        self.order[..=passed].rotate_left(1);
    }
}

impl Run<'_> {
    /// Goes to the next entry. Returns whether the span has one.
    fn advance(&mut self) -> Result<bool> {
        loop {
            if let Some(item) = self.items.next() {
                self.go_to(&item);
                return Ok(*self.key < *self.end);
            }
            if let Some(table) = self.table
                && !self.piece.is_empty()
            {
                self.decode_block(table)?;
            } else if let Some(table) = self.table
                && !self.unread.is_empty()
            {
                self.read_piece(table)?;
            } else if let Some(next) = self.later.split_off_first()
                && next.first_key() < self.end
            {
                self.table = Some(next);
                self.unread = data_blocks(next, self.start)?;
            } else {
                return Ok(false);
            }
        }
    }

    fn go_to(&mut self, item: &DataBlockParsedItem) {
        // lsm-tree gives the place of each part in the block as its start and its end.
        self.key.clear();
        for part in item.prefix.iter().chain([&item.key]) {
            self.key.extend_from_slice(&self.block[part.0..part.1]);
        }
        let is_deleted = item.value_type.is_tombstone();
        self.value = if is_deleted { None } else { item.value.as_ref().map(|place| place.0..place.1) };
    }

    /// Takes the next block from the piece.
    fn decode_block(&mut self, table: &TableReader) -> Result<()> {
        let before = self.piece.len();
        let block = Block::from_reader(&mut (&mut self.piece).reader(), CompressionType::None)?;
        let block = DataBlock::new(table.verify(self.offset, block, BlockType::Data)?);
        self.offset += (before - self.piece.len()) as u64;
        self.items = Vec::from_iter(block.iter()).into_iter();
        self.block = block.inner.data.into();
        Ok(())
    }

    /// Reads the first of the unread blocks, and those near it.
    fn read_piece(&mut self, table: &TableReader) -> Result<()> {
        let offset = *self.unread[0].offset();
        let count = self.unread.partition_point(|block| *block.offset() < offset + PIECE_BYTES);
        let mut piece = vec![0; self.unread.drain(..count).map(|block| block.size() as usize).sum()];
        open_file(&table.table.path)?.read_exact_at(&mut piece, offset)?;
        self.offset = offset;
        self.piece = piece.into();
        Ok(())
    }
}

/// The blocks that have keys from `start` on. The table must have such a key.
fn data_blocks(table: &TableReader, start: &[u8]) -> Result<Vec<BlockHandle>> {
    let regions = &table.table.regions;
    // The top index leads to the blocks, or in a partitioned table to further indexes.
    let mut blocks = vec![regions.tli];
    let index_levels = if regions.index.is_some() { 2 } else { 1 };
    for _ in 0..index_levels {
        blocks = children(table, &blocks, start)?;
    }
    Ok(blocks)
}

/// The blocks with keys from `start` on to which these blocks of the index lead.
fn children(table: &TableReader, indexes: &[BlockHandle], start: &[u8]) -> Result<Vec<BlockHandle>> {
    let mut blocks = Vec::new();
    let mut is_complete = false;
    for handle in indexes {
        let index = read_index(table, *handle)?;
        for item in index.iter().skip_while(|item| item.compare_key(start, index.as_slice()).is_lt()) {
            blocks.push(BlockHandle::new(item.offset, item.size));
            is_complete = item.compare_key(table.last_key(), index.as_slice()).is_eq();
        }
    }
    // The index must reach the table's last key, or the collector would take the values of the
    // missing entries for dead.
    if is_complete {
        Ok(blocks)
    } else {
        Err(io::Error::other("the index lacks the table's last key").into())
    }
}

fn read_index(table: &TableReader, handle: BlockHandle) -> Result<IndexBlock> {
    let mut retries = Retries::default();
    loop {
        match table.read_block(handle, BlockType::Index) {
            Err(lsm_tree::Error::Io(error)) if retries.should_retry(&error) => {}
            read => return read.map(IndexBlock::new),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use lsm_tree::{Cache, InternalValue, Table, ValueType, table::Writer};
    use proptest::{
        collection::{btree_map, vec},
        prelude::*,
    };

    use super::{
        super::{Direction, limits::Limits, merged_scan::MergedScan, table_reader::OpenTables},
        *,
    };

    #[test]
    fn a_table_with_other_keys_under_the_same_name_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let [(path, checksum), (other, _)] = ["b", "a"].map(|key| {
            let mut writer = Writer::new(directory.path().join(key), 1, 0).unwrap();
            writer.write(InternalValue::from_components(key, "v", 0, ValueType::Value)).unwrap();
            (directory.path().join(key), writer.finish().unwrap().unwrap().1)
        });
        let table =
            Table::recover(path, checksum, 0, 0, Cache::with_capacity_bytes(0).into(), None, false, false)
                .unwrap();
        let blocks = || {
            data_blocks(&OpenTables::for_tests().of([std::slice::from_ref(&table)].into_iter())[0][0], b"")
        };
        assert!(blocks().is_ok());
        std::fs::rename(other, &*table.path).unwrap();
        assert!(blocks().is_err_and(|error| error.to_string().contains("was not written there")));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        // Guarantee (store): Reads and the search for dead values see the newest entry of each key.
        /// A key has up to two versions in a run, with these lengths. The first is the newer one.
        #[test]
        fn it_gives_the_newest_entries_of_a_span(
            runs in vec(btree_map(0..300_u16, vec(prop::option::of(0..40_usize), 1..3), 1..200), 1..4),
            spans in vec([0..310_u16, 0..310], 20),
        ) {
            let (directory, mut model, mut id) = (tempfile::tempdir()?, BTreeMap::new(), 0);
            let mut write = |entries: &[(&u16, &Vec<Option<usize>>)]| {
                id += 1;
                let path = directory.path().join(id.to_string());
                let mut writer = Writer::new(path.clone(), id, 0)?;
                if id % 2 == 0 {
                    writer = writer.use_partitioned_index().use_partitioned_filter().use_meta_partition_size(200);
                }
                for (key, lengths) in entries {
                    for (length, seqno) in lengths.iter().zip([1, 0]) {
                        let value = length.map(|length| Bytes::from(vec![id as u8; length * 100]));
                        let kind = if value.is_some() { ValueType::Value } else { ValueType::Tombstone };
                        model.entry(key.to_be_bytes()).or_insert(value.clone());
                        writer.write(InternalValue::from_components(key.to_be_bytes(), value.unwrap_or_default(), seqno, kind))?;
                    }
                }
                let (_, checksum) = writer.finish()?.expect("it has an entry");
                Table::recover(path, checksum, 0, 0, Cache::with_capacity_bytes(0).into(), None, false, false)
            };
            let runs = runs.iter().map(|run| Vec::from_iter(run).chunks(80).map(&mut write).collect());
            let runs: Vec<Vec<Table>> = runs.collect::<Result<_>>()?;
            let runs = OpenTables::for_tests().of(runs.iter().map(Vec::as_slice));
            for [start, end] in spans.into_iter().map(|span| span.map(u16::to_be_bytes)) {
                let mut walk = Walk::new(&runs, &start[..]..&end)?;
                for (key, value) in model.iter().filter(|(key, value)| (start..end).contains(key) && value.is_some()) {
                    prop_assert_eq!((&walk.advance()?, &walk.key[..]), (value, &key[..]));
                }
                prop_assert_eq!(walk.advance()?, None);
                let within = model.iter().filter(|(key, _)| (start..end).contains(key));
                let mut expected = Vec::from_iter(within.filter_map(|(key, value)| Some((key.to_vec().into(), value.clone()?))));
                for direction in [Direction::Forward, Direction::Backward] {
                    let mut scan = MergedScan::new(&runs, start.to_vec().into()..end.to_vec().into(), direction);
                    let found: Result<Vec<_>> = std::iter::from_fn(|| scan.advance().transpose()).collect();
                    prop_assert_eq!(&found?, &expected);
                    expected.reverse();
                }
                let found = table_reader::look_up(&runs, &start, Limits::DEFAULT)?.filter(|entry| !entry.is_tombstone());
                prop_assert_eq!(found.map(|entry| Bytes::from(entry.value)), model.get(&start).cloned().flatten());
            }
        }
    }
}
