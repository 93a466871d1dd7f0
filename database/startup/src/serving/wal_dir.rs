//! `--wal-dir`: the log on a disk of its own. `member/wal` in the data directory is a symbolic link
//! to it then, so that everything else finds the log where it always is.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::Path;

use synod_cli_support::Failure;

/// Links the log of a new member to `wal_dir`, and checks that an old one's is there.
pub fn link(data_dir: &Path, wal_dir: &Path) -> Result<(), Failure> {
    let link = data_dir.join("member").join("wal");
    // The disk may be full, or not mounted yet, so a service manager must try again.
    let failed = |path: &Path, error: &io::Error| {
        Failure::internal(format!("--wal-dir {}: {}: {error}", wal_dir.display(), path.display()))
    };
    let wanted = std::path::absolute(wal_dir).map_err(|error| failed(wal_dir, &error))?;
    let has_log = match fs::symlink_metadata(&link) {
        Ok(_) => true,
        Err(error) if error.kind() == ErrorKind::NotFound => false,
        Err(error) => return Err(failed(&link, &error)),
    };
    if has_log {
        return match fs::canonicalize(&link) {
            Ok(place) if fs::canonicalize(&wanted).is_ok_and(|wanted| wanted == place) => Ok(()),
            Ok(place) => Err(is_elsewhere(&link, &place, &wanted)),
            Err(error) => Err(failed(&link, &error)),
        };
    }

    let member = data_dir.join("member");
    for directory in [&member, &wanted] {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(directory).map_err(|error| failed(directory, &error))?;
    }
    if link.exists() {
        // Creating `wanted` has created `member/wal`, so the flag names the usual place.
        return Ok(());
    }
    if has_files(&wanted).map_err(|error| failed(&wanted, &error))? {
        return Err(Failure::usage(format!(
            "--wal-dir {}: expected an empty directory for the log of a new member, found files in it. If this member \
             has lost its data directory, empty this one too, and the member copies the data from the others",
            wal_dir.display()
        )));
    }
    symlink(&wanted, &link).map_err(|error| failed(&link, &error))
}

/// Whether a directory has anything but `lost+found`, which a fresh file system has.
fn has_files(directory: &Path) -> io::Result<bool> {
    let mut entries = fs::read_dir(directory)?;
    Ok(entries.any(|entry| entry.is_ok_and(|entry| entry.file_name() != "lost+found")))
}

/// The failure for a log that is at `place` instead of `wanted`. It has the commands to move the
/// log only if they would overwrite nothing.
fn is_elsewhere(link: &Path, place: &Path, wanted: &Path) -> Failure {
    let is_free = match has_files(wanted) {
        Ok(has_files) => !has_files,
        Err(error) => error.kind() == ErrorKind::NotFound,
    };
    let [link, place, wanted] = [link, place, wanted].map(quoted);
    if !is_free {
        return Failure::usage(format!(
            "--wal-dir {wanted}: this member's log is in {place}, so name that directory. To move the log, name \
             an empty one: {wanted} may have the log of another member"
        ));
    }
    Failure::usage(format!(
        "--wal-dir {wanted}: this member's log is in {place}. To move it, run `mkdir -p {wanted} && cp -a {place}/. {wanted}/ && \
         mv {link} {link}.old && ln -s {wanted} {link}`, start the member, and then delete the old copy"
    ))
}

/// Quotes a path for a shell.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+".contains(c));
    if is_plain { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn the_usual_place_needs_no_link() {
        let data = tempfile::tempdir().expect("a folder");
        let usual = data.path().join("member/wal");
        for _ in 0..2 {
            link(data.path(), &usual).expect("it is accepted");
            assert!(usual.is_dir() && !usual.is_symlink());
        }
    }

    #[test]
    fn the_log_of_a_new_member_is_linked_and_that_of_an_old_one_is_moved_as_told() {
        let folder = tempfile::tempdir().expect("a folder");
        let [data, one, other] = ["data", "a disk/one", "other"].map(|name| folder.path().join(name));
        fs::create_dir_all(one.join("lost+found")).expect("a fresh file system");
        let refusal = |wal_dir: &Path| link(&data, wal_dir).expect_err("refused").message.expect("a reason");
        link(&data, &one).expect("a new member");
        fs::write(data.join("member/wal/1.wal"), "votes").expect("the log is there");
        assert!(one.join("1.wal").exists(), "expected the log in the given directory");
        link(&data, &one).expect("the next start");

        let foreign = folder.path().join("foreign");
        fs::create_dir(&foreign).expect("a directory");
        fs::write(foreign.join("1.wal"), "other votes").expect("another member's log");
        let told = refusal(&foreign);
        assert!(told.contains("the log of another member") && !told.contains("cp -a"), "{told}");

        let told = refusal(&other);
        let commands = told.split('`').nth(1).expect("commands between backquotes");
        let status = Command::new("sh").args(["-ec", commands]).status().expect("a shell");
        assert!(status.success(), "{told}");
        link(&data, &other).expect("it was moved as told");
        assert_eq!(fs::read_to_string(other.join("1.wal")).expect("it is moved"), "votes");

        fs::remove_dir_all(&other).expect("a disk that is not mounted");
        assert!(refusal(&other).contains("No such file"), "{}", refusal(&other));
        assert_eq!(link(&data, &other).expect_err("refused").exit, synod_cli_support::Exit::Internal);
        let fresh = folder.path().join("fresh");
        let told = link(&fresh, &one).expect_err("another member's log is in it").message;
        assert!(told.as_ref().is_some_and(|told| told.contains("expected an empty directory")), "{told:?}");
    }
}
