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
/// The most votes of an acceptor beyond the slots that it knows to be chosen. A promise and a
/// checkpoint hold all of them, and with the largest batches these make 7 MiB.
const VOTES_MAX: u64 = 28;

/// A log that [`Replicated`](super::Replicated) can use: Raft or Multi-Paxos.
pub trait Consensus: Hooks {}

impl Consensus for Raft {}
impl Consensus for MultiPaxos {}

/// When the log may receive a message.
pub enum Admission {
    Now,
    /// When the state includes this slot.
    After(Slot),
    /// The message counts as lost.
    Never,
}

pub trait Hooks:
    ReplicatedLog<Message: Serialize + DeserializeOwned + Send, Write: Serialize + DeserializeOwned + Send>
    + Send
    + Sized
    + 'static
{
    /// The log before its start. It may keep `retained_bytes` of what a snapshot includes.
    fn open(me: NodeId, members: &BTreeSet<NodeId>, saved: &[Self::Write], retained_bytes: usize) -> Self;

    fn admit(&self, message: &Self::Message) -> Admission;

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

    fn admit(&self, message: &raft::Message) -> Admission {
        match message {
            raft::Message::Snapshot { point, .. } => Admission::After(Slot(point.index.0)),
            _ => Admission::Now,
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
            catch_up_max: 12,
            requests_max: 64,
            ..multi_paxos::Config::default()
        };
        MultiPaxos::new(me, config, members.clone())
    }

    fn admit(&self, message: &multi_paxos::Message) -> Admission {
        match message {
            multi_paxos::Message::Snapshot(snapshot) => Admission::After(snapshot.slot),
            multi_paxos::Message::Accept { first, values, .. }
                if first.0.saturating_add(values.len() as u64) > self.chosen().next().0 + VOTES_MAX =>
            {
                Admission::Never
            }
            _ => Admission::Now,
        }
    }

    fn work(&self, job: Never) -> Option<Never> {
        match job {}
    }

    /// Without it, a follower would learn of its batch only with the next heartbeat.
    fn announcement(&self) -> Option<multi_paxos::Message> {
        let ballot = self.ballot().filter(|_| self.leads())?;
        Some(multi_paxos::Message::Heartbeat { ballot, round: 0, chosen: self.chosen() })
    }
}
