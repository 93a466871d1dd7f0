//! Finds the blocks of a damaged table that can be trusted, and corrects single flipped bits.
//!
//! A table has its blocks with entries (*data* blocks) first, then those of its index and its
//! filter, a byte with its version, a block of metadata, a table of contents and a trailer. A
//! block's *place* is its range of bytes in the table.
//!
//! # Flipped bits
//! A block has a header with a checksum of its own, and a payload with one of 128 bits. If exactly
//! one bit is wrong, trying each bit finds it, and the checksum confirms the result. That takes
//! about 10 ms for a block of 4 kB, and needs no other copy.
//!
//! # Trust
//! A block is trusted if the table's list has it at its offset (`block_checksums.rs`). A table that
//! was damaged before it had a list, as under an earlier version, has only the checksum of its
//! file. Its sound blocks are trusted if flipped bits and zeros explain why that fails. Any other
//! damage may be the edge of a write that the disk has lost. The old blocks that such a write
//! should have replaced look sound, but are not the table's.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, path::Path};

use lsm_tree::{
    CompressionType, InternalValue, SeqNo,
    file::MAGIC_BYTES,
    table::{
        Block, DataBlock, IndexBlock, Writer,
        block::{BlockType, decoder::ParsedItem as _},
    },
};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use super::{
    KvError, Span,
    block_checksums::{BlockChecksums, HEADER_BYTES, header_of},
    current_file::replace_file,
    errors::tree_error,
    successor,
    tree_format::has_sound_contents,
};

/// The largest data block that is searched for a flipped bit. The time of a search grows with the
/// square of the size, to some seconds for this one.
const SEARCHED_DATA_BYTES_MAX: usize = 96 << 10;
/// That limit for all other parts. A larger filter or index is rebuilt sooner than it is searched.
const SEARCHED_BYTES_MAX: usize = 16 << 10;
/// So many zeros in a row show that the disk has lost a sector.
const ZEROS_MIN: usize = 64;

/// What an inspection has found.
pub enum Inspection {
    /// The bytes have the table's checksum, possibly after corrections.
    Sound(BlockChecksums),
    Damaged(Remnant),
}

/// The sound blocks of a damaged table.
pub struct Remnant {
    /// Their places, in order.
    pub blocks: Vec<Range<usize>>,
    /// Whether they are known to be the table's own.
    pub is_trusted: bool,
    /// The length of the blocks with entries, if that is known.
    data_bytes: Option<usize>,
}

/// The entries of a table that are left.
pub struct Entries {
    pub sound: Vec<InternalValue>,
    /// The spans of keys that the lost blocks may have had. The keys begin with their space's
    /// number.
    pub lost: Vec<Span>,
}

/// Compares the content of a table with its `checksum`, and corrects it in memory where it can.
/// `list` is the table's list of checksums, if it has one.
pub fn inspect(table: &mut Vec<u8>, checksum: u128, list: Option<&BlockChecksums>) -> Inspection {
    let remnant = match list {
        Some(list) => {
            table.resize(list.file_bytes as usize, 0);
            listed_blocks(table, list)
        }
        None => unlisted_blocks(table),
    };
    // The search for the blocks has corrected their flipped bits, so the table may be sound now.
    if let Some(list) = BlockChecksums::of_bytes(table, checksum) {
        return Inspection::Sound(list);
    }

    // A bit may also be flipped behind the last sound block of entries, filter or index. The
    // checksum of the whole file can find that one.
    let is_not_metadata = |place: &&Range<usize>| block_type(table, place) != Some(BlockType::Meta);
    let end = remnant.blocks.iter().rfind(is_not_metadata).map_or(0, |last| last.end);
    correct_end(table, end, checksum);
    match BlockChecksums::of_bytes(table, checksum) {
        Some(list) => Inspection::Sound(list),
        None => Inspection::Damaged(remnant),
    }
}

impl Inspection {
    /// The blocks that are sound, which in a sound table are all.
    pub fn into_remnant(self) -> Remnant {
        match self {
            Inspection::Damaged(remnant) => remnant,
            Inspection::Sound(list) => Remnant {
                blocks: list.places().collect(),
                is_trusted: true,
                data_bytes: Some(list.data_bytes as usize),
            },
        }
    }
}

impl Remnant {
    /// The entries of the sound blocks of a `table`, and the spans that were lost between them. All
    /// keys of the table are known to be within `keys`.
    pub fn entries(&self, table: &[u8], keys: Span) -> Entries {
        let mut entries = Entries { sound: Vec::new(), lost: Vec::new() };
        // The keys after the last block that was taken. A block outside them is out of order.
        let mut rest = keys;
        let mut expected_offset = 0;

        for place in &self.blocks {
            let Some(block) = block_at(table, place, BlockType::Data).map(DataBlock::new) else { continue };
            let found = Vec::from_iter(block.iter().map(|item| item.materialize(block.as_slice())));
            let Some((first, last)) = found.first().zip(found.last()) else { continue };
            if !rest.contains(&first.key.user_key) || !rest.contains(&last.key.user_key) {
                continue;
            }
            if place.start > expected_offset {
                let end = Some(first.key.user_key.to_vec().into());
                entries.lost.push(Span { start: rest.start, end });
            }
            rest.start = successor(&last.key.user_key);
            expected_offset = place.end;
            entries.sound.extend(found);
        }

        // Unless the last block that was taken is known to be the last data block, more may be
        // lost.
        if self.data_bytes != Some(expected_offset) {
            entries.lost.push(rest);
        }
        entries
    }

