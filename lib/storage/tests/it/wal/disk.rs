//! A simulated disk that keeps only what a disk must keep.
//!
//! Synced data survives a crash. Of the other sectors, and of the changes to names, any subset
//! survives. It can fail a write or a sync, write only a part, or be full.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use synod_storage::wal::directory::{Directory, File};

const SECTOR_BYTES: usize = 512;

#[derive(Debug, Default)]
pub struct MemoryDirectory {
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    files: Vec<FileState>,
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    name_changes: Vec<NameChange>,
    faults: Faults,
}

/// The active faults.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// File syncs fail.
    pub sync_fails: bool,
    /// File writes fail.
    pub write_fails: bool,
    /// The most bytes that a write accepts.
    pub write_bytes_max: Option<usize>,
    /// The maximum size of all files.
    pub capacity_bytes: Option<usize>,
    /// The disk is full, and overwriting needs space, too.
    pub full_on_write: bool,
    /// A sync of the directory returns an error.
    pub directory_sync_fails: bool,
    /// The creation of a file waits for this.
    pub creating_waits_for: Option<Arc<Mutex<()>>>,
    /// The file of this name can neither be renamed nor removed.
    pub stuck_name: Option<String>,
    /// No file can be read at this offset.
    pub bad_sector: Option<u64>,
    /// Opening the file with this name fails with this code of the system.
    pub bad_inode: Option<(&'static str, i32)>,
}

#[derive(Clone, Debug, Default)]
struct FileState {
    durable: Vec<u8>,
    current: Vec<u8>,
    unsynced: Vec<Change>,
}

#[derive(Clone, Debug)]
enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Size(usize),
}

#[derive(Clone, Debug)]
enum NameChange {
    Bind(String, usize),
    Rename(String, String),
    Remove(String),
}

impl MemoryDirectory {
    pub fn new() -> Arc<MemoryDirectory> {
        Arc::default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub fn set_faults(&self, faults: Faults) {
        self.state().faults = faults;
    }

    /// Simulates a power cut: `survives` is called for each unsynced sector, change of size, and
    /// change of a name.
    pub fn crash(&self, mut survives: impl FnMut() -> bool) {
        let mut state = self.state();
        let changes = std::mem::take(&mut state.name_changes);
        for change in changes {
            if survives() {
                change.apply(&mut state.durable_names);
            }
        }
        state.names = state.durable_names.clone();
        for file in &mut state.files {
            file.crash(&mut survives);
        }
    }

    /// A copy with the current contents and names, all durable.
    pub fn image(&self) -> Arc<MemoryDirectory> {
        let copy = MemoryDirectory::new();
        for name in self.names() {
            copy.put(&name, self.get(&name));
        }
        copy
    }

    pub fn names(&self) -> Vec<String> {
        self.state().names.keys().cloned().collect()
    }

    pub fn get(&self, name: &str) -> Vec<u8> {
        let state = self.state();
        state.files[state.names[name]].current.clone()
    }

    pub fn put(&self, name: &str, bytes: Vec<u8>) {
        let mut state = self.state();
        let id = state.files.len();
        state.files.push(FileState { durable: bytes.clone(), current: bytes, unsynced: Vec::new() });
        state.names.insert(name.into(), id);
        state.durable_names.insert(name.into(), id);
    }

    pub fn remove_now(&self, name: &str) {
        let mut state = self.state();
        state.names.remove(name);
        state.durable_names.remove(name);
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let state = self.state();
        if let Some((bad, code)) = state.faults.bad_inode
            && bad == name
        {
            return Err(io::Error::from_raw_os_error(code));
        }
        let id = *state.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(MemoryFile { state: self.state.clone(), id }))
    }

    fn check_name(&self, name: &str) -> io::Result<()> {
        if self.state().faults.stuck_name.as_deref() == Some(name) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.open(name).map(|_| ())
    }

    fn change_name(&self, change: NameChange) {
        let mut state = self.state();
        change.apply(&mut state.names);
        state.name_changes.push(change);
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<String, usize>) {
        match self {
            NameChange::Bind(name, id) => {
                names.insert(name.clone(), *id);
            }
            NameChange::Rename(from, to) => {
                // A crash may have lost the creation of the file.
                if let Some(id) = names.remove(from) {
                    names.insert(to.clone(), id);
                }
            }
            NameChange::Remove(name) => {
                names.remove(name);
            }
        }
    }
}

