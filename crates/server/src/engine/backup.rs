//! Snapshot files: taken while a member serves, and restored into the members of a new cluster.
//!
//! A snapshot is a header, then chunks, each after its length. They are the chunks that replicas
//! send each other ([`synod_storage::mvcc::SnapshotChunk`]), with checksums, numbers and a mark on
//! the last one. So a snapshot that is damaged, cut off or made of two is refused. It ends with
//! zeros up to a multiple of 512 bytes and a SHA-256 of all before: etcd's own tools check both,
//! and `etcdctl snapshot save` keeps no file without them.
//!
//! The snapshot of a divided keyspace has the chunks of the shared state, and then the pages of all
//! shards ([`synod_database::backup`]). They are sent as they are fetched, and a restore can skip
//! those of other members. So neither needs room for the whole keyspace.
//!
//! A member can also be restored from a file of etcd (`etcd_files`). The content of a file shows
//! its kind.
//!
//! A member is restored into a directory of another name, which is renamed once all of it is
//! durable. The next restore removes the remains of a crash.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ring::digest;
pub use synod_database::Restored;
use synod_database::backup::PageOrder;
use synod_database::node::Write;
use synod_database::shard_map::{Division, KeySample};
use synod_database::{Founding, Restoring, held_keys_of, raft};
use synod_machine::NodeId;
use synod_storage::kv::{FjallKv, FjallOptions, Kv, KvError, Reader};
use synod_storage::mvcc::{ChunkSummary, CopyPage, SnapshotCursor, StoreError, View};
use synod_storage::wal::{Log, LogError, LogOptions};

use super::config::{MemberConfig, StartError};
use super::etcd_files::{
    EtcdFile, ExportError, RestoreOptions, SnapshotStatus, export, export_changes, free_bytes, warn_of_log,
};
use super::lives::LivesRecord;
use super::log_directory::LogDirectory;
use super::requests::MemberBackend;
use super::restore_error::{RestoreError, file_error, sync_directory};
use super::shards::Pages;
use super::timed_kv::StoreView;
use super::{force, identity, placeholder};
use crate::backend::{BackendError, SnapshotFormat};

/// The number is the version of the format.
const HEADER: &[u8] = b"synod snapshot 1\n";
/// The header of a snapshot of a divided keyspace. It has the same length.
const DIVIDED_HEADER: &[u8] = b"synod snapshot 2\n";
/// A restore from pages ends when the disk has less room than this.
const FREE_BYTES_MIN: u64 = 128 << 20;
/// The approximate size of a chunk.
const CHUNK_BYTES: usize = 1 << 20;
/// The file's length without the digest is a multiple of this.
const BLOCK_BYTES: u64 = 512;
pub(super) const DIGEST_BYTES: u64 = 32;
/// A longer chunk is damaged: only a single key and value can exceed [`CHUNK_BYTES`], and a request
/// is much smaller than this.
const CHUNK_BYTES_MAX: usize = 256 << 20;

/// Passes a snapshot of all keys as of a view to `write`, piece by piece, until that returns
/// `false`. It blocks.
///
/// # Errors
/// When the store cannot be read, or the keys of other members cannot be fetched.
pub(super) fn save(
    backend: MemberBackend,
    view: &StoreView,
    format: SnapshotFormat,
    write: impl FnMut(Bytes) -> bool,
) -> Result<(), BackendError> {
    let directory = backend.config.data_dir.join("member");
    let pages = held_keys_of(view)?.map(|_| Pages::new(backend, view)).transpose()?;
    match (format, pages) {
        (SnapshotFormat::Synod, pages) => copy(view, pages, write),
        (SnapshotFormat::Etcd, None) => Ok(export(view, directory, write)?),
        (SnapshotFormat::Etcd, Some(mut pages)) => Ok(export_changes(
            view,
            directory,
            |add| {
                while let Some((_, page)) = pages.fetch().map_err(ExportError::Fetch)? {
                    page.changes().try_for_each(&mut *add)?;
                }
                Ok(())
            },
            write,
        )?),
    }
}

