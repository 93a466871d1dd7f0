//! Sending and installing snapshots in chunks, and compacting the log (paper, section 7).
//!
//! The state machine is not part of this node: the node's worker reads and installs the chunks as
//! jobs. One chunk is in flight at a time. The follower names the chunk that it wants next, so a
//! lost message costs only that chunk. A follower that has lost its position, because it restarted
//! or the leader changed, requests the first one. The positions are cursors chosen by the worker,
//! unlike the paper's byte offsets, so a snapshot need not be a single file.
//!
//! While the last chunk is being installed the state machine is replaced. Until that is done the
//! node accepts no entries, commits nothing and does not stand for election.
//!
//! Compaction keeps a bounded tail of entries for followers that lag. Within a larger bound it also
//! keeps what a follower needs from the end of its snapshot up to the commit index. Otherwise a
//! follower would need one snapshot after the other, whenever more than the tail is written while
//! it installs one.
//!
//! A snapshot's *point* is its [`SnapshotMeta`], which names the last entry that it includes. The
//! *base* of the log is the entry after which the log begins.

use bytes::Bytes;
use synod_machine::{Context, NodeId, RequestId};

use super::{
    Chunk, Done, Event, Fx, Index, Job, Message, Mode, PendingForget, Raft, Refusal, Reply, SnapshotMeta,
    Term, Transfer, Write,
};
use crate::credible::credible_max;
use crate::removal::DurablyApplied;

/// A snapshot that is being installed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SnapshotInstall {
    /// The term of the leader that sends it. Replicas at one point hold the same data, but may lay
    /// them out differently, so chunks of two leaders do not fit together.
    term: Term,
    point: SnapshotMeta,
    /// The cursor at which the next chunk must begin.
    expected: Bytes,
    /// Set while the worker installs a chunk.
    busy: Option<BusyWith>,
}

/// The chunk that the worker is installing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct BusyWith {
    /// Whether it is the last chunk, which replaces the state machine.
    is_last: bool,
}

impl SnapshotInstall {
    fn is_at_last_chunk(&self) -> bool {
        self.busy.is_some_and(|chunk| chunk.is_last)
    }
}

impl Raft {
    /// Starts sending a snapshot to a follower that needs entries which are gone.
    pub(super) fn send_snapshot(&mut self, cx: &Context<'_>, peer: NodeId, fx: &mut Fx) {
        let Some(progress) = self.progress_mut(peer) else { return };
        fx.note("raft.snapshot_sent", 1);
        progress.mode = Mode::Snapshot(Transfer::default());
        progress.restart_retry_wait(cx.now);
        self.read_chunk(peer, fx);
    }

    /// Makes the worker read the chunk that the follower wants.
    pub(super) fn read_chunk(&mut self, peer: NodeId, fx: &mut Fx) {
        let Some(progress) = self.progress_mut(peer) else { return };
        if let Mode::Snapshot(transfer) = &mut progress.mode
            && !transfer.reading
        {
            transfer.reading = true;
            fx.work(Job::Read { peer, point: transfer.point.clone(), cursor: transfer.cursor.clone() });
        }
        self.arm_retry(peer, fx);
    }

    /// Handles the result of a job of the worker.
    pub(super) fn on_done(&mut self, cx: &Context<'_>, done: Done, fx: &mut Fx) {
        match done {
            Done::Read { peer, point, chunk } => self.on_chunk_read(cx, peer, point, chunk, fx),
            Done::Unreadable { peer } => self.on_chunk_unreadable(peer, fx),
            Done::Installed { point, next } => self.on_installed(cx, &point, next, fx),
            Done::Uninstallable { point } => {
                if self.installing.as_ref().is_some_and(|installing| installing.point == point) {
                    self.installing = None;
                    // The empty cursor asks for the snapshot from its beginning.
                    self.request_chunk(point.index, Some(Bytes::new()), fx);
                }
            }
        }
    }

