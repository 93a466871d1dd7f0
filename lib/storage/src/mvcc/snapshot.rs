//! Transfers a whole store to another replica, in chunks.
//!
//! # Sending
//! [`View::snapshot_chunk`] divides a view into chunks. They contain all spaces of the engine, with
//! the applied index and the owner's entries ([`Store::set_meta`]). They lack the counts of keys
//! and the size that a quota counts, which the receiver computes from the keys. The sender only
//! keeps the view. The position in the transfer is a [`SnapshotCursor`] of a few bytes, which the
//! receiver can send. A lost chunk is simply made again.
//!
//! A *space* is one of the engine's separate sets of keys. The entries are sent in the order of
//! their spaces' numbers, and then of their keys, and spaces compare in that order. The *owner* is
//! the code that uses the store.
//!
//! # Receiving
//! An [`Installer`] writes the chunks beside the present content, which continues to serve. It
//! knows the cursor of the next chunk, to resume after a broken connection. [`Store::install`] then
//! replaces the content atomically and durably: after a crash the store is either the old or the
//! new one.
//!
//! # The shared state alone
//! In a divided keyspace the receiver has other keys than the sender. [`View::shared_chunk`] sends
//! only the leases, the owner's entries and the store's numbers, and [`Store::install_shared`]
//! writes them into the present content.
//!
//! # What is checked
//! Each chunk has a checksum, its number, the state of the sender's store, and a flag on the last
//! one. The applied index alone does not identify a snapshot: at one index, replicas may have
//! removed compacted versions up to different positions, and a mixture of their chunks would keep
//! versions that should be gone. Likewise, they may have carried out different parts of their large
//! deletions, the range tombstones, which the state of a chunk therefore includes. A chunk of
//! another snapshot, a repeated one and one out of order are refused without any change, and the
//! cursor says which is needed. Keys must ascend, so a chunk cannot contain an entry twice.
//!
//! # Limits
//! A chunk has about the requested size, or one entry if that is larger. The view keeps its data on
//! disk until the transfer is over. A cursor is valid only for the view that it came from.

use bytes::Bytes;

use super::{
    Revision, StoreError, View,
    accounting::LEASE_BYTES,
    damage_record::VALUES_KEY,
    encoding::{
        CHECKSUM_BYTES, DecodeError, Decoder, put_bytes, put_varint, with_checksum, without_checksum,
    },
    quota::SIZE_KEY,
    range_tombstones::RangeTombstones,
    record::{Position, Version, damaged, meta_key},
    state::{STATE_KEY, State, load_state},
    store::Store,
};
use crate::kv::{Batch, Direction, Entry, Kv, Reader, Space, Span, Staging, successor};

const VERSION: u8 = 1;
/// The first byte of a chunk of the shared state, which older programs refuse as a newer version.
const VERSION_SHARED: u8 = 2;
/// What an entry of a chunk takes beside its key and value, at most: its space and two lengths.
const ENTRY_OVERHEAD_BYTES: usize = 12;

/// The position of a chunk in a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotCursor {
    /// The number of the chunk, from 0.
    chunk: u64,
    /// The last entry of the chunk before, if there is one.
    after: Option<(Space, Bytes)>,
}

impl SnapshotCursor {
    /// The binary form, which [`SnapshotCursor::decode`] reads.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_varint(&mut out, self.chunk);
        if let Some((space, key)) = &self.after {
            out.push(*space as u8);
            out.extend_from_slice(key);
        }
        out.into()
    }

    /// Decodes the binary form.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        let chunk = decoder.varint("chunk number")?;
        let after = if decoder.is_empty() {
            None
        } else {
            let space = decode_space(&mut decoder)?;
            Some((space, decoder.rest()))
        };
        Ok(Self { chunk, after })
    }
}

/// The part of a snapshot that begins at a cursor and is sent in one piece.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// The bytes to send.
    pub bytes: Bytes,
    /// The next chunk; `None` after the last.
    pub next: Option<SnapshotCursor>,
}