/// Writes Synod's format: the whole view, or its shared state and the pages.
fn copy<S: Reader>(
    view: &View<S>,
    mut pages: Option<Pages>,
    mut write: impl FnMut(Bytes) -> bool,
) -> Result<(), BackendError> {
    let mut digest = digest::Context::new(&digest::SHA256);
    let mut bytes = 0;
    let mut cursor = Some(SnapshotCursor::default());
    let mut piece = if pages.is_some() { DIVIDED_HEADER } else { HEADER }.to_vec();
    loop {
        let chunk = match (cursor.take(), &mut pages) {
            (Some(at), pages) => {
                let read = if pages.is_some() { View::shared_chunk } else { View::snapshot_chunk };
                let chunk = read(view, &at, CHUNK_BYTES)?;
                cursor = chunk.next;
                Some(chunk.bytes)
            }
            (None, Some(pages)) => pages.fetch()?.map(|(bytes, _)| bytes),
            (None, None) => None,
        };
        let Some(chunk) = chunk else { break };
        let length = u32::try_from(chunk.len());
        let length = length.map_err(|_| StoreError::Snapshot("an entry is too large".to_owned()))?;
        piece.extend_from_slice(&length.to_le_bytes());
        piece.extend_from_slice(&chunk);
        bytes += piece.len() as u64;
        digest.update(&piece);
        if !write(std::mem::take(&mut piece).into()) {
            return Ok(());
        }
    }
    piece.resize(padding_bytes(bytes) as usize, 0);
    digest.update(&piece);
    piece.extend_from_slice(digest.finish().as_ref());
    write(piece.into());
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
    /// Unless it is 0, the keyspace is divided so that this many members hold each key. All
    /// members of a cluster need the same number.
    pub copies: u32,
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

const ALL_KEYS: &str = "the snapshot is of a divided keyspace, and this member gets all of its keys. To \
    divide them among more than three members, restore each with --copies 3.";

/// Creates a member in the empty directory `fresh`, durably.
fn create(
    config: &MemberConfig,
    fresh: &Path,
    source: &mut Source,
    plan: &RestorePlan,
    notes: &mut Vec<String>,
) -> Result<Restored, RestoreError> {
    let engine = open_engine(fresh)?;
    let (me, members) = (NodeId(config.member_id), config.listed().into_keys().collect());
    let divides = (1..config.members.len()).contains(&(plan.copies as usize));
    let mut division = None;
    let mut founding = match source {
        Source::Etcd(file) => {
            let importing = file.begin_import(engine, notes)?;
            file.import_keys(importing, 0, &mut |_| ControlFlow::Continue(()))?
        }
        Source::Synod(snapshot) => {
            if snapshot.is_divided && divides {
                division = Division::new(&snapshot.sample()?, &members, plan.copies);
            } else if snapshot.is_divided && plan.copies == 0 {
                notes.push(ALL_KEYS.to_owned());
            }
            snapshot.restore(engine, fresh, division.as_ref().map(|division| (division, me)))?
        }
    };
    let has_all_keys = division.is_none();
    if divides && has_all_keys {
        division = Division::new(&founding.sample().map_err(StartError::Store)?, &members, plan.copies);
    }
    if let Some(division) = division {
        founding.divide(division, me).map_err(StartError::Store)?;
    }
    if plan.bump_revision > 0 && founding.bump_revision(plan.bump_revision).is_err() {
        let text = format!("--bump-revision {} is too large: revisions stay below 2^62", plan.bump_revision);
        return Err(StartError::Config(text).into());
    }
    let configuration = raft::Configuration::of(config.listed().into_keys());
    let (restored, engine) = founding.finish_with_engine(configuration).map_err(StartError::Store)?;
    if divides && has_all_keys {
        // Most of the disk space belongs to the keys of the other members.
        engine.views().defragment()?;
    }
    notes.extend(super::quota::check_new_store(engine, config.quota_bytes).map_err(StartError::Store)?);
    complete(config, fresh, &restored, restored.point.term)?;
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

/// Adds all other files of a member to its store in the directory `fresh`, durably. The member
/// begins in `term`.
pub(super) fn complete(
    config: &MemberConfig,
    fresh: &Path,
    restored: &Restored,
    term: raft::Term,
) -> Result<(), RestoreError> {
    create_log(&fresh.join("wal"), restored, term)?;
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
fn create_log(path: &Path, restored: &Restored, term: raft::Term) -> Result<(), LogError> {
    let (mut log, _) = Log::open(path, LogOptions::default())?;
    let writes = [raft::Write::Vote { term, vote: None }, raft::Write::Reset(restored.point.clone())];
    for write in writes {
        log.append(&[Write::Raft(write).to_record()])?;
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
    /// Whether pages follow the chunks.
    is_divided: bool,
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
            is_divided: false,
        };
        let found = snapshot.take(HEADER.len() as u64)?;
        snapshot.is_divided = found == DIVIDED_HEADER;
        if found != HEADER && !snapshot.is_divided {
            return Err(snapshot.broken("it begins with something else"));
        }
        Ok(snapshot)
    }

    /// Fills an empty engine in `directory`, with all keys or with a member's part.
    fn restore<K: Kv>(
        &mut self,
        engine: K,
        directory: &Path,
        part: Option<(&Division, NodeId)>,
    ) -> Result<Founding<K>, RestoreError> {
        let mut restoring = Restoring::begin(engine).map_err(|error| self.refused(error))?;
        if let Some((division, member)) = part {
            restoring.keep_part(division, member);
        }
        while !restoring.accept(&self.next()?).map_err(|error| self.refused(error))? {
            if self.is_divided && free_bytes(directory).map_err(file_error(directory))? < FREE_BYTES_MIN {
                let text = format!(
                    "the disk is full after {} of the snapshot's {} MB. Use a larger disk, or more members \
                     and --copies",
                    self.read_bytes / 1_000_000,
                    self.file_bytes / 1_000_000
                );
                return Err(file_error(directory)(io::Error::new(io::ErrorKind::StorageFull, text)));
            }
        }
        self.end()?;
        restoring.into_founding().map_err(|error| self.refused(error))
    }

    /// Reads the file once more, for a sample of the keys in its pages.
    fn sample(&self) -> Result<KeySample, RestoreError> {
        let mut sample = KeySample::default();
        let file = SnapshotFile { checks_hash: self.checks_hash, ..SnapshotFile::open(&self.path)? };
        file.read_all(|page| page.changes().for_each(|change| sample.add(&change)))?;
        Ok(sample)
    }

    /// Reads and checks all of it.
    pub(super) fn status(self) -> Result<SnapshotStatus, RestoreError> {
        self.read_all(|_| ())
    }

    fn read_all(mut self, mut visit: impl FnMut(&CopyPage)) -> Result<SnapshotStatus, RestoreError> {
        let mut status = SnapshotStatus::default();
        let last = loop {
            let chunk = self.next()?;
            let summary = ChunkSummary::of(&chunk).map_err(|error| self.refused(error))?;
            status.hash = crc32c::crc32c_append(status.hash, &chunk);
            status.revision = summary.revision;
            status.entries += summary.entries;
            if summary.is_last {
                break chunk;
            }
        };
        let compacted = ChunkSummary::compacted(&last).map_err(|error| self.refused(error))?;
        let mut order = PageOrder::new(compacted, status.revision);
        while self.is_divided && order.wanted().is_some() {
            let bytes = self.next()?;
            let page = CopyPage::of(&bytes).map_err(|error| self.refused(error))?;
            order.advance(&page).map_err(|error| self.refused(error))?;
            status.hash = crc32c::crc32c_append(status.hash, &bytes);
            status.entries += page.changes().len() as u64;
            visit(&page);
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
