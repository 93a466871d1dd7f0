//! The file of a snapshot, which is written and read as a stream.
//!
//! It consists of the name of its format, a [`Header`], the state and a CRC-32 of all these. The
//! header and the state are MessagePack with the names of fields, so that a type can gain and lose
//! fields.
//!
//! A snapshot is written as a *draft*, under another name, and then *published* by a rename.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use synod_protocols::consensus::raft::{Index, SnapshotMeta};

const FORMAT: [u8; 8] = *b"synod-s1";
const NAME: &str = "snapshot";
const BUFFER_BYTES: usize = 256 << 10;
/// A large file is synced in parts, so that no sync of the log has to wait for all of it.
const SYNC_EVERY_BYTES: u64 = 16 << 20;

/// What a snapshot must keep besides the user's state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The entry after which the log continues.
    pub point: SnapshotMeta,
    /// The last applied entry. Only data of the first release has it later than `point`.
    pub applied: Index,
    /// The number of batches of commands that were applied, by the id of the session that sent
    /// them. A session is one process of a member.
    pub sessions: BTreeMap<u64, u64>,
}

/// The place of a node's snapshot: a directory, or memory in a simulation.
pub(crate) trait Archive {
    type File: Read + Write + Seek;

    /// The snapshot, if there is one. It stays readable when another replaces it.
    fn open(&self) -> io::Result<Option<Self::File>>;
    /// Creates an empty draft with this name, in place of an earlier one.
    fn create(&self, draft: &str) -> io::Result<Self::File>;
    fn sync(file: &Self::File) -> io::Result<()>;
    /// Makes a draft the snapshot, durably.
    fn publish(&mut self, draft: &str, file: Self::File) -> io::Result<()>;
    /// Frees the space of a draft.
    fn discard(&self, draft: &str);
}

pub(crate) struct Directory(pub PathBuf);

impl Directory {
    fn path(&self, draft: &str) -> PathBuf {
        self.0.join(NAME).with_extension(draft)
    }
}

impl Archive for Directory {
    type File = File;

    fn open(&self) -> io::Result<Option<File>> {
        match File::open(self.0.join(NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn create(&self, draft: &str) -> io::Result<File> {
        File::options().read(true).write(true).create(true).truncate(true).open(self.path(draft))
    }

    fn sync(file: &File) -> io::Result<()> {
        file.sync_data()
    }

    fn publish(&mut self, draft: &str, file: File) -> io::Result<()> {
        file.sync_all()?;
        fs::rename(self.path(draft), self.0.join(NAME))?;
        File::open(&self.0)?.sync_all()
    }

    fn discard(&self, draft: &str) {
        // There is usually none.
        let _ = fs::remove_file(self.path(draft));
    }
}

/// A file that is being written, with the length and the checksum of its content.
pub(crate) struct Draft<A: Archive> {
    pub file: A::File,
    pub bytes: u64,
    sum: crc32fast::Hasher,
}

impl<A: Archive> Draft<A> {
    pub(crate) fn new(file: A::File) -> Self {
        Draft { file, bytes: 0, sum: crc32fast::Hasher::new() }
    }

    /// Writes a whole snapshot, with its checksum at the end.
    pub(crate) fn encode(&mut self, header: &Header, state: &impl Serialize) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, &mut *self);
        out.write_all(&FORMAT)?;
        rmp_serde::encode::write_named(&mut out, &(header, state)).map_err(causes)?;
        out.into_inner()?;
        self.write_all(&self.sum.clone().finalize().to_le_bytes())
    }

    /// Whether the content ends with its checksum. The CRC-32 of all such content is [`RESIDUE`].
    pub(crate) fn is_intact(&self) -> bool {
        self.sum.clone().finalize() == RESIDUE
    }
}

/// The CRC-32 of any bytes that end with their own CRC-32.
const RESIDUE: u32 = 0x2144_df1c;

impl<A: Archive> Write for Draft<A> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes)?;
        self.sum.update(bytes);
        let before = self.bytes;
        self.bytes += bytes.len() as u64;
        if before / SYNC_EVERY_BYTES != self.bytes / SYNC_EVERY_BYTES {
            A::sync(&self.file)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// The innermost cause of an error. The encoder's errors name the error of the disk only as their
/// source.
fn causes(error: impl std::error::Error + 'static) -> io::Error {
    let chain = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
    io::Error::other(chain.last().map(ToString::to_string).unwrap_or_default())
}

/// Checks the checksum of a file. Returns its length.
pub(crate) fn verify(file: &mut (impl Read + Seek)) -> io::Result<u64> {
    file.rewind()?;
    let mut sum = crc32fast::Hasher::new();
    let mut buffer = vec![0; BUFFER_BYTES];
    while let length @ 1.. = file.read(&mut buffer)? {
        sum.update(&buffer[..length]);
    }
    if sum.finalize() != RESIDUE {
        return Err(io::Error::other("it is damaged; let the node join again on an empty directory"));
    }
    file.stream_position()
}

pub(crate) fn decode<S: DeserializeOwned>(file: &mut (impl Read + Seek)) -> io::Result<(Header, S)> {
    let mut format = [0; FORMAT.len()];
    file.rewind()?;
    file.read_exact(&mut format)?;
    if format != FORMAT {
        return Err(io::Error::other("it has another format; use the program that wrote it"));
    }
    rmp_serde::from_read(BufReader::with_capacity(BUFFER_BYTES, file)).map_err(|error| {
        io::Error::other(format!(
            "it does not fit the type of the state: {error}; a new field needs `#[serde(default)]`"
        ))
    })
}

/// Up to `bytes_max` bytes from this offset.
pub(crate) fn read_at(file: &mut (impl Read + Seek), offset: u64, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}