    /// Sends a follower the chunk that the worker has read for it, if it is still wanted.
    fn on_chunk_read(
        &mut self,
        cx: &Context<'_>,
        peer: NodeId,
        point: SnapshotMeta,
        chunk: Chunk,
        fx: &mut Fx,
    ) {
        let base = self.log.base().index;
        let term = self.term;
        let Some(progress) = self.progress_mut(peer) else {
            // This node no longer leads, or the peer is no longer a member.
            fx.work(Job::Release { peer });
            return;
        };
        let Mode::Snapshot(transfer) = &mut progress.mode else { return };
        if !transfer.reading || transfer.cursor != chunk.cursor {
            // The answer to an earlier job.
            return;
        }
        transfer.reading = false;
        if point.index < base || transfer.point.as_ref().is_some_and(|known| *known != point) {
            // Either the entries after this snapshot are gone, so that it would only lead to
            // another one. Or the worker began another snapshot, for an earlier term in which this
            // node led, and the chunks do not fit together. The next retry begins a new snapshot.
            *transfer = Transfer::default();
            return;
        }
        transfer.point = Some(point.clone());
        if cx.credit.bytes(peer) < chunk.data.len() {
            // The transport has no room. The next retry reads the chunk again.
            fx.note("raft.no_credit", 1);
            return;
        }
        self.send(peer, Message::Snapshot { term, point, chunk }, fx);
    }

    fn on_chunk_unreadable(&mut self, peer: NodeId, fx: &mut Fx) {
        let Some(progress) = self.progress_mut(peer) else { return };
        if let Mode::Snapshot(transfer) = &mut progress.mode {
            // The next retry begins a new snapshot. An immediate attempt might fail again.
            *transfer = Transfer::default();
            self.arm_retry(peer, fx);
        }
    }

    /// Handles a follower's answer about the snapshot that ends at `index`. `next` is the cursor of
    /// the chunk that it wants, or `None` if it has everything up to `index`.
    pub(super) fn on_snapshot_progress(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        index: Index,
        next: Option<Bytes>,
        fx: &mut Fx,
    ) {
        let Some(next) = next else {
            self.on_appended(cx, from, index, fx);
            return;
        };
        self.hear(from, cx.now);
        let Some(progress) = self.progress_mut(from) else { return };
        if let Mode::Snapshot(transfer) = &mut progress.mode
            && transfer.point.as_ref().is_some_and(|point| point.index == index)
        {
            if transfer.cursor == next {
                // The wanted chunk is under way already, so this is a second answer, to a chunk
                // that arrived twice. Sending the chunk again would make all later ones travel
                // twice too. If it was lost, the retry sends it.
                return;
            }
            transfer.reading = false;
            transfer.cursor = next;
            self.on_progress(cx, from);
            self.read_chunk(from, fx);
        }
    }

    /// Handles a chunk from the leader: gives it to the worker, or asks for the one that is due.
    pub(super) fn on_snapshot(&mut self, from: NodeId, point: SnapshotMeta, chunk: Chunk, fx: &mut Fx) {
        // No leader has a snapshot of a later term than its own. And after an incredibly high index
        // the log could not continue.
        if point.term > self.term || point.index.0 > credible_max(self.log.last().index.0) {
            fx.note("raft.nonsense", 1);
            return;
        }
        if self.contradicts_committed(from, point.last_included(), &[], fx) {
            return;
        }
        if point.index <= self.commit {
            // This node has these entries already. They may not be durable yet, so the answer
            // waits.
            if !self.is_installing_last() {
                self.installing = None;
            }
            let message = Message::SnapshotProgress { term: self.term, index: point.index, next: None };
            self.send_when_durable(point.index, from, message, fx);
            return;
        }

        let begins = chunk.cursor.is_empty();
        match &mut self.installing {
            // The last chunk is being installed: this message was sent before the leader could
            // know.
            Some(installing) if installing.is_at_last_chunk() => return,
            // The worker's answer identifies a snapshot only by its point. So until it has
            // answered, no chunk of the same point is taken, even if another leader sends it.
            Some(installing) if installing.busy.is_some() && installing.point == point => return,
            // The chunk belongs to the snapshot that is being installed.
            Some(installing) if installing.term == self.term && installing.point == point => {
                if installing.expected != chunk.cursor {
                    let next = Some(installing.expected.clone());
                    self.request_chunk(point.index, next, fx);
                    return;
                }
            }
            // A first chunk begins a new installation, in place of any other.
            _ if begins => {
                let expected = Bytes::new();
                let term = self.term;
                self.installing = Some(SnapshotInstall { term, point: point.clone(), expected, busy: None });
            }
            // The chunk is from the middle of an unknown snapshot, so the leader must begin again.
            _ => {
                self.request_chunk(point.index, Some(Bytes::new()), fx);
                return;
            }
        }
        if let Some(installing) = &mut self.installing {
            installing.busy = Some(BusyWith { is_last: chunk.next.is_none() });
            fx.work(Job::Install { from, point, chunk });
        }
    }

