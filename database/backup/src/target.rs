//! The place of a backup: a directory, or a prefix in a bucket of an S3-compatible store.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectStore, ObjectStoreExt as _, RetryConfig};
use synod_cli_support::Failure;

use crate::catalogue::{self, Line};

/// A request is repeated for this long. Then its error is shown.
const RETRY_FOR: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Target {
    pub store: Arc<dyn ObjectStore>,
    /// The URL, or the absolute path.
    pub name: String,
    /// The same with its machine or server, so that a cluster can tell two targets apart.
    pub place: String,
    pub directory: Option<PathBuf>,
}

/// Why files of a backup may be deleted.
#[derive(Debug)]
pub enum Proof {
    /// This piece is stored, and has all their changes.
    MergedInto(String),
    /// They are older than `--keep`, and the target lists this snapshot of their line, or of
    /// the line that has replaced it.
    Expired { newest_snapshot: String },
}

/// Whether a path names a continuous backup, and not a snapshot or a data directory.
pub fn is_target(path: &Path) -> bool {
    let is_line = |entry: fs::DirEntry| entry.file_name().to_string_lossy().starts_with("line-");
    path.to_string_lossy().contains("://") || fs::read_dir(path).is_ok_and(|all| all.flatten().any(is_line))
}

impl Target {
    /// Makes no request yet. With `creates`, a missing directory is made.
    pub fn open(path: &Path, creates: bool) -> Result<Target, Failure> {
        let name = path.to_string_lossy();
        let bad = |error: &dyn std::fmt::Display| Failure::usage(format!("{name}: {error}"));
        let Some((scheme, rest)) = name.split_once("://") else {
            let directory = if creates { fs::create_dir_all(path) } else { Ok(()) };
            let directory = directory.and_then(|()| fs::read_dir(path)).and_then(|_| path.canonicalize());
            let directory =
                directory.map_err(|it| bad(&format!("{it}; expected the directory of a backup")))?;
            let store = LocalFileSystem::new_with_prefix(&directory).map_err(|error| bad(&error))?;
            let name = directory.display().to_string();
            let place = format!("{}:{name}", rustix::system::uname().nodename().to_string_lossy());
            return Ok(Target {
                store: Arc::new(store.with_fsync(true)),
                name,
                place,
                directory: Some(directory),
            });
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if scheme != "s3" || bucket.is_empty() || bucket.contains([':', '@']) {
            return Err(Failure::usage(
                "expected a directory or s3://BUCKET/PREFIX as the target. AWS_ENDPOINT_URL names another server",
            ));
        }
        // An error means that it is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let builder = AmazonS3Builder::from_env()
            .with_bucket_name(bucket)
            .with_retry(RetryConfig { retry_timeout: RETRY_FOR, ..RetryConfig::default() })
            // An endpoint with `http://` says clearly enough that it has no TLS.
            .with_allow_http(true);
        let keys = [AmazonS3ConfigKey::S3Endpoint, AmazonS3ConfigKey::Endpoint];
        let endpoint = keys.iter().find_map(|key| builder.get_config_value(key));
        let server = endpoint.as_ref().and_then(|url| url.trim_end_matches('/').rsplit(['/', '@']).next());
        // The usual 30 s would be too short for a part of a snapshot on a slow link.
        let timeout = std::env::var("AWS_TIMEOUT").unwrap_or_else(|_| "120s".to_owned());
        let builder = builder.with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), timeout);
        let store = builder.build().map_err(|error| bad(&error))?;
        let prefix = object_store::path::Path::parse(prefix).map_err(|error| bad(&error))?;
        let name = name.trim_end_matches('/').to_owned();
        let place = server.map_or_else(|| name.clone(), |server| format!("{server}:{name}"));
        Ok(Target { store: Arc::new(PrefixStore::new(store, prefix)), name, place, directory: None })
    }

    /// A failure with all causes that the message does not have already.
    pub fn failure(&self, error: impl Error) -> Failure {
        let mut text = error.to_string();
        for cause in std::iter::successors(error.source(), |it| (*it).source()).map(ToString::to_string) {
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        Failure::unreachable(format!("{}: {}", self.name, Vec::from_iter(text.split_whitespace()).join(" ")))
    }

    pub async fn lines(&self) -> Result<Vec<Line>, Failure> {
        // The listing stays within the lines, because a disk's `lost+found` cannot be read.
        let top = self.store.list_with_delimiter(None).await.map_err(|error| self.failure(error))?;
        let folders = top.common_prefixes.iter().filter(|folder| folder.as_ref().starts_with("line-"));
        let files = stream::iter(folders).flat_map(|folder| self.store.list(Some(folder)));
        let files = files.map_ok(|file| (String::from(file.location), file.size)).try_collect::<Vec<_>>();
        Ok(catalogue::lines(files.await.map_err(|error| self.failure(error))?))
    }

    /// The file is visible only when it is whole and durable.
    pub async fn put(&self, path: &str, bytes: Vec<u8>) -> Result<(), Failure> {
        self.store.put(&path.into(), bytes.into()).await.map(drop).map_err(|error| self.failure(error))
    }

    /// Deletes files that the `proof` shows to be needless.
    ///
    /// # Panics
    /// If it does not.
    pub async fn delete(&self, paths: Vec<String>, proof: Proof) -> Result<(), Failure> {
        let (kept, kind) = match &proof {
            Proof::MergedInto(piece) => (piece, "/changes-"),
            Proof::Expired { newest_snapshot } => (newest_snapshot, "/"),
        };
        assert!(
            paths.iter().all(|path| path != kept && path.contains(kind)),
            "expected only files that {proof:?} replaces, found {paths:?}"
        );
        let paths = stream::iter(paths).map(|path| Ok(path.into())).boxed();
        let mut results = self.store.delete_stream(paths);
        while let Some(result) = results.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failure(error)),
            }
        }
        Ok(())
    }

    /// Removes the unfinished files of killed writers from a directory, and folders that are empty.
    pub fn remove_remains(&self, line: &Line) {
        let Some(folder) = self.directory.as_ref().map(|it| it.join(line.folder())) else { return };
        // A failure only costs space.
        for file in fs::read_dir(&folder).into_iter().flatten().flatten() {
            if file.file_name().to_string_lossy().contains('#') {
                let _ = fs::remove_file(file.path());
            }
        }
        let _ = fs::remove_dir(folder);
    }
}
