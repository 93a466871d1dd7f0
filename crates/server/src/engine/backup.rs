//! Snapshot files: taken while a member serves, and restored into the members of a new cluster.
//!
//! A snapshot is a header, then chunks, each after its length. They are the chunks that replicas
//! send each other ([`synod_storage::mvcc::SnapshotChunk`]), with checksums, numbers and a mark on
//! the last one. So a snapshot that is damaged, cut off or made of two is refused. It ends with
//! zeros up to a multiple of 512 bytes and a SHA-256 of all before: etcd's own tools check both,
//! and `etcdctl snapshot save` keeps no file without them.
//!
//! A member can also be restored from a file of etcd (`etcd_files`). Which kind a file is, its
//! content says.
//!
//! A member is restored into a directory of another name, which is renamed once all of it is
//! durable. What a crash leaves behind is removed by the next restore.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ring::digest;
pub use synod_database::Restored;
use synod_database::{GroupId, Restoring, Write, raft, wire};
use synod_machine::NodeId;
use synod_storage::kv::{FjallKv, FjallOptions, Kv, KvError, Reader};
use synod_storage::mvcc::{ChunkSummary, SnapshotCursor, StoreError, View};
use synod_storage::wal::{Log, LogError, LogOptions};

use super::config::{MemberConfig, StartError};
use super::etcd_files::{EtcdFile, RestoreOptions, SnapshotStatus};
use super::lives::LivesRecord;
use super::{force, identity, placeholder};

/// The number is the version of the format.
const HEADER: &[u8] = b"synod snapshot 1\n";
/// About how large a chunk is.
const CHUNK_BYTES: usize = 1 << 20;
/// The file's length without the digest is a multiple of this.
const BLOCK_BYTES: u64 = 512;
pub(super) const DIGEST_BYTES: u64 = 32;
/// A longer chunk is damaged: only a single key and value can exceed [`CHUNK_BYTES`], and a request
/// is much smaller than this.
const CHUNK_BYTES_MAX: usize = 256 << 20;

/// Why a snapshot was not restored.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory has a member already.
    #[error("{} has a member already: give another data directory, or remove it", .0.display())]
    Exists(PathBuf),
    /// A file or directory cannot be used.
    #[error("{}: {source}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The file is not a complete snapshot.
    #[error("{}: {found}; expected a snapshot that `synod snapshot save` or `etcdctl snapshot save` took, or the \
             `member/snap/db` of an etcd that was stopped", path.display())]
    NoCopy {
        /// Which.
        path: PathBuf,
        /// What is wrong.
        found: String,
    },
    /// The new store cannot be written.
    #[error(transparent)]
    Engine(#[from] KvError),
    /// The new log cannot be written.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The new directory cannot be claimed.
    #[error(transparent)]
    Directory(#[from] StartError),
}

/// Passes a snapshot to `write`, piece by piece, until that returns `false`.
///
/// # Errors
/// When the store cannot be read.
pub fn copy<S: Reader>(view: &View<S>, mut write: impl FnMut(Bytes) -> bool) -> Result<(), StoreError> {
    let mut digest = digest::Context::new(&digest::SHA256);
    let mut bytes = 0;
    let mut cursor = Some(SnapshotCursor::default());
    let mut piece = HEADER.to_vec();
    while let Some(at) = cursor {
        let chunk = view.snapshot_chunk(&at, CHUNK_BYTES)?;
        let length = u32::try_from(chunk.bytes.len());
        let length = length.map_err(|_| StoreError::Snapshot("an entry is too large".to_owned()))?;
        piece.extend_from_slice(&length.to_le_bytes());
        piece.extend_from_slice(&chunk.bytes);
        bytes += piece.len() as u64;
        if chunk.next.is_none() {
            piece.resize(piece.len() + padding_bytes(bytes) as usize, 0);
        }
        digest.update(&piece);
        if !write(std::mem::take(&mut piece).into()) {
            return Ok(());
        }
        cursor = chunk.next;
    }
    write(Bytes::copy_from_slice(digest.finish().as_ref()));
    Ok(())
}

/// Zeros that follow so many bytes.
fn padding_bytes(bytes: u64) -> u64 {
    bytes.next_multiple_of(BLOCK_BYTES) - bytes
}

/// Restores the member that `config` describes from a snapshot file, or from a file of etcd. Its
/// cluster should have another id than the file's had, as `synod snapshot restore` gives it.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
pub fn restore(config: &MemberConfig, path: &Path) -> Result<Restored, RestoreError> {
    restore_with(config, path, RestoreOptions::default()).map(|(restored, _)| restored)
}

/// Does the same with `options` for files of etcd. Also returns what the operator should know.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
pub fn restore_with(
    config: &MemberConfig,
    path: &Path,
    options: RestoreOptions,
) -> Result<(Restored, Vec<String>), RestoreError> {
    let member = config.data_dir.join("member");
    if member.exists() {
        return Err(RestoreError::Exists(config.data_dir.clone()));
    }
    let mut notes = Vec::new();
    let mut source = match EtcdFile::open(path, options, &mut notes)? {
        Some(file) => Source::Etcd(file),
        None => Source::Synod(Box::new(SnapshotFile::open(path)?)),
    };
    let fresh = config.data_dir.join("member.restoring");
    let restored = create(config, &fresh, &mut source, &mut notes)?;
    fs::rename(&fresh, &member).map_err(file_error(&member))?;
    sync_directory(&config.data_dir)?;
    Ok((restored, notes))
}

/// Creates a member in the directory `fresh`, durably. What is there is replaced.
pub(super) fn create(
    config: &MemberConfig,
    fresh: &Path,
    source: &mut Source,
    notes: &mut Vec<String>,
) -> Result<Restored, RestoreError> {
    if fresh.exists() {
        fs::remove_dir_all(fresh).map_err(file_error(fresh))?;
    }
    fs::create_dir_all(fresh).map_err(file_error(fresh))?;
    let restored = (|| {
        let engine = FjallKv::open(&fresh.join("store"), FjallOptions::default())?;
        let voters = config.members.iter().map(|member| NodeId(member.id)).collect();
        let configuration = raft::Configuration { voters, ..raft::Configuration::default() };
        let restored = match source {
            Source::Etcd(file) => file.import(engine, configuration, notes)?,
            Source::Synod(snapshot) => snapshot.restore(engine, configuration)?,
        };
        create_log(&fresh.join("wal"), &restored)?;
        let directory_id = identity::create(fresh, config)?;
        LivesRecord { is_restored: true, ..LivesRecord::new(directory_id) }.write(fresh)?;
        placeholder::create(fresh)?;
        force::mark(fresh)?;
        Ok(restored)
    })();
    if restored.is_err() {
        // The next attempt removes what is left.
        let _ = fs::remove_dir_all(fresh);
    }
    restored
}

/// Makes what was renamed in a directory durable.
pub(super) fn sync_directory(path: &Path) -> Result<(), RestoreError> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(file_error(path))
}

