//! A value file: the tails of large values, one after the other. It never changes once it is
//! synced, and has no header or index, because the pointers say everything.
//!
//! A table has the *head* of such a value, and a *pointer* with the place and the checksum of its
//! tail (`value_pointer.rs`). A compressed tail may need an earlier one of the file as its *base*
//! (`value_compression.rs`). [`Folder`] reads the files, and [`Writer`] writes one.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    KvError,
    current_file::{generation_path, sync_directory},
    early_writeback::{PIECE_BYTES, begin_writing_range},
    errors::{file_damage, io_failure, is_unreadable},
    format::Format,
    limits::{Limits, VALUE_FILES_MAX},
    original_marks::marked,
    removal::{Proof, remove_file},
    retries::open_file,
    value_compression::{Compressor, Form, decompress},
    value_pointer::{Extent, Pointer},
};
use crate::kv::damage::{MISSING, UNREADABLE};

/// The directory of a generation's value files, and the files that are open.
pub struct Folder {
    path: PathBuf,
    /// The open files. A file's slot is its number modulo the limit of open files. So the newest
    /// files, which are read most, never share one.
    open: Box<[Mutex<Option<OpenFile>>]>,
    format: Arc<Format>,
}

struct OpenFile {
    number: u64,
    file: Arc<File>,
}

/// A value file that is complete and durable.
pub struct WrittenFile {
    pub number: u64,
    pub bytes: u64,
}

impl Folder {
    pub fn new(path: PathBuf, format: &Arc<Format>) -> Self {
        let open = (0..VALUE_FILES_MAX).map(|_| Mutex::default()).collect();
        Self { path, open, format: Arc::clone(format) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn file_path(&self, number: u64) -> PathBuf {
        self.path.join(number.to_string())
    }

    /// The whole value: `head`, and the tail that `pointer` names.
    pub fn read(&self, head: &[u8], pointer: &Pointer) -> Result<Bytes, KvError> {
        let mut base = Vec::new();
        if let Some(extent) = &pointer.base {
            self.append_tail(pointer.file, extent, &[], &mut base)?;
        }
        let mut value = Vec::with_capacity(head.len() + pointer.tail.tail_bytes as usize);
        value.extend_from_slice(head);
        self.append_tail(pointer.file, &pointer.tail, &base, &mut value)?;
        Ok(value.into())
    }

    pub fn close(&self, number: u64) {
        // The slot depends on the limits, and the file may have been opened before they were set.
        for limits in [Limits::DEFAULT, self.format.limits()] {
            self.slot(number, limits).take_if(|open| open.number == number);
        }
    }

    /// Closes and removes a file.
    pub fn remove(&self, number: u64, proof: Proof<'_>) -> io::Result<()> {
        self.close(number);
        remove_file(&self.file_path(number), proof)
    }

    /// Whether a file is here, or can be linked from a preserved generation (`originals.rs`), which
    /// this then does.
    ///
    /// An *excision* cuts out damaged blocks by making a new generation of links to the old one's
    /// files. It leaves out the files that are missing or unreadable while it runs. If such a file
    /// comes back, it is therefore only in the preserved generation.
    pub fn has_or_links(&self, number: u64) -> bool {
        self.file_path(number).symlink_metadata().is_ok() || self.link_from_original(number)
    }

    /// Writes the bytes that a file had at an offset again, durably. They must have this
    /// `checksum`.
    pub fn restore(&self, number: u64, offset: u64, stored: &[u8], checksum: u32) -> io::Result<()> {
        let found = xxh3_64(stored) as u32;
        assert_eq!(found, checksum, "expected the checksum of offset {offset} in value file {number}");
        let path = self.file_path(number);
        if path.is_symlink() {
            // A salvage works on links, and must not write where they lead.
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        let file = File::options().write(true).open(path)?;
        file.write_all_at(stored, offset)?;
        file.sync_data()
    }

    /// Reads a tail from the file `number`, and appends it to `out`, decompressed. `base` is empty
    /// if it has none.
    fn append_tail(
        &self,
        number: u64,
        extent: &Extent,
        base: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), KvError> {
        let start = out.len();
        out.resize(start + extent.tail_bytes as usize, 0);
        let tail = &mut out[start..];
        if extent.stored_bytes == extent.tail_bytes {
            return self.read_stored(number, extent, tail);
        }
        let mut stored = vec![0; extent.stored_bytes as usize];
        self.read_stored(number, extent, &mut stored)?;
        if decompress(&stored, base, tail) {
            Ok(())
        } else {
            Err(self.damage(number, extent, "cannot be decompressed"))
        }
    }

    fn read_stored(&self, number: u64, extent: &Extent, stored: &mut [u8]) -> Result<(), KvError> {
        let evidence = match self.open(number).and_then(|file| file.read_exact_at(stored, extent.offset)) {
            Ok(()) if xxh3_64(stored) as u32 == extent.checksum => return Ok(()),
            Ok(()) => "does not match its checksum".to_owned(),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => "is cut off".to_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => format!("{MISSING} with its file"),
            Err(error) if is_unreadable(&error) => format!("{UNREADABLE}: {error}"),
            Err(error) => return Err(io_failure("reading", &self.file_path(number))(error)),
        };
        // The next read opens the file anew: it may be put back, or its handle may be stale.
        self.close(number);
        Err(self.damage(number, extent, &evidence))
    }

    fn open(&self, number: u64) -> io::Result<Arc<File>> {
        let limits = self.format.limits();
        if let Some(open) = &*self.slot(number, limits)
            && open.number == number
        {
            return Ok(Arc::clone(&open.file));
        }

        let path = self.file_path(number);
        let file = Arc::new(match open_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.link_from_original(number) => {
                open_file(&path)?
            }
            opened => opened?,
        });
        *self.slot(number, limits) = Some(OpenFile { number, file: Arc::clone(&file) });
        Ok(file)
    }

    fn link_from_original(&self, number: u64) -> bool {
        let Some(generation) = self.path.parent() else { return false };
        let Some((directory, name)) = generation.parent().zip(self.path.file_name()) else { return false };
        let is_linked = |original: &u64| {
            let source = generation_path(directory, *original).join(name).join(number.to_string());
            fs::hard_link(source, self.file_path(number)).is_ok()
        };
        let originals = marked(generation).unwrap_or_default();
        originals.iter().rev().any(is_linked) && sync_directory(&self.path).is_ok()
    }

    fn slot(&self, number: u64, limits: Limits) -> MutexGuard<'_, Option<OpenFile>> {
        self.open[number as usize % limits.value_files].lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn damage(&self, number: u64, extent: &Extent, evidence: &str) -> KvError {
        file_damage(&self.file_path(number), format!("the value at offset {} {evidence}", extent.offset))
    }
}

/// Whether an extent is not compressed, and has the length and the checksum of this tail.
pub fn is_plain_copy(extent: &Extent, tail: &[u8]) -> bool {
    let is_plain = extent.stored_bytes == extent.tail_bytes;
    is_plain && extent.tail_bytes as usize == tail.len() && extent.checksum == xxh3_64(tail) as u32
}

/// Writes a value file. Unless it is kept, the file is removed again.
pub struct Writer<'f> {
    folder: &'f Folder,
    number: u64,
    /// `None` until the first piece is written.
    file: Option<File>,
    /// The bytes that are not in the file yet. They follow the `written` ones.
    piece: Vec<u8>,
    written: u64,
    /// The number of tails so far.
    tails: u32,
    compressor: Compressor,
    /// The place of the compressor's base.
    base: Option<Extent>,
}

impl<'f> Writer<'f> {
    pub fn new(folder: &'f Folder, number: u64) -> Self {
        Self {
            folder,
            number,
            file: None,
            piece: Vec::new(),
            written: 0,
            tails: 0,
            compressor: Compressor::default(),
            base: None,
        }
    }

