//! Damages files of a data directory.

use std::fmt;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use synod_load::Rng;

/// At most this many files of the store are damaged, the largest first.
const STORE_FILES_MAX: usize = 6;
const SECTOR_BYTES: u64 = 512;

/// The kind of damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    /// Flips a bit.
    Flip {
        offset: u64,
        bit: u64,
    },
    /// Truncates the file.
    Cut {
        offset: u64,
    },
    /// Fills a sector with zeros, as far as the file goes.
    Zero {
        offset: u64,
    },
    Remove,
}

/// Damage to one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Relative to the data directory.
    pub file: PathBuf,
    pub harm: Harm,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.harm {
            Harm::Flip { offset, bit } => write!(f, "flip bit {bit} of byte {offset} in ")?,
            Harm::Cut { offset } => write!(f, "cut at byte {offset} ")?,
            Harm::Zero { offset } => write!(f, "zero the sector with byte {offset} in ")?,
            Harm::Remove => write!(f, "remove ")?,
        }
        write!(f, "{}", self.file.display())
    }
}

impl Damage {
    /// Damages the file in a data directory.
    pub fn apply(&self, data: &Path) -> anyhow::Result<()> {
        let path = data.join(&self.file);
        match self.harm {
            Harm::Flip { offset, bit } => flip(&path, offset, bit),
            Harm::Cut { offset } => fs::File::options().write(true).open(&path)?.set_len(offset),
            Harm::Zero { offset } => {
                let (start, length) = (offset - offset % SECTOR_BYTES, path.metadata()?.len());
                let zeros = vec![0; SECTOR_BYTES.min(length - start) as usize];
                fs::File::options().write(true).open(&path)?.write_all_at(&zeros, start)
            }
            Harm::Remove => fs::remove_file(&path),
        }
        .with_context(|| path.display().to_string())
    }
}

pub fn flip(path: &Path, offset: u64, bit: u64) -> std::io::Result<()> {
    let file = fs::File::options().read(true).write(true).open(path)?;
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[byte[0] ^ (1 << bit)], offset)?;
    // A disk that fails later must not bring the damage back.
    file.sync_all()
}

/// Flips a bit or zeroes a sector in a table or a value file of a store.
pub fn rot(store: &Path, rng: &mut Rng) -> anyhow::Result<Damage> {
    let (mut files, folder) = (files_below(store)?, rng.pick(&["1/tables", "values"]));
    files.retain(|file| file.parent().is_some_and(|parent| parent.ends_with(folder)));
    anyhow::ensure!(!files.is_empty(), "the store has no file in {folder}");
    let file = files.swap_remove(rng.index(files.len()));
    let offset = rng.below(store.join(&file).metadata()?.len().max(1));
    let harm = if rng.percent(50) { Harm::Zero { offset } } else { Harm::Flip { offset, bit: rng.below(8) } };
    let damage = Damage { file, harm };
    damage.apply(store).map(|()| damage)
}

/// The possible damage to a data directory.
#[derive(Debug, Default)]
pub struct Cases {
    /// Each segment of the log is damaged at its head, within its used part, and at its end.
    pub log: Vec<Damage>,
    /// The largest files of the store are damaged in the middle.
    pub store: Vec<Damage>,
}

/// Lists the possible damage.
pub fn cases(data: &Path, rng: &mut Rng) -> anyhow::Result<Cases> {
    let (mut log, mut store) = (Vec::new(), Vec::new());
    for file in files_below(data)? {
        let used = used_bytes(&data.join(&file))?;
        let extension = file.extension().and_then(|extension| extension.to_str());
        match extension {
            // Damage to an empty file has no effect.
            _ if used < 16 => {}
            // No start reads what an earlier one has set aside.
            _ if !file.starts_with("member") && data.join("member").exists() => {}
            Some("damaged") => {}
            Some("wal") => log.push((used, file)),
            _ => store.push((used, file)),
        }
    }
    store.sort_by(|one, other| other.cmp(one));
    store.truncate(STORE_FILES_MAX);
    let mut cases = Cases::default();
    for (used, file) in log {
        let mut add = |harm| cases.log.push(Damage { file: file.clone(), harm });
        for offset in [0, 9, used / 10, used / 2, used * 9 / 10, used - 1] {
            add(Harm::Flip { offset, bit: rng.below(8) });
        }
        for offset in [0, used / 2, used - 1, used - used.min(1 + rng.below(64))] {
            add(Harm::Cut { offset });
        }
    }
    for (used, file) in store {
        for harm in [Harm::Flip { offset: used / 2, bit: rng.below(8) }, Harm::Cut { offset: used / 2 }] {
            cases.store.push(Damage { file: file.clone(), harm });
        }
    }
    Ok(cases)
}

/// Replaces a directory by a copy of another.
pub fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;
    // The paths are sorted, so a directory comes before its files.
    for path in walk(from)? {
        if from.join(&path).is_dir() {
            fs::create_dir(to.join(path))?;
        } else {
            fs::copy(from.join(&path), to.join(&path))?;
        }
    }
    Ok(())
}

/// Makes a directory durable, with everything in it.
pub fn sync_below(root: &Path) -> anyhow::Result<()> {
    for path in walk(root)?.iter().map(|path| root.join(path)).chain([root.to_owned()]) {
        fs::File::open(path)?.sync_all()?;
    }
    Ok(())
}

/// The files below a directory, as sorted relative paths.
pub fn files_below(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    Ok(walk(root)?.into_iter().filter(|path| root.join(path).is_file()).collect())
}

pub fn directories_below(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    Ok(walk(root)?.into_iter().filter(|path| root.join(path).is_dir()).collect())
}

fn walk(root: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut open = vec![root.to_path_buf()];
    while let Some(directory) = open.pop() {
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                open.push(entry.path());
            }
            found.push(entry.path().strip_prefix(root)?.to_path_buf());
        }
    }
    found.sort();
    Ok(found)
}

/// The length of a file without the zeros at its end, which preallocated segments have.
pub fn used_bytes(path: &Path) -> anyhow::Result<u64> {
    let bytes = fs::read(path)?;
    Ok(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_stays_in_what_is_used_and_changes_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        fs::create_dir_all(data.join("wal")).unwrap();
        fs::create_dir_all(data.join("empty")).unwrap();
        let mut segment = vec![7; 100];
        segment.resize(4096, 0);
        fs::write(data.join("wal/1.wal"), &segment).unwrap();
        fs::write(data.join("table"), vec![1; 64]).unwrap();
        let cases = cases(&data, &mut Rng::new(1, 1)).unwrap();
        assert_eq!((cases.log.len(), cases.store.len()), (10, 2));
        let copy = directory.path().join("copy");
        for case in cases.log.into_iter().chain(cases.store) {
            copy_directory(&data, &copy).unwrap();
            assert!(copy.join("empty").is_dir());
            case.apply(&copy).unwrap();
            let (before, after) =
                (fs::read(data.join(&case.file)).unwrap(), fs::read(copy.join(&case.file)).unwrap());
            assert_ne!(before, after, "{case}");
            assert!(
                matches!(case.harm, Harm::Flip { offset: ..100, .. } | Harm::Cut { offset: ..100 }),
                "{case}"
            );
        }
    }
}
