//! What differs between Raft and Multi-Paxos, beyond the interface of a replicated log.
//!
//! `Replicated` saves and transfers the state itself, so the snapshots that the log keeps and sends
//! are *empty*: they name a slot, but have no data.

use alloc::collections::BTreeSet;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_machine::{Never, NodeId};

use crate::consensus::multi_paxos::{self, MultiPaxos};
use crate::consensus::raft::{self, Chunk, Configuration, Done, Job, Raft, SnapshotMeta};
use crate::consensus::replicated_log::{ReplicatedLog, Slot};

/// The slots that a leader of Multi-Paxos works on at once.
const WINDOW: u64 = 8;

/// A log that [`Replicated`](super::Replicated) can use: Raft or Multi-Paxos.
pub trait Consensus: Hooks {}

impl Consensus for Raft {}
impl Consensus for MultiPaxos {}

/// The methods behind `Consensus`. The trait is not exported, so no other crate can implement it.
pub trait Hooks:
    ReplicatedLog<Message: Serialize + DeserializeOwned + Send, Write: Serialize + DeserializeOwned + Send>
    + Send
    + Sized
    + 'static
{
    /// Creates the log, which then gets the `saved` writes with `Input::Start`. When it is
    /// compacted, it may keep `retained_bytes` of the entries that the snapshot includes, for
    /// followers that lag.
    fn open(me: NodeId, members: &BTreeSet<NodeId>, saved: &[Self::Write], retained_bytes: usize) -> Self;

    /// If the message is a snapshot, its slot. The state must include that slot before the log may
    /// receive the message.
    fn required_slot(message: &Self::Message) -> Option<Slot>;

    /// Does one of the log's jobs at once, as is possible with empty snapshots. Returns `None` if
    /// the job has no result.
    fn work(&self, job: Self::Job) -> Option<Self::Done>;

    /// The message with which a leader tells a waiting follower what is chosen, unless the log
    /// sends one by itself.
    fn announcement(&self) -> Option<Self::Message>;
}

impl Hooks for Raft {
    fn open(me: NodeId, members: &BTreeSet<NodeId>, saved: &[raft::Write], retained_bytes: usize) -> Self {
        // Raft must be given the snapshot after which its log begins. That is the last one that it
        // wrote, or else one that has only the first members.
        let base = saved.iter().rev().find_map(|write| match write {
            raft::Write::Base(base) | raft::Write::Reset(base) => Some(base.clone()),
            _ => None,
        });
        let first =
            || SnapshotMeta { configuration: Configuration::of(members.clone()), ..SnapshotMeta::default() };
        let config = raft::Config { retained_bytes_max: retained_bytes, ..raft::Config::default() };
        Raft::new(me, config, base.unwrap_or_else(first))
    }

    fn required_slot(message: &raft::Message) -> Option<Slot> {
        match message {
            raft::Message::Snapshot { point, .. } => Some(Slot(point.index.0)),
            _ => None,
        }
    }

    fn work(&self, job: Job) -> Option<Done> {
        match job {
            // The latest snapshot of the state includes the base of the log.
            Job::Read { peer, point, cursor } => Some(Done::Read {
                peer,
                point: point.unwrap_or_else(|| self.log().base_meta()),
                chunk: Chunk { cursor, next: None, data: Bytes::new() },
            }),
            Job::Install { point, .. } => Some(Done::Installed { point, next: None }),
            Job::Release { .. } => None,
        }
    }

    fn announcement(&self) -> Option<raft::Message> {
        None
    }
}

impl Hooks for MultiPaxos {
    fn open(me: NodeId, members: &BTreeSet<NodeId>, _: &[multi_paxos::Write], _: usize) -> Self {
        // With one batch in a slot, the bytes of a message are bounded. The queue of requests can
        // be short, because a session repeats a batch that was refused.
        let config = multi_paxos::Config {
            window: WINDOW,
            batch_max: 1,
            catch_up_max: 4_096,
            requests_max: 64,
            ..multi_paxos::Config::default()
        };
        MultiPaxos::new(me, config, members.clone())
    }

    fn required_slot(message: &multi_paxos::Message) -> Option<Slot> {
        match message {
            multi_paxos::Message::Snapshot(snapshot) => Some(snapshot.slot),
            _ => None,
        }
    }

    fn work(&self, job: Never) -> Option<Never> {
        match job {}
    }

    /// A heartbeat outside the numbered rounds. Without it, a follower would learn that its batch
    /// is chosen only with the next regular one.
    fn announcement(&self) -> Option<multi_paxos::Message> {
        if !self.leads() {
            return None;
        }
        let ballot = self.ballot()?;
        Some(multi_paxos::Message::Heartbeat { ballot, round: 0, chosen: self.chosen() })
    }
}