    /// Appends a tail, which must be shorter than 4 GiB.
    pub fn append(&mut self, tail: &[u8]) -> Result<Pointer, KvError> {
        let tail_bytes = u32::try_from(tail.len()).expect("longer values are not separated");
        let (form, stored) = self.compressor.compress(tail);
        let extent = Extent {
            offset: self.written + self.piece.len() as u64,
            ordinal: self.tails,
            stored_bytes: stored.len() as u32,
            tail_bytes,
            checksum: xxh3_64(stored) as u32,
        };

        let base = (form == Form::WithBase).then(|| self.base.expect("the base was written before"));
        if form == Form::Base {
            self.base = Some(extent);
        }
        self.piece.extend_from_slice(stored);
        self.tails += 1;
        if self.piece.len() >= PIECE_BYTES {
            self.write_piece()?;
        }
        Ok(Pointer { file: self.number, tail: extent, base })
    }

    /// Makes the file and its name durable.
    pub fn sync(&mut self) -> Result<(), KvError> {
        if !self.piece.is_empty() {
            self.write_piece()?;
        }
        let Some(file) = &self.file else { return Ok(()) };
        file.sync_all().map_err(io_failure("syncing", &self.folder.file_path(self.number)))?;
        sync_directory(&self.folder.path)
    }

    /// Keeps the synced file. Without a tail there is none.
    pub fn keep(mut self) -> Option<WrittenFile> {
        let waiting = self.piece.len();
        assert!(waiting == 0, "expected a value file that is written, found {waiting} bytes waiting");
        // A writer removes only a file that it still has open.
        self.file.take()?;
        Some(WrittenFile { number: self.number, bytes: self.written })
    }

    fn write_piece(&mut self) -> Result<(), KvError> {
        let path = self.folder.file_path(self.number);
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(File::create_new(&path).map_err(io_failure("creating", &path))?),
        };
        file.write_all(&self.piece).map_err(io_failure("writing", &path))?;
        // This starts the writeback early. If it fails, the sync only takes longer.
        let _ = begin_writing_range(file, self.written, self.piece.len() as u64);
        self.written += self.piece.len() as u64;
        self.piece.clear();
        Ok(())
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        if self.file.take().is_some() {
            // If this fails, the next start removes the file.
            let _ = self.folder.remove(self.number, Proof::NeverFinished);
        }
    }
}