    /// Sends the leader the position at which the next chunk must begin.
    fn request_chunk(&mut self, index: Index, next: Option<Bytes>, fx: &mut Fx) {
        if let Some(leader) = self.leader {
            self.send(leader, Message::SnapshotProgress { term: self.term, index, next }, fx);
        }
    }

    /// Handles a chunk that the worker has stored. `next` is `None` after the last one, when the
    /// snapshot has replaced the state machine.
    fn on_installed(&mut self, cx: &Context<'_>, point: &SnapshotMeta, next: Option<Bytes>, fx: &mut Fx) {
        let Some(installing) = self.installing.as_mut().filter(|installing| installing.point == *point)
        else {
            return;
        };
        installing.busy = None;
        if let Some(next) = next {
            installing.expected = next.clone();
            self.request_chunk(point.index, Some(next), fx);
            return;
        }
        self.installing = None;
        fx.note("raft.snapshot_installed", 1);
        self.reset_log(point.clone(), fx);
        self.commit = point.index;
        fx.emit(Event::Restored(point.clone()));
        fx.emit(Event::Configured(self.log.configuration().clone()));
        self.follow_configuration(cx, fx);
        if let Some(leader) = self.leader {
            let message = Message::SnapshotProgress { term: self.term, index: point.index, next: None };
            // The answer acknowledges the entries up to `point`, so it waits for the new base's
            // write.
            let base = self.base_ticket;
            fx.hold(base, |fx| self.send(leader, message, fx));
        }
    }

    /// Whether the last chunk is being installed, so that the state machine is about to change.
    pub(super) fn is_installing_last(&self) -> bool {
        self.installing.as_ref().is_some_and(SnapshotInstall::is_at_last_chunk)
    }

    /// Removes the entries up to `point`, which the state machine durably includes, except for a
    /// tail.
    pub(super) fn compact(&mut self, id: RequestId, point: &SnapshotMeta, fx: &mut Fx) {
        if point.index > self.commit {
            Self::refuse(id, Refusal::Invalid, fx);
            return;
        }
        let config = &self.config;
        let mut base =
            self.log.tail_before(point.index, config.retained_entries_max, config.retained_bytes_max);
        if let Some(needed) = self.needed_by_snapshots().filter(|needed| *needed < base) {
            // Keep as many of the entries that these followers need as the larger bound allows. If
            // the usual tail begins after 900 and a snapshot in transit ends at 700, the base is
            // 700. If the larger bound reaches back only to 800, it is 800.
            let lowest = self.log.tail_before(point.index, usize::MAX, config.catch_up_bytes_max);
            base = base.min(needed.max(lowest));
        }
        if base > self.log.base().index {
            fx.note("raft.compacted", base.0 - self.log.base().index.0);
            self.compact_log(base, DurablyApplied(point.index), fx);
        }
        fx.reply(id, Reply::Completed);
    }

    /// Removes the first entry, which the state machine must durably include. Every member that is
    /// added afterwards gets a snapshot.
    #[doc(hidden)]
    pub fn drop_first_entry(&mut self, fx: &mut Fx) {
        let first = Index(1);
        if self.log.base().index < first && self.commit >= first {
            // The caller vouches for the state machine, as with a request to compact.
            self.compact_log(first, DurablyApplied(first), fx);
        }
    }

    /// The highest base at which the log still serves all followers that receive a snapshot or
    /// catch up after one; `None` if there are none. A follower whose connection broke does not
    /// count: it may never return.
    fn needed_by_snapshots(&self) -> Option<Index> {
        let up = self.as_leader()?.progress.values().filter(|progress| !progress.down);
        let transfers = up.filter_map(|progress| match &progress.mode {
            Mode::Snapshot(transfer) => transfer.point.as_ref().map(|point| point.index),
            _ => progress.catching_up.then_some(progress.matched),
        });
        transfers.min()
    }

    /// Writes the log's new base and the vote, and then forgets the writes that are no longer
    /// needed.
    pub(super) fn write_base(&mut self, base: Write, fx: &mut Fx) {
        self.assert_log_is_whole();
        self.base_ticket = fx.write(base);
        self.rewrite_hard_state(fx);
        let after = self.hard_state.written.max(self.base_ticket);
        self.pending_forget = Some(PendingForget { after, before: self.oldest_ticket() });
    }
}
