//! The *marks*: empty files by which a generation names its originals, the earlier generations that
//! it keeps after damage (`originals.rs`).
//!
//! `generation-7/original-5` keeps `generation-5` from being removed. A mark has no content that
//! could be damaged, and it takes effect together with the generation that contains it.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::{Path, PathBuf},
};

use super::{
    KvError,
    errors::{io_failure, unreadable},
    removal::{Proof, remove_file},
};

const PREFIX: &str = "original-";

/// The numbers of the generations that this one keeps.
pub fn marked(generation: &Path) -> Result<BTreeSet<u64>, KvError> {
    let mut numbers = BTreeSet::new();
    for entry in fs::read_dir(generation).map_err(unreadable(generation))? {
        let name = entry.map_err(unreadable(generation))?.file_name();
        numbers.extend(name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse::<u64>().ok()));
    }
    Ok(numbers)
}

/// Whether this is the name of a mark.
pub fn is_mark(name: &std::ffi::OsStr) -> bool {
    name.to_str().is_some_and(|name| name.starts_with(PREFIX))
}

/// Makes a generation keep another, durably.
pub fn mark(generation: &Path, original: u64) -> Result<(), KvError> {
    let path = path_of(generation, original);
    File::create(&path).map_err(io_failure("creating", &path))?;
    sync_marks(generation)
}

/// Removes a mark, durably.
pub fn unmark(generation: &Path, original: u64) -> Result<(), KvError> {
    let path = path_of(generation, original);
    remove_file(&path, Proof::GapsClosed).map_err(io_failure("removing", &path))?;
    sync_marks(generation)
}

fn sync_marks(generation: &Path) -> Result<(), KvError> {
    File::open(generation).and_then(|opened| opened.sync_all()).map_err(io_failure("syncing", generation))
}

fn path_of(generation: &Path, original: u64) -> PathBuf {
    generation.join(format!("{PREFIX}{original}"))
}
