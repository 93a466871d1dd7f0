//! Replaces a damaged store by the snapshot of a sound member, while the log and the vote stay.
//!
//! # Problem
//! A replica waits at an entry for data that the sound members have compacted since. No repair can
//! bring that data, but a snapshot has the entry's effect.
//!
//! # Rules
//! 1. The damaged replica asks one sound member for one chunk after the other. It writes them
//!    beside its store, which it keeps until the last chunk is there.
//! 2. It takes only a snapshot of an entry that its node has *passed* to it, that is, has given it
//!    to apply. So to the node it looks as if the entries up to there had been applied, and Raft
//!    takes no part in this.
//! 3. A snapshot that the leader sends comes first.
//! 4. After several failed transfers, the member may recover in a new directory. One is enough if
//!    its snapshot is *out of reach*: it is beyond the passed entries, and no entry has come during
//!    the transfer's last wait. A node takes only a limited number of entries beyond the applied
//!    ones, so every later snapshot would be out of reach too.
//!
//! A replacement needs no other damaged member, so two of them cannot wait for each other. It works
//! only for a whole keyspace, because the snapshot of a divided one has no keys.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Mono, NodeId, Output};
use synod_raft::{Index, SnapshotMeta};
use synod_storage::kv::Kv;
use synod_storage::mvcc::{SnapshotCursor, View};

use super::host::{Applier, Host, Installation};
use crate::node::{Done, Node, RepairMessage};
use crate::repair::message::{ChunkRequest, Repair, StoreChunk};

/// The first wait for a chunk. It doubles, in case the link or the member is only slow.
const CHUNK_TIME: Duration = Duration::from_secs(1);
/// A transfer fails when this many waits for one chunk have been in vain.
const WAITS_MAX: u32 = 5;
/// After so many failed transfers, the member may recover in a new directory.
const FAILURES_MAX: u32 = 3;
/// A sender drops its view after this time without a request. It is longer than all waits together.
const VIEW_TIME: Duration = Duration::from_secs(60);
/// No transfer begins for so long after a chunk of the leader's snapshot.
const LEADER_TIME: Duration = Duration::from_secs(10);

/// The transfers of whole stores to and from this replica.
pub(super) struct Replacement<K: Kv> {
    /// The transfer to this replica, if one is under way.
    fetch: Option<Fetch>,
    /// The number of transfers that have failed since the store was last sound.
    pub failures: u32,
    /// How often the store has been replaced since the start.
    pub successes: u64,
    /// When the leader's last chunk came.
    leader_chunk_at: Option<Mono>,
    /// The snapshots that this replica is sending, by their receivers.
    offers: BTreeMap<NodeId, Offer<K::Snapshot>>,
}

struct Fetch {
    sender: NodeId,
    /// The request for the next chunk.
    request: ChunkRequest,
    /// The number of waits that have begun for this chunk. Each begins with the request, unless the
    /// chunk is here already.
    waits: u32,
    /// When the next wait begins.
    due: Mono,
    /// The chunk that has come and is not installed yet. It stays here until the node has passed
    /// the snapshot's entry to the replica.
    received: Option<StoreChunk>,
    /// The last entry that the node had passed when the present wait began.
    passed: Index,
}

impl Fetch {
    /// Whether the last allowed wait is over.
    fn has_failed(&self) -> bool {
        self.waits > WAITS_MAX
    }

    /// Uses up all waits, so that the present or the next step ends the transfer as a failure.
    fn give_up(&mut self) {
        self.waits = WAITS_MAX + 1;
    }

    /// Begins the next wait, of 1, 2, 4 and so on times [`CHUNK_TIME`]. It requests the chunk,
    /// unless that is here or the transfer has failed.
    fn begin_wait(&mut self, now: Mono, passed: Index, out: &mut Output<Node>) {
        self.passed = passed;
        self.due = now + CHUNK_TIME * (1 << self.waits);
        self.waits += 1;
        if self.received.is_none() && !self.has_failed() {
            let message = RepairMessage(Repair::ChunkWanted(self.request.clone()));
            out.done(Done::RepairMessage { to: self.sender, message });
        }
    }
}

/// The snapshot that a damaged member is fetching.
struct Offer<S> {
    point: SnapshotMeta,
    view: View<S>,
    /// When it is dropped, unless a further request comes.
    until: Mono,
}

impl<K: Kv> Default for Replacement<K> {
    fn default() -> Self {
        Replacement { fetch: None, failures: 0, successes: 0, leader_chunk_at: None, offers: BTreeMap::new() }
    }
}

impl<K: Kv> Replacement<K> {
    pub fn is_fetching(&self) -> bool {
        self.fetch.is_some()
    }

