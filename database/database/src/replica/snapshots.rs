//! Sends a replica's snapshots to peers in chunks, and installs those that it receives.
//!
//! Sending: a peer that is behind gets the store as of its first request. The view is kept until
//! the last chunk, while the replica continues to apply entries. Receiving: chunks are checked and
//! written beside the present store, which serves until the last one is there. Then the snapshot
//! replaces it. A chunk that is repeated or out of order is answered with the cursor of the next
//! one. A snapshot's *point* is the last entry that it includes.
//!
//! A snapshot of a divided keyspace has only the *shared state*, which is what all members have in
//! common, without any keys. Its receiver keeps its keys, and copies their changes from other
//! replicas. Raft knows such a snapshot by an earlier entry than the one that it was taken at
//! (`node/group/shards.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::{NodeId, Output, RequestId};
use synod_raft::{self as raft, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{Installer, SnapshotCursor, StoreError, View};

use super::apply;
use super::base::Base;
use super::damage::Installation;
use super::failure::expect_engine;
use super::sharding::Sharding;
use super::state::State;
use crate::level::exit_with;
use crate::lives::REPLACE;
use crate::metadata::{META_SESSIONS, is_local};
use crate::node::{Applied, Done, Node, Refusal, Reply};
use crate::repair::message::StoreChunk;
use crate::session::Sessions;
use crate::{DamageFlaw, Level, ShardFlaw};

/// The member stops when its engine has failed this many transfers in a row. A disk that was full
/// for a moment fails one transfer, and the next one begins by itself. A member whose engine fails
/// again would never catch up.
const FAILED_TRANSFERS_MAX: u32 = 2;

/// The snapshots that are on their way to or from this replica.
pub(super) struct Snapshots<K: Kv> {
    /// The snapshots that are being sent, by their receivers.
    outgoing: BTreeMap<NodeId, Outgoing<K>>,
    incoming: Option<Incoming<K>>,
    /// Transfers that the engine has failed since the last that succeeded.
    failed_transfers: u32,
}

/// The store as of a peer's first request.
struct Outgoing<K: Kv> {
    /// The last entry that was applied to `view`.
    point: SnapshotMeta,
    view: View<K::Snapshot>,
}

/// The part of a snapshot that has arrived, beside the present store.
struct Incoming<K: Kv> {
    point: SnapshotMeta,
    installer: Installer<K::Staging>,
}

impl<K: Kv> Default for Snapshots<K> {
    fn default() -> Self {
        Snapshots { outgoing: BTreeMap::new(), incoming: None, failed_transfers: 0 }
    }
}

impl<K: Kv> Snapshots<K> {
    /// Does a snapshot job for Raft.
    pub fn work(
        &mut self,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        job: raft::Job,
        out: &mut Output<Node>,
    ) {
        let done = match job {
            raft::Job::Release { peer } => {
                self.outgoing.remove(&peer);
                return;
            }
            raft::Job::Read { peer, point, cursor } => self.read_chunk(&mut base.state, peer, point, cursor),
            raft::Job::Install { point, chunk, .. } => self.install_chunk(base, sharding, point, chunk, out),
        };
        out.done(Done::Snapshot(done));
    }

    /// Installs the chunk at `cursor` of a snapshot that replaces a damaged store.
    ///
    /// Raft takes no part in this. So the snapshot's point must be among the entries that the node
    /// has already given to the replica, and that wait there for a repair. To the node it then
    /// looks as if they had been applied (`damage/replacement.rs`).
    ///
    /// # Panics
    /// If no entry waits for a repair, or the snapshot is of a later entry than the last one that
    /// waits.
    pub fn install_repair(
        &mut self,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        cursor: &Bytes,
        StoreChunk { point, data, next }: StoreChunk,
        out: &mut Output<Node>,
    ) -> Installation {
        let last_waiting = base.impairment.last_stalled();
        assert!(
            last_waiting.is_some_and(|last| last >= point.index),
            "expected a snapshot of an entry that waits for a repair, up to {last_waiting:?}, found {point:?}"
        );
        // A snapshot is of no use if it has none of the waiting entries, or no keys.
        if point.index <= base.state.point.index || !base.state.snapshot_has_keys() {
            return Installation::Failed;
        }

        let chunk = raft::Chunk { cursor: cursor.clone(), next, data };
        match self.install_chunk(base, sharding, point, chunk, out) {
            raft::Done::Installed { next: Some(cursor), .. } => Installation::Continues(cursor),
            raft::Done::Installed { next: None, .. } => {
                // Raft has not seen this snapshot, so it learns here what the log may drop.
                base.persist(out);
                Installation::Done
            }
            _ => Installation::Failed,
        }
    }

    /// Removes the part of a snapshot that has been received.
    pub fn drop_incoming(&mut self) {
        self.incoming = None;
    }

    /// Reads the chunk at `cursor` for a peer. `point` names the snapshot that is being sent, and
    /// `None` begins a new one. An empty cursor stands for the first chunk.
    fn read_chunk(
        &mut self,
        state: &mut State<K>,
        peer: NodeId,
        point: Option<SnapshotMeta>,
        cursor: Bytes,
    ) -> raft::Done {
        // A planted bug makes damage count as a failure of the engine.
        let heeds_damage = !state.has_damage_flaw(DamageFlaw::SnapshotEndsMember);
        // Corrupt data must not spread, and a transfer that meets damage has to begin again.
        if state.is_corrupt() || (state.store.is_damaged() && state.snapshot_has_keys() && heeds_damage) {
            return raft::Done::Unreadable { peer };
        }

        // A first chunk that is read again belongs to the same snapshot. If each retry began
        // another one, a follower behind a slow link would never get beyond the first chunk.
        if point.is_none() {
            self.begin_sending(state, peer);
        }

        let Some(Outgoing { point: view_point, view }) = self.outgoing.get(&peer) else {
            return raft::Done::Unreadable { peer };
        };
        let is_shared = state.is_snapshot_shared(view_point.index);
        // Raft knows a shared snapshot by an earlier entry, so its points cannot be compared.
        if !is_shared && point.as_ref().is_some_and(|point| point != view_point) {
            return raft::Done::Unreadable { peer };
        }
        let Some(start) = decode_cursor(&cursor) else {
            return raft::Done::Unreadable { peer };
        };

        let read = if is_shared { View::shared_chunk } else { View::snapshot_chunk };
        match read(view, &start, state.config.chunk_bytes) {
            Ok(chunk) => {
                let next = chunk.next.map(|next| next.encode());
                let chunk = raft::Chunk { cursor, next, data: chunk.bytes };
                let point = view_point.clone();
                if chunk.next.is_none() {
                    self.failed_transfers = 0;
                }
                raft::Done::Read { peer, point, chunk }
            }
            Err(error) if error.is_damage() && heeds_damage => raft::Done::Unreadable { peer },
            Err(error) => {
                self.transfer_failed("read a snapshot for another member", &error);
                raft::Done::Unreadable { peer }
            }
        }
    }

    /// Keeps the present view of the store as the snapshot for a peer.
    fn begin_sending(&mut self, state: &mut State<K>, peer: NodeId) {
        // A planted bug empties the session table while the view is taken.
        let omits_sessions = state.config.flaws.snapshot_without_sessions;
        if omits_sessions {
            state.store.set_meta(META_SESSIONS, Some(Sessions::default().encode()));
            expect_engine(state.store.flush());
        }
        self.outgoing.insert(peer, Outgoing { point: state.point.clone(), view: state.store.view() });
        if omits_sessions {
            state.flush();
        }
    }

    /// Ends the member when its engine, not the peer, has failed transfers repeatedly.
    fn transfer_failed(&mut self, doing: &str, error: &StoreError) {
        // Only a failure of the engine counts.
        self.failed_transfers += u32::from(error.is_fatal());
        if self.failed_transfers >= FAILED_TRANSFERS_MAX {
            exit_with(format!("the store cannot {doing}: {error}; mend this, and start the member again"));
        }
    }

    /// Takes a chunk of the snapshot at `point`. A chunk with an empty cursor begins a transfer.
    fn install_chunk(
        &mut self,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        point: SnapshotMeta,
        chunk: raft::Chunk,
        out: &mut Output<Node>,
    ) -> raft::Done {
        // A move has replaced the store, and the engine must not go back to content that was staged
        // before its present one. So a transfer that is under way has to begin again.
        if base.state.was_emptied {
            base.state.was_emptied = false;
            self.incoming = None;
        }
        if chunk.cursor.is_empty() {
            let installer = expect_engine(base.state.store.begin_install());
            self.incoming = Some(Incoming { point: point.clone(), installer });
        }

        let incoming = self.incoming.as_mut().filter(|incoming| incoming.point == point);
        let Some(Incoming { installer, .. }) = incoming else {
            return raft::Done::Uninstallable { point };
        };
        let expected = installer.cursor().encode();
        if !chunk.cursor.is_empty() && chunk.cursor != expected {
            // A repeated chunk, or one out of order.
            return raft::Done::Installed { point, next: Some(expected) };
        }

        // The installer says whether this was the last chunk.
        match installer.accept(&chunk.data) {
            Ok(false) => raft::Done::Installed { point, next: Some(installer.cursor().encode()) },
            Ok(true) => self.finish_installation(base, sharding, point, out),
            Err(error) => {
                self.incoming = None;
                self.transfer_failed("take the leader's snapshot", &error);
                raft::Done::Uninstallable { point }
            }
        }
    }

    /// Replaces the store by the incoming snapshot, whose last chunk has come.
    fn finish_installation(
        &mut self,
        base: &mut Base<K>,
        sharding: &mut Sharding,
        point: SnapshotMeta,
        out: &mut Output<Node>,
    ) -> raft::Done {
        let Some(Incoming { installer, .. }) = self.incoming.take() else {
            return raft::Done::Uninstallable { point };
        };
        // Entries that have waited for the copy of a shard are applied first.
        apply::resume(base, sharding, out);
        if base.state.cluster.status.level >= Level::SHARDS && base.state.point.index >= point.index {
            // From this format level on, a log may end before its store. The leader then sends a
            // snapshot that the store includes already. The store stays, and is made durable,
            // because Raft lets the log begin after the snapshot's point.
            base.persist(out);
            return raft::Done::Installed { point, next: None };
        }

        // The last revision that the watches and the keys have from the old store.
        let seen = base.state.store.revision();
        let is_shared = installer.is_shared();
        match replace_store(&mut base.state, installer) {
            Ok(()) => self.failed_transfers = 0,
            // The engine may have replaced the content or not. The next start finds out.
            Err(error) if error.is_fatal() => {
                exit_with(format!("the store cannot take the leader's snapshot: {error}"))
            }
            Err(_) => return raft::Done::Uninstallable { point },
        }

        let sequences = load(&mut base.state, &point, is_shared);
        if is_shared {
            sharding.follow_snapshot(base, seen, &sequences);
        }
        if !base.state.config.flaws.watch_skips_snapshot {
            base.hub.replaced(seen);
        }
        base.persistence.settle();
        report(&base.state, sequences, out);
        raft::Done::Installed { point, next: None }
    }
}

/// The place in a snapshot that a cursor names, where an empty one is the beginning. `None` for
/// bytes that this member cannot have issued.
fn decode_cursor(cursor: &Bytes) -> Option<SnapshotCursor> {
    if cursor.is_empty() {
        return Some(SnapshotCursor::default());
    }
    SnapshotCursor::decode(cursor.clone()).ok()
}

/// Replaces the store, or only its shared state, durably.
fn replace_store<K: Kv>(state: &mut State<K>, installer: Installer<K::Staging>) -> Result<(), StoreError> {
    if !installer.is_shared() {
        state.store.install(installer)?;
        return Ok(());
    }

    let seen = state.store.revision();
    // The metadata that is this member's own stays. A planted bug keeps the old session table too.
    let is_flawed = state.has(ShardFlaw::SharedStateLacksSessions);
    state.store.install_shared(installer, |name| is_local(name) || (is_flawed && name == META_SESSIONS))?;
    // The keys are still at the revision `seen`, so they are marked as needing the later changes.
    state.fall_behind(seen)?;

    state.store.flush()?;
    state.store.persist()?;
    Ok(())
}

/// Reads the state of an installed snapshot. Returns the sequence numbers of this node's proposals
/// that it has applied.
fn load<K: Kv>(state: &mut State<K>, point: &SnapshotMeta, is_shared: bool) -> Vec<u64> {
    let sessions = std::mem::take(&mut state.sessions);
    if let Err(error) = state.load() {
        exit_with(error.to_string());
    }
    let fits = state.point == *point || (is_shared && state.point.index > point.index);
    assert!(fits, "expected the snapshot of {point:?}, found that of {:?}", state.point);

    let boot = state.sessions.boot(state.config.me);
    // A recovering member has the boot number 0 until it has caught up.
    if boot > state.boot && state.boot > 0 {
        exit_with(format!(
            "expected a snapshot with changes of this member's start number {} or earlier ones, found one of \
             start {boot}. Its data directory is an older copy: {REPLACE}",
            state.boot
        ));
    }

    // The snapshot may have compacted history that is not swept yet.
    state.compacting = true;
    state.sessions.decided_since(&sessions, state.config.me, state.boot)
}

/// Tells the node of an installed snapshot, and answers the clients whose changes it has applied.
/// Their results are lost, so the reply reports an unknown outcome.
fn report<K: Kv>(state: &State<K>, sequences: Vec<u64>, out: &mut Output<Node>) {
    out.done(Done::Restored { leases: expect_engine(state.leases()), level: state.cluster.status.level });
    state.report_list(out);
    state.report_phase(out);
    for sequence in &sequences {
        out.reply(RequestId(*sequence), Reply::Refused(Refusal::TimedOut { leader_known: true }));
    }
    out.done(Done::Applied(Applied { sequences, ..state.recorded_leases() }));
}
