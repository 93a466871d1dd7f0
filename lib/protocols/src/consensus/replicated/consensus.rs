//! What differs between Raft and Multi-Paxos, beyond the interface of a replicated log.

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

pub trait Hooks:
    ReplicatedLog<Message: Serialize + DeserializeOwned + Send, Write: Serialize + DeserializeOwned + Send>
    + Send
    + Sized
    + 'static
{
    /// The log before its start. It may keep `retained_bytes` of what a snapshot includes.
    fn open(me: NodeId, members: &BTreeSet<NodeId>, saved: &[Self::Write], retained_bytes: usize) -> Self;

    /// The slot that the state must include before the log may receive this message.
    fn required_slot(message: &Self::Message) -> Option<Slot>;

    /// Does a job for an empty snapshot.
    fn work(&self, job: Self::Job) -> Option<Self::Done>;

    /// The message with which a leader tells a waiting follower what is chosen, unless the log
    /// sends one by itself.
    fn announcement(&self) -> Option<Self::Message>;
}

impl Hooks for Raft {
    fn open(me: NodeId, members: &BTreeSet<NodeId>, saved: &[raft::Write], retained_bytes: usize) -> Self {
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
        // One batch in a slot bounds the bytes of messages. Sessions repeat the refused batches.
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

    /// Without it, a follower would learn of its batch only with the next heartbeat.
    fn announcement(&self) -> Option<multi_paxos::Message> {
        if !self.leads() {
            return None;
        }
        let ballot = self.ballot()?;
        Some(multi_paxos::Message::Heartbeat { ballot, round: 0, chosen: self.chosen() })
    }
}
