//! Damage to the store's files that can be undone: a missing file, a flipped bit, a foreign name.
//!
//! These are the accidents of backups, clean-ups and network file systems. Bits are flipped in
//! small files only: they say which tables count, and they are read at the start. A value file is
//! not, so it is damaged while its member runs (`damage::rot`).

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use synod_load::Rng;

use crate::damage::{directories_below, files_below, flip};

/// The store's directory, relative to the data directory.
const STORE: &str = "member/store";
/// Files up to this size count as small.
const SMALL_BYTES: u64 = 16 << 10;
/// The names that NFS and FUSE leave behind, and a folder that some file servers add everywhere.
const LEFTOVERS: [(&str, Harm); 3] =
    [(".nfs0001", Harm::AddFile), (".fuse_hidden0001", Harm::AddFile), ("@eaDir", Harm::AddFolder)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    Remove,
    Flip { offset: u64, bit: u64 },
    AddFile,
    AddFolder,
}

/// The purpose of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Journal,
    Pointer,
    Version,
    Table,
    Values,
    Other,
}

impl Role {
    fn of(file: &Path) -> Self {
        match file.file_name().and_then(|name| name.to_str()).unwrap_or_default() {
            _ if version_number(file).is_some() => Self::Version,
            _ if file.extension().is_some_and(|extension| extension == "jnl") => Self::Journal,
            _ if file.parent().is_some_and(|parent| parent.ends_with("tables")) => Self::Table,
            _ if file.parent().is_some_and(|parent| parent.ends_with("values")) => Self::Values,
            "current" => Self::Pointer,
            _ => Self::Other,
        }
    }
}

/// Damage to the store of one data directory.
#[derive(Clone, Debug)]
pub struct StoreDamage {
    data: PathBuf,
    /// Relative to the store's directory.
    pub file: PathBuf,
    harm: Harm,
}

impl fmt::Display for StoreDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        match self.harm {
            Harm::Remove => write!(f, "{file} is missing"),
            Harm::Flip { offset, bit } => write!(f, "bit {bit} of byte {offset} in {file} is flipped"),
            Harm::AddFile | Harm::AddFolder => write!(f, "{file} is left over"),
        }
    }
}

impl StoreDamage {
    /// Chooses a file to remove.
    pub fn missing_file(data: &Path, rng: &mut Rng) -> anyhow::Result<Self> {
        let file = pick_by_role(files_in_use(&data.join(STORE))?, rng)?;
        Ok(Self { data: data.to_owned(), file, harm: Harm::Remove })
    }

    /// Chooses a bit of a small file.
    pub fn flipped_bit(data: &Path, rng: &mut Rng) -> anyhow::Result<Self> {
        let store = data.join(STORE);
        let size = |file: &Path| fs::metadata(store.join(file)).map_or(0, |metadata| metadata.len());
        let mut files = files_in_use(&store)?;
        files.retain(|file| (1..=SMALL_BYTES).contains(&size(file)) && Role::of(file) != Role::Values);
        let file = pick_by_role(files, rng)?;
        let harm = Harm::Flip { offset: rng.below(size(&file)), bit: rng.below(8) };
        Ok(Self { data: data.to_owned(), file, harm })
    }

    /// Chooses a foreign name among the tables.
    pub fn leftover(data: &Path, rng: &mut Rng) -> anyhow::Result<Self> {
        let mut folders = directories_below(&data.join(STORE))?;
        folders.retain(|folder| folder.ends_with("tables"));
        ensure!(!folders.is_empty(), "the store in {} has no folder of tables", data.display());
        let (name, harm) = rng.pick(&LEFTOVERS);
        Ok(Self { data: data.to_owned(), file: folders[rng.index(folders.len())].join(name), harm })
    }

    /// Whether it adds a name, and harms no file.
    pub fn is_foreign(&self) -> bool {
        matches!(self.harm, Harm::AddFile | Harm::AddFolder)
    }

    pub fn apply(&self) -> anyhow::Result<()> {
        let path = self.path();
        match self.harm {
            Harm::Remove => fs::rename(path, self.aside()),
            Harm::Flip { offset, bit } => flip(&path, offset, bit),
            Harm::AddFile => fs::write(path, "a removed table"),
            Harm::AddFolder => fs::create_dir_all(path),
        }
        .with_context(|| format!("the store cannot be damaged so that {self}"))
    }

    /// Repairs the store, as an operator would after a refusal that names the file.
    pub fn undo(&self) -> anyhow::Result<()> {
        let path = self.path();
        match self.harm {
            Harm::Remove => fs::rename(self.aside(), path),
            Harm::Flip { offset, bit } => flip(&path, offset, bit),
            Harm::AddFile => fs::remove_file(path),
            Harm::AddFolder => fs::remove_dir(path),
        }
        .with_context(|| format!("{self}, and the refused start has changed the store beyond repair"))
    }

    fn path(&self) -> PathBuf {
        self.data.join(STORE).join(&self.file)
    }

    /// Where a removed file is kept: on the same disk, and replaced by the next one.
    fn aside(&self) -> PathBuf {
        self.data.with_extension("removed")
    }
}

/// The store's files without the older versions of its trees, which no start reads.
fn files_in_use(store: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let files = files_below(store)?;
    let is_superseded = |file: &Path| {
        let is_newer =
            |other: &PathBuf| other.parent() == file.parent() && version_number(other) > version_number(file);
        version_number(file).is_some() && files.iter().any(is_newer)
    };
    Ok(files.iter().filter(|file| !is_superseded(file)).cloned().collect())
}

fn version_number(file: &Path) -> Option<u64> {
    file.file_name()?.to_str()?.strip_prefix('v')?.parse().ok()
}

/// Picks a role first, or the many tables would hide the few other files.
fn pick_by_role(mut files: Vec<PathBuf>, rng: &mut Rng) -> anyhow::Result<PathBuf> {
    let mut roles: Vec<Role> = files.iter().map(|file| Role::of(file)).collect();
    roles.sort_unstable();
    roles.dedup();
    ensure!(!roles.is_empty(), "the store has no file to damage");
    let role = rng.pick(&roles);
    files.retain(|file| Role::of(file) == role);
    Ok(files.swap_remove(rng.index(files.len())))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_kind_of_file_is_damaged_and_all_damage_can_be_undone() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let store = data.join(STORE);
        fs::create_dir_all(store.join("tree/tables")).unwrap();
        for file in ["CURRENT", "0.jnl", "tree/current", "tree/v9", "tree/v10", "tree/tables/1"] {
            fs::write(store.join(file), file).unwrap();
        }
        let content = || {
            let read = |file: PathBuf| (fs::read(store.join(&file)).unwrap(), file);
            let files: Vec<_> = files_below(&store).unwrap().into_iter().map(read).collect();
            (files, directories_below(&store).unwrap())
        };
        let (whole, mut rng, mut removed) = (content(), Rng::new(1, 1), BTreeSet::new());
        for _ in 0..30 {
            for choose in [StoreDamage::missing_file, StoreDamage::flipped_bit, StoreDamage::leftover] {
                let damage = choose(&data, &mut rng).unwrap();
                removed.extend((damage.harm == Harm::Remove).then(|| Role::of(&damage.file)));
                assert!(!damage.file.ends_with("v9"), "no start reads it");
                damage.apply().unwrap();
                assert_ne!(content(), whole, "{damage}");
                damage.undo().unwrap();
                assert_eq!(content(), whole, "{damage}");
            }
        }
        assert_eq!(removed.len(), 5, "{removed:?}");
    }
}
