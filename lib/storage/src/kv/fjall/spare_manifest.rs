//! A second copy of the pointer and the manifest of the content, which say which tables count.
//!
//! The copy is written after each change, without a sync, and earlier versions leave it as it is.
//! So it may be old or torn. It is used only if one of the two files is damaged, and the other
//! proves that the copy is of the newest version.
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

use super::tree_format::{ListedTable, TREE_POINTER, decode_manifest, encode_pointer};

/// The file's name in the directory of the tree.
pub const SPARE: &str = "spare";
const POINTER_BYTES: usize = 25;

/// Keeps a flush and a merge from writing their copies in the wrong order.
static RENEWING: Mutex<()> = Mutex::new(());

/// Copies the present version of a tree. A failure costs only the copy.
pub fn renew(tree: &Path) {
    let _alone = RENEWING.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(spare) = read_both(tree, |path| fs::read(path).ok()).filter(|it| verify(it).is_some()) {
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
    copies.iter().flatten().filter_map(|it| verify(it)).find(|it| it.0 == version).map(|it| it.2.to_vec())
}

/// The damaged one of the two files, its right content, and the tables of the tree.
pub fn mend(tree: &Path) -> Option<(PathBuf, Vec<u8>, Vec<ListedTable>)> {
    let spare = fs::read(tree.join(SPARE)).ok()?;
    let (version, pointer, manifest) = verify(&spare)?;
    let (pointer_path, manifest_path) = (tree.join(TREE_POINTER), tree.join(format!("v{version}")));
    let has = |path: &Path, content: &[u8]| fs::read(path).is_ok_and(|found| found == content);
    let tables = decode_manifest(manifest)?;
    if has(&pointer_path, pointer) {
        return Some((manifest_path, manifest.to_vec(), tables));
    }
    let number = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix('v')?.parse::<u64>().ok();
    let newest = fs::read_dir(tree).ok()?.flatten().filter_map(number).max();
    (newest == Some(version) && has(&manifest_path, manifest))
        .then(|| (pointer_path, pointer.to_vec(), tables))
}

/// The version, the pointer and the manifest of a copy that is whole.
pub fn verify(spare: &[u8]) -> Option<(u64, &[u8], &[u8])> {
    let ((pointer, manifest), version) = (spare.split_at_checked(POINTER_BYTES)?, version_of(spare)?);
    (pointer == encode_pointer(version, manifest)).then_some((version, pointer, manifest))
}

fn version_of(pointer: &[u8]) -> Option<u64> {
    pointer.first_chunk().copied().map(u64::from_le_bytes)
}
