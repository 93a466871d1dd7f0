//! A second copy of two files of a tree: the *manifest*, which lists its tables, and the *pointer*,
//! which has the number and the checksum of the newest manifest (`tree_format.rs`).
//!
//! The copy is written after each change, without a sync, and earlier versions of the program do
//! not update it. So it may be old or torn. It is used only if one of the two files is damaged, and
//! the other proves that the copy is of the newest version.
//!
//! ```text
//! spare = pointer · manifest
//! ```

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

use super::tree_format::{ListedTable, POINTER_BYTES, TREE_POINTER, decode_manifest, encode_pointer};

/// The file's name in the directory of the tree.
pub const SPARE: &str = "spare";

/// Keeps a flush and a merge from writing their copies in the wrong order.
static RENEWING: Mutex<()> = Mutex::new(());

/// The parts of a copy that is whole.
pub struct Verified<'a> {
    pub version: u64,
    pub pointer: &'a [u8],
    pub manifest: &'a [u8],
}

/// What the copy restores.
pub struct Mended {
    /// The damaged one of the two files.
    pub path: PathBuf,
    /// Its right content.
    pub content: Vec<u8>,
    /// The tables of the tree.
    pub tables: Vec<ListedTable>,
}

/// Copies the present version of a tree. A failure costs only the copy.
pub fn renew(tree: &Path) {
    let _alone = RENEWING.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(spare) = read_both(tree, |path| fs::read(path).ok())
        && verify(&spare).is_some()
    {
        let _ = File::create(tree.join(SPARE)).and_then(|mut file| file.write_all(&spare));
    }
}

/// The pointer and the manifest of a tree, in the form of the copy.
pub fn read_both(tree: &Path, read: impl Fn(&Path) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let pointer = read(&tree.join(TREE_POINTER))?;
    let manifest = read(&tree.join(format!("v{}", version_of(&pointer)?)))?;
    Some([pointer, manifest].concat())
}

/// The manifest of this version of a tree, from the first file that has it with its checksum.
pub fn sound_manifest(tree: &Path, version: u64) -> Option<Vec<u8>> {
    let copies = [read_both(tree, |path| fs::read(path).ok()), fs::read(tree.join(SPARE)).ok()];
    let mut whole = copies.iter().flatten().filter_map(|copy| verify(copy));
    whole.find(|copy| copy.version == version).map(|copy| copy.manifest.to_vec())
}

/// Finds the right content for a damaged pointer or manifest, and changes nothing. `None` unless
/// the other of the two proves that the copy is of the newest version.
pub fn mend(tree: &Path) -> Option<Mended> {
    let spare = fs::read(tree.join(SPARE)).ok()?;
    let Verified { version, pointer, manifest } = verify(&spare)?;
    let pointer_path = tree.join(TREE_POINTER);
    let manifest_path = tree.join(format!("v{version}"));
    let has = |path: &Path, content: &[u8]| fs::read(path).is_ok_and(|found| found == content);
    let tables = decode_manifest(manifest)?;

    if has(&pointer_path, pointer) {
        return Some(Mended { path: manifest_path, content: manifest.to_vec(), tables });
    }

    let number = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix('v')?.parse::<u64>().ok();
    let newest = fs::read_dir(tree).ok()?.flatten().filter_map(number).max();
    let is_proven = newest == Some(version) && has(&manifest_path, manifest);
    is_proven.then(|| Mended { path: pointer_path, content: pointer.to_vec(), tables })
}

/// Splits a copy into its parts. `None` if its pointer does not have the checksum of its manifest.
pub fn verify(spare: &[u8]) -> Option<Verified<'_>> {
    let (pointer, manifest) = spare.split_at_checked(POINTER_BYTES)?;
    let version = version_of(pointer)?;
    (pointer == encode_pointer(version, manifest)).then_some(Verified { version, pointer, manifest })
}

fn version_of(pointer: &[u8]) -> Option<u64> {
    pointer.first_chunk().copied().map(u64::from_le_bytes)
}
