//! The data directory of a node.
//!
//! ```text
//! identity   the node and its group
//! started    an empty file, which says that both folders were created
//! records/   the engine
//! node/      the log and the addresses of peers, which `synod_run` keeps
//! ```

use std::fmt::Display;
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use synod_cli_support::Failure;

const FORMAT: u32 = 1;
const IDENTITY: &str = "identity";
const STARTED: &str = "started";
const UNFINISHED_IDENTITY: &str = "identity.new";

/// A directory that no other process uses while this exists.
pub struct Directory {
    path: PathBuf,
    handle: File,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Identity {
    format: u32,
    /// Random, so that groups never mix even if they share a secret.
    pub group: String,
    pub node: u64,
    pub replicas: u8,
    pub is_founder: bool,
    /// It has founded its group without `init`, and watches for an older one until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubted_until: Option<SystemTime>,
    /// It has heard one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_disputed: bool,
}

impl Identity {
    pub fn new(group: String, node: u64, replicas: u8, is_founder: bool) -> Identity {
        Identity {
            format: FORMAT,
            group,
            node,
            replicas,
            is_founder,
            doubted_until: None,
            is_disputed: false,
        }
    }
}

impl Directory {
    /// Creates the directory if needed, and locks it before the engine may repair anything in it.
    pub fn open(path: &Path) -> Result<Directory, Failure> {
        let handle = fs::create_dir_all(path).and_then(|()| File::open(path));
        let directory =
            Directory { path: path.to_owned(), handle: handle.map_err(|error| unusable(path, error))? };
        match directory.handle.try_lock() {
            Ok(()) => Ok(directory),
            Err(TryLockError::WouldBlock) => {
                Err(directory.unusable("another process uses it; give each node its own directory"))
            }
            Err(TryLockError::Error(error)) => Err(directory.unusable(error)),
        }
    }

    /// None if the directory is new.
    pub fn identity(&self) -> Result<Option<Identity>, Failure> {
        let text = match fs::read(self.path.join(IDENTITY)) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return self.check_empty().map(|()| None),
            Err(error) => return Err(self.unusable(error)),
        };
        let identity = serde_json::from_slice::<Identity>(&text).ok();
        let identity = identity.filter(|identity| identity.format == FORMAT && identity.replicas > 0);
        let damaged = || self.unusable(format!("`{IDENTITY}` is damaged, or is not of format {FORMAT}"));
        // Either part alone would tell others that this node has records which it has lost.
        let parts = [("records", self.records().join("CURRENT")), ("node", self.log().join("owner"))];
        let missing = parts.iter().find(|(_, file)| !file.exists());
        if let Some((folder, _)) = missing.filter(|_| self.path.join(STARTED).exists()) {
            let advice = "restore the whole directory, or empty it and start with --join";
            return Err(self.unusable(format!("the folder `{folder}` is missing or incomplete; {advice}")));
        }
        identity.ok_or_else(damaged).map(Some)
    }

    fn check_empty(&self) -> Result<(), Failure> {
        let entries = fs::read_dir(&self.path).map_err(|error| self.unusable(error))?;
        let mut names = entries.flatten().map(|entry| entry.file_name());
        match names.find(|name| name != UNFINISHED_IDENTITY && name != "lost+found") {
            None => Ok(()),
            Some(name) => Err(self.unusable(format!(
                "expected an empty directory or the file `{IDENTITY}`, found `{}`",
                name.display()
            ))),
        }
    }

    pub fn save(&self, identity: &Identity) -> Result<(), Failure> {
        let save = || {
            let mut file = File::create(self.path.join(UNFINISHED_IDENTITY))?;
            writeln!(file, "{}", serde_json::to_string(identity)?)?;
            file.sync_all()?;
            fs::rename(self.path.join(UNFINISHED_IDENTITY), self.path.join(IDENTITY))?;
            self.handle.sync_all()?;
            File::open(self.path.join(".."))?.sync_all()
        };
        save().map_err(|error| self.unusable(error))
    }

    pub fn mark_started(&self) -> Result<(), Failure> {
        let created = File::create(self.path.join(STARTED)).and_then(|file| file.sync_all());
        created.and_then(|()| self.handle.sync_all()).map_err(|error| self.unusable(error))
    }

    pub fn records(&self) -> PathBuf {
        self.path.join("records")
    }

    pub fn log(&self) -> PathBuf {
        self.path.join("node")
    }

    pub fn unusable(&self, problem: impl Display) -> Failure {
        unusable(&self.path, problem)
    }
}

fn unusable(path: &Path, problem: impl Display) -> Failure {
    Failure::usage(format!("cannot use the data in {}: {problem}", path.display()))
}