impl FileState {
    fn crash(&mut self, survives: &mut impl FnMut() -> bool) {
        for change in std::mem::take(&mut self.unsynced) {
            match change {
                Change::Size(bytes) if survives() => resize(&mut self.durable, bytes),
                Change::Size(_) => {}
                Change::Write { offset, bytes } => {
                    // Writes begin at whole blocks, so each chunk is in one sector.
                    for (index, sector) in bytes.chunks(SECTOR_BYTES).enumerate().filter(|_| survives()) {
                        overwrite(&mut self.durable, offset + index * SECTOR_BYTES, sector);
                    }
                }
            }
        }
        self.current = self.durable.clone();
    }
}

/// Without optimization, `Vec::resize` writes one byte at a time.
fn resize(file: &mut Vec<u8>, bytes: usize) {
    file.truncate(bytes);
    file.append(&mut vec![0; bytes - file.len()]);
}

fn overwrite(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    if file.len() < end {
        resize(file, end);
    }
    file[offset..end].copy_from_slice(bytes);
}

impl Directory for MemoryDirectory {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.names())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        let gate = self.state().faults.creating_waits_for.clone();
        drop(gate.as_ref().map(|gate| gate.lock().unwrap()));
        let id = {
            let mut state = self.state();
            state.files.push(FileState::default());
            state.files.len() - 1
        };
        self.change_name(NameChange::Bind(name.into(), id));
        self.open(name)
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open(name)
    }

    fn open_to_read(&self, name: &str) -> io::Result<Box<dyn File>> {
        self.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.check_name(from)?;
        self.change_name(NameChange::Rename(from.into(), to.into()));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.check_name(name)?;
        self.change_name(NameChange::Remove(name.into()));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.state();
        if state.faults.directory_sync_fails {
            return Err(io::Error::other("the directory could not be synced"));
        }
        state.name_changes.clear();
        state.durable_names = state.names.clone();
        Ok(())
    }
}

#[derive(Debug)]
struct MemoryFile {
    state: Arc<Mutex<State>>,
    id: usize,
}

impl MemoryFile {
    fn with<T>(&self, action: impl FnOnce(&mut FileState) -> T) -> T {
        action(&mut self.state.lock().unwrap().files[self.id])
    }
}

impl File for MemoryFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.with(|file| file.current.len() as u64))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let bad = self.state.lock().unwrap().faults.bad_sector;
        if bad.is_some_and(|bad| (offset..offset + buffer.len() as u64).contains(&bad)) {
            return Err(io::Error::from_raw_os_error(5));
        }
        self.with(|file| {
            let rest = file.current.get(offset as usize..).unwrap_or_default();
            let bytes = rest.len().min(buffer.len());
            buffer[..bytes].copy_from_slice(&rest[..bytes]);
            Ok(bytes)
        })
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        assert!(offset.is_multiple_of(4096) && bytes.len().is_multiple_of(4096), "writes are whole blocks");
        assert_eq!(bytes.as_ptr().align_offset(4096), 0, "writes come from aligned memory");
        let (faults, held) = {
            let state = self.state.lock().unwrap();
            let held: usize = state.names.values().map(|id| state.files[*id].current.len()).sum();
            (state.faults.clone(), held)
        };
        if faults.write_fails {
            return Err(io::Error::other("the disk refuses the write"));
        }
        if faults.full_on_write {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let bytes = &bytes[..bytes.len().min(faults.write_bytes_max.unwrap_or(usize::MAX))];
        let offset = offset as usize;
        self.with(|file| {
            let growth = (offset + bytes.len()).saturating_sub(file.current.len());
            if growth > 0 && faults.capacity_bytes.is_some_and(|capacity| held + growth > capacity) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            overwrite(&mut file.current, offset, bytes);
            file.unsynced.push(Change::Write { offset, bytes: bytes.to_vec() });
            Ok(bytes.len())
        })
    }

    fn set_size(&self, bytes: u64) -> io::Result<()> {
        self.with(|file| {
            resize(&mut file.current, bytes as usize);
            file.unsynced.push(Change::Size(bytes as usize));
        });
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        if self.state.lock().unwrap().faults.sync_fails {
            return Err(io::Error::other("the disk could not sync"));
        }
        self.with(|file| {
            for change in std::mem::take(&mut file.unsynced) {
                match change {
                    Change::Write { offset, bytes } => overwrite(&mut file.durable, offset, &bytes),
                    Change::Size(bytes) => resize(&mut file.durable, bytes),
                }
            }
        });
        Ok(())
    }
}
