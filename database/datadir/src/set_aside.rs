//! Replaces the directory of a diverged member by a new one, in which it recovers.
//!
//! The running member prepares `member.next`. Its next start moves `member` to `diverged-N/member`
//! and puts the new one in its place. Each step can be repeated after a crash. Nothing is deleted:
//! the old directory may have writes that clients were told are stored.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::config::{StartError, directory_error};
use crate::membership::{self, Membership};
use crate::removal::{self, Proof};
use crate::{force_mark, unlisted};

const NEXT: &str = "member.next";

/// Prepares the directory of a recovering member of this cluster.
pub fn prepare(data_dir: &Path, membership: &Membership) -> Result<(), StartError> {
    let next = data_dir.join(NEXT);
    membership::create_directory(&next)?;
    // A flag that is left in a unit file must not make a cluster of the empty directory.
    force_mark::mark(&next)?;
    membership::found_recovering(&next, membership)?;
    sync(data_dir).map_err(directory_error(data_dir))
}

/// Sets the member's directory aside, if its last run has found that it is diverged. Returns
/// whether it has. A start does this by itself; call it earlier to read the new directory's
/// members.
///
/// # Errors
/// When the directories cannot be renamed.
pub fn set_diverged_aside(data_dir: &Path) -> Result<bool, StartError> {
    let member = data_dir.join("member");
    let next = data_dir.join(NEXT);
    // `prepare` writes the file of the members last, so a directory that has it is complete.
    if !membership::exists_in(&next) {
        return Ok(false);
    }
    if member.exists() {
        let is_free = |name: &String| !data_dir.join(name).join("member").exists();
        let name =
            (1..).map(|number| format!("diverged-{number}")).find(is_free).expect("numbers do not end");
        let kept = data_dir.join(&name);
        membership::create_directory(&kept)?;
        unlisted::forget_all(&member);
        move_linked_log(&member, &next, &name).map_err(directory_error(&member))?;
        fs::rename(&member, kept.join("member"))
            .and_then(|()| sync(&kept))
            .map_err(directory_error(&member))?;
        tracing::warn!(
            directory = %kept.display(),
            "this member's former data is set aside. It may have writes that the cluster lacks; delete it if you do not \
             need them"
        );
    }
    fs::rename(&next, &member).and_then(|()| sync(data_dir)).map_err(directory_error(&next))?;
    Ok(true)
}

/// If `member/wal` is a link, gives its place to the `next` directory. The old log moves into the
/// subdirectory `name` of that place, and the old link follows it.
fn move_linked_log(member: &Path, next: &Path, name: &str) -> io::Result<()> {
    let link = member.join("wal");
    let next_link = next.join("wal");
    // The new link is made first. After a crash it still tells where the log is.
    if !next_link.is_symlink() {
        if !link.is_symlink() {
            return Ok(());
        }
        symlink(fs::read_link(&link)?, &next_link)?;
        sync(next)?;
    }

    let log = member.join(fs::read_link(&next_link)?);
    if let Ok(within) = std::path::absolute(&log)?.strip_prefix(std::path::absolute(member)?) {
        // The log is inside `member`, and so moves with it. The old link only becomes relative.
        fs::create_dir_all(next.join(within))?;
        return replace_link(&link, within);
    }

    let kept = log.join(name);
    fs::create_dir_all(&kept)?;
    for entry in fs::read_dir(&log)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            fs::rename(entry.path(), kept.join(entry.file_name()))?;
        }
    }
    sync(&kept)?;
    sync(&log)?;
    replace_link(&link, &kept)
}

fn replace_link(link: &Path, target: &Path) -> io::Result<()> {
    if link.is_symlink() {
        removal::remove(link, Proof::HoldsNoData)?;
    }
    symlink(target, link)
}

fn sync(directory: &Path) -> io::Result<()> {
    fs::File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use synod_database::guard::Condition;
    use synod_machine::NodeId;

    use super::*;
    use crate::unlisted::UnlistedFile;
    use crate::{MemberConfig, PeerMember, condition};

    // Guarantee (recovery): A directory that is set aside forgets its unlisted peers, so that a copy
    // of it can be forced beside them.
    #[test]
    fn a_directory_that_is_set_aside_has_no_unlisted_peers() {
        let data = tempfile::tempdir().unwrap();
        let own = PeerMember::at(1, "a".to_owned(), vec!["http://a:2380".to_owned()]);
        let known = Membership::of(&MemberConfig::of_directory(data.path().to_owned(), 7, 1, vec![own]));
        membership::found(data.path(), &known).unwrap();
        UnlistedFile::open(data.path()).note(NodeId(2), vec!["http://b:2380".to_owned()]).unwrap();
        assert_eq!(unlisted::read(data.path()).len(), 1);

        prepare(data.path(), &known).unwrap();
        assert!(set_diverged_aside(data.path()).unwrap());
        assert!(unlisted::read(&data.path().join("diverged-1")).is_empty());
    }

    // Guarantee (recovery): The data of a diverged member is kept, also if its log is on another
    // disk.
    #[test]
    fn a_directory_is_set_aside_with_its_log_wherever_that_is() {
        let folder = tempfile::tempdir().unwrap();
        for (place, log) in ["member/wal", "../disk", "member/log"].into_iter().enumerate() {
            let data = folder.path().join(place.to_string()).join("data");
            let member = data.join("member");
            let log = log.strip_prefix("../").map_or(data.join(log), |name| data.with_file_name(name));
            fs::create_dir_all(&member).unwrap();
            fs::create_dir_all(&log).unwrap();
            if !member.join("wal").exists() {
                symlink(&log, member.join("wal")).unwrap();
            }
            let members = vec![PeerMember::at(1, "n1".to_owned(), Vec::new())];
            let known = Membership::of(&MemberConfig::of_directory(data.clone(), 7, 1, members));
            for round in 1..=2 {
                fs::create_dir_all(member.join("wal")).unwrap();
                fs::write(member.join("wal/1.wal"), round.to_string()).unwrap();
                assert!(!set_diverged_aside(&data).unwrap(), "nothing is prepared");
                prepare(&data, &known).unwrap();
                assert!(set_diverged_aside(&data).unwrap());
                let kept = fs::read_to_string(data.join(format!("diverged-{round}/member/wal/1.wal")));
                assert_eq!(kept.unwrap(), round.to_string(), "{}", log.display());
                assert!(!member.join("wal/1.wal").exists() && member.join("wal").exists() == (place > 0));
                assert_eq!(condition::read(&member, Condition::Sound).unwrap(), Condition::Recovering);
                assert_eq!(Membership::read(&data).unwrap().as_ref(), Some(&known));
                assert!(!force_mark::can_be_forced(&data));
            }
        }
    }
}
