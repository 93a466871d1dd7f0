//! [`Replica`]: the worker that owns the state. It applies entries, and saves, sends and receives
//! snapshots.
//!
//! It runs on its own thread, and does the [`Job`]s of the [`Member`] in their order. A *draft* is
//! a snapshot's file while it is being written. A *session* is one process of a member, which
//! numbers its batches of commands from 0.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use synod_machine::{Mono, NodeId, Output, Worker};
use synod_protocols::consensus::raft::{self, Chunk, Entry, Index, Payload, SnapshotMeta};
use synod_protocols::consensus::replicated::Piece;
use synod_protocols::consensus::replicated::session::Batch;

use crate::StateMachine;
use crate::digest::digest;
use crate::member::{Done, Job, Member, Saved};
use crate::snapshot::{self, Archive, Draft, Header};

/// The names of the two drafts: that of this node's own snapshot, and that of the leader's.
const OWN: &str = "new";
const RECEIVED: &str = "received";
const CHUNK_BYTES: u64 = if cfg!(test) { 256 } else { 1 << 20 };
/// A snapshot up to this size is decoded as a test, which takes the memory of a second state.
const TESTED_BYTES_MAX: u64 = 16 << 20;

/// The state, which readers share. It is `None` only while a snapshot replaces it, or if that has
/// failed.
pub(crate) type Shared<S> = Arc<RwLock<Option<S>>>;

pub(crate) struct Replica<S, A: Archive> {
    state: Shared<S>,
    /// The last applied entry and the sessions, which the next snapshot will have as its header.
    header: Header,
    /// The session of this process.
    session: u64,
    pub archive: A,
    /// The snapshot that is in the archive, if there is one.
    saved: Option<Saved>,
    /// The snapshot that each peer is reading, which a newer one must not interrupt.
    served: BTreeMap<NodeId, (Saved, A::File)>,
    /// The leader's snapshot, as far as its chunks have arrived.
    receiving: Option<Draft<A>>,
}

impl<S: StateMachine, A: Archive> Replica<S, A> {
    pub(crate) fn new(state: Shared<S>, archive: A) -> Self {
        Replica {
            state,
            header: Header::default(),
            session: 0,
            archive,
            saved: None,
            served: BTreeMap::new(),
            receiving: None,
        }
    }

    /// Loads the state at a start, and returns the snapshot if there is one. `base` is the entry
    /// after which the log begins, or `None` if Raft has not written one yet.
    fn load(&mut self, base: Option<SnapshotMeta>, pieces: Vec<Piece>) -> io::Result<Option<Saved>> {
        self.archive.discard(OWN);
        self.archive.discard(RECEIVED);
        if let Some(mut file) = self.archive.open()? {
            let bytes = snapshot::verify(&mut file)?;
            self.replace_state(&mut file, bytes)?;
        } else if let (Some(base), Some(bytes)) = (&base, Piece::assemble(pieces)) {
            // The first release kept its snapshots in the log, in pieces. Such a one becomes a
            // file.
            let unfit =
                |_| io::Error::other("the log has a state of another type; use the type that wrote it");
            let (applied, sessions, state) = postcard::from_bytes(&bytes).map_err(unfit)?;
            self.header = Header { applied, sessions, ..Header::default() };
            *write(&self.state) = Some(state);
            self.save(base.clone())?;
        }

        let fits_log = match base {
            Some(base) => self.header.point.index >= base.index,
            None => self.saved.is_none(),
        };
        if !fits_log {
            let advice = "let the node join again on an empty directory";
            return Err(io::Error::other(format!("it is missing, or does not belong to the log; {advice}")));
        }
        Ok(self.saved.clone())
    }

    /// Loads the state from a snapshot's file of `bytes` bytes. The old state is dropped first, so
    /// that the two are never in memory together.
    fn replace_state(&mut self, file: &mut A::File, bytes: u64) -> io::Result<Saved> {
        let mut state = write(&self.state);
        *state = None;
        let (header, new) = snapshot::decode(file)?;
        self.header = header;
        *state = Some(new);
        Ok(self.saved.insert(Saved(self.header.point.clone(), bytes)).clone())
    }

