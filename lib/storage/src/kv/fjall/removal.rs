//! The only place where the engine removes files. Each removal names its *proof*: the reason why no
//! data is lost. A proof that lists numbers is checked here, and the others only record the
//! caller's reason.
//!
//! lsm-tree removes two kinds of files by itself: the tables that a merge has replaced, once the
//! manifest with its result is durable, and at an opening those that the manifest does not list.
//! The input of a merge is verified before it, and the manifest before an opening.

use std::{collections::BTreeSet, fs, io, path::Path};

/// Why no data is lost with a file.
#[derive(Clone, Copy, Debug)]
pub enum Proof<'a> {
    /// The attempt that wrote it has failed, so nothing durable has ever named it.
    NeverFinished,
    /// It can be made again from other files, or is only a link to one.
    FollowsFromOthers,
    /// The durable manifest or ledger has these numbers, and not the file's. A table is left out
    /// when it is merged into others, and a value file when a scan has found no live value in it.
    NotListed(&'a BTreeSet<u64>),
    /// The engine has removed it before, and NFS or FUSE has kept it under another name.
    RemovedBefore,
    /// It is the mark that keeps a preserved generation (`originals.rs`), and the live generation
    /// has durably closed the gaps, the ranges of lost entries, for which that was kept.
    GapsClosed,
}

/// Why no data is lost with a generation.
#[derive(Clone, Copy, Debug)]
pub enum GenerationProof<'a> {
    /// `CURRENT` has never named it, or names its successor, which has all its content or a
    /// snapshot in its place.
    Retired,
    /// `CURRENT` durably names another one, which needs only these generations.
    NotNeeded(&'a BTreeSet<u64>),
    /// It is a preserved generation, and the live one has durably closed the gaps for which it was
    /// kept.
    GapsClosed,
}

/// Removes a file, if it exists.
pub fn remove_file(path: &Path, proof: Proof<'_>) -> io::Result<()> {
    if let Proof::NotListed(listed) = proof {
        assert_not_among(path, listed);
    }
    unless_missing(fs::remove_file(path))
}

/// Removes the directory of a generation, if it exists.
pub fn remove_generation(path: &Path, proof: GenerationProof<'_>) -> io::Result<()> {
    if let GenerationProof::NotNeeded(needed) = proof {
        assert_not_among(path, needed);
    }
    unless_missing(fs::remove_dir_all(path))
}

/// The name of `path` must end with a number that is not among `numbers`.
fn assert_not_among(path: &Path, numbers: &BTreeSet<u64>) {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let number = name.rsplit('-').next().and_then(|number| number.parse().ok());
    assert!(
        number.is_some_and(|number| !numbers.contains(&number)),
        "expected to remove none of {numbers:?}, found {}",
        path.display()
    );
}

fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
