//! Snapshot files: taken while a member serves, and restored into the members of a new cluster.
//!
//! A snapshot is a header, then chunks, each after its length. They are the chunks that replicas
//! send each other ([`synod_storage::mvcc::SnapshotChunk`]), with checksums, numbers and a mark on
//! the last one. So a snapshot that is damaged, cut off or made of two is refused. It ends with
//! zeros up to a multiple of 512 bytes and a SHA-256 of all before: etcd's own tools check both,
//! and `etcdctl snapshot save` keeps no file without them.
//!
//! A member can also be restored from a file of etcd (`etcd_files`). The content of a file shows
//! its kind.
//!
//! A member is restored into a directory of another name, which is renamed once all of it is
//! durable. The next restore removes the remains of a crash.

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ring::digest;
pub use synod_database::Restored;
use synod_database::{Founding, GroupId, Restoring, Write, raft, wire};

use synod_storage::kv::{FjallKv, FjallOptions, Kv, KvError, Reader};
use synod_storage::mvcc::{ChunkSummary, SnapshotCursor, StoreError, View};
use synod_storage::wal::{Log, LogError, LogOptions};

use super::config::{MemberConfig, StartError};
use super::etcd_files::{EtcdFile, RestoreOptions, SnapshotStatus, warn_of_log};
use super::lives::LivesRecord;
use super::log_directory::LogDirectory;
use super::restore_error::{RestoreError, file_error, sync_directory};
use super::{force, identity, placeholder};

/// The number is the version of the format.
const HEADER: &[u8] = b"synod snapshot 1\n";
/// The approximate size of a chunk.
const CHUNK_BYTES: usize = 1 << 20;
/// The file's length without the digest is a multiple of this.
const BLOCK_BYTES: u64 = 512;
pub(super) const DIGEST_BYTES: u64 = 32;
/// A longer chunk is damaged: only a single key and value can exceed [`CHUNK_BYTES`], and a request
/// is much smaller than this.
const CHUNK_BYTES_MAX: usize = 256 << 20;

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

/// Zeros that follow this many bytes.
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

/// Does the same with `options`. Also returns notes for the operator.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
pub fn restore_with(
    config: &MemberConfig,
    path: &Path,
    options: RestoreOptions,
) -> Result<(Restored, Vec<String>), RestoreError> {
    restore_as(config, path, &RestorePlan { options, ..RestorePlan::default() })
}

/// How a member is restored.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestorePlan {
    /// The checks that the file must pass.
    pub options: RestoreOptions,
    /// An empty or missing directory for the log, which `member/wal` then links to.
    pub wal_dir: Option<PathBuf>,
    /// Unless it is 0, it is added to the revision, and all history before the new revision is
    /// compacted. All members of a cluster need the same number.
    pub bump_revision: u64,
}

/// As [`restore_with`], with all that `etcdutl snapshot restore` can do.
///
/// # Errors
/// [`RestoreError`]; then no member was created.
pub fn restore_as(
    config: &MemberConfig,
    path: &Path,
    plan: &RestorePlan,
) -> Result<(Restored, Vec<String>), RestoreError> {
    let member = config.data_dir.join("member");
    // Scripts may have created the directory, or emptied it.
    if member.exists() && !fs::read_dir(&member).is_ok_and(|mut entries| entries.next().is_none()) {
        return Err(RestoreError::Exists(config.data_dir.clone()));
    }
    let log_directory = LogDirectory::of(&config.data_dir, plan.wal_dir.as_deref())?;
    log_directory.as_ref().map_or(Ok(()), LogDirectory::check_empty)?;
    let mut notes = Vec::new();
    let mut source = match EtcdFile::open(path, plan.options, &mut notes)? {
        Some(file) => {
            notes.extend(warn_of_log(&file, path));
            Source::Etcd(file)
        }
        None => {
            let checks_hash = !plan.options.skip_hash_check;
            Source::Synod(Box::new(SnapshotFile { checks_hash, ..SnapshotFile::open(path)? }))
        }
    };
    let fresh = config.data_dir.join("member.restoring");
    clear(&fresh)?;
    let created = create(config, &fresh, &mut source, plan, &mut notes).and_then(|restored| {
        log_directory.map_or(Ok(()), |directory| directory.receive_log(&fresh))?;
        Ok(restored)
    });
    let restored = created.inspect_err(|_| {
        // The next attempt removes the remains.
        let _ = fs::remove_dir_all(&fresh);
    })?;
    fs::rename(&fresh, &member).map_err(file_error(&member))?;
    sync_directory(&config.data_dir)?;
    Ok((restored, notes))
}

