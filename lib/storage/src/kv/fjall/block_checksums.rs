//! The checksums of a table's blocks, which bind each block to its file and offset.
//!
//! # Problem
//! lsm-tree keeps the checksum of a block in the block itself. So a block of another table passes
//! its check, and a disk that loses or misdirects a write leaves just such blocks. The manifest has
//! a checksum of each whole file, but a read of one key cannot afford to verify that.
//!
//! # How it works
//! A new table is read once and compared with the manifest. The checksums of its blocks then go to
//! a small file, and every block that is read later must have the one that is listed for its
//! offset. The list names the checksum of its table, so it is of no use for any other.
//!
//! ```text
//! checksums/<n> = table's checksum (16) · data bytes (8) · end offset (8) · file bytes (8)
//!                 · end checksum (8) · { offset (4) · checksum (4) } · own checksum (8)
//! ```
//! The *end* is all behind the last filter or index: the metadata, the table of contents and the
//! trailer. The list follows from a sound table, so it is not synced, and one that is missing or
//! damaged is made again. Earlier versions ignore it.
//!
//! # Cost
//! 8 bytes for a block of 4 kB, on disk and in memory. A misplaced block passes once in 2^32 cases.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use bytes::{Buf as _, BufMut as _};
use lsm_tree::{
    coding::Decode as _,
    table::block::{BlockType, Header},
};
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64};

use super::{
    removal::{Proof, remove_file},
    retries::open_file,
};

/// The name of the directory, which is beside that of the tables.
pub const CHECKSUMS: &str = "checksums";
/// The length of a block's header.
pub const HEADER_BYTES: usize = Header::serialized_len();
/// A table is read in pieces that stay in the processor's cache.
const PIECE_BYTES: usize = 128 << 10;

/// The *list* of a table: the offset and the checksum of each of its blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockChecksums {
    /// In the order of their offsets.
    blocks: Vec<ListedBlock>,
    /// The length of the blocks with entries, which come first.
    pub data_bytes: u64,
    /// Where the last listed block ends.
    end_offset: u64,
    /// The length of the table.
    pub file_bytes: u64,
    /// The checksum of the table's end, which is everything from `end_offset` on.
    end_checksum: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ListedBlock {
    offset: u32,
    /// The low bits of the checksum in its header.
    checksum: u32,
}

impl BlockChecksums {
    /// Reads a whole table. `None` if it does not have the `expected` checksum.
    pub fn of_file(table: &Path, expected: u128) -> io::Result<Option<Self>> {
        let file = open_file(table)?;
        Self::compute(file.metadata()?.len(), expected, |piece, offset| file.read_exact_at(piece, offset))
    }

    /// As [`BlockChecksums::of_file`], for a table in memory.
    pub fn of_bytes(table: &[u8], expected: u128) -> Option<Self> {
        let read = |piece: &mut [u8], offset: u64| {
            piece.copy_from_slice(&table[offset as usize..][..piece.len()]);
            Ok(())
        };
        Self::compute(table.len() as u64, expected, read).ok().flatten()
    }

    /// A list that has only the blocks at these `places` of a damaged table. It is never saved.
    pub fn of_some(table: &[u8], places: &[Range<usize>]) -> Self {
        let listed = |place: &Range<usize>| {
            let checksum = short_checksum(&header_of(&table[place.clone()])?);
            Some(ListedBlock { offset: u32::try_from(place.start).ok()?, checksum })
        };
        Self { blocks: places.iter().filter_map(listed).collect(), ..Self::default() }
    }

    /// The saved list of the table with this checksum, unless it is missing or damaged.
    pub fn load(table: &Path, checksum: u128) -> Option<Self> {
        Self::decode(&fs::read(path_of(table)?).ok()?, checksum)
    }

    /// Saves the list. A failure costs only another reading of the table.
    pub fn save(&self, table: &Path, checksum: u128) {
        let Some(path) = path_of(table) else { return };
        let created = File::create_new(&path).or_else(|_| create_anew(&path));
        let _ = created.and_then(|mut file| file.write_all(&self.encode(checksum)));
    }

    /// Whether a block with this header was written at `offset`.
    pub fn has(&self, offset: u64, header: &Header) -> bool {
        let found = self.blocks.binary_search_by_key(&offset, |block| block.offset.into());
        found.is_ok_and(|at| self.blocks[at].checksum == short_checksum(header))
    }

    /// The byte ranges of all listed blocks.
    pub fn places(&self) -> impl Iterator<Item = Range<usize>> {
        let starts = self.blocks.iter().map(|block| block.offset as usize);
        let ends = starts.clone().skip(1).chain([self.end_offset as usize]);
        starts.zip(ends).map(|(start, end)| start..end)
    }

    /// Whether a table still has its length and its end, which lsm-tree reads by itself.
    pub fn has_end_of(&self, table: &Path) -> io::Result<bool> {
        let file = open_file(table)?;
        if file.metadata()?.len() != self.file_bytes {
            return Ok(false);
        }
        let mut end = vec![0; (self.file_bytes - self.end_offset) as usize];
        file.read_exact_at(&mut end, self.end_offset)?;
        Ok(xxh3_64(&end) == self.end_checksum)
    }