impl<S: Reader> View<S> {
    /// The chunk at `cursor`, of about `bytes_max` bytes.
    pub fn snapshot_chunk(
        &self,
        cursor: &SnapshotCursor,
        bytes_max: usize,
    ) -> Result<SnapshotChunk, StoreError> {
        // A store that may lack entries gives no snapshot.
        self.check_whole()?;
        let mut head = vec![VERSION];
        put_bytes(&mut head, &self.state.encode_with(&self.tombstones));
        let parts = Space::ALL.into_iter().filter(|space| is_sent(*space)).map(|space| (space, Span::ALL));
        self.chunk(head, parts, cursor, bytes_max)
    }

    /// As [`View::snapshot_chunk`], but without keys: the leases, the owner's entries, the applied
    /// index and the revisions.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn shared_chunk(
        &self,
        cursor: &SnapshotCursor,
        bytes_max: usize,
    ) -> Result<SnapshotChunk, StoreError> {
        let mut head = vec![VERSION_SHARED];
        // The progress of the sweep and the gaps concern only the sender's own keys.
        put_bytes(&mut head, &State { swept: Position::default(), has_gaps: false, ..self.state }.encode());
        self.chunk(head, shared_parts().into_iter(), cursor, bytes_max)
    }

    /// Completes a chunk, of which `out` has the format and the state. It appends the chunk's
    /// number, the flag, the entries of `parts` from `cursor` on, and the checksum.
    fn chunk(
        &self,
        mut out: Vec<u8>,
        parts: impl Iterator<Item = (Space, Span)>,
        cursor: &SnapshotCursor,
        bytes_max: usize,
    ) -> Result<SnapshotChunk, StoreError> {
        put_varint(&mut out, cursor.chunk);
        // The flag of the last chunk is set when the entries have ended.
        let last_flag_at = out.len();
        out.push(0);
        let mut after = cursor.after.clone();
        let mut entries = 0;
        let first_space = after.as_ref().map_or(Space::ALL[0], |(space, _)| *space);
        for (space, span) in parts.filter(|(space, _)| *space >= first_space) {
            let span = span.intersection(&span_after(space, after.as_ref()));
            for entry in self.snapshot.scan(space, span, Direction::Forward) {
                let (key, value) = entry?;
                // The receiver counts the size itself, and the damaged values are the sender's
                // alone.
                if space == Space::Meta && (key == SIZE_KEY || key == VALUES_KEY) {
                    continue;
                }
                self.check_revisions(space, &key, &value)?;
                let bytes = out.len() + key.len() + value.len() + ENTRY_OVERHEAD_BYTES + CHECKSUM_BYTES;
                // A chunk has at least one entry, or the transfer would not progress.
                if entries > 0 && bytes > bytes_max {
                    let next = SnapshotCursor { chunk: cursor.chunk + 1, after };
                    return Ok(SnapshotChunk { bytes: with_checksum(out), next: Some(next) });
                }

                out.push(space as u8);
                put_bytes(&mut out, &key);
                put_bytes(&mut out, &value);
                entries += 1;
                after = Some((space, key));
            }
        }
        out[last_flag_at] = 1;
        Ok(SnapshotChunk { bytes: with_checksum(out), next: None })
    }

    /// Refuses entries that are newer than the view: a replica that installed them would diverge.
    fn check_revisions(&self, space: Space, key: &Bytes, value: &Bytes) -> Result<(), StoreError> {
        let found = match space {
            Space::Log | Space::Past => key.first_chunk().map(|main| Revision::from_be_bytes(*main)),
            Space::Current => {
                let position = Version::decode_position(value).map_err(damaged(space))?;
                Some(position.main)
            }
            _ => None,
        };
        let newest = self.state.revision;
        let name = space.name();
        match found.filter(|found| *found > newest) {
            None => Ok(()),
            Some(found) => Err(StoreError::Engine(format!(
                "expected nothing newer than revision {newest} in a view of it, found {found} in space {name}"
            ))),
        }
    }
}