/// What a member is restored from.
pub(super) enum Source {
    Synod(Box<SnapshotFile>),
    Etcd(EtcdFile),
}

/// Creates a log that begins after the snapshot.
fn create_log(path: &Path, restored: &Restored) -> Result<(), LogError> {
    let (mut log, _) = Log::open(path, LogOptions::default())?;
    let writes = [
        raft::Write::Vote { term: restored.point.term, vote: None },
        raft::Write::Reset(restored.point.clone()),
    ];
    for write in writes {
        let mut record = bytes::BytesMut::new();
        wire::encode_write(&Write::Raft { group: GroupId::default(), write }, &mut record);
        log.append(&[record])?;
    }
    log.sync()?;
    log.close()
}

/// A snapshot file that is being read.
pub(super) struct SnapshotFile {
    path: PathBuf,
    file: BufReader<File>,
    read_bytes: u64,
    file_bytes: u64,
    /// Of all that was read.
    digest: digest::Context,
}

impl SnapshotFile {
    pub(super) fn open(path: &Path) -> Result<Self, RestoreError> {
        let opened = File::open(path).map_err(file_error(path))?;
        let file_bytes = opened.metadata().map_err(file_error(path))?.len();
        let mut snapshot = SnapshotFile {
            path: path.to_owned(),
            file: BufReader::new(opened),
            read_bytes: 0,
            file_bytes,
            digest: digest::Context::new(&digest::SHA256),
        };
        let found = snapshot.take(HEADER.len() as u64)?;
        if found != HEADER { Err(snapshot.broken("it begins with something else")) } else { Ok(snapshot) }
    }

    /// Makes a replica on an empty engine.
    fn restore<K: Kv>(
        &mut self,
        engine: K,
        configuration: raft::Configuration,
    ) -> Result<Restored, RestoreError> {
        let mut restoring = Restoring::begin(engine).map_err(|error| self.refused(error))?;
        while !restoring.accept(&self.next()?).map_err(|error| self.refused(error))? {}
        self.end()?;
        restoring.finish(configuration).map_err(|error| self.refused(error))
    }

    /// Reads and checks all of it.
    pub(super) fn status(mut self) -> Result<SnapshotStatus, RestoreError> {
        let mut status = SnapshotStatus::default();
        loop {
            let chunk = self.next()?;
            let summary = ChunkSummary::of(&chunk).map_err(|error| self.refused(error))?;
            status.hash = crc32c::crc32c_append(status.hash, &chunk);
            status.revision = summary.revision;
            status.entries += summary.entries;
            if summary.is_last {
                break;
            }
        }
        self.end()?;
        status.bytes = self.read_bytes - DIGEST_BYTES;
        Ok(status)
    }

    fn next(&mut self) -> Result<Bytes, RestoreError> {
        let length: [u8; 4] = self.take(4)?.try_into().map_err(|_| self.broken("it is cut off"))?;
        let length = u32::from_le_bytes(length);
        if length as usize > CHUNK_BYTES_MAX {
            return Err(self.broken("a chunk of it is too long"));
        }
        Ok(self.take(length.into())?.into())
    }

    fn end(&mut self) -> Result<(), RestoreError> {
        self.take(padding_bytes(self.read_bytes))?;
        let expected = self.digest.clone().finish();
        if self.take(DIGEST_BYTES)? != expected.as_ref() {
            return Err(self.broken("its SHA-256 does not fit its bytes"));
        }
        match self.file_bytes - self.read_bytes {
            0 => Ok(()),
            more => Err(self.broken(&format!("there are {more} bytes behind its end"))),
        }
    }

    fn take(&mut self, bytes: u64) -> Result<Vec<u8>, RestoreError> {
        if bytes > self.file_bytes - self.read_bytes {
            return Err(self.broken("it is cut off"));
        }
        let mut taken = vec![0; bytes as usize];
        self.file.read_exact(&mut taken).map_err(file_error(&self.path))?;
        self.read_bytes += bytes;
        self.digest.update(&taken);
        Ok(taken)
    }

    fn broken(&self, found: &str) -> RestoreError {
        RestoreError::NoCopy { path: self.path.clone(), found: found.to_owned() }
    }

    fn refused(&self, error: StoreError) -> RestoreError {
        self.broken(&error.to_string())
    }
}

pub(super) fn file_error(path: &Path) -> impl FnOnce(io::Error) -> RestoreError + use<> {
    let path = path.to_owned();
    move |source| RestoreError::File { path, source }
}