    /// Makes the list in one pass over a table, which `read` gives piece by piece at each offset.
    /// `None` if the table does not have the `expected` checksum.
    fn compute(
        file_bytes: u64,
        expected: u128,
        read: impl Fn(&mut [u8], u64) -> io::Result<()>,
    ) -> io::Result<Option<Self>> {
        let mut list = Self { file_bytes, ..Self::default() };
        let mut hasher = Xxh3Default::new();
        // The pieces overlap, so that each header is whole in the piece in which it begins.
        let mut buffer = vec![0; file_bytes.min((PIECE_BYTES + HEADER_BYTES) as u64) as usize];
        let mut has_reached_end = false;
        // The end is hashed in the same pass, because a second read might give other bytes than
        // those that were verified.
        let mut end_hasher = Xxh3Default::new();

        for start in (0..file_bytes).step_by(PIECE_BYTES) {
            let length = (file_bytes - start).min(buffer.len() as u64) as usize;
            let piece = &mut buffer[..length];
            read(piece, start)?;
            // The piece without its overlap with the next one.
            let own_bytes = length.min(PIECE_BYTES);
            hasher.update(&piece[..own_bytes]);
            // `end_offset` is where the next block begins, until no block is found there.
            while !has_reached_end && list.end_offset < start + own_bytes as u64 {
                has_reached_end = !list.push(&piece[(list.end_offset - start) as usize..]);
            }
            if has_reached_end {
                end_hasher.update(&piece[list.end_offset.saturating_sub(start) as usize..own_bytes]);
            }
        }

        if hasher.digest128() != expected || list.end_offset > file_bytes {
            return Ok(None);
        }
        list.end_checksum = end_hasher.digest();
        Ok(Some(list))
    }

    /// Adds the block with which `rest` begins, and returns whether there is one. The search stops
    /// before the metadata, because lsm-tree writes a byte with the table's version in between.
    fn push(&mut self, rest: &[u8]) -> bool {
        let Some(header) = header_of(rest) else { return false };
        // Offsets fit into 32 bits, since a table ends with the first entry beyond 64 MiB.
        let Ok(offset) = u32::try_from(self.end_offset) else { return false };
        self.blocks.push(ListedBlock { offset, checksum: short_checksum(&header) });
        self.end_offset += HEADER_BYTES as u64 + u64::from(header.data_length);
        if header.block_type == BlockType::Data {
            self.data_bytes = self.end_offset;
        }
        true
    }

    fn encode(&self, table_checksum: u128) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u128_le(table_checksum);
        for number in [self.data_bytes, self.end_offset, self.file_bytes, self.end_checksum] {
            out.put_u64_le(number);
        }
        for block in &self.blocks {
            out.put_u32_le(block.offset);
            out.put_u32_le(block.checksum);
        }
        out.put_u64_le(xxh3_64(&out));
        out
    }

    fn decode(bytes: &[u8], table_checksum: u128) -> Option<Self> {
        let (mut rest, own_checksum) = bytes.split_last_chunk()?;
        if xxh3_64(rest) != u64::from_le_bytes(*own_checksum) {
            return None;
        }
        if rest.try_get_u128_le().ok()? != table_checksum {
            return None;
        }

        let mut list = Self {
            data_bytes: rest.try_get_u64_le().ok()?,
            end_offset: rest.try_get_u64_le().ok()?,
            file_bytes: rest.try_get_u64_le().ok()?,
            end_checksum: rest.try_get_u64_le().ok()?,
            blocks: Vec::with_capacity(rest.len() / size_of::<ListedBlock>()),
        };
        while !rest.is_empty() {
            let offset = rest.try_get_u32_le().ok()?;
            list.blocks.push(ListedBlock { offset, checksum: rest.try_get_u32_le().ok()? });
        }

        let is_in_order = list.places().all(|place| !place.is_empty()) && list.end_offset <= list.file_bytes;
        is_in_order.then_some(list)
    }
}

/// The header with which `bytes` begin, if its own checksum matches.
pub fn header_of(mut bytes: &[u8]) -> Option<Header> {
    Header::decode_from(&mut bytes).ok()
}

fn short_checksum(header: &Header) -> u32 {
    header.checksum.into_u128() as u32
}

/// Creates a file whose directory is missing, or whose name is taken.
fn create_anew(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    // An old file is removed and not overwritten, because it may be a hard link that another
    // generation shares.
    remove_file(path, Proof::FollowsFromOthers)?;
    File::create_new(path)
}

fn path_of(table: &Path) -> Option<PathBuf> {
    Some(table.parent()?.with_file_name(CHECKSUMS).join(table.file_name()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_list_has_only_bytes_that_were_verified() {
        let table = vec![7; PIECE_BYTES + 100];
        let first_reads = std::cell::RefCell::new(std::collections::BTreeSet::new());
        let read = |piece: &mut [u8], offset| {
            let is_first = first_reads.borrow_mut().insert(offset);
            piece.fill(if is_first { 7 } else { 0 });
            Ok(())
        };
        let list = BlockChecksums::compute(table.len() as u64, xxhash_rust::xxh3::xxh3_128(&table), read);
        assert_eq!(list.unwrap().unwrap().end_checksum, xxh3_64(&table));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_no_harm(bytes: Vec<u8>) {
            let mut file = [&7_u128.to_le_bytes()[..], &bytes].concat();
            file.put_u64_le(xxh3_64(&file));
            if let Some(list) = BlockChecksums::decode(&file, 7) {
                prop_assert_eq!(list.encode(7), file.clone());
            }
            prop_assert_eq!(BlockChecksums::decode(&file, 8), None);
            prop_assert_eq!(BlockChecksums::of_bytes(&bytes, 7), None);
        }
    }
}