    /// Applies committed entries, and takes a digest of the state at the index `mark`, if there is
    /// one. An empty command is a mark for the comparison of the replicas, and changes nothing.
    fn apply(&mut self, entries: Vec<Entry>, mark: Option<Index>) -> Done<S::Output> {
        let mut outputs = Vec::new();
        let mut taken = None;
        for Entry { index, payload, .. } in entries {
            // A received snapshot may have overtaken these entries.
            if index <= self.header.applied {
                continue;
            }
            let expected = self.header.applied.next();
            assert!(index == expected, "expected the entry at {expected}, found that at {index}");
            self.header.applied = index;
            if mark == Some(index) {
                taken = digest(&*read(&self.state)).map(|digest| (index, digest));
            } else if let Payload::Command(batch) = payload
                && !batch.is_empty()
            {
                outputs.extend(self.apply_batch(&batch));
            }
        }
        Done::Applied { index: self.header.applied, outputs, digest: taken }
    }

    /// Applies a batch if it is the next one of its session, so that a repeated batch is applied
    /// only once. Returns its number and its outputs, if it was applied and is from this process.
    fn apply_batch(&mut self, bytes: &[u8]) -> Option<(u64, Vec<S::Output>)> {
        let Some(Batch { session, number, commands, .. }) = Batch::decode(bytes) else {
            let index = self.header.applied;
            panic!("expected commands of this program at {index}; run the program that wrote them");
        };
        let applied = self.header.sessions.entry(session).or_default();
        if number != *applied {
            return None;
        }
        *applied += 1;
        let mut state = write(&self.state);
        let state = state.as_mut().expect("the state is loaded before the first entry");
        let outputs = commands.into_iter().map(|command| state.apply(command)).collect();
        (session == self.session).then_some((number, outputs))
    }

    /// Saves the state as a snapshot at `point`, unless the archive has one that is as new.
    fn save(&mut self, point: SnapshotMeta) -> io::Result<Saved> {
        if let Some(saved) = self.saved.as_ref().filter(|Saved(known, _)| known.index >= point.index) {
            return Ok(saved.clone());
        }
        let mut draft = Draft::<A>::new(self.archive.create(OWN)?);
        self.header.point = point.clone();
        draft.encode(&self.header, read(&self.state).as_ref().expect("the state is loaded"))?;
        // Whether a state can be decoded depends on its value, and a restart finds out too late.
        if draft.bytes <= TESTED_BYTES_MAX {
            snapshot::decode::<S>(&mut draft.file)?;
        }
        self.archive.publish(OWN, draft.file)?;
        Ok(self.saved.insert(Saved(point, draft.bytes)).clone())
    }

    /// Reads a chunk of the saved snapshot for a peer. A cursor is the offset in the file, and is
    /// empty for the first chunk.
    fn read_chunk(&mut self, peer: NodeId, cursor: Bytes) -> io::Result<raft::Done> {
        if cursor.is_empty() {
            let opened = self.saved.clone().zip(self.archive.open()?);
            self.served.insert(peer, opened.ok_or(io::ErrorKind::NotFound)?);
        }
        let unreadable = Ok(raft::Done::Unreadable { peer });
        let Some((Saved(point, bytes), file)) = self.served.get_mut(&peer) else { return unreadable };
        let Some(offset) = offset(&cursor) else { return unreadable };
        let data = snapshot::read_at(file, offset, CHUNK_BYTES)?;
        let end = offset.saturating_add(CHUNK_BYTES);
        let next = (end < *bytes).then(|| Bytes::copy_from_slice(&end.to_be_bytes()));
        Ok(raft::Done::Read { peer, point: point.clone(), chunk: Chunk { cursor, next, data: data.into() } })
    }

