//! Taking, saving and transferring snapshots, in pieces.
//!
//! A snapshot is written before the log hears of it. Writes become durable in order, so a restart
//! never finds a log that begins after the saved state.
//!
//! The log's own snapshots are empty. When a peer's log sends one that is ahead of this node's
//! state, the node keeps that message back, fetches the state from the peer, and only then passes
//! the message to its log.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use synod_machine::{Mono, NodeId, Ticket};

use super::{Consensus, Error, Event, Fx, Message, Piece, Replica, Replicated, StateMachine, Write};

const PIECE_BYTES_MAX: usize = 256 << 10;
/// The time after which a missing piece may be requested again. There is no timer for this: it
/// happens when the peer's log repeats its snapshot message.
const PATIENCE: Duration = Duration::from_millis(500);

/// A node's last snapshot and its transfers. `M` is the type of the log's messages.
#[derive(Clone, Debug)]
pub(super) struct Snapshots<M> {
    latest: Option<Snapshot>,
    /// The ticket of the first piece of `latest`; 0 if no snapshot was written since the start. The
    /// disk must keep this write and all later ones.
    begins: Ticket,
    /// The bytes of the log that were applied since the last snapshot, or the last attempt at one.
    logged_bytes: usize,
    /// The snapshots that peers are fetching, which newer ones must not interrupt.
    served: BTreeMap<NodeId, Snapshot>,
    fetching: Option<Fetching<M>>,
}

/// An encoded `Replica`, with a random id.
#[derive(Clone, Debug)]
struct Snapshot {
    id: u64,
    bytes: Bytes,
}

/// The transfer of a peer's snapshot to this node.
#[derive(Clone, Debug)]
struct Fetching<M> {
    from: NodeId,
    /// The log's message that waits for the state.
    held: M,
    /// When the last piece was requested.
    asked: Mono,
    assembly: Assembly,
}

/// The first pieces of a snapshot.
#[derive(Clone, Debug, Default)]
struct Assembly {
    id: u64,
    bytes: Vec<u8>,
}

impl<M> Default for Snapshots<M> {
    fn default() -> Self {
        Snapshots {
            latest: None,
            begins: Ticket(0),
            logged_bytes: 0,
            served: BTreeMap::new(),
            fetching: None,
        }
    }
}

impl<M> Snapshots<M> {
    pub fn begins(&self) -> Ticket {
        self.begins
    }

    /// Counts bytes that were applied from the log.
    pub fn count(&mut self, bytes: usize) {
        self.logged_bytes += bytes;
    }

    /// Whether to take a snapshot: the log has grown by more than `least_bytes`, and by more than
    /// the size of the last snapshot. The latter keeps the cost for each command constant.
    pub fn is_due(&self, least_bytes: usize) -> bool {
        let state_bytes = self.latest.as_ref().map_or(0, |latest| latest.bytes.len());
        self.logged_bytes > least_bytes.max(state_bytes)
    }
}

impl Snapshot {
    fn piece(&self, offset: usize) -> Piece {
        let bytes = self.bytes.slice(offset..self.bytes.len().min(offset + PIECE_BYTES_MAX));
        Piece { snapshot: self.id, offset: offset as u64, total: self.bytes.len() as u64, bytes }
    }

    fn decode<S: StateMachine>(&self) -> Option<Replica<S>> {
        postcard::from_bytes_exact(&self.bytes).ok()
    }
}

impl Assembly {
    /// Adds a piece if it is the next one, or the first of another snapshot. Returns whether it was
    /// added.
    fn add(&mut self, piece: &Piece) -> bool {
        if piece.offset == 0 && piece.snapshot != self.id {
            *self = Assembly { id: piece.snapshot, bytes: Vec::new() };
        }
        let is_next = piece.snapshot == self.id && piece.offset == self.bytes.len() as u64;
        let fits = is_next && !piece.bytes.is_empty();
        if fits {
            self.bytes.extend_from_slice(&piece.bytes);
        }
        fits
    }

    /// Takes the snapshot out, once all its `total` bytes are there.
    fn finish(&mut self, total: u64) -> Option<Snapshot> {
        if (self.bytes.len() as u64) < total {
            return None;
        }
        Some(Snapshot { id: self.id, bytes: core::mem::take(&mut self.bytes).into() })
    }
}

/// The last snapshot that is complete among these pieces.
fn assemble(pieces: Vec<Piece>) -> Option<Snapshot> {
    let mut assembly = Assembly::default();
    let mut latest = None;
    for piece in pieces {
        // A crash may have interrupted an earlier attempt to save the same snapshot.
        if piece.offset == 0 {
            assembly = Assembly::default();
        }
        if assembly.add(&piece)
            && let Some(snapshot) = assembly.finish(piece.total)
        {
            latest = Some(snapshot);
        }
    }
    latest
}

impl Piece {
    /// The bytes of the last complete snapshot, for the migration to `synod-replicated`.
    #[doc(hidden)]
    pub fn assemble(pieces: Vec<Piece>) -> Option<Bytes> {
        assemble(pieces).map(|snapshot| snapshot.bytes)
    }
}

