//! The scrubber's check of the small files, which only an opening needs: `CURRENT`, fjall's
//! `version`, the tables of its catalog, and each tree's manifest, the *pointer* that names it, and
//! their spare copy. An opening also repairs them (`recovery_check.rs`).

use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::{
    current_file::{CURRENT, Current, generation_path, parse_current},
    read_error_of, read_from_disk,
    recovery_check::FORMAT_MARKER,
    spare_manifest::{SPARE, read_both, verify},
    tree_format::{CATALOG, KEYSPACES, TREE_POINTER, decode_manifest},
};

/// Reads these files of a running engine from the disk, and returns the damaged ones. A damaged
/// manifest is reported as its pointer. A file that is just being replaced may look damaged.
pub fn damaged_small_files(directory: &Path) -> Vec<PathBuf> {
    let read = |path: &Path| read_from_disk(path).ok();
    let current = directory.join(CURRENT);
    let generation = match parse_current(&current, &read(&current).unwrap_or_default()) {
        Ok(Current::Generation { number, .. }) => generation_path(directory, number),
        _ => return vec![current],
    };
    let Ok(trees) = generation.join(KEYSPACES).read_dir() else { return vec![current] };

    let mut damaged = Vec::new();
    let version = generation.join("version");
    if read(&version).is_none_or(|marker| marker != FORMAT_MARKER) {
        damaged.push(version);
    }
    for tree in trees.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()) {
        // The spare copy may be old or torn, so only an error of the system counts.
        if read_error_of(&tree.join(SPARE)).is_some() {
            damaged.push(tree.join(SPARE));
        }
        let Some(tables) = read_both(&tree, read).and_then(|both| decode_manifest(verify(&both)?.manifest))
        else {
            damaged.push(tree.join(TREE_POINTER));
            continue;
        };
        if !tree.ends_with(CATALOG) {
            continue;
        }
        for table in tables {
            let path = tree.join(format!("tables/{}", table.id));
            if read(&path).is_none_or(|bytes| xxh3_128(&bytes) != table.checksum) {
                damaged.push(path);
            }
        }
    }
    damaged
}