/// Creates a member in the empty directory `fresh`, durably.
fn create(
    config: &MemberConfig,
    fresh: &Path,
    source: &mut Source,
    plan: &RestorePlan,
    notes: &mut Vec<String>,
) -> Result<Restored, RestoreError> {
    let engine = open_engine(fresh)?;
    let mut founding = match source {
        Source::Etcd(file) => {
            let importing = file.begin_import(engine, notes)?;
            file.import_keys(importing, &mut |_| ControlFlow::Continue(()))?
        }
        Source::Synod(snapshot) => snapshot.restore(engine)?,
    };
    if plan.bump_revision > 0 && founding.bump_revision(plan.bump_revision).is_err() {
        let text = format!("--bump-revision {} is too large: revisions stay below 2^62", plan.bump_revision);
        return Err(StartError::Config(text).into());
    }
    let configuration = raft::Configuration::of(config.listed().into_keys());
    let restored = founding.finish(configuration).map_err(StartError::Store)?;
    complete(config, fresh, &restored)?;
    Ok(restored)
}

/// Makes `directory` an empty directory.
pub(super) fn clear(directory: &Path) -> Result<(), RestoreError> {
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(file_error(directory))?;
    }
    fs::create_dir_all(directory).map_err(file_error(directory))
}

/// Opens the engine of the member that is made in the directory `fresh`.
pub(super) fn open_engine(fresh: &Path) -> Result<FjallKv, KvError> {
    FjallKv::open(&fresh.join("store"), FjallOptions::default())
}

/// Adds all other files of a member to its store in the directory `fresh`, durably.
pub(super) fn complete(config: &MemberConfig, fresh: &Path, restored: &Restored) -> Result<(), RestoreError> {
    create_log(&fresh.join("wal"), restored)?;
    let directory_id = identity::create(fresh, config)?;
    LivesRecord { is_restored: true, ..LivesRecord::new(directory_id) }.write(fresh)?;
    placeholder::create(fresh)?;
    Ok(force::mark(fresh)?)
}

/// The file from which a member is restored.
enum Source {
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
        log.append(&[wire::record_of(&Write::Raft { group: GroupId::default(), write })])?;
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
    /// The digest of all that was read.
    digest: digest::Context,
    checks_hash: bool,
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
            checks_hash: true,
        };
        let found = snapshot.take(HEADER.len() as u64)?;
        if found != HEADER { Err(snapshot.broken("it begins with something else")) } else { Ok(snapshot) }
    }

    /// Fills an empty engine.
    fn restore<K: Kv>(&mut self, engine: K) -> Result<Founding<K>, RestoreError> {
        let mut restoring = Restoring::begin(engine).map_err(|error| self.refused(error))?;
        while !restoring.accept(&self.next()?).map_err(|error| self.refused(error))? {}
        self.end()?;
        restoring.into_founding().map_err(|error| self.refused(error))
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
        if self.take(DIGEST_BYTES)? != expected.as_ref() && self.checks_hash {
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
        RestoreError::broken(&self.path, found)
    }

    fn refused(&self, error: StoreError) -> RestoreError {
        RestoreError::refused(&self.path, error)
    }
}
