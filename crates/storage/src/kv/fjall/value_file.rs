//! A value file: the tails of large values, one after the other. It never changes once it is
//! synced, and has no header or index, because the pointers say everything.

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
    current_file::sync_directory,
    early_writeback::{PIECE_BYTES, begin_writing_range},
    errors::{damaged, failed, unreadable},
    retries::Retries,
    value_pointer::Pointer,
};

/// The number of value files that are kept open.
const OPEN_FILES_MAX: usize = 64;
/// A tail is stored compressed if that saves at least this fraction. A smaller gain is not worth
/// the time of each read.
const SAVED_FRACTION_MIN: usize = 8;

/// The directory of a generation's value files, and the files that are open.
pub struct Folder {
    path: PathBuf,
    /// A file's number chooses its slot. The newest files are read most, and never share one.
    open: [Mutex<Option<(u64, Arc<File>)>>; OPEN_FILES_MAX],
}

impl Folder {
    pub fn new(path: PathBuf) -> Self {
        Self { path, open: std::array::from_fn(|_| Mutex::default()) }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn file_path(&self, number: u64) -> PathBuf {
        self.path.join(number.to_string())
    }

    /// The whole value: `head`, and the tail that `pointer` names.
    pub fn read(&self, head: &[u8], pointer: &Pointer) -> Result<Bytes, KvError> {
        let mut value = Vec::with_capacity(head.len() + pointer.tail_bytes as usize);
        value.extend_from_slice(head);
        value.resize(head.len() + pointer.tail_bytes as usize, 0);
        let tail = &mut value[head.len()..];
        if pointer.stored_bytes == pointer.tail_bytes {
            self.read_stored(pointer, tail)?;
        } else {
            let mut stored = vec![0; pointer.stored_bytes as usize];
            self.read_stored(pointer, &mut stored)?;
            if lz4_flex::block::decompress_into(&stored, tail).ok() != Some(tail.len()) {
                return Err(self.damage(pointer, "cannot be decompressed"));
            }
        }
        Ok(value.into())
    }

    /// Closes and removes a file.
    pub fn remove(&self, number: u64) -> io::Result<()> {
        self.slot(number).take_if(|(open, _)| *open == number);
        match fs::remove_file(self.file_path(number)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn read_stored(&self, pointer: &Pointer, stored: &mut [u8]) -> Result<(), KvError> {
        match self.open(pointer.file).and_then(|file| file.read_exact_at(stored, pointer.offset)) {
            Ok(()) if xxh3_64(stored) as u32 == pointer.checksum => Ok(()),
            Ok(()) => Err(self.damage(pointer, "does not match its checksum")),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Err(self.damage(pointer, "is cut off"))
            }
            Err(error) => Err(unreadable(&self.file_path(pointer.file))(error)),
        }
    }

    fn open(&self, number: u64) -> io::Result<Arc<File>> {
        if let Some((_, file)) = self.slot(number).as_ref().filter(|(open, _)| *open == number) {
            return Ok(Arc::clone(file));
        }
        let mut retries = Retries::default();
        let file = loop {
            match File::open(self.file_path(number)) {
                Err(error) if retries.should_retry(&error) => {}
                opened => break Arc::new(opened?),
            }
        };
        *self.slot(number) = Some((number, Arc::clone(&file)));
        Ok(file)
    }

    fn slot(&self, number: u64) -> MutexGuard<'_, Option<(u64, Arc<File>)>> {
        self.open[number as usize % OPEN_FILES_MAX].lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn damage(&self, pointer: &Pointer, evidence: &str) -> KvError {
        damaged(&self.file_path(pointer.file), format!("the value at offset {} {evidence}", pointer.offset))
    }
}

/// Writes a value file. Unless it is finished, the file is removed again.
pub struct Writer<'f> {
    folder: &'f Folder,
    number: u64,
    /// It is created with its first piece.
    file: Option<File>,
    /// What follows the `written` bytes.
    piece: Vec<u8>,
    written: u64,
    tails: u32,
    compressed: Vec<u8>,
}

impl<'f> Writer<'f> {
    pub fn new(folder: &'f Folder, number: u64) -> Self {
        Self { folder, number, file: None, piece: Vec::new(), written: 0, tails: 0, compressed: Vec::new() }
    }

    /// Appends a tail, which must be shorter than 4 GiB.
    pub fn append(&mut self, tail: &[u8]) -> Result<Pointer, KvError> {
        let tail_bytes = u32::try_from(tail.len()).expect("longer values are not separated");
        let room = lz4_flex::block::get_maximum_output_size(tail.len());
        self.compressed.resize(room.max(self.compressed.len()), 0);
        let stored = match lz4_flex::block::compress_into(tail, &mut self.compressed) {
            Ok(bytes) if bytes < tail.len() - tail.len() / SAVED_FRACTION_MIN => &self.compressed[..bytes],
            _ => tail,
        };
        let pointer = Pointer {
            file: self.number,
            offset: self.written + self.piece.len() as u64,
            ordinal: self.tails,
            stored_bytes: stored.len() as u32,
            tail_bytes,
            checksum: xxh3_64(stored) as u32,
        };
        self.piece.extend_from_slice(stored);
        self.tails += 1;
        if self.piece.len() >= PIECE_BYTES {
            self.write_piece()?;
        }
        Ok(pointer)
    }

    /// Makes the file and its name durable, and returns its length. Without a tail there is no
    /// file.
    pub fn finish(mut self) -> Result<Option<u64>, KvError> {
        if !self.piece.is_empty() {
            self.write_piece()?;
        }
        let Some(file) = &self.file else { return Ok(None) };
        file.sync_all().map_err(failed("syncing", &self.folder.file_path(self.number)))?;
        sync_directory(&self.folder.path)?;
        self.file = None;
        Ok(Some(self.written))
    }

    fn write_piece(&mut self) -> Result<(), KvError> {
        let path = self.folder.file_path(self.number);
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(File::create_new(&path).map_err(failed("creating", &path))?),
        };
        file.write_all(&self.piece).map_err(failed("writing", &path))?;
        // Without it the sync only takes longer.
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
            let _ = self.folder.remove(self.number);
        }
    }
}
