//! Reads the blocks of a table without its index, and corrects single flipped bits in them.
//!
//! A block has a header with a checksum of its own, and a payload with one of 128 bits. If exactly
//! one bit is wrong, trying each bit finds it, and the checksum confirms the result. That takes
//! about 10 ms for a block of 4 kB, and needs no other copy.

use std::{
    fs::{self, File},
    io,
    ops::Range,
    os::unix::fs::FileExt as _,
    path::Path,
};

use lsm_tree::{
    CompressionType, InternalValue,
    coding::Decode as _,
    file::MAGIC_BYTES,
    table::{
        Block, DataBlock, Writer,
        block::{BlockType, Header, decoder::ParsedItem as _},
    },
};
use xxhash_rust::xxh3::xxh3_128;

use super::{KvError, Span, errors::tree_error, successor, tolerant_read::read_from_disk};

const HEADER_BYTES: usize = Header::serialized_len();
/// The time of a search grows with the square of the size, to some seconds for this one.
const SEARCHED_BYTES_MAX: usize = 96 << 10;

/// The places of the sound blocks of a table, in order. Corrects flipped bits on the way.
pub fn sound_blocks(table: &mut [u8]) -> Vec<Range<usize>> {
    let (mut blocks, mut offset) = (Vec::new(), 0);
    while offset < table.len() {
        let rest = &mut table[offset..];
        let header = header_of(rest).or_else(|| {
            flip_until(rest.get_mut(..HEADER_BYTES)?, |header| header_of(header).is_some());
            header_of(rest)
        });
        let Some(header) = header else {
            let next = rest[1..].windows(MAGIC_BYTES.len()).position(|bytes| bytes == MAGIC_BYTES);
            offset += next.map_or(rest.len(), |next| next + 1);
            continue;
        };
        let length = HEADER_BYTES + header.data_length as usize;
        let is_sound = |payload: &[u8]| xxh3_128(payload) == header.checksum.into_u128();
        if rest.get_mut(HEADER_BYTES..length).is_some_and(|it| is_sound(it) || flip_until(it, is_sound)) {
            blocks.push(offset..offset + length);
        }
        offset += length;
    }
    blocks
}

/// Whether a block is lost before the last sound one. A few bytes between blocks are usual.
pub fn has_holes(table: &mut [u8]) -> bool {
    let mut end = 0;
    sound_blocks(table)
        .iter()
        .any(|place| place.start >= std::mem::replace(&mut end, place.end) + HEADER_BYTES)
}

/// The offset of the first sound block that has no entries, such as the index.
pub fn data_bytes(table: &mut [u8]) -> Option<usize> {
    let mut starts = sound_blocks(table).into_iter().map(|place| place.start);
    starts.find(|at| header_of(&table[*at..]).is_some_and(|header| header.block_type != BlockType::Data))
}

/// The entries of the sound blocks in the `data` of a table with these `keys`, and the spans where
/// blocks are lost. A user's value in a damaged block may look like a block, so `is_real` is asked
/// about the entries behind a hole.
pub fn sound_entries(
    data: &mut [u8],
    keys: Span,
    is_real: impl Fn(&InternalValue) -> bool,
) -> (Vec<InternalValue>, Vec<Span>) {
    let (mut entries, mut lost, mut expected, mut start) = (Vec::new(), Vec::new(), 0, keys.start);
    for place in sound_blocks(data) {
        let block = Block::from_reader(&mut &data[place.clone()], CompressionType::None);
        let Ok(block) = block.map(DataBlock::new) else { continue };
        let found = Vec::from_iter(block.iter().map(|item| item.materialize(block.as_slice())));
        let (Some(first), Some(last)) = (found.first(), found.last()) else { continue };
        if *first.key.user_key < *start || (place.start > expected && !found.iter().all(&is_real)) {
            continue;
        }
        if place.start > expected {
            lost.push(Span { start, end: Some(first.key.user_key.to_vec().into()) });
        }
        (start, expected) = (successor(&last.key.user_key), place.end);
        entries.extend(found);
    }
    if expected < data.len() {
        lost.push(Span { start, end: keys.end });
    }
    (entries, lost)
}

/// Writes a new table with at least one entry, and returns its checksum.
pub fn write_table(path: &Path, id: u64, entries: Vec<InternalValue>) -> Result<u128, KvError> {
    let failed = |error| tree_error(format!("writing {}", path.display()), error);
    let mut writer = Writer::new(path.to_owned(), id, 0).map_err(failed)?;
    entries.into_iter().try_for_each(|entry| writer.write(entry)).map_err(failed)?;
    let (_, checksum) = writer.finish().map_err(failed)?.expect("the table has an entry");
    Ok(checksum.into_u128())
}

/// Corrects the flipped bits in the tables below a directory. Returns their number.
///
/// # Errors
/// When a directory cannot be read.
pub fn correct_flipped_bits(directory: &Path) -> io::Result<usize> {
    let mut corrected = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            corrected += correct_flipped_bits(&entry.path())?;
        } else if directory.ends_with("tables") {
            let found = read_from_disk(&entry.path()).unwrap_or_default();
            let mut table = found.clone();
            sound_blocks(&mut table);
            for offset in (0..table.len()).filter(|offset| table[*offset] != found[*offset]) {
                // The disk may be read-only by now.
                corrected +=
                    usize::from(overwrite(&entry.path(), offset as u64, &table[offset..=offset]).is_ok());
            }
        }
    }
    Ok(corrected)
}

/// Writes the bytes that a file should have at an offset, durably.
pub fn overwrite(path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    file.write_all_at(bytes, offset)?;
    file.sync_data()
}

fn header_of(mut bytes: &[u8]) -> Option<Header> {
    Header::decode_from(&mut bytes).ok()
}

/// Flips the one bit with which `bytes` are sound. Returns whether there is one.
fn flip_until(bytes: &mut [u8], is_sound: impl Fn(&[u8]) -> bool) -> bool {
    let bits = if bytes.len() <= SEARCHED_BYTES_MAX { 8 * bytes.len() } else { 0 };
    for bit in 0..bits {
        bytes[bit / 8] ^= 1 << (bit % 8);
        if is_sound(bytes) {
            return true;
        }
        bytes[bit / 8] ^= 1 << (bit % 8);
    }
    false
}