/// The facts about a snapshot that each chunk contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkSummary {
    /// The newest revision.
    pub revision: Revision,
    /// The number of entries in this chunk.
    pub entries: u64,
    /// Whether it is the last one.
    pub is_last: bool,
}

impl ChunkSummary {
    /// Checks a chunk and reads its summary.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn of(chunk: &Bytes) -> Result<Self, StoreError> {
        let content = ChunkContent::decode(chunk).map_err(|error| StoreError::Snapshot(error.to_string()))?;
        let entries = content.entries.len() as u64;
        Ok(Self { revision: content.source.state.revision, entries, is_last: content.last })
    }

    /// The compacted revision of a chunk's store.
    ///
    /// # Errors
    /// When the chunk is damaged.
    pub fn compacted(chunk: &Bytes) -> Result<Revision, StoreError> {
        let content = ChunkContent::decode(chunk).map_err(|error| StoreError::Snapshot(error.to_string()))?;
        Ok(content.source.state.compacted)
    }
}

/// Receives the chunks of a snapshot into a new store.
pub struct Installer<T> {
    /// The new content, which the engine keeps beside the present one.
    staged: T,
    /// Identifies the snapshot; `None` before the first chunk.
    source: Option<Source>,
    cursor: SnapshotCursor,
    complete: bool,
    is_shared: bool,
}

impl<T: Staging> Installer<T> {
    /// An installer of content that did not come in chunks.
    pub(super) fn complete(staged: T, state: State) -> Self {
        let source = Some(Source { state, tombstones: RangeTombstones::default() });
        Self { staged, source, cursor: SnapshotCursor::default(), complete: true, is_shared: false }
    }

    /// Adds the next chunk; true if it was the last. A refused chunk changes nothing.
    pub fn accept(&mut self, chunk: &Bytes) -> Result<bool, StoreError> {
        let refused = |error: DecodeError| StoreError::Snapshot(error.to_string());
        let contents = ChunkContent::decode(chunk).map_err(refused)?;
        if self.complete || contents.chunk != self.cursor.chunk {
            let found = contents.chunk;
            let expected = self.cursor.chunk;
            return Err(StoreError::Snapshot(format!("expected chunk {expected}, found {found}")));
        }
        if let Some(source) = &self.source
            && (*source != contents.source || self.is_shared != contents.is_shared)
        {
            let expected = source.state.applied_index;
            let found = contents.source.state.applied_index;
            return Err(StoreError::Snapshot(format!(
                "expected another piece of the snapshot at {expected}, found one of a snapshot at {found}"
            )));
        }

        let mut batch = Batch::default();
        let mut last = self.cursor.after.clone();
        for ChunkEntry { space, key, value } in contents.entries {
            let ascends =
                last.as_ref().is_none_or(|(last_space, last_key)| (*last_space, last_key) < (space, &key));
            if !ascends {
                return Err(StoreError::Snapshot("entries are out of order".to_owned()));
            }
            last = Some((space, key.clone()));
            // The chunk may be a slice of a large network buffer. Copies let the buffer be freed.
            batch.push(space, Bytes::copy_from_slice(&key), Some(Bytes::copy_from_slice(&value)));
        }

        self.staged.write(batch)?;
        self.source = Some(contents.source);
        self.cursor = SnapshotCursor { chunk: contents.chunk + 1, after: last };
        self.is_shared = contents.is_shared;
        self.complete = contents.last;
        Ok(self.complete)
    }

    /// The chunk that is needed next.
    pub fn cursor(&self) -> &SnapshotCursor {
        &self.cursor
    }

    /// Whether all chunks were received.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// Whether the chunks have the shared state alone, which is for [`Store::install_shared`].
    pub fn is_shared(&self) -> bool {
        self.is_shared
    }
}

