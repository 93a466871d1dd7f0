//! Reads the files of a backup: fetches them from the target, decrypts them, and decodes the
//! pieces. The target's calls are `async`, but the commands that read a backup block. So an
//! `Archive` has a runtime of its own.

use std::fs::File as LocalFile;
use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use futures_util::stream::{self, StreamExt as _};
use object_store::ObjectStoreExt as _;
use synod_cli_support::Failure;
use synod_database::backup::Frame;
use tokio::runtime::{Builder, Runtime};

use crate::catalogue::{File, Line};
use crate::encryption::Identities;
use crate::piece;
use crate::target::{IfMissing, Target};

/// The number of pieces that are fetched at once, ahead of the reader.
const PIECES_AHEAD: usize = 8;
/// A snapshot is fetched in parts of this size, so that a failed request repeats only one part.
const PART_BYTES: u64 = 16 << 20;

/// A target, with the private keys for its files.
pub struct Archive {
    pub target: Target,
    identities: Arc<Identities>,
    pub runtime: Runtime,
}

/// Why a piece was not read.
pub enum Unread {
    /// The file is gone. The writer may have merged it into a larger piece since the listing.
    Missing,
    /// The file cannot be decoded or decrypted, perhaps for lack of its key. The text says why.
    Damaged(String),
    /// The target or this program has failed, which says nothing about the file.
    Failed(Failure),
}

impl Unread {
    pub fn describe(self, piece: &File) -> String {
        match self {
            Unread::Missing => format!("{} has vanished", piece.path),
            Unread::Damaged(problem) => format!("{} cannot be used: {problem}", piece.path),
            Unread::Failed(failure) => failure.message.unwrap_or_default(),
        }
    }
}

/// Why a snapshot was not fetched.
pub enum Unfetched {
    Damaged(Failure),
    /// No private key fits, or the target does not hand the file out, as with S3's storage classes
    /// for archives. Another snapshot may still be readable.
    Withheld(Failure),
    Failed(Failure),
}

impl Archive {
    pub fn open(target: &Path, identities: &[PathBuf]) -> Result<Archive, Failure> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Ok(Archive {
            target: Target::open(target, IfMissing::Fail)?,
            identities: Arc::new(Identities::read(identities)?),
            runtime: runtime
                .map_err(|error| Failure::internal(format!("cannot start a runtime: {error}")))?,
        })
    }

    /// Lists the target's lines. Fails if none of them has a snapshot.
    pub fn lines(&self) -> Result<Vec<Line>, Failure> {
        let lines = self.runtime.block_on(self.target.settled_lines())?;
        if lines.iter().all(|line| line.snapshots.is_empty()) {
            let name = &self.target.name;
            return Err(Failure::refused(format!(
                "{name} has no snapshot: expected a target of `synod backup run`"
            )));
        }
        Ok(lines)
    }

    /// The frames of each piece.
    pub fn read<'a>(&'a self, pieces: &'a [&File]) -> impl Iterator<Item = Result<Vec<Frame>, Unread>> {
        let start = |file: &&File| {
            self.runtime.spawn(fetch(self.target.clone(), File::clone(file), Arc::clone(&self.identities)))
        };
        let mut fetched = stream::iter(pieces).map(start).buffered(PIECES_AHEAD);
        std::iter::from_fn(move || {
            let joined = self.runtime.block_on(fetched.next())?;
            Some(joined.unwrap_or_else(|error| Err(Unread::Failed(Failure::internal(error.to_string())))))
        })
    }

    /// Reads the `list` of the keys that a snapshot lacks, as one phrase for each missing part. If
    /// the list cannot be read, the result is a single phrase that says so.
    pub fn lacks(&self, list: &File) -> Vec<String> {
        let mut download = Download { archive: self, file: list, at: 0, part: Bytes::new() };
        let mut text = String::new();
        let read = if list.is_encrypted() {
            self.identities.open(download).and_then(|mut plain| plain.read_to_string(&mut text))
        } else {
            download.read_to_string(&mut text)
        };
        match read {
            Ok(_) => text.lines().map(str::to_owned).collect(),
            Err(error) => vec![format!("the keys in {}, which cannot be read: {error}", list.path)],
        }
    }

    /// The path of a local, unencrypted file with the snapshot. Unless the target has such a file,
    /// it is made in `scratch`.
    pub fn snapshot(&self, file: &File, scratch: &Path) -> Result<PathBuf, Unfetched> {
        if !file.is_encrypted()
            && let Some(directory) = self.target.directory()
        {
            return Ok(directory.join(&file.path));
        }

        let path = scratch.join("snapshot");
        let mut download = Download { archive: self, file, at: 0, part: Bytes::new() };
        let failed = |error: io::Error| {
            let text = format!("cannot copy {} to {}: {error}", file.path, scratch.display());
            Unfetched::Failed(Failure::usage(text))
        };
        let mut out = LocalFile::create(&path).map_err(failed)?;

        let copied = if file.is_encrypted() {
            self.identities.open(download).and_then(|mut plain| {
                let mut out = io::BufWriter::new(out);
                let bytes = io::copy(&mut plain, &mut out)?;
                // A full disk must not look like a snapshot that is cut off.
                out.flush()?;
                Ok(bytes)
            })
        } else {
            io::copy(&mut download, &mut out)
        };
        // `PermissionDenied` is how `Identities::open` says that no key fits, and `NotFound` is how
        // `Download` says that the target lacks or refuses this file.
        copied.map(|_| path).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                Unfetched::Damaged(damaged_snapshot(file, &error))
            }
            io::ErrorKind::PermissionDenied => {
                Unfetched::Withheld(Failure::usage(format!("{}: {error}", file.path)))
            }
            io::ErrorKind::NotFound => Unfetched::Withheld(Failure::unreachable(error.to_string())),
            _ => failed(error),
        })
    }
}

