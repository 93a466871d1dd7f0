//! The only place that removes files of a data directory, apart from those of the log and the
//! store.
//!
//! Nothing here may remove a member's data: that is only ever set aside. So each removal names its
//! [`Proof`] that no data is lost, which is checked against the path.

use std::fs;
use std::io;
use std::path::Path;

/// The directory in which a restore makes its member.
pub(crate) const RESTORING: &str = "member.restoring";
/// The directory in which a take-over makes its member.
pub(crate) const FROM_ETCD: &str = "member.from-etcd";
/// The beginning of the names of a salvage's directories.
pub(crate) const SALVAGE_PREFIX: &str = "salvage-";

/// The file that only holds free space.
pub(crate) const RESERVE: &str = "reserve";
/// The files that only mark a state.
pub(crate) const CONDITION: &str = "condition";
pub(crate) const FORCED: &str = "forced";
pub(crate) const POSTPONED: &str = "db.postponed";
/// The beginning of the names of a standby's saved copies.
pub(crate) const SAVED_COPY_PREFIX: &str = "saved-copy-";

/// Why no data is lost.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Proof {
    /// It is a temporary directory, or directly within one. No member has served from there, and
    /// the source of its content is untouched.
    Unfinished,
    /// It is a link, a mark or the reserve.
    HoldsNoData,
    /// It is a standby's saved copy of `revision`, and the member has a whole one of `whole_at`.
    Superseded { revision: i64, whole_at: i64 },
}

/// Removes a file, or with [`Proof::Unfinished`] a whole directory.
///
/// # Errors
/// When it cannot be removed or does not exist.
///
/// # Panics
/// If the proof does not fit the path.
pub(crate) fn remove(path: &Path, proof: Proof) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    match proof {
        Proof::Unfinished => {
            let is_within = path.ancestors().take(2).any(is_temporary);
            assert!(is_within, "expected a temporary directory to remove, found {}", path.display());
            if found.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }
        }
        Proof::HoldsNoData => {
            let is_mark = [RESERVE, CONDITION, FORCED, POSTPONED].iter().any(|name| path.ends_with(name));
            assert!(
                is_mark || found.is_symlink(),
                "expected a mark or a link to remove, found {}",
                path.display()
            );
            fs::remove_file(path)
        }
        Proof::Superseded { revision, whole_at } => {
            let is_saved_copy = path.ends_with(format!("{SAVED_COPY_PREFIX}{revision}.db"));
            assert!(
                is_saved_copy && revision < whole_at,
                "expected a saved copy from before revision {whole_at} to remove, found {}",
                path.display()
            );
            fs::remove_file(path)
        }
    }
}

fn is_temporary(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name == RESTORING || name == FROM_ETCD || name.starts_with(SALVAGE_PREFIX)
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;

    // Guarantee (recovery): The function that removes temporary files refuses a member's data.
    #[test]
    fn a_member_is_never_removed() {
        let directory = tempfile::tempdir().unwrap();
        let [member, restoring] = ["member", RESTORING].map(|name| directory.path().join(name));
        for folder in [&member, &restoring] {
            fs::create_dir(folder).unwrap();
            fs::write(folder.join("table"), "keys").unwrap();
        }
        assert!(catch_unwind(|| remove(&member, Proof::Unfinished)).is_err());
        assert!(catch_unwind(|| remove(&member.join("table"), Proof::HoldsNoData)).is_err());
        assert!(member.join("table").exists());
        remove(&restoring, Proof::Unfinished).unwrap();
        assert!(!restoring.exists());
    }
}
