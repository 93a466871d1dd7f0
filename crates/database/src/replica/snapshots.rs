//! Sends a replica's snapshots to peers in chunks, and installs those that it receives.
//!
//! Sending: a peer that is behind gets the store as of its first request. The view is kept until
//! the last chunk, while the replica continues to apply entries. Receiving: chunks are checked and
//! written beside the present store, which serves until the last one is there. Then the snapshot
//! replaces it. A chunk that is repeated or out of order is answered with the cursor of the next
//! one.
//!
//! A snapshot of a divided keyspace has the shared state only. Its receiver keeps its keys, and
//! copies their changes from other replicas. Raft knows such a snapshot by an earlier entry than
//! the one that it was taken at (`group/truncation.rs`).

use bytes::Bytes;
use synod_machine::{NodeId, Output, RequestId};
use synod_raft::{self as raft, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{Installer, SnapshotCursor, StoreError, View};

use super::metadata::META_SESSIONS;
use super::sharding::{ShardFlaw, is_local};
use super::{Replica, Unpersisted, expect_engine};
use crate::level::exit_with;
use crate::lives::REPLACE;
use crate::session::Sessions;
use crate::{Alarm, AlarmKind, Applied, Done, Level, Node, Refusal, Reply};

/// A disk that was full for a moment fails one transfer, and the next one begins by itself. A
/// member whose engine fails again has to stop, since it would never catch up.
const FAILED_TRANSFERS_MAX: u32 = 2;

impl<K: Kv> Replica<K> {
    /// Does a snapshot job for Raft.
    pub(super) fn snapshot(&mut self, job: raft::Job, out: &mut Output<Node>) {
        let done = match job {
            raft::Job::Release { peer } => {
                self.outgoing.remove(&peer);
                return;
            }
            raft::Job::Read { peer, point, cursor } => self.read_chunk(peer, point, cursor),
            raft::Job::Install { point, chunk, .. } => self.install_chunk(point, chunk, out),
        };
        out.done(Done::Snapshot { group: self.config.group, done });
    }

    pub(super) fn is_corrupt(&self, member: NodeId) -> bool {
        self.cluster.alarms.contains(&Alarm { member, kind: AlarmKind::Corrupt })
    }

    fn read_chunk(&mut self, peer: NodeId, point: Option<SnapshotMeta>, cursor: Bytes) -> raft::Done {
        // Corrupt data must not spread.
        if self.is_corrupt(self.config.me) {
            return raft::Done::Unreadable { peer };
        }
        // A first chunk that is read again belongs to the same snapshot. If each retry began
        // another one, a follower behind a slow link would never get beyond the first chunk.
        if point.is_none() {
            if self.config.flaws.snapshot_without_sessions {
                self.store.set_meta(META_SESSIONS, Some(Sessions::default().encode()));
                expect_engine(self.store.flush());
            }
            self.outgoing.insert(peer, (self.point.clone(), self.store.view()));
            if self.config.flaws.snapshot_without_sessions {
                self.flush();
            }
        }
        let Some((held, view)) = self.outgoing.get(&peer) else { return raft::Done::Unreadable { peer } };
        let is_shared = self.shard_map().divided.is_some_and(|divided| divided <= held.index);
        if !is_shared && point.as_ref().is_some_and(|point| point != held) {
            return raft::Done::Unreadable { peer };
        }
        let start = if cursor.is_empty() {
            Ok(SnapshotCursor::default())
        } else {
            SnapshotCursor::decode(cursor.clone())
        };
        let read = if is_shared { View::shared_chunk } else { View::snapshot_chunk };
        match start.map(|start| read(view, &start, self.config.chunk_bytes)) {
            Ok(Ok(chunk)) => {
                let next = chunk.next.map(|next| next.encode());
                let chunk = raft::Chunk { cursor, next, data: chunk.bytes };
                let point = held.clone();
                if chunk.next.is_none() {
                    self.failed_transfers = 0;
                }
                raft::Done::Read { peer, point, chunk }
            }
            Ok(Err(error)) => {
                self.transfer_failed("read a snapshot for another member", &error);
                raft::Done::Unreadable { peer }
            }
            // This member has not issued that cursor.
            Err(_) => raft::Done::Unreadable { peer },
        }
    }

    /// Ends the member when its engine, not the peer, has failed transfers repeatedly.
    fn transfer_failed(&mut self, doing: &str, error: &StoreError) {
        self.failed_transfers += u32::from(error.is_fatal());
        if self.failed_transfers >= FAILED_TRANSFERS_MAX {
            exit_with(format!("the store cannot {doing}: {error}; mend this, and start the member again"));
        }
    }

    fn install_chunk(
        &mut self,
        point: SnapshotMeta,
        chunk: raft::Chunk,
        out: &mut Output<Node>,
    ) -> raft::Done {
        if chunk.cursor.is_empty() {
            let installer = expect_engine(self.store.begin_install());
            self.incoming = Some((point.clone(), installer));
        }
        let Some((_, installer)) = self.incoming.as_mut().filter(|(held, _)| *held == point) else {
            return raft::Done::Uninstallable { point };
        };
        let expected = installer.cursor().encode();
        if !chunk.cursor.is_empty() && chunk.cursor != expected {
            // A repeated chunk, or one out of order.
            return raft::Done::Installed { point, next: Some(expected) };
        }
        match installer.accept(&chunk.data) {
            Ok(false) => {
                let next = Some(installer.cursor().encode());
                return raft::Done::Installed { point, next };
            }
            Ok(true) => {}
            Err(error) => {
                self.incoming = None;
                self.transfer_failed("take the leader's snapshot", &error);
                return raft::Done::Uninstallable { point };
            }
        }
        let Some((_, installer)) = self.incoming.take() else { return raft::Done::Uninstallable { point } };
        self.resume(out);
        if self.cluster.level >= Level::SHARDS && self.point.index >= point.index {
            // The store is ahead of the log, and only the log needs this snapshot.
            self.persist(out);
            return raft::Done::Installed { point, next: None };
        }
        self.install(point, installer, out)
    }

    /// Replaces the store, or only its shared state, durably.
    fn replace_store(&mut self, installer: Installer<K::Staging>) -> Result<(), StoreError> {
        if !installer.is_shared() {
            return self.store.install(installer).map(drop);
        }
        let (seen, is_flawed) =
            (self.store.revision(), self.sharding.has(ShardFlaw::SharedStateLacksSessions));
        self.store
            .install_shared(installer, |name| is_local(name) || (is_flawed && name == META_SESSIONS))?;
        self.fall_behind(seen);
        self.store.flush()?;
        self.store.persist().map(drop)
    }

    fn install(
        &mut self,
        point: SnapshotMeta,
        installer: Installer<K::Staging>,
        out: &mut Output<Node>,
    ) -> raft::Done {
        let (seen, is_shared) = (self.store.revision(), installer.is_shared());
        match self.replace_store(installer) {
            Ok(()) => self.failed_transfers = 0,
            // The engine may have replaced the content or not. The next start finds out.
            Err(error) if error.is_fatal() => {
                exit_with(format!("the store cannot take the leader's snapshot: {error}"))
            }
            Err(_) => return raft::Done::Uninstallable { point },
        }
        let sessions = std::mem::take(&mut self.sessions);
        if let Err(error) = self.load() {
            exit_with(error.to_string());
        }
        let fits = self.point == point || (is_shared && self.point.index > point.index);
        assert!(fits, "expected the snapshot of {point:?}, found that of {:?}", self.point);
        let boot = self.sessions.boot(self.config.me);
        // A recovering member has no boot number.
        if boot > self.boot && self.boot > 0 {
            exit_with(format!(
                "expected a snapshot with changes of this member's start number {} or earlier ones, found one of \
                 start {boot}. Its data directory is an older copy: {REPLACE}",
                self.boot
            ));
        }
        let sequences = self.sessions.decided_since(&sessions, self.config.me, self.boot);
        if is_shared {
            self.follow_snapshot(&sequences);
        }
        if !self.config.flaws.watch_skips_snapshot {
            self.hub.replaced(seen);
        }
        self.unpersisted = Unpersisted::default();
        self.persisting = None;
        self.compacting = true;
        let leases = expect_engine(self.leases());
        out.done(Done::Restored { group: self.config.group, leases, level: self.cluster.level });
        self.report_list(out);
        self.answer_decided(sequences, out);
        raft::Done::Installed { point, next: None }
    }

    /// Answers clients whose changes were applied by entries that the snapshot replaces. The
    /// snapshot's sessions show that they were applied, but their results are lost, so the reply
    /// reports an unknown outcome.
    fn answer_decided(&mut self, sequences: Vec<u64>, out: &mut Output<Node>) {
        for sequence in &sequences {
            out.reply(RequestId(*sequence), Reply::Refused(Refusal::TimedOut { leader_known: true }));
        }
        let applied = Applied { sequences, ..self.recorded_leases() };
        out.done(Done::Applied { group: self.config.group, applied });
    }
}