    /// Whether another transfer would fail too.
    pub fn is_futile(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    /// Begins to fetch a store that is beyond the `applied` entry, unless a transfer is under way.
    pub fn begin(&mut self, now: Mono, sender: NodeId, applied: Index) {
        let is_leader_sending = self.leader_chunk_at.is_some_and(|at| now.since(at) < LEADER_TIME);
        if self.fetch.is_none() && !is_leader_sending {
            let request = ChunkRequest { snapshot: None, applied, cursor: Bytes::new() };
            self.fetch =
                Some(Fetch { sender, request, waits: 0, due: now, received: None, passed: Index(0) });
        }
    }

    /// Gives way to a snapshot of the leader.
    pub fn yield_to_leader(&mut self, now: Mono) {
        self.leader_chunk_at = Some(now);
        self.fetch = None;
    }

    /// Sends a damaged member the chunk that it asks for, or says that there is none.
    pub fn answer(
        &mut self,
        now: Mono,
        host: &impl Host<Engine = K>,
        from: NodeId,
        request: ChunkRequest,
        out: &mut Output<Node>,
    ) {
        let chunk = self.read_chunk(now, host, from, &request);
        if chunk.as_ref().is_none_or(|chunk| chunk.next.is_none()) {
            self.offers.remove(&from);
        }
        out.done(Done::RepairMessage { to: from, message: RepairMessage(Repair::Chunk(request, chunk)) });
    }

    fn read_chunk(
        &mut self,
        now: Mono,
        host: &impl Host<Engine = K>,
        peer: NodeId,
        request: &ChunkRequest,
    ) -> Option<StoreChunk> {
        if host.is_corrupt() || host.store().is_damaged() || !host.snapshot_has_keys() {
            return None;
        }

        // A repeated first request gets the same snapshot, since the first answer may be on its
        // way. But the snapshot of an abandoned transfer may be too old for a later one.
        if request.snapshot.is_none() {
            if self.offers.get(&peer).is_some_and(|offer| offer.point.index <= request.applied) {
                self.offers.remove(&peer);
            }
            let new = || Offer { point: host.point().clone(), view: host.store().view(), until: now };
            self.offers.entry(peer).or_insert_with(new);
        }

        let offer = self.offers.get_mut(&peer)?;
        offer.until = now + VIEW_TIME;
        let cursor = match request.snapshot {
            None => SnapshotCursor::default(),
            Some(index) if index == offer.point.index => {
                SnapshotCursor::decode(request.cursor.clone()).ok()?
            }
            Some(_) => return None,
        };
        let chunk = offer.view.snapshot_chunk(&cursor, host.config().chunk_bytes).ok()?;
        let next = chunk.next.map(|next| next.encode());
        Some(StoreChunk { point: offer.point.clone(), data: chunk.bytes, next })
    }

    /// Takes the answer to a request. [`Replacement::step`] installs it.
    pub fn receive(&mut self, from: NodeId, request: &ChunkRequest, chunk: Option<StoreChunk>) {
        let Some(fetch) = &mut self.fetch else { return };
        if fetch.sender != from || fetch.request != *request {
            return;
        }
        match chunk {
            Some(chunk) => fetch.received = Some(chunk),
            // The refusal of a repeated request says nothing against the chunk that is here.
            None if fetch.received.is_some() => {}
            None => fetch.give_up(),
        }
    }

    /// Installs a chunk that has come, and asks for the next. Returns the time of the next step;
    /// `None` if no transfer is under way any more.
    pub fn step<H: Host>(
        &mut self,
        now: Mono,
        host: &mut H,
        applier: &mut impl Applier<H>,
        out: &mut Output<Node>,
    ) -> Option<Mono> {
        if !self.offers.is_empty() {
            // A view keeps dead files on the disk.
            self.offers.retain(|_, offer| now < offer.until);
        }

        let mut fetch = self.fetch.take()?;
        let Some(passed) = host.impairment().last_stalled() else {
            // No entry waits any more, so a repair has helped after all.
            applier.drop_incoming();
            return None;
        };

        if let Some(chunk) = fetch.received.take_if(|chunk| chunk.point.index <= passed) {
            let index = chunk.point.index;
            match applier.install(host, &fetch.request.cursor, chunk, out) {
                Installation::Continues(cursor) => {
                    fetch.request.snapshot = Some(index);
                    fetch.request.cursor = cursor;
                    fetch.waits = 0;
                    fetch.due = now;
                }
                Installation::Done => {
                    self.successes += 1;
                    return None;
                }
                Installation::Failed => fetch.give_up(),
            }
        }

        // The case of rule 4: the chunk is here, but the node has passed no further entry during
        // the last wait.
        let is_out_of_reach = fetch.received.is_some() && fetch.passed == passed;
        if fetch.due <= now {
            fetch.begin_wait(now, passed, out);
        }

        if fetch.has_failed() {
            self.failures += if is_out_of_reach { FAILURES_MAX } else { 1 };
            applier.drop_incoming();
            return None;
        }
        let due = fetch.due;
        self.fetch = Some(fetch);
        Some(due)
    }
}