    /// The number that the table's metadata gives it, if that block is sound.
    pub fn table_id(&self, table: &[u8]) -> Option<u64> {
        metadata(table, &self.blocks, b"table_id")
    }
}

/// Writes a new table with at least one entry, and returns its checksum.
pub fn write_table(path: &Path, id: u64, entries: Vec<InternalValue>) -> Result<u128, KvError> {
    let failed = |error| tree_error(format!("writing {}", path.display()), error);
    let mut writer = Writer::new(path.to_owned(), id, 0).map_err(failed)?;
    for entry in entries {
        writer.write(entry).map_err(failed)?;
    }
    let (_, checksum) = writer.finish().map_err(failed)?.expect("the table has an entry");
    Ok(checksum.into_u128())
}

/// Gives a table the content that it was written with, durably.
pub fn restore_table(path: &Path, content: &[u8], checksum: u128) -> io::Result<()> {
    let found = xxh3_128(content);
    assert_eq!(found, checksum, "expected the checksum of {}, found another", path.display());
    if path.is_symlink() {
        // A salvage works on links, and must not write where they lead.
        return replace_file(path, content);
    }
    let file = File::options().write(true).open(path)?;
    file.write_all_at(content, 0)?;
    file.set_len(content.len() as u64)?;
    file.sync_data()
}

/// The blocks that match the table's list, possibly after a correction in `table`.
fn listed_blocks(table: &mut [u8], list: &BlockChecksums) -> Remnant {
    let mut blocks = Vec::new();
    for place in list.places() {
        let block = &mut table[place.clone()];
        let is_listed =
            |bytes: &[u8]| header_of(bytes).is_some_and(|header| list.has(place.start as u64, &header));
        if correct_header(block, is_listed) && correct_payload(block) {
            blocks.push(place);
        }
    }
    Remnant { blocks, is_trusted: true, data_bytes: Some(list.data_bytes as usize) }
}

/// The sound blocks of a table without a list, possibly after a correction in `table`.
fn unlisted_blocks(table: &mut [u8]) -> Remnant {
    let mut blocks = sound_blocks(table);
    drop_unindexed(table, &mut blocks);
    let stated = metadata(table, &blocks, b"file_size").map(|bytes| bytes as usize);
    let data_bytes = stated.or_else(|| end_of_data(table, &blocks));
    let is_trusted = is_explained(table, &blocks);
    Remnant { blocks, is_trusted, data_bytes }
}

/// Where the blocks with entries end, if a block of another kind directly follows one of them.
fn end_of_data(table: &[u8], blocks: &[Range<usize>]) -> Option<usize> {
    let is_data = |place: &Range<usize>| block_type(table, place) == Some(BlockType::Data);
    let after = blocks.iter().position(|place| !is_data(place))?;
    let end = blocks[..after].last()?.end;
    (blocks[after].start == end).then_some(end)
}

/// The places of the blocks whose own checksums match, possibly after a correction, in order. After
/// a damaged header, the search goes on at the next magic bytes.
fn sound_blocks(table: &mut [u8]) -> Vec<Range<usize>> {
    let mut blocks = Vec::new();
    let mut offset = 0;
    while offset < table.len() {
        let rest = &mut table[offset..];
        correct_header(rest, |header| header_of(header).is_some());
        let Some(header) = header_of(rest) else {
            let next = rest[1..].windows(MAGIC_BYTES.len()).position(|bytes| bytes == MAGIC_BYTES);
            offset += next.map_or(rest.len(), |next| next + 1);
            continue;
        };
        let length = HEADER_BYTES + header.data_length as usize;
        if rest.get_mut(..length).is_some_and(correct_payload) {
            blocks.push(offset..offset + length);
        }
        offset += length;
    }
    blocks
}

/// Drops the blocks that begin inside another one, according to the index. A user's value in a
/// damaged block may look like a block.
fn drop_unindexed(table: &[u8], blocks: &mut Vec<Range<usize>>) {
    let indexes = blocks.iter().filter_map(|place| block_at(table, place, BlockType::Index));
    let mut indexed = Vec::new();
    for index in indexes.map(IndexBlock::new) {
        for item in index.iter() {
            let start = *item.offset as usize;
            indexed.push(start..start + item.size as usize);
        }
    }
    indexed.sort_by_key(|place| place.start);
    blocks.retain(|place| {
        let before = indexed[..indexed.partition_point(|other| other.start < place.start)].last();
        before.is_none_or(|other| other.end <= place.start)
    });
}