    /// Adds a chunk to the leader's snapshot. After the last chunk it replaces the state, and
    /// returns the snapshot.
    fn install(&mut self, Chunk { cursor, next, data }: &Chunk) -> io::Result<Option<Saved>> {
        if cursor.is_empty() {
            self.receiving = Some(Draft::new(self.archive.create(RECEIVED)?));
        }
        let mut draft = match self.receiving.take() {
            Some(draft) if offset(cursor) == Some(draft.bytes) => draft,
            _ => return Err(io::Error::other("a part of the leader's snapshot is missing")),
        };
        draft.write_all(data)?;
        if next.is_some() {
            self.receiving = Some(draft);
            return Ok(None);
        }
        if !draft.is_intact() {
            return Err(io::Error::other("the leader's snapshot is damaged; hand over the leadership"));
        }
        // From here on the state is gone, so a failure must stop the node.
        match self.adopt(draft) {
            Ok(saved) => Ok(Some(saved)),
            Err(error) => panic!("cannot use the leader's snapshot: {error}"),
        }
    }

    /// Makes a received snapshot the state, and the one that a start loads.
    fn adopt(&mut self, mut draft: Draft<A>) -> io::Result<Saved> {
        let saved = self.replace_state(&mut draft.file, draft.bytes)?;
        self.archive.publish(RECEIVED, draft.file)?;
        Ok(saved)
    }

    fn serve_raft(&mut self, job: raft::Job, out: &mut Output<Member<S>>) {
        let done = match job {
            raft::Job::Release { peer } => {
                self.served.remove(&peer);
                return;
            }
            raft::Job::Read { peer, cursor, .. } => match self.read_chunk(peer, cursor) {
                Ok(done) => done,
                Err(error) => {
                    out.done(Done::TransferFailed(error.to_string()));
                    raft::Done::Unreadable { peer }
                }
            },
            raft::Job::Install { point, chunk, .. } => match self.install(&chunk) {
                Ok(saved) => {
                    if let Some(saved) = saved {
                        let batches = self.header.sessions.get(&self.session).copied().unwrap_or(0);
                        out.done(Done::Received(saved, batches));
                    }
                    raft::Done::Installed { point, next: chunk.next }
                }
                Err(error) => {
                    self.archive.discard(RECEIVED);
                    out.done(Done::TransferFailed(error.to_string()));
                    raft::Done::Uninstallable { point }
                }
            },
        };
        out.done(Done::Raft(done));
    }
}

/// The offset in the file that a cursor names; `None` if the cursor is malformed.
fn offset(cursor: &[u8]) -> Option<u64> {
    if cursor.is_empty() { Some(0) } else { cursor.try_into().ok().map(u64::from_be_bytes) }
}

fn read<S>(state: &Shared<S>) -> RwLockReadGuard<'_, Option<S>> {
    state.read().expect("only this thread changes the state")
}

fn write<S>(state: &Shared<S>) -> RwLockWriteGuard<'_, Option<S>> {
    state.write().expect("only this thread changes the state")
}

impl<S: StateMachine, A: Archive> Worker<Member<S>> for Replica<S, A> {
    fn work(&mut self, _: Mono, job: Job, out: &mut Output<Member<S>>) {
        match job {
            Job::Load { session, base, pieces } => {
                self.session = session;
                let loaded = self.load(base, pieces);
                out.done(Done::Loaded(loaded.map_err(|error| format!("cannot use the snapshot: {error}"))));
            }
            Job::Apply(entries, mark) => out.done(self.apply(entries, mark)),
            Job::Save(point) => {
                out.done(Done::Saved(self.save(point).map_err(|error| error.to_string())));
                // A successful save has published its draft. This removes that of a failed one.
                self.archive.discard(OWN);
            }
            Job::Raft(job) => self.serve_raft(job, out),
        }
    }

    fn idle(&mut self, _: Mono, _: &mut Output<Member<S>>) -> bool {
        false
    }
}
