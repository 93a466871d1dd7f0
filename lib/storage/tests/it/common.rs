//! Requests, random numbers, and steps of a store that several tests use.

use bytes::Bytes;
use synod_check::generate;
use synod_storage::{
    kv::{Batch, Kv, MemoryKv, Reader, Space, Span},
    mvcc::*,
};

/// Numbers and bytes that a seed determines.
#[derive(Clone, Debug)]
pub struct Random(generate::Random);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(generate::Random::new(seed))
    }

    /// Takes a remainder, unlike the generator's own `below`. Tests with fixed seeds rely on the
    /// cases that this draws.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0.bits() % end
    }

    pub fn one_in(&mut self, chances: u64) -> bool {
        self.below(chances) == 0
    }

    /// This many random bytes, which cannot be compressed.
    pub fn bytes(&mut self, count: u64) -> Bytes {
        let words: Vec<_> = (0..count.div_ceil(8)).map(|_| self.0.bits().to_le_bytes()).collect();
        Bytes::from(words.into_flattened()).slice(..count as usize)
    }

    /// Bytes that can be compressed to a half, and that differ from those of other calls only in
    /// their beginning and their length.
    pub fn similar_bytes(&mut self, count: u64) -> Bytes {
        let pieces = Random::new(0).bytes(count);
        let common = pieces.chunks(50).flat_map(|piece| piece.repeat(2));
        self.bytes(16).into_iter().chain(common).take(count as usize).collect()
    }
}

/// A directory in memory if there is one: many openings would spend their time in syncs on a disk.
pub fn quick_directory() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

/// Copies the directory of an engine, as a crash would leave it.
///
/// The engine's threads may be merging tables. A crash stops them at one instant, but a copy takes
/// time. So it is repeated until no file has changed meanwhile.
#[cfg(feature = "disk")]
pub fn copy(from: &std::path::Path, to: &std::path::Path) {
    use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path, path::PathBuf};

    /// Each path below `directory`, with its inode, its length and the time of its last change.
    fn list(directory: &Path) -> io::Result<Vec<(PathBuf, [u64; 3])>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let metadata = path.metadata()?;
            found.push((path.clone(), [metadata.ino(), metadata.len(), metadata.mtime_nsec() as u64]));
            if metadata.is_dir() {
                found.extend(list(&path)?);
            }
        }
        Ok(found)
    }

    let attempt = || -> io::Result<bool> {
        let before = list(from)?;
        for (path, [_, bytes, _]) in &before {
            let target = to.join(path.strip_prefix(from).unwrap());
            if path.is_dir() {
                fs::create_dir(target)?;
            } else if path.extension().is_some_and(|extension| extension == "jnl") {
                // The journal is 64 MiB of zeros, which the engine never writes.
                fs::File::create(target)?.set_len(*bytes)?;
            } else {
                fs::copy(path, target)?;
            }
        }
        Ok(list(from)? == before)
    };
    assert!(from.is_dir(), "expected a directory at {}", from.display());
    loop {
        match attempt() {
            Ok(true) => return,
            Err(error) if error.kind() != io::ErrorKind::NotFound => panic!("{}: {error}", from.display()),
            _ => fs::remove_dir_all(to).and_then(|()| fs::create_dir(to)).unwrap(),
        }
    }
}

pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

pub fn delete_all() -> Operation {
    Operation::Delete(DeleteRequest { range: KeyRange::all(), prev_kv: false })
}

pub fn reading(range: KeyRange) -> RangeRequest {
    RangeRequest { range, ..RangeRequest::default() }
}

/// Applies an operation at the next index, and flushes it.
pub fn apply<K: Kv>(store: &mut Store<K>, operation: &Operation) -> Applied {
    let applied = store.apply(store.applied_index() + 1, operation, Events::Collect).unwrap();
    store.flush().unwrap();
    applied
}

/// Removes all compacted versions, in steps of this many changes.
pub fn sweep<K: Kv>(store: &mut Store<K>, changes: usize) {
    while store.compact_step(changes).unwrap() == Sweep::Unfinished {}
}

/// The size of a view for the quota, counted from its entries.
pub fn recount(view: &View<impl Reader>) -> u64 {
    let mut copy = transfer(view, Store::open(MemoryKv::new()).unwrap(), 1 << 20);
    while copy.count_step(usize::MAX).unwrap() == Sweep::Unfinished {}
    copy.quota_bytes()
}

/// The size that a store has kept for the quota, as a restart would find it.
pub fn kept_size<K: Kv>(store: &Store<K>) -> u64 {
    // Without the keys, a count cannot stand in for what was kept.
    let (mut engine, mut batch) = (MemoryKv::new(), Batch::default());
    for (key, value) in store.engine().scan_uncached(Space::Meta, Span::ALL).map(Result::unwrap) {
        batch.push(Space::Meta, key, Some(value));
    }
    engine.write(batch).unwrap();
    Store::open(engine).unwrap().quota_bytes()
}

/// Replaces the content of a store by a view, which is sent in chunks.
pub fn transfer<K: Kv>(view: &View<impl Reader>, mut to: Store<K>, chunk_bytes_max: usize) -> Store<K> {
    let mut installer = to.begin_install().unwrap();
    while !installer.is_complete() {
        let cursor = SnapshotCursor::decode(installer.cursor().encode()).unwrap();
        let chunk = view.snapshot_chunk(&cursor, chunk_bytes_max).unwrap();
        installer.accept(&chunk.bytes).unwrap();
        assert!(chunk.next.is_none_or(|next| next == *installer.cursor()));
    }
    to.install(installer).unwrap();
    to
}
