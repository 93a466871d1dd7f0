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

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ring::digest;
use synod_database::backup::PageOrder;
use synod_database::shard_map::{Division, KeySample};
use synod_database::{Founding, Restoring};
use synod_machine::NodeId;
use synod_storage::kv::{FjallKv, Kv, Reader};
use synod_storage::mvcc::{ChunkSummary, CopyPage, SnapshotCursor, StoreError, View};

use crate::free_space::free_bytes;
use crate::new_member;
use crate::restore_error::{RestoreError, file_error};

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
pub(crate) const DIGEST_BYTES: u64 = 32;
/// A longer chunk is damaged: only a single key and value can exceed [`CHUNK_BYTES`], and a request
/// is much smaller than this.
const CHUNK_BYTES_MAX: usize = 256 << 20;

/// A summary of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// A CRC-32C of the content. For a file of etcd it is that of `etcdutl snapshot status`.
    pub hash: u32,
    /// The newest revision.
    pub revision: i64,
    /// The number of entries: versions of keys, deletions, leases and others.
    pub entries: u64,
    /// The length without the checksum at the end.
    pub bytes: u64,
}

/// Passes a snapshot to `write`, piece by piece, until that returns `false`. Without `pages` it has
/// the whole view. For a divided keyspace it has the view's shared state, and then the encoded
/// pages that `pages` gives, up to a `None`.
///
/// # Errors
/// When the store cannot be read, and those of `pages`.
pub fn write<S: Reader, E: From<StoreError>>(
    view: &View<S>,
    mut pages: Option<impl FnMut() -> Result<Option<Bytes>, E>>,
    mut write: impl FnMut(Bytes) -> bool,
) -> Result<(), E> {
    let mut encoder = Encoder::new(if pages.is_some() { DIVIDED_HEADER } else { HEADER });
    let read_chunk = if pages.is_some() { View::shared_chunk } else { View::snapshot_chunk };

    let mut cursor = Some(SnapshotCursor::default());
    while let Some(at) = cursor {
        let chunk = read_chunk(view, &at, CHUNK_BYTES)?;
        cursor = chunk.next;
        if !write(encoder.piece(&chunk.bytes)?) {
            return Ok(());
        }
    }
    if let Some(next_page) = &mut pages {
        while let Some(page) = next_page()? {
            if !write(encoder.piece(&page)?) {
                return Ok(());
            }
        }
    }
    write(encoder.last_piece());
    Ok(())
}

/// Makes the pieces of a snapshot file, and sums them up for its end.
struct Encoder {
    /// The file's header until the first piece has taken it, and empty afterwards.
    header: Vec<u8>,
    /// The length of all pieces so far.
    bytes: u64,
    digest: digest::Context,
}

impl Encoder {
    fn new(header: &[u8]) -> Encoder {
        Encoder { header: header.to_vec(), bytes: 0, digest: digest::Context::new(&digest::SHA256) }
    }

    /// A chunk or a page after its length. The first piece begins with the header.
    fn piece(&mut self, chunk: &[u8]) -> Result<Bytes, StoreError> {
        let length = u32::try_from(chunk.len());
        let length = length.map_err(|_| StoreError::Snapshot("an entry is too large".to_owned()))?;
        let mut piece = std::mem::take(&mut self.header);
        piece.extend_from_slice(&length.to_le_bytes());
        piece.extend_from_slice(chunk);
        self.bytes += piece.len() as u64;
        self.digest.update(&piece);
        Ok(piece.into())
    }

    /// The zeros and the digest.
    fn last_piece(mut self) -> Bytes {
        let mut piece = vec![0_u8; padding_bytes(self.bytes) as usize];
        self.digest.update(&piece);
        piece.extend_from_slice(self.digest.finish().as_ref());
        piece.into()
    }
}

/// Reads all that a snapshot of the whole view would have, to find out whether one can be taken.
///
/// # Errors
/// When the store cannot be read.
pub fn check<S: Reader>(view: &View<S>) -> Result<(), StoreError> {
    let mut cursor = Some(SnapshotCursor::default());
    while let Some(at) = cursor {
        cursor = view.snapshot_chunk(&at, CHUNK_BYTES)?.next;
    }
    Ok(())
}

/// The revision of a snapshot with this beginning; `None` if more bytes are needed.
///
/// # Errors
/// When they are damaged.
#[doc(hidden)]
pub fn revision_of(beginning: &[u8]) -> Result<Option<i64>, StoreError> {
    let Some(chunks) = beginning.get(HEADER.len()..) else { return Ok(None) };
    let Some((length, rest)) = chunks.split_first_chunk() else { return Ok(None) };
    let Some(chunk) = rest.get(..u32::from_le_bytes(*length) as usize) else { return Ok(None) };
    let summary = ChunkSummary::of(&Bytes::copy_from_slice(chunk))?;
    Ok(Some(summary.revision))
}

/// Restores all keys of a snapshot into a store in the empty `directory`, without making a member.
///
/// # Errors
/// When the file cannot be restored there.
#[doc(hidden)]
pub fn unpack(path: &Path, directory: &Path) -> Result<Founding<FjallKv>, RestoreError> {
    let mut file = SnapshotFile::open(path, HashCheck::Required)?;
    let engine = new_member::open_engine(directory)?;
    file.restore(engine, directory, None)
}

/// The number of zeros that follow this many bytes.
fn padding_bytes(bytes: u64) -> u64 {
    bytes.next_multiple_of(BLOCK_BYTES) - bytes
}

