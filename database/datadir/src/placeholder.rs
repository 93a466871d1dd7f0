//! The file `member/snap/db`, which shows other programs that a directory has a member's data.
//!
//! etcd keeps its keys in that file. The start scripts of HyperShift and k0s take a directory
//! without it for a lost disk, and remove the member from its cluster. Backup scripts copy it. So
//! the file exists, and holds a text that every reader of etcd's files refuses. It must not be
//! empty: bbolt makes a valid database of an empty file.
//!
//! It is written after the identity, because older versions take it for etcd's data in a directory
//! without one. The first released version refuses it in any directory. In a directory of that
//! version the file therefore has another name until the format level rules out a return.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use crate::config::{StartError, directory_error};
use crate::removal::{self, Proof};

const FILE: &str = "db";
/// The name while the member can return to the first released version.
const POSTPONED: &str = removal::POSTPONED;
/// The name to which a file `db` is renamed if it is not the placeholder.
const FOREIGN: &str = "db.unused";
/// The file begins with this line in all versions.
const TITLE: &str = "This file is a placeholder of Synod. It is not a database and not a backup.\n";
const EXPLANATION: &str = "
Scripts that were written for etcd check that it exists. The keys are in ../store and ../wal.
To back them up, run `synod snapshot save FILE` or `etcdctl snapshot save FILE`.
";

/// Why the file cannot be restored or inspected.
pub const REFUSAL: &str = "it is a placeholder without keys, which Synod keeps for scripts that look for etcd's \
    file. It is not a backup: take one with `synod snapshot save FILE` while the member runs";

/// The file in a directory `member`. In a directory of etcd it has the keys.
pub fn path(member: &Path) -> PathBuf {
    member.join("snap").join(FILE)
}

/// Whether a file is the placeholder, or a copy of it.
pub fn is_placeholder(path: &Path) -> bool {
    let mut title = [0; TITLE.len()];
    File::open(path).and_then(|mut file| file.read_exact(&mut title)).is_ok() && title == TITLE.as_bytes()
}

/// Makes sure that the file exists in a directory `member`, durably.
pub fn create(member: &Path) -> Result<(), StartError> {
    write(member, FILE)?;
    // The postponed file exists only in directories of the first released version.
    let _ = removal::remove(&member.join("snap").join(POSTPONED), Proof::HoldsNoData);
    Ok(())
}

/// Writes the file under its other name, in a directory that the first released version has made.
pub fn postpone(member: &Path) -> Result<(), StartError> {
    write(member, POSTPONED)
}

/// Whether [`postpone`] was called, and [`create`] was not called since.
pub fn is_postponed(member: &Path) -> bool {
    member.join("snap").join(POSTPONED).exists()
}

fn write(member: &Path, name: &str) -> Result<(), StartError> {
    let snap = member.join("snap");
    let path = snap.join(name);
    if is_placeholder(&path) {
        return Ok(());
    }
    let replace = || -> io::Result<()> {
        fs::create_dir_all(&snap)?;
        let fresh = snap.join("db.new");
        let mut file = File::create(&fresh)?;
        file.write_all([TITLE, EXPLANATION].concat().as_bytes())?;
        file.sync_all()?;
        if path.exists() {
            let moved = unused_path(&snap);
            fs::rename(&path, &moved)?;
            tracing::warn!(
                path = %moved.display(),
                "member/snap/db was not this member's file, and was renamed. If it is a backup, \
                 restore it with `synod snapshot restore`"
            );
        }
        fs::rename(&fresh, &path)?;
        File::open(&snap)?.sync_all()?;
        File::open(member)?.sync_all()
    };
    replace().map_err(directory_error(&snap))
}

/// A free name for a foreign file. An earlier one may be a backup too, so it is not replaced.
fn unused_path(snap: &Path) -> PathBuf {
    let numbered = (2..).map(|number| format!("{FOREIGN}.{number}"));
    let names = [FOREIGN.to_owned()].into_iter().chain(numbered);
    names.map(|name| snap.join(name)).find(|path| !path.exists()).expect("numbers do not end")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcd_files::snapshot_status;

    #[test]
    fn a_copy_of_the_file_is_refused_with_advice() {
        let member = tempfile::tempdir().unwrap();
        create(member.path()).unwrap();
        let copy = member.path().join("backup.db");
        let bytes = fs::copy(path(member.path()), &copy).unwrap();
        assert!(bytes > 0, "bbolt makes a database of an empty file");
        let refusal = snapshot_status(&copy).unwrap_err().to_string();
        assert!(refusal.contains("placeholder") && refusal.contains("synod snapshot save"), "{refusal}");
    }

    #[test]
    fn another_file_in_its_place_is_kept_under_another_name() {
        let member = tempfile::tempdir().unwrap();
        create(member.path()).unwrap();
        fs::write(path(member.path()), "a backup").unwrap();
        for _ in 0..2 {
            create(member.path()).unwrap();
            assert!(is_placeholder(&path(member.path())));
            assert_eq!(fs::read(member.path().join("snap").join(FOREIGN)).unwrap(), b"a backup");
        }
        fs::write(path(member.path()), "another").unwrap();
        create(member.path()).unwrap();
        assert_eq!(fs::read(member.path().join("snap").join(FOREIGN)).unwrap(), b"a backup");
        assert_eq!(fs::read(member.path().join("snap/db.unused.2")).unwrap(), b"another");
    }
}
