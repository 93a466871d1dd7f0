//! Centralized mutual exclusion: one process, the coordinator, grants access to the others.
//!
//! # The problem
//!
//! N processes share one resource that only one may hold at a time. The simplest solution is a
//! single queue at one of them.
//!
//! # The rules (Tanenbaum and van Steen, "Distributed Systems", section "A centralized algorithm")
//!
//! 1. To enter, a process sends the coordinator a request.
//! 2. The coordinator grants it at once if the critical section is free, and queues it otherwise.
//! 3. To leave, a process sends a release. The coordinator grants the first request in its queue.
//!
//! The coordinator itself enters through the same queue, without messages.
//!
//! # What it guarantees
//!
//! Mutual exclusion, no starvation because the queue is first come, first served, and entries in
//! the order in which the requests reach the coordinator.
//!
//! # What it assumes
//!
//! Messages arrive, in any order, and the coordinator does not lose its state. It is a single point
//! of failure: while it is down no process can enter, and if it restarts without its state it
//! admits a second process. A process that crashes inside never releases.
//!
//! # What it costs
//!
//! Three messages per entry for any N: request, grant and release. The synchronization delay, from
//! one process leaving to the next one entering, is two message delays: release and grant. Nothing
//! is written to disk.
//!
//! # What is left out
//!
//! The election of another coordinator, and leases for processes that crash inside. The database's
//! own locks have both.
//!
//! # Example
//!
//! `n2` enters after two messages: its request, and the grant of the coordinator `n1`.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::mutex::{Command, Reply, central::*};
//!
//! let nodes = [NodeId(1), NodeId(2)];
//! let mut group = synod_sim::manual::Cluster::new();
//! nodes.into_iter().for_each(|me| group.start(me, Process::new(me, nodes[0])));
//! let request = group.command(nodes[1], Command::Enter);
//! group.run(Duration::ZERO, |_| {});
//! assert_eq!((group.reply(request), group.sent), (Some(&Reply::Entered), 2));
//! ```

use alloc::collections::VecDeque;

use serde::{Deserialize, Serialize};
use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::{Command, Reply};
use crate::pictures;

mod cost;
mod describe;

pub use cost::{messages_per_entry, synchronization_delay};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A message between a process and the coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// A process asks to enter (rule 1).
    Request,
    /// The process may enter (rule 2).
    Grant,
    /// The process has left (rule 3).
    Release,
}

/// The coordinator's queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Queue {
    /// The process that has the grant.
    holder: Option<NodeId>,
    waiting: VecDeque<NodeId>,
}

/// A process, which may be the coordinator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    me: NodeId,
    coordinator: NodeId,
    /// The queue of all requests. It is empty except at the coordinator.
    queue: Queue,
    /// The client that waits to enter.
    waiting: Option<RequestId>,
    is_inside: bool,
}

impl Process {
    /// The process `me`, which asks `coordinator` for access.
    pub fn new(me: NodeId, coordinator: NodeId) -> Self {
        Process { me, coordinator, queue: Queue::default(), waiting: None, is_inside: false }
    }

    /// Whether it is in the critical section.
    pub fn is_inside(&self) -> bool {
        self.is_inside
    }

    /// Whether its client waits to enter.
    pub fn waits(&self) -> bool {
        self.waiting.is_some()
    }

    /// The process that this one waits for. The coordinator waits for the holder while requests are
    /// queued.
    fn awaited(&self) -> Option<NodeId> {
        if self.me != self.coordinator {
            self.waits().then_some(self.coordinator)
        } else if self.queue.waiting.is_empty() {
            None
        } else {
            self.queue.holder
        }
    }

    /// Sends a message to the coordinator, which may be this process.
    fn send_to_coordinator(&mut self, message: Message, fx: &mut Effects<'_, Self>) {
        if self.me == self.coordinator {
            self.coordinate(self.me, message, fx);
        } else {
            fx.send(self.coordinator, message);
        }
    }

    /// Processes a message as coordinator (rules 2 and 3).
    fn coordinate(&mut self, from: NodeId, message: Message, fx: &mut Effects<'_, Self>) {
        match message {
            Message::Request if self.queue.holder.is_none() => self.grant(from, fx),
            Message::Request => self.queue.waiting.push_back(from),
            Message::Release if self.queue.holder == Some(from) => {
                self.queue.holder = None;
                if let Some(next) = self.queue.waiting.pop_front() {
                    self.grant(next, fx);
                }
            }
            Message::Release | Message::Grant => fx.note("mutex.strange message", 1),
        }
    }

    fn grant(&mut self, to: NodeId, fx: &mut Effects<'_, Self>) {
        self.queue.holder = Some(to);
        if to == self.me {
            self.on_grant(fx);
        } else {
            fx.send(to, Message::Grant);
        }
    }

    fn on_grant(&mut self, fx: &mut Effects<'_, Self>) {
        match self.waiting.take() {
            Some(id) => {
                self.is_inside = true;
                fx.note("mutex.entered", 1);
                fx.reply(id, Reply::Entered);
            }
            // No client waits for this grant. It is released, so that others can enter, unless the
            // client is inside by an earlier one.
            None => {
                fx.note("mutex.strange message", 1);
                if !self.is_inside {
                    self.send_to_coordinator(Message::Release, fx);
                }
            }
        }
    }
}

impl Machine for Process {
    type Message = Message;
    type Timer = Never;
    type Command = Command;
    type Reply = Reply;
    type Event = Never;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::mutex::CENTRAL;
    const SENTENCES: &'static [Sentence] = pictures::mutex::CENTRAL_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Command { id, command: Command::Enter } if !self.is_inside && !self.waits() => {
                self.waiting = Some(id);
                self.send_to_coordinator(Message::Request, fx);
            }
            Input::Command { command: Command::Leave, .. } if self.is_inside => {
                self.is_inside = false;
                self.send_to_coordinator(Message::Release, fx);
            }
            Input::Command { id, .. } => fx.reply(id, Reply::Refused),
            Input::Receive { from, message: Message::Grant } if from == self.coordinator => self.on_grant(fx),
            Input::Receive { from, message } if self.me == self.coordinator => {
                self.coordinate(from, message, fx);
            }
            Input::Receive { .. } => fx.note("mutex.strange message", 1),
            Input::Start { .. } | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.text("part", super::part(self.is_inside, self.waiting.is_some()));
        if self.me == self.coordinator {
            view.list("holder", self.queue.holder);
            view.list("queue", &self.queue.waiting);
            // An entry whose name begins with `_` is only for `pictures/mutex.rs`.
            view.pairs("_queue", super::places(self.queue.holder.iter().chain(&self.queue.waiting)));
        }

        view.waits_for(self.awaited());
    }
}