impl<K: Kv> Store<K> {
    /// Begins to receive a snapshot beside the present content. An earlier installer becomes
    /// invalid.
    pub fn begin_install(&mut self) -> Result<Installer<K::Staging>, StoreError> {
        let staged = self.overlay.engine.stage()?;
        Ok(Installer {
            staged,
            source: None,
            cursor: SnapshotCursor::default(),
            complete: false,
            is_shared: false,
        })
    }

    /// Replaces the store by the snapshot, durably. Operations that were not flushed are lost with
    /// the old content. Refused, without any change, if the snapshot is incomplete, inconsistent or
    /// older than this store.
    pub fn install(&mut self, installer: Installer<K::Staging>) -> Result<Revision, StoreError> {
        let is_shared = false;
        let expected = self.check_installer(&installer, is_shared)?;
        let staged = installer.staged;
        let (state, tombstones) = load_state(&staged)?;
        if state != expected || staged.get(Space::Meta, &STATE_KEY)?.is_none() {
            return Err(StoreError::Snapshot("its state does not fit its chunks".to_owned()));
        }
        self.overlay.engine.switch(staged)?;
        self.overlay.discard();
        self.reset(state, tombstones)?;
        Ok(state.revision)
    }

    /// Replaces the shared state by that of [`View::shared_chunk`]. The keys stay as they were at
    /// the store's former revision, and so do the owner's entries for whose names `is_local` is
    /// true. It does not flush, so the owner can record in the same batch that its spans are
    /// behind.
    ///
    /// # Errors
    /// As [`Store::install`].
    pub fn install_shared(
        &mut self,
        installer: Installer<K::Staging>,
        is_local: impl Fn(&[u8]) -> bool,
    ) -> Result<Revision, StoreError> {
        let is_shared = true;
        let state = self.check_installer(&installer, is_shared)?;
        let have = self.state.revision;
        let found = state.revision;
        if found < have || state.compacted < self.state.compacted {
            return Err(StoreError::Snapshot(format!(
                "it is older, at revision {found}, than the store at {have}"
            )));
        }

        self.flush()?;
        self.overlay.begin_without_undo_log();
        // The old entries are listed from the store's copy in memory, which meets no damage.
        let resident = self.resident_view().snapshot;
        for (space, span) in shared_parts() {
            // The name of an owner's entry follows one byte of prefix.
            let is_shared_entry = |(key, _): &Entry| space != Space::Meta || !is_local(&key[1..]);
            let old: Vec<Entry> =
                resident.scan(space, span.clone(), Direction::Forward).collect::<Result<_, _>>()?;
            // Of these entries, a quota counts only the leases.
            let entry_bytes = if space == Space::Lease { LEASE_BYTES } else { 0 };
            for (key, _) in old.into_iter().filter(is_shared_entry) {
                self.overlay.remove(space, key);
                self.overlay.sum_bytes -= entry_bytes;
            }
            for entry in installer.staged.scan(space, span, Direction::Forward) {
                let entry = entry?;
                if is_shared_entry(&entry) {
                    let (key, value) = entry;
                    self.overlay.put(space, key, value);
                    self.overlay.sum_bytes += entry_bytes;
                }
            }
        }

        self.state.applied_index = state.applied_index;
        self.state.revision = state.revision;
        if state.compacted > self.state.compacted {
            self.raise_compacted(state.compacted);
        }
        Ok(state.revision)
    }

    /// The state of a snapshot that is complete, of the expected kind and not older than the store.
    fn check_installer(
        &self,
        installer: &Installer<K::Staging>,
        is_shared: bool,
    ) -> Result<State, StoreError> {
        let state = match &installer.source {
            Some(source) if installer.complete => source.state,
            _ => return Err(StoreError::Snapshot("its last chunk is missing".to_owned())),
        };
        if installer.is_shared != is_shared {
            let kind = |is_shared| if is_shared { "the shared state alone" } else { "a whole store" };
            return Err(StoreError::Snapshot(format!(
                "expected {}, found {}",
                kind(is_shared),
                kind(!is_shared)
            )));
        }
        if state.applied_index < self.state.applied_index {
            let old = state.applied_index;
            let have = self.state.applied_index;
            return Err(StoreError::Snapshot(format!("it is at index {old}, the store is at {have}")));
        }
        Ok(state)
    }
}

