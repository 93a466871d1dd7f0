//! The directory that `--wal-dir` names, while a member is restored or taken over from etcd.
//!
//! The new member is made with its log inside, like any other. When it is complete the log moves,
//! and `member/wal` becomes a link to it. Each step can be repeated after a crash.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::checked_file;
use crate::removal::{self, Proof};
use crate::restore_error::{RestoreError, file_error, sync_directory};

/// A directory for the log other than `member/wal`.
pub struct LogDirectory {
    /// The absolute path.
    pub path: PathBuf,
    /// Its path within `member`, if it is there. Then it moves when `member` is renamed.
    within_member: Option<PathBuf>,
}

impl LogDirectory {
    /// `None` if there is no `wal_dir`, or if it names the usual place.
    pub fn of(data_dir: &Path, wal_dir: Option<&Path>) -> Result<Option<Self>, RestoreError> {
        let Some(wal_dir) = wal_dir else { return Ok(None) };
        let path = std::path::absolute(wal_dir).map_err(file_error(wal_dir))?;
        let data_dir = std::path::absolute(data_dir).map_err(file_error(data_dir))?;
        let member = resolve(&data_dir).join("member");
        // The ancestor of `path` that is the folder `member`, whatever links lead to the data
        // directory.
        let top = path.ancestors().find(|ancestor| {
            ancestor.ends_with("member")
                && ancestor.parent().is_some_and(|data| resolve(data).join("member") == member)
        });
        let within_member = top.and_then(|top| path.strip_prefix(top).ok()).map(Path::to_owned);
        let is_usual = within_member.as_deref() == Some(Path::new("wal"));
        Ok((!is_usual).then_some(Self { path, within_member }))
    }

    /// Fails unless the directory is empty or missing.
    pub fn check_empty(&self) -> Result<(), RestoreError> {
        // A fresh file system has the folder `lost+found`, so that is allowed.
        self.refuse_files(|name| name != "lost+found", "expected an empty directory for --wal-dir")
    }

    /// Fails if the directory has the log of a member of Synod.
    pub fn check_unused(&self) -> Result<(), RestoreError> {
        let is_of_synod = |name: &str| name.ends_with(".wal") && !is_etcd_segment(name);
        self.refuse_files(is_of_synod, "expected no log of another member in --wal-dir")
    }

    fn refuse_files(&self, is_refused: impl Fn(&str) -> bool, expected: &str) -> Result<(), RestoreError> {
        match names(&self.path)?.into_iter().find(|name| is_refused(name)) {
            Some(name) => Err(file_error(&self.path)(io::Error::other(format!("{expected}, found {name}")))),
            None => Ok(()),
        }
    }

    /// Moves etcd's files into the subdirectory `name`. They stay on their disk, so this is quick.
    pub fn set_aside(&self, name: &str) -> Result<(), RestoreError> {
        let is_of_etcd =
            |name: &String| is_etcd_segment(name) || name.ends_with(".tmp") || name.ends_with(".broken");
        let files: Vec<String> = names(&self.path)?.into_iter().filter(is_of_etcd).collect();
        if files.is_empty() {
            return Ok(());
        }
        let kept = self.path.join(name);
        fs::create_dir_all(&kept).map_err(file_error(&kept))?;
        for file in files {
            fs::rename(self.path.join(&file), kept.join(&file)).map_err(file_error(&kept))?;
        }
        sync_directory(&kept)?;
        sync_directory(&self.path)
    }

    /// Moves the log of the complete member in `fresh` here, and links to it.
    pub fn receive_log(&self, fresh: &Path) -> Result<(), RestoreError> {
        let log = fresh.join("wal");
        // An earlier attempt has done the work.
        if log.is_symlink() {
            return Ok(());
        }
        let target = self.within_member.as_ref().map_or_else(|| self.path.clone(), |path| fresh.join(path));
        fs::create_dir_all(&target).map_err(file_error(&target))?;
        for name in names(&log)? {
            let copy = target.join(&name);
            let copied = File::open(log.join(&name)).and_then(|file| checked_file::create(&copy, file));
            copied.map_err(file_error(&copy))?;
        }
        sync_directory(&target)?;
        if let Some(parent) = target.parent() {
            sync_directory(parent)?;
        }
        if log.exists() {
            removal::remove(&log, Proof::Unfinished).map_err(file_error(&log))?;
        }
        symlink(&self.path, &log).map_err(file_error(&log))?;
        sync_directory(fresh)
    }
}

/// The path without links, if it exists.
fn resolve(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
}

/// The names in a directory; none if it is missing.
fn names(directory: &Path) -> Result<Vec<String>, RestoreError> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries.and_then(|entries| entries.map(name).collect()).map_err(file_error(directory)),
    }
}

/// Whether a file of this name belongs to a log of etcd. etcd's names have two numbers with a dash,
/// and Synod's have one.
pub fn is_etcd_segment(name: &str) -> bool {
    name.ends_with(".wal") && name.contains('-')
}
