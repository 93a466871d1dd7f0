//! The parts of lsm-tree's file formats that are checked before it reads them.
//!
//! ```text
//! current       number of the manifest, its checksum, kind of checksum
//! v<n>          the manifest: an archive with a section that lists the tables
//! tables/<n>    a table: an archive, too
//! archive       sections, table of contents, trailer
//! ```
//! A manifest lists the tables level by level, and within a level run by run. A *run* is a sequence
//! of tables that do not overlap. Numbers are little-endian. Checksums are XXH3 of 128 bits.

use bytes::Buf as _;
use xxhash_rust::xxh3::xxh3_128;

/// The only keyspace. Its keys are those of the spaces, with the number of the space in front.
pub const CONTENT: &str = "content";
/// The directory in which fjall keeps a tree for each keyspace.
pub const KEYSPACES: &str = "keyspaces";
/// The directory among these of the catalog, which names the other keyspaces.
pub const CATALOG: &str = "0";
/// The file in which lsm-tree names the newest version of a tree.
pub const TREE_POINTER: &str = "current";
/// The length of that file: the number of the version, a checksum, and its kind.
pub const POINTER_BYTES: usize = 8 + 16 + 1;
/// The directory of a tree's tables.
pub const TABLES: &str = "tables";
/// The length of an archive's trailer.
pub const TRAILER_BYTES: usize = 38;
/// The length of a table's id, kind of checksum, checksum and sequence offset in a manifest.
const LISTED_TABLE_BYTES: usize = 8 + 1 + 16 + 8;
/// The only kind of checksum.
const XXH3: u8 = 0;
/// The first bytes of an archive's trailer.
const TRAILER_MAGIC: &[u8] = b"SFA!\x01\x00";
/// The first bytes of its table of contents.
const CONTENTS_MAGIC: &[u8] = b"TOC!";

/// The content of [`TREE_POINTER`] for a version with this manifest.
pub fn encode_pointer(version: u64, manifest: &[u8]) -> Vec<u8> {
    [&version.to_le_bytes()[..], &xxh3_128(manifest).to_le_bytes(), &[XXH3]].concat()
}

/// The end of an archive, which says where its table of contents is.
pub struct Trailer {
    pub contents_checksum: u128,
    pub contents_offset: u64,
    pub contents_bytes: u64,
}

impl Trailer {
    /// Decodes the last [`TRAILER_BYTES`] of `end`.
    pub fn decode(end: &[u8]) -> Option<Self> {
        let mut rest = end.last_chunk::<TRAILER_BYTES>()?.strip_prefix(TRAILER_MAGIC)?;
        Some(Self {
            contents_checksum: rest.get_u128_le(),
            contents_offset: rest.get_u64_le(),
            contents_bytes: rest.get_u64_le(),
        })
    }
}

/// Whether an archive ends with a table of contents and a trailer that fit together.
pub fn has_sound_contents(archive: &[u8]) -> bool {
    let Some(trailer) = Trailer::decode(archive) else { return false };
    let contents = archive[..archive.len() - TRAILER_BYTES].get(trailer.contents_offset as usize..);
    contents.is_some_and(|contents| {
        contents.len() as u64 == trailer.contents_bytes && xxh3_128(contents) == trailer.contents_checksum
    })
}

/// A table in a manifest.
pub struct ListedTable {
    pub id: u64,
    pub level: u8,
    /// The checksum of the whole file.
    pub checksum: u128,
    /// The number that is added to the sequence numbers in the file.
    pub sequence_offset: u64,
}

/// The tables of a manifest, in the order in which a read of one key looks into them.
pub fn decode_manifest(manifest: &[u8]) -> Option<Vec<ListedTable>> {
    let mut list = section(manifest, b"tables")?;
    let mut tables = Vec::new();
    for level in 0..list.try_get_u8().ok()? {
        for _run in 0..list.try_get_u8().ok()? {
            for _table in 0..list.try_get_u32_le().ok()? {
                let id = list.try_get_u64_le().ok()?;
                list = list.strip_prefix(&[XXH3])?;
                let checksum = list.try_get_u128_le().ok()?;
                let sequence_offset = list.try_get_u64_le().ok()?;
                tables.push(ListedTable { id, level, checksum, sequence_offset });
            }
        }
    }
    Some(tables)
}

/// A copy of a manifest in which the table with the `old` checksum has the `new` one. `None` if
/// there is no such table.
pub fn with_checksum(manifest: &[u8], old: u128, new: u128) -> Option<Vec<u8>> {
    let at = manifest.windows(size_of::<u128>()).position(|bytes| bytes == old.to_le_bytes())?;
    Some([&manifest[..at], &new.to_le_bytes(), &manifest[at + size_of::<u128>()..]].concat())
}

/// A manifest that has the table `id` with this `checksum` in the place of an `old` one. `None` if
/// it has not listed that.
pub fn with_table(manifest: &[u8], old: &ListedTable, id: u64, checksum: u128) -> Option<Vec<u8>> {
    let encode = |id: u64, checksum: u128| [&id.to_le_bytes()[..], &[XXH3], &checksum.to_le_bytes()].concat();
    let old = encode(old.id, old.checksum);
    let at = manifest.windows(old.len()).position(|bytes| bytes == old)?;
    Some([&manifest[..at], &encode(id, checksum), &manifest[at + old.len()..]].concat())
}

/// A manifest that no longer lists this table. `None` if it has not listed it.
pub fn without_table(manifest: &[u8], id: u64) -> Option<Vec<u8>> {
    let mut list = section(manifest, b"tables")?;
    let start = manifest.len() - list.len();
    let levels = list.try_get_u8().ok()?;
    let mut shorter = vec![levels];
    for _level in 0..levels {
        // The place of the level's number of runs, which is counted up below.
        let runs_at = shorter.len();
        shorter.push(0);
        for _run in 0..list.try_get_u8().ok()? {
            let bytes = list.try_get_u32_le().ok()? as usize * LISTED_TABLE_BYTES;
            let run = list.split_off(..bytes)?.chunks(LISTED_TABLE_BYTES);
            let kept = Vec::from_iter(run.filter(|table| !table.starts_with(&id.to_le_bytes())));
            if !kept.is_empty() {
                shorter[runs_at] += 1;
                shorter.extend((kept.len() as u32).to_le_bytes());
                shorter.extend(kept.concat());
            }
        }
    }

    // The shorter list overwrites the start of the old one. So the other sections keep their
    // offsets, and nothing reads the rest of the old list before them.
    let is_shorter = start + shorter.len() < manifest.len() - list.len();
    is_shorter.then(|| [&manifest[..start], &shorter, &manifest[start + shorter.len()..]].concat())
}

/// The archive from the beginning of a section on.
fn section<'a>(archive: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let from = |offset: u64| archive.get(usize::try_from(offset).ok()?..);
    let trailer = Trailer::decode(archive)?;
    let mut contents = from(trailer.contents_offset)?.strip_prefix(CONTENTS_MAGIC)?;
    for _section in 0..contents.try_get_u32_le().ok()? {
        let offset = contents.try_get_u64_le().ok()?;
        let _length = contents.try_get_u64_le().ok()?;
        let name_bytes = contents.try_get_u16_le().ok()?;
        if contents.split_off(..usize::from(name_bytes))? == name {
            return from(offset);
        }
    }
    None
}