impl<L: Consensus, S: StateMachine> Replicated<L, S> {
    /// Adopts the last saved snapshot that is complete.
    pub(super) fn restore(&mut self, pieces: Vec<Piece>) {
        self.snapshots.latest = assemble(pieces);
        if let Some(snapshot) = &self.snapshots.latest {
            self.replica =
                snapshot.decode().expect("expected a saved state of this program; run the one that wrote it");
        }
    }

    /// Saves the state. Returns whether the log may be cut.
    pub(super) fn take_snapshot(&mut self, fx: &mut Fx<'_, L, S>) -> bool {
        self.snapshots.logged_bytes = 0;
        let encoded = postcard::to_vec(&self.replica).ok();
        let snapshot = encoded.map(|bytes| Snapshot { id: fx.entropy(), bytes: bytes.into() });
        // Whether postcard can read what it wrote depends on the value, and a restart is too late
        // to find out.
        let Some(snapshot) = snapshot.filter(|snapshot| snapshot.decode::<S>().is_some()) else {
            fx.note("replicated.snapshots_failed", 1);
            fx.emit(Event::SnapshotFailed);
            return false;
        };
        fx.note("replicated.snapshots_taken", 1);
        self.save(snapshot, fx);
        true
    }

    /// Writes a snapshot in pieces, makes it the latest, and ends a fetch that is under way.
    fn save(&mut self, snapshot: Snapshot, fx: &mut Fx<'_, L, S>) {
        let snapshots = &mut self.snapshots;
        snapshots.begins = fx.write(Write::Piece(snapshot.piece(0)));
        for offset in (0..snapshot.bytes.len()).step_by(PIECE_BYTES_MAX).skip(1) {
            fx.write(Write::Piece(snapshot.piece(offset)));
        }
        snapshots.latest = Some(snapshot);
        snapshots.logged_bytes = 0;
        snapshots.fetching = None;
    }

    /// Requests the state from the sender of `held`, a snapshot message that the log must not get
    /// before that state is here. The pieces of an earlier attempt are kept.
    pub(super) fn fetch(&mut self, now: Mono, from: NodeId, held: L::Message, fx: &mut Fx<'_, L, S>) {
        let fetching = &mut self.snapshots.fetching;
        if fetching.as_ref().is_some_and(|fetching| now.since(fetching.asked) < PATIENCE) {
            return;
        }
        let assembly = fetching.take().map(|fetching| fetching.assembly).unwrap_or_default();
        fx.send(from, Message::Fetch { snapshot: assembly.id, offset: assembly.bytes.len() as u64 });
        *fetching = Some(Fetching { from, held, asked: now, assembly });
    }

    /// Sends the requested piece, or the first piece of the latest snapshot if the peer's transfer
    /// cannot continue.
    pub(super) fn serve(&mut self, to: NodeId, id: u64, offset: u64, fx: &mut Fx<'_, L, S>) {
        let Snapshots { latest, served, .. } = &mut self.snapshots;
        // A transfer goes on with the snapshot that it began with, as long as the peer asks for it.
        let continues =
            |snapshot: &Snapshot| snapshot.id == id && (1..snapshot.bytes.len() as u64).contains(&offset);
        let Some(snapshot) = served.remove(&to).filter(continues).or_else(|| latest.clone()) else { return };
        let start = if continues(&snapshot) { offset as usize } else { 0 };
        let piece = snapshot.piece(start);

        let has_more = piece.offset + (piece.bytes.len() as u64) < piece.total;
        if has_more {
            served.insert(to, snapshot);
        }
        fx.note("replicated.pieces_sent", 1);
        fx.send(to, Message::Piece(piece));
    }

    /// Takes a piece. After the last one, returns the message that has waited for the state.
    pub(super) fn on_piece(
        &mut self,
        now: Mono,
        from: NodeId,
        piece: &Piece,
        fx: &mut Fx<'_, L, S>,
    ) -> Option<L::Message> {
        let fetching = self.snapshots.fetching.as_mut().filter(|fetching| fetching.from == from)?;
        if !fetching.assembly.add(piece) {
            return None;
        }
        let Some(snapshot) = fetching.assembly.finish(piece.total) else {
            fetching.asked = now;
            let offset = fetching.assembly.bytes.len() as u64;
            fx.send(from, Message::Fetch { snapshot: piece.snapshot, offset });
            return None;
        };

        let Some(replica) = snapshot.decode() else {
            fx.note("replicated.nonsense", 1);
            return None;
        };
        let held = self.snapshots.fetching.take()?.held;
        // This node's own state is at least as new.
        if replica.applied <= self.replica.applied {
            return None;
        }

        self.replica = replica;
        fx.note("replicated.snapshots_installed", 1);
        self.save(snapshot, fx);

        // The snapshot may include batches of this node, whose outputs it has never seen.
        let session = self.session.id();
        if let Some(last) = self.replica.sessions.get(&session).and_then(|applied| applied.checked_sub(1)) {
            for id in self.session.finish(session, last) {
                fx.reply(id, Err(Error::OutputLost));
            }
        }
        Some(held)
    }
}
