//! The place of a backup: a directory, or a prefix in a bucket of an S3-compatible store.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use object_store::local::LocalFileSystem;
use object_store::{MultipartUpload, ObjectStore, ObjectStoreExt as _, PutPayload};
use synod_cli_support::Failure;

use crate::catalogue::{self, Line};
use crate::s3::{self, Bucket};

/// An open target. Paths of files are relative to it, and begin with the folder of their line.
#[derive(Clone)]
pub struct Target {
    medium: Arc<Medium>,
    /// The URL, or the absolute path.
    pub name: String,
    /// The name with its machine or server, so that a cluster can tell two targets apart.
    pub place: String,
}

enum Medium {
    Directory {
        path: PathBuf,
        /// The device number of the file system on which it was opened.
        device: u64,
        store: Arc<LocalFileSystem>,
    },
    Bucket {
        bucket: Box<Bucket>,
        /// Whether uploads carry checksums. It is set once the server has turned out to need them.
        sends_checksums: AtomicBool,
    },
}

/// Why files of a backup may be deleted.
#[derive(Debug)]
pub enum Proof {
    /// This piece is stored, and has all their changes.
    MergedInto(String),
    /// They are older than `--keep`, and the target lists this snapshot of their line.
    Expired { newest_snapshot: String },
    /// An operator has named their line, and the target lists this snapshot of another one.
    Dismissed { other_snapshot: String },
}

impl Proof {
    /// Whether this proof allows the deletion of `path`.
    fn covers(&self, path: &str) -> bool {
        // Whether `path` is in the folder of the same line as the file that is kept.
        let is_beside = |kept: &str| kept.split('/').next() == path.split('/').next();
        match self {
            Proof::MergedInto(piece) => path != piece && is_beside(piece) && path.contains("/changes-"),
            Proof::Expired { newest_snapshot } => path != newest_snapshot && is_beside(newest_snapshot),
            Proof::Dismissed { other_snapshot } => !is_beside(other_snapshot),
        }
    }
}

/// Whether a path names a continuous backup, and not a snapshot or a data directory.
pub fn is_target(path: &Path) -> bool {
    let is_line = |entry: fs::DirEntry| entry.file_name().to_string_lossy().starts_with("line-");
    path.to_string_lossy().contains("://") || fs::read_dir(path).is_ok_and(|all| all.flatten().any(is_line))
}

/// What happens when the directory of a target does not exist. A bucket is never created.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum IfMissing {
    Create,
    Fail,
}