pub fn damaged_snapshot(file: &File, error: &dyn std::fmt::Display) -> Failure {
    Failure::refused(format!("{} is damaged ({error})", file.path))
}

async fn fetch(target: Target, file: File, identities: Arc<Identities>) -> Result<Vec<Frame>, Unread> {
    let unread = |error| match error {
        object_store::Error::NotFound { .. } => Unread::Missing,
        error => Unread::Failed(target.failure(error)),
    };
    let object = target.store().get(&file.path.as_str().into()).await.map_err(unread)?;
    let bytes = object.bytes().await.map_err(unread)?;
    decode(&file, bytes, &identities)
}

fn decode(file: &File, mut bytes: Bytes, identities: &Identities) -> Result<Vec<Frame>, Unread> {
    if file.is_encrypted() {
        let mut plain = Vec::new();
        match identities.open(&bytes[..]).and_then(|mut reader| reader.read_to_end(&mut plain)) {
            Ok(_) => bytes = plain.into(),
            // No private key fits. A damaged header would look just like that.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(Unread::Damaged(format!("{error}, or else its header has changed")));
            }
            Err(error) => return Err(Unread::Damaged(error.to_string())),
        }
    }
    piece::decode(&file.path, &bytes).map_err(|problem| Unread::Damaged(problem.to_owned()))
}

/// A blocking reader of a file in the target, which fetches one part at a time.
struct Download<'a> {
    archive: &'a Archive,
    file: &'a File,
    /// The offset of the next part to fetch.
    at: u64,
    /// The unread rest of the part that was fetched last.
    part: Bytes,
}

impl Read for Download<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Download { archive: Archive { target, runtime, .. }, file, at, part } = self;
        if part.is_empty() && *at < file.bytes {
            let path = file.path.as_str().into();
            let range = *at..file.bytes.min(*at + PART_BYTES);
            *at = range.end;
            let failed = |error| {
                // These answers concern one file, so another snapshot may still be read.
                let kind = match error {
                    object_store::Error::NotFound { .. } | object_store::Error::PermissionDenied { .. } => {
                        io::ErrorKind::NotFound
                    }
                    _ => io::ErrorKind::Other,
                };
                io::Error::new(kind, target.failure(error).message.unwrap_or_default())
            };
            *part = runtime.block_on(target.store().get_range(&path, range)).map_err(failed)?;
        }
        part.reader().read(out)
    }
}