/// The sender's store, as each chunk describes it.
#[derive(PartialEq, Eq)]
struct Source {
    state: State,
    tombstones: RangeTombstones,
}

/// The decoded content of a chunk; entries are slices of it.
struct ChunkContent {
    source: Source,
    /// Its number, from 0.
    chunk: u64,
    last: bool,
    is_shared: bool,
    entries: Vec<ChunkEntry>,
}

struct ChunkEntry {
    space: Space,
    key: Bytes,
    value: Bytes,
}

impl ChunkContent {
    fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        const WHAT: &str = "snapshot chunk";
        let mut decoder = Decoder::new(without_checksum(bytes, WHAT)?);
        let is_shared = bytes[0] == VERSION_SHARED;
        decoder.format(WHAT, if is_shared { VERSION_SHARED } else { VERSION })?;
        let (state, tombstones) = State::decode_with(decoder.bytes("state")?)?;
        let chunk = decoder.varint("chunk number")?;
        let last = decoder.flag("flag of the last chunk")?;

        let mut entries = Vec::new();
        while !decoder.is_empty() {
            let space = decode_space(&mut decoder)?;
            let key = decoder.bytes("key")?;
            if key.is_empty() || key.len() > crate::kv::ENGINE_KEY_BYTES_MAX {
                return Err(DecodeError::OutOfRange { what: "key" });
            }
            entries.push(ChunkEntry { space, key, value: decoder.bytes("value")? });
        }
        Ok(Self { source: Source { state, tombstones }, chunk, last, is_shared, entries })
    }
}

fn decode_space(decoder: &mut Decoder) -> Result<Space, DecodeError> {
    let tag = decoder.byte("space")?;
    let space = Space::from_number(tag).filter(|space| is_sent(*space));
    space.ok_or(DecodeError::UnknownTag { what: "space", tag })
}

/// Counts are not sent: the receiver does not have to trust the sender's.
fn is_sent(space: Space) -> bool {
    space != Space::Count
}

/// The keys of `space` that follow the entry `after`, which is in that space or an earlier one.
fn span_after(space: Space, after: Option<&(Space, Bytes)>) -> Span {
    match after {
        Some((at, key)) if *at == space => Span { start: successor(key), end: None },
        _ => Span::ALL,
    }
}

/// The entries that all stores of a divided keyspace have.
fn shared_parts() -> [(Space, Span); 2] {
    [(Space::Lease, Span::ALL), (Space::Meta, Span::prefix(meta_key(&[])))]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        // Guarantee (hostile): Arbitrary bytes in a snapshot never cause a panic.
        /// This holds even if the checksum is right.
        #[test]
        fn arbitrary_bytes_do_no_harm(mut bytes: Vec<u8>, versioned: bool) {
            if versioned {
                bytes.insert(0, VERSION);
            }
            let _ = ChunkContent::decode(&with_checksum(bytes.clone()));
            let _ = ChunkContent::decode(&bytes.clone().into());
            let _ = SnapshotCursor::decode(bytes.into());
        }

        #[test]
        fn cursors_come_back(chunk: u64, space in prop::sample::select(&Space::ALL[..]), key: Vec<u8>, started: bool) {
            let cursor = SnapshotCursor { chunk, after: started.then(|| (space, key.into())) };
            let again = SnapshotCursor::decode(cursor.encode());
            if started && !is_sent(space) {
                prop_assert!(again.is_err());
            } else {
                prop_assert_eq!(again, Ok(cursor));
            }
        }
    }
}