/// Whether the SHA-256 at the end of a snapshot must fit its bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HashCheck {
    Required,
    Skipped,
}

/// A snapshot file that is being read.
pub(crate) struct SnapshotFile {
    path: PathBuf,
    file: BufReader<File>,
    read_bytes: u64,
    file_bytes: u64,
    /// The digest of all that was read.
    digest: digest::Context,
    hash_check: HashCheck,
    /// Whether pages follow the chunks.
    pub(crate) is_divided: bool,
}

impl SnapshotFile {
    pub(crate) fn open(path: &Path, hash_check: HashCheck) -> Result<Self, RestoreError> {
        let opened = File::open(path).map_err(file_error(path))?;
        let file_bytes = opened.metadata().map_err(file_error(path))?.len();
        let mut snapshot = SnapshotFile {
            path: path.to_owned(),
            file: BufReader::new(opened),
            read_bytes: 0,
            file_bytes,
            digest: digest::Context::new(&digest::SHA256),
            hash_check,
            is_divided: false,
        };
        let found = snapshot.take(HEADER.len() as u64)?;
        snapshot.is_divided = found == DIVIDED_HEADER;
        if found != HEADER && !snapshot.is_divided {
            return Err(snapshot.content_error("it begins with something else"));
        }
        Ok(snapshot)
    }

    /// Fills an empty engine in `directory`, with all keys or with a member's part.
    pub(crate) fn restore<K: Kv>(
        &mut self,
        engine: K,
        directory: &Path,
        part: Option<(&Division, NodeId)>,
    ) -> Result<Founding<K>, RestoreError> {
        let mut restoring = Restoring::begin(engine).map_err(|error| self.store_error(error))?;
        if let Some((division, member)) = part {
            restoring.keep_part(division, member);
        }
        loop {
            let chunk = self.next()?;
            let is_complete = restoring.accept(&chunk).map_err(|error| self.store_error(error))?;
            if is_complete {
                break;
            }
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
        restoring.into_founding().map_err(|error| self.store_error(error))
    }

    /// Reads the file once more, for a sample of the keys in its pages.
    pub(crate) fn sample(&self) -> Result<KeySample, RestoreError> {
        let mut sample = KeySample::default();
        let file = SnapshotFile::open(&self.path, self.hash_check)?;
        file.read_all(|page| page.changes().for_each(|change| sample.add(&change)))?;
        Ok(sample)
    }

    /// Reads and checks all of it.
    pub(crate) fn status(self) -> Result<SnapshotStatus, RestoreError> {
        self.read_all(|_| ())
    }

    /// Reads and checks the rest of the file, and shows each page of a divided keyspace to `visit`.
    fn read_all(mut self, mut visit: impl FnMut(&CopyPage)) -> Result<SnapshotStatus, RestoreError> {
        let mut status = SnapshotStatus::default();
        let last = loop {
            let chunk = self.next()?;
            let summary = ChunkSummary::of(&chunk).map_err(|error| self.store_error(error))?;
            status.hash = crc32c::crc32c_append(status.hash, &chunk);
            status.revision = summary.revision;
            status.entries += summary.entries;
            if summary.is_last {
                break chunk;
            }
        };

        let compacted = ChunkSummary::compacted(&last).map_err(|error| self.store_error(error))?;
        let mut order = PageOrder::new(compacted, status.revision);
        while self.is_divided && order.wanted().is_some() {
            let bytes = self.next()?;
            let page = CopyPage::of(&bytes).map_err(|error| self.store_error(error))?;
            order.advance(&page).map_err(|error| self.store_error(error))?;
            status.hash = crc32c::crc32c_append(status.hash, &bytes);
            status.entries += page.changes().len() as u64;
            visit(&page);
        }
        self.end()?;
        status.bytes = self.read_bytes - DIGEST_BYTES;
        Ok(status)
    }

    /// Reads the next chunk or page.
    fn next(&mut self) -> Result<Bytes, RestoreError> {
        let length: [u8; 4] = self.take(4)?.try_into().map_err(|_| self.content_error("it is cut off"))?;
        let length = u32::from_le_bytes(length);
        if length as usize > CHUNK_BYTES_MAX {
            return Err(self.content_error("a chunk of it is too long"));
        }
        Ok(self.take(length.into())?.into())
    }

    /// Reads the zeros and the digest, and checks that nothing follows.
    fn end(&mut self) -> Result<(), RestoreError> {
        self.take(padding_bytes(self.read_bytes))?;
        let expected = self.digest.clone().finish();
        let found = self.take(DIGEST_BYTES)?;
        if self.hash_check == HashCheck::Required && found != expected.as_ref() {
            return Err(self.content_error("its SHA-256 does not fit its bytes"));
        }
        match self.file_bytes - self.read_bytes {
            0 => Ok(()),
            more => Err(self.content_error(&format!("there are {more} bytes behind its end"))),
        }
    }

    fn take(&mut self, bytes: u64) -> Result<Vec<u8>, RestoreError> {
        if bytes > self.file_bytes - self.read_bytes {
            return Err(self.content_error("it is cut off"));
        }
        let mut taken = vec![0; bytes as usize];
        self.file.read_exact(&mut taken).map_err(file_error(&self.path))?;
        self.read_bytes += bytes;
        self.digest.update(&taken);
        Ok(taken)
    }

    fn content_error(&self, found: &str) -> RestoreError {
        RestoreError::of_content(&self.path, found)
    }

    fn store_error(&self, error: StoreError) -> RestoreError {
        RestoreError::of_store(&self.path, error)
    }
}
