//! Translates Raft's effects into those of the node.
//!
//! Messages, timers, writes and jobs are wrapped with the group. Events and replies for the group
//! are queued until Raft's step is over: a group that handled them at once would step Raft within
//! Raft.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut};

use synod_machine::{Effects, NodeId, RequestId, Scope, Ticket};
use synod_raft::{self as raft, Raft};

use super::flow_control::Backlog;
use crate::level::PeerLevels;
use crate::{GroupId, Job, Message, Node, Timer, Write};

/// The node's effects, and the state that its groups share.
pub struct Fx<'a, 'f> {
    pub effects: &'a mut Effects<'f, Node>,
    pub log: &'a mut LogUsage,
    pub(crate) peers: &'a PeerLevels,
}

impl<'f> Deref for Fx<'_, 'f> {
    type Target = Effects<'f, Node>;

    fn deref(&self) -> &Self::Target {
        self.effects
    }
}

impl DerefMut for Fx<'_, '_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        self.effects
    }
}

/// Which part of the log each group still needs or has not synced.
#[derive(Clone, Debug, Default)]
pub struct LogUsage {
    /// The last write of each group that has writes that are not durable.
    pub unsynced: BTreeMap<GroupId, Ticket>,
    /// The bytes of entries in the writes that are not durable.
    pub unsynced_bytes: Backlog<Ticket>,
    /// The last write of all.
    pub last: Ticket,
    /// The oldest write that each group still needs.
    pub needed: BTreeMap<GroupId, Ticket>,
    /// Whether `needed` has changed since the node last truncated the log.
    pub needed_changed: bool,
}

/// An output of Raft for its group during a step.
pub(super) enum RaftOutput {
    Event(raft::Event),
    Reply(RequestId, raft::Reply),
}

/// Translates the effects of one step of Raft.
pub(super) struct RaftScope<'l> {
    pub group: GroupId,
    pub outputs: &'l mut VecDeque<RaftOutput>,
    pub log: &'l mut LogUsage,
    /// The bytes of entries in the write whose ticket comes next.
    pub write_bytes: usize,
}

impl Scope<Raft, Node> for RaftScope<'_> {
    fn message(&mut self, _: NodeId, message: raft::Message, _: Option<Ticket>) -> Message {
        Message::Raft { group: self.group, message }
    }

    fn timer(&mut self, timer: raft::Timer) -> Timer {
        Timer::Raft(self.group, timer)
    }

    fn write(&mut self, write: raft::Write) -> Write {
        if let raft::Write::Append(entries) = &write {
            self.write_bytes = entries.iter().map(raft::Entry::bytes).sum();
        }
        Write::Raft { group: self.group, write }
    }

    fn written(&mut self, ticket: Ticket) {
        self.log.unsynced.insert(self.group, ticket);
        self.log.unsynced_bytes.add(ticket, std::mem::take(&mut self.write_bytes));
        self.log.last = ticket;
    }

    fn work(&mut self, job: raft::Job, fx: &mut Effects<'_, Node>) {
        fx.work(Job::Snapshot { group: self.group, job });
    }

    fn reply(&mut self, id: RequestId, reply: raft::Reply, _: &mut Effects<'_, Node>) {
        self.outputs.push_back(RaftOutput::Reply(id, reply));
    }

    fn event(&mut self, event: raft::Event, _: &mut Effects<'_, Node>) {
        self.outputs.push_back(RaftOutput::Event(event));
    }

    fn forget(&mut self, before: Ticket, _: &mut Effects<'_, Node>) {
        self.log.needed.insert(self.group, before);
        self.log.needed_changed = true;
    }
}