impl Target {
    /// Makes no request yet.
    pub fn open(path: &Path, if_missing: IfMissing) -> Result<Target, Failure> {
        let name = path.to_string_lossy();
        let Some((scheme, rest)) = name.split_once("://") else {
            return Target::open_directory(path, if_missing);
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if scheme != "s3" || bucket.is_empty() || bucket.contains([':', '@']) {
            return Err(Failure::usage(
                "expected a directory or s3://BUCKET/PREFIX as the target. AWS_ENDPOINT_URL names another server",
            ));
        }

        let bucket = Box::new(Bucket::open(bucket, prefix)?);
        let name = name.trim_end_matches('/').to_owned();
        let place = bucket.server.as_ref().map_or_else(|| name.clone(), |server| format!("{server}:{name}"));
        let medium = Arc::new(Medium::Bucket { bucket, sends_checksums: AtomicBool::new(false) });
        Ok(Target { medium, name, place })
    }

    fn open_directory(path: &Path, if_missing: IfMissing) -> Result<Target, Failure> {
        let bad = |error: &dyn std::fmt::Display| Failure::usage(format!("{}: {error}", path.display()));
        let no_directory =
            |error: std::io::Error| bad(&format!("{error}; expected the directory of a backup"));
        if if_missing == IfMissing::Create {
            fs::create_dir_all(path).map_err(no_directory)?;
        }
        fs::read_dir(path).map_err(no_directory)?;
        let directory = path.canonicalize().map_err(no_directory)?;

        let store = LocalFileSystem::new_with_prefix(&directory).map_err(|error| bad(&error))?;
        let store = Arc::new(store.with_fsync(true));
        let device = fs::metadata(&directory).map_err(|error| bad(&error))?.dev();
        let name = directory.display().to_string();
        let place = format!("{}:{name}", rustix::system::uname().nodename().to_string_lossy());
        let medium = Arc::new(Medium::Directory { path: directory, device, store });
        Ok(Target { medium, name, place })
    }

    pub fn store(&self) -> Arc<dyn ObjectStore> {
        match &*self.medium {
            Medium::Directory { store, .. } => store.clone(),
            Medium::Bucket { bucket, sends_checksums } => {
                bucket.store(sends_checksums.load(Ordering::Relaxed))
            }
        }
    }

    pub fn directory(&self) -> Option<&Path> {
        match &*self.medium {
            Medium::Directory { path, .. } => Some(path),
            Medium::Bucket { .. } => None,
        }
    }

    pub fn failure(&self, error: impl Error) -> Failure {
        Failure::unreachable(format!("{}: {}", self.name, s3::explain(&error)))
    }

    /// The lines according to one listing. While the writer merges pieces, a listing may miss both
    /// the merged piece and those that it replaces, and so show a false gap.
    pub async fn lines(&self) -> Result<Vec<Line>, Failure> {
        Ok(catalogue::lines(self.list().await?))
    }

    /// The lines without false gaps, from two listings. A merged piece is stored before the small
    /// ones are deleted, so the second listing has it. The lines may also have pieces that are
    /// gone.
    pub async fn settled_lines(&self) -> Result<Vec<Line>, Failure> {
        let mut files = BTreeMap::from_iter(self.list().await?);
        files.retain(|path, _| path.contains("/changes-"));
        files.extend(self.list().await?);
        Ok(catalogue::lines(files))
    }

    /// The path and the size of each file.
    async fn list(&self) -> Result<Vec<(String, u64)>, Failure> {
        let files = match &*self.medium {
            Medium::Directory { store, .. } => list_directory(store).await,
            Medium::Bucket { bucket, .. } => bucket.list().await,
        };
        files.map_err(|error| self.failure(error))
    }

    /// Stores a file. It becomes visible only when it is whole and durable.
    pub async fn put(&self, path: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        self.check_mount(path)?;
        let path = path.into();
        let payload = PutPayload::from(bytes);
        let Err(error) = self.store().put(&path, payload.clone()).await else { return Ok(()) };
        // A bucket with Object Lock refuses uploads without a checksum, so try once with one.
        let with_checksum = true;
        if let Medium::Bucket { bucket, sends_checksums } = &*self.medium
            && error.to_string().contains("400 Bad Request")
            && bucket.store(with_checksum).put(&path, payload).await.is_ok()
        {
            sends_checksums.store(true, Ordering::Relaxed);
            return Ok(());
        }
        Err(self.failure(error))
    }

    /// Begins a file that is sent in parts.
    pub async fn upload(&self, path: &str) -> Result<Box<dyn MultipartUpload>, Failure> {
        self.check_mount(path)?;
        self.store().put_multipart(&path.into()).await.map_err(|error| self.failure(error))
    }

    /// Fails if a write of `file` would create its folder on another file system than the target
    /// was opened on. Below the mount point of a missing disk, a backup would silently fill the
    /// system's disk.
    fn check_mount(&self, file: &str) -> Result<(), Failure> {
        let Medium::Directory { path, device, .. } = &*self.medium else { return Ok(()) };
        let file = path.join(file);
        // A disk that was mounted again may have another device number, but has the line's folder.
        if file.parent().is_some_and(Path::exists) {
            return Ok(());
        }
        let nearest = file.ancestors().find_map(|ancestor| fs::metadata(ancestor).ok());
        if nearest.is_none_or(|found| found.dev() == *device) {
            return Ok(());
        }
        Err(Failure::unreachable(format!(
            "{} is on another file system than before: mount it again, or begin anew with --new-line",
            self.name
        )))
    }

    /// Deletes files that the `proof` shows to be needless.
    ///
    /// # Panics
    /// If it does not.
    pub async fn delete(&self, paths: Vec<String>, proof: Proof) -> Result<(), Failure> {
        assert!(
            paths.iter().all(|path| proof.covers(path)),
            "expected only files that {proof:?} replaces, found {paths:?}"
        );
        let paths = stream::iter(paths).map(|path| Ok(path.into())).boxed();
        let mut results = self.store().delete_stream(paths);
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failure(error)),
            }
        }
        Ok(())
    }

    /// Removes the unfinished files that killed writers have left in a line's folder, and the
    /// folder itself if it is then empty. It does nothing in a bucket.
    pub fn remove_remains(&self, line: &Line) {
        let Some(folder) = self.directory().map(|directory| directory.join(line.folder())) else { return };
        // A failure only costs space.
        for file in fs::read_dir(&folder).into_iter().flatten().flatten() {
            // `object_store` writes to a name with a `#`, and renames the file when it is finished.
            if file.file_name().to_string_lossy().contains('#') {
                let _ = fs::remove_file(file.path());
            }
        }
        let _ = fs::remove_dir(folder);
    }
}

/// The listing stays within the lines, because a disk's `lost+found` cannot be read.
async fn list_directory(store: &LocalFileSystem) -> object_store::Result<Vec<(String, u64)>> {
    let top = store.list_with_delimiter(None).await?;
    let folders = top.common_prefixes.iter().filter(|folder| folder.as_ref().starts_with("line-"));
    let files = stream::iter(folders).flat_map(|folder| store.list(Some(folder)));
    files.map_ok(|file| (String::from(file.location), file.size)).try_collect().await
}

#[cfg(test)]
mod tests {
    use super::*;

    // Guarantee (recovery): A writer does not make its folders again below the mount point of a
    // disk that has gone.
    #[tokio::test]
    async fn nothing_is_written_to_another_file_system() {
        let directory = tempfile::tempdir().unwrap();
        let mut target = Target::open(directory.path(), IfMissing::Fail).unwrap();
        let Some(Medium::Directory { device, .. }) = Arc::get_mut(&mut target.medium) else {
            panic!("expected a directory");
        };
        *device += 1;
        let failure = target.put("line-1-7/verified-1", Vec::new()).await.unwrap_err();
        assert!(failure.message.unwrap().contains("mount it again"));

        fs::create_dir(directory.path().join("line-1-7")).unwrap();
        assert_eq!(target.put("line-1-7/verified-1", Vec::new()).await, Ok(()));
    }
}