/// Whether the failure of the table's checksum is explained: there is damage between its sound
/// `blocks` or behind them, and all of it is zeros, a cut-off end, or within the payload of a
/// filter or an index.
fn is_explained(table: &[u8], blocks: &[Range<usize>]) -> bool {
    let holes = holes_between(table, blocks);
    if !holes.iter().all(|hole| has_zeros(hole) || is_filter_or_index(hole)) {
        return false;
    }

    // The end is cut off or destroyed, which explains the failure.
    if !has_sound_contents(table) {
        return true;
    }
    // If the metadata is sound, only a hole can explain the failure. Otherwise zeros after the last
    // sound block must.
    let ends_with_metadata =
        blocks.last().is_some_and(|last| block_type(table, last) == Some(BlockType::Meta));
    let end = blocks.last().map_or(0, |last| last.end);
    if ends_with_metadata { !holes.is_empty() } else { has_zeros(&table[end..]) }
}

/// The *holes* of a table: the stretches before and between its sound `blocks`.
fn holes_between<'t>(table: &'t [u8], blocks: &[Range<usize>]) -> Vec<&'t [u8]> {
    let mut holes = Vec::new();
    let mut end = 0;
    for place in blocks {
        // A shorter gap is no hole: the byte with the table's version is between two blocks.
        if place.start >= end + HEADER_BYTES {
            holes.push(&table[end..place.start]);
        }
        end = place.end;
    }
    holes
}

/// Whether there are so many zeros in a row that the disk has lost a sector.
fn has_zeros(bytes: &[u8]) -> bool {
    bytes.split(|byte| *byte != 0).any(|zeros| zeros.len() >= ZEROS_MIN)
}

/// Whether a hole is exactly one block that is no data block, and whose header is sound.
fn is_filter_or_index(hole: &[u8]) -> bool {
    let Some(header) = header_of(hole) else { return false };
    let length = HEADER_BYTES + header.data_length as usize;
    // The byte with the table's version follows the last filter.
    header.block_type != BlockType::Data && [length, length + 1].contains(&hole.len())
}

/// The number under `name` in the table's metadata, if that is the last of the sound `blocks`.
fn metadata(table: &[u8], blocks: &[Range<usize>], name: &[u8]) -> Option<u64> {
    let block = DataBlock::new(block_at(table, blocks.last()?, BlockType::Meta)?);
    let entry = block.point_read(name, SeqNo::MAX)?;
    entry.value.first_chunk().copied().map(u64::from_le_bytes)
}

fn block_type(table: &[u8], place: &Range<usize>) -> Option<BlockType> {
    Some(header_of(&table[place.clone()])?.block_type)
}

fn block_at(table: &[u8], place: &Range<usize>, expected: BlockType) -> Option<Block> {
    if block_type(table, place) != Some(expected) {
        return None;
    }
    Block::from_reader(&mut &table[place.clone()], CompressionType::None).ok()
}

/// Corrects a flipped bit, if any, in the header with which `bytes` begin. Returns whether it is
/// sound then.
fn correct_header(bytes: &mut [u8], is_sound: impl Fn(&[u8]) -> bool) -> bool {
    bytes.get_mut(..HEADER_BYTES).is_some_and(|header| is_sound(header) || flip_until(header, is_sound))
}

/// Corrects a flipped bit, if any, in the payload of a block with a sound header. Returns whether
/// it is sound then.
fn correct_payload(block: &mut [u8]) -> bool {
    let Some(header) = header_of(block) else { return false };
    let is_sound = |payload: &[u8]| xxh3_128(payload) == header.checksum.into_u128();
    let is_data = header.block_type == BlockType::Data;
    let bytes_max = if is_data { SEARCHED_DATA_BYTES_MAX } else { SEARCHED_BYTES_MAX };
    let payload = &mut block[HEADER_BYTES..];
    is_sound(payload) || (payload.len() <= bytes_max && flip_until(payload, is_sound))
}

/// Corrects one bit from `offset` on, if the table then has its checksum.
fn correct_end(table: &mut [u8], offset: usize, checksum: u128) {
    let (before, end) = table.split_at_mut(offset);
    if end.len() > SEARCHED_BYTES_MAX {
        return;
    }
    let mut hasher = Xxh3Default::new();
    hasher.update(before);
    flip_until(end, |end| {
        let mut hasher = hasher.clone();
        hasher.update(end);
        hasher.digest128() == checksum
    });
}

/// Flips the one bit with which `bytes` are sound. Returns whether there is one.
fn flip_until(bytes: &mut [u8], is_sound: impl Fn(&[u8]) -> bool) -> bool {
    for bit in 0..8 * bytes.len() {
        bytes[bit / 8] ^= 1 << (bit % 8);
        if is_sound(bytes) {
            return true;
        }
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    false
}
