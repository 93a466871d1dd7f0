//! The effects of a node's step, with the state that follows from them: writes and timers.
//!
//! The parts of the node act through [`Fx`]. Raft is a machine of its own inside the node, and
//! [`RaftScope`] turns its effects into those of the node.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};

use synod_machine::{Context, Effects, Mono, NodeId, RequestId, Scope, Ticket};
use synod_raft::{self as raft, PeerMessage, RaftNode};

use super::flow_control::Backlog;
use super::{GroupConfig, Job, MemberMessage, Message, Node, Timer, Write};
use crate::detector::{Outlet, Probe};
use crate::level::PeerLevels;

/// The node's effects, and the state that all its parts share.
pub(super) struct Fx<'a, 'f> {
    pub effects: &'a mut Effects<'f, Node>,
    pub config: &'a GroupConfig,
    pub log: &'a mut LogUsage,
    pub peers: &'a PeerLevels,
    pub timers: &'a mut Timers,
}

/// Which writes of the log Raft still needs, and which are not synced. A ticket identifies a write.
#[derive(Debug, Default)]
pub(super) struct LogUsage {
    /// Raft's last write, unless it is durable.
    pub unsynced: Option<Ticket>,
    /// The bytes of entries in the writes that are not durable.
    pub unsynced_bytes: Backlog<Ticket>,
    /// The node's last write, whether of Raft or of the boot number.
    pub last: Ticket,
    /// The oldest write that Raft still needs.
    pub needed: Ticket,
}

/// Which of the timers for pending requests are armed.
#[derive(Debug, Default)]
pub(super) struct Timers {
    pub request: bool,
    pub resend: bool,
}

impl Fx<'_, '_> {
    /// Arms the timer at which a request that has waited since `oldest` times out. If it is armed
    /// already, that is for an older request. `None` means that no request waits.
    pub fn arm_request_timer(&mut self, cx: &Context<'_>, oldest: Option<Mono>) {
        if !self.timers.request
            && let Some(oldest) = oldest
        {
            let wait = (oldest + self.config.request_time).since(cx.now);
            self.effects.arm(Timer::Request, wait..=wait);
            self.timers.request = true;
        }
    }

    /// Arms the timer that repeats all unanswered requests, unless it is armed.
    pub fn arm_resend_timer(&mut self) {
        if !self.timers.resend {
            self.timers.resend = true;
            let after = self.config.resend_after;
            self.effects.arm(Timer::Resend, after..=after + after / 4);
        }
    }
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

impl Outlet for Fx<'_, '_> {
    fn peers(&self) -> &PeerLevels {
        self.peers
    }

    fn send_probe(&mut self, to: NodeId, probe: Probe) {
        self.send(to, Message::Member(MemberMessage::Probe(probe)));
    }

    fn note_detour(&mut self) {
        self.note("detour", 1);
    }

    fn choose_helper(&mut self, helpers: u32) -> u32 {
        self.choose("helpers", helpers)
    }
}

/// An output of Raft for its node during a step.
pub(super) enum RaftOutput {
    Event(raft::Event),
    Reply(RequestId, raft::Reply),
}

/// Translates the effects of one step of Raft. Events and replies are queued until that step is
/// over: a node that handled them at once would step Raft within Raft.
pub(super) struct RaftScope<'l> {
    pub outputs: &'l mut VecDeque<RaftOutput>,
    pub log: &'l mut LogUsage,
    /// The bytes of entries in the write whose ticket comes next.
    pub write_bytes: usize,
}

impl Scope<RaftNode, Node> for RaftScope<'_> {
    fn message(&mut self, _: NodeId, message: PeerMessage, _: Option<Ticket>) -> Message {
        match message {
            PeerMessage::Log(message) => Message::Raft(message),
            PeerMessage::Recovery(message) => Message::Member(MemberMessage::Recovery(message)),
            other => unreachable!("expected a message about the log or a recovery, found {other:?}"),
        }
    }

    fn timer(&mut self, timer: raft::Timer) -> Timer {
        Timer::Raft(timer)
    }

    fn write(&mut self, write: raft::Write) -> Write {
        if let raft::Write::Append(entries) = &write {
            self.write_bytes = entries.iter().map(raft::Entry::bytes).sum();
        }
        Write::Raft(write)
    }

    fn written(&mut self, ticket: Ticket) {
        self.log.unsynced_bytes.add(ticket, std::mem::take(&mut self.write_bytes));
        self.log.unsynced = Some(ticket);
        self.log.last = ticket;
    }

    fn work(&mut self, job: raft::Job, fx: &mut Effects<'_, Node>) {
        fx.work(Job::Snapshot(job));
    }

    fn reply(&mut self, id: RequestId, reply: raft::Reply, _: &mut Effects<'_, Node>) {
        self.outputs.push_back(RaftOutput::Reply(id, reply));
    }

    fn event(&mut self, event: raft::Event, _: &mut Effects<'_, Node>) {
        self.outputs.push_back(RaftOutput::Event(event));
    }

    /// This only notes the ticket. The node truncates the log at the end of its step, after it has
    /// made sure that its boot number survives.
    fn forget(&mut self, before: Ticket, _: &mut Effects<'_, Node>) {
        self.log.needed = before;
    }
}
