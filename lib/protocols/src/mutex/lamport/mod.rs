//! Lamport's mutual exclusion: each process keeps the whole queue of requests, and logical clocks
//! give it the same order everywhere.
//!
//! # The problem
//!
//! N processes share one resource that only one may hold at a time. All processes are equal, and
//! requests should be granted in the order in which they were made, as far as happens-before
//! defines one.
//!
//! # The rules (numbered as in the paper)
//!
//! Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System", CACM 1978, section
//! "Ordering the Events Totally".
//!
//! 1. To enter, a process puts a request with its clock as stamp into its own queue, and sends it
//!    to all others.
//! 2. A process that receives a request adds it to its queue and answers with a stamped
//!    acknowledgement.
//! 3. To leave, a process removes its request from its queue and sends a stamped release to all
//!    others.
//! 4. A process that receives a release removes the sender's request from its queue.
//! 5. A process enters when its own request is the first in its queue, ordered by (stamp, process),
//!    and it has received a message with a later stamp from each of the others.
//!
//! # What it guarantees
//!
//! Mutual exclusion, no starvation, and entries in the order of the stamps: a request that happened
//! before another is granted before it.
//!
//! # What it assumes
//!
//! Channels are FIFO, because rule 5 takes a later message as proof that no earlier request is in
//! transit. If an acknowledgement overtakes an earlier request, two processes can enter. Channels
//! are also reliable and processes do not crash: a single missing message stops all processes.
//!
//! # What it costs
//!
//! 3 (N - 1) messages per entry: a request, an acknowledgement and a release for each of the
//! others. The synchronization delay, from one process leaving to the next one entering, is one
//! message delay. Nothing is written to disk.
//!
//! # What is left out
//!
//! The optimisation of Ricart and Agrawala, which omits acknowledgements.
//!
//! # Example
//!
//! Both processes ask at once with the same stamp. Both queues put the lower process id first.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::mutex::{Command, Reply, lamport::*};
//!
//! let nodes = [NodeId(1), NodeId(2)];
//! let mut group = synod_sim::manual::Cluster::new();
//! nodes.into_iter().for_each(|me| group.start(me, Process::new(me, nodes)));
//! let [first, second] = nodes.map(|node| group.command(node, Command::Enter));
//! group.run(Duration::ZERO, |_| {});
//! assert_eq!((group.reply(first), group.reply(second)), (Some(&Reply::Entered), None));
//! ```

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::{Command, Reply};
use crate::credible::credible_max;
use crate::pictures;

mod cost;
mod describe;

pub use cost::{messages_per_entry, synchronization_delay};
pub use describe::exclusion;

pub use super::describe::in_order as same_order;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A message between processes, with the sender's clock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// A request to enter (rule 1).
    Request(u64),
    /// The answer to a request (rule 2).
    Acknowledge(u64),
    /// The sender has left (rule 3).
    Release(u64),
}

/// A process that enters when its request is the oldest, and all others have sent later stamps.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    me: NodeId,
    peers: Vec<NodeId>,
    clock: u64,
    /// The known requests that were not released, by stamp, then process.
    queue: BTreeSet<(u64, NodeId)>,
    /// The latest stamp received from each peer.
    heard: BTreeMap<NodeId, u64>,
    waiting: Option<Waiting>,
    /// The stamp of its request while it is in the critical section.
    inside: Option<u64>,
}

/// The client that waits to enter, and the stamp of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Waiting {
    client: RequestId,
    stamp: u64,
}

impl Process {
    /// The process `me` of `processes`. The list may contain `me` or not.
    pub fn new(me: NodeId, processes: impl IntoIterator<Item = NodeId>) -> Self {
        let peers: Vec<NodeId> = processes.into_iter().filter(|peer| *peer != me).collect();
        Process {
            me,
            heard: peers.iter().map(|peer| (*peer, 0)).collect(),
            peers,
            clock: 0,
            queue: BTreeSet::new(),
            waiting: None,
            inside: None,
        }
    }

    /// The stamp of its request if it is in the critical section.
    pub fn inside(&self) -> Option<u64> {
        self.inside
    }

    /// Whether its client waits to enter.
    pub fn waits(&self) -> bool {
        self.waiting.is_some()
    }

    fn broadcast(&self, message: Message, fx: &mut Effects<'_, Self>) {
        for peer in &self.peers {
            fx.send(*peer, message);
        }
    }

    fn command(&mut self, id: RequestId, command: Command, fx: &mut Effects<'_, Self>) {
        match command {
            Command::Enter if self.waiting.is_none() && self.inside.is_none() => {
                // Rule 1.
                self.clock += 1;
                self.waiting = Some(Waiting { client: id, stamp: self.clock });
                self.queue.insert((self.clock, self.me));
                self.broadcast(Message::Request(self.clock), fx);
                self.enter_if_first(fx);
            }
            Command::Leave if self.inside.is_some() => {
                // Rule 3.
                let stamp = self.inside.take().expect("it is inside");
                self.queue.remove(&(stamp, self.me));
                self.clock += 1;
                self.broadcast(Message::Release(self.clock), fx);
            }
            Command::Enter | Command::Leave => fx.reply(id, Reply::Refused),
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, fx: &mut Effects<'_, Self>) {
        let (Message::Request(stamp) | Message::Acknowledge(stamp) | Message::Release(stamp)) = message;
        let Some(heard) = self.heard.get_mut(&from) else {
            fx.note("mutex.stranger", 1);
            return;
        };
        // An implausibly high stamp is dropped, so that one message cannot make the clock overflow.
        if stamp > credible_max(self.clock) {
            fx.note("mutex.nonsense", 1);
            return;
        }

        *heard = stamp.max(*heard);
        self.clock = self.clock.max(stamp) + 1;
        match message {
            Message::Request(stamp) => {
                // Rule 2. A process has one request at a time.
                self.queue.retain(|(_, owner)| *owner != from);
                self.queue.insert((stamp, from));
                self.clock += 1;
                fx.send(from, Message::Acknowledge(self.clock));
            }
            Message::Acknowledge(_) => {}
            // Rule 4.
            Message::Release(_) => self.queue.retain(|(_, owner)| *owner != from),
        }
        self.enter_if_first(fx);
    }

    /// Enters if rule 5 allows it.
    fn enter_if_first(&mut self, fx: &mut Effects<'_, Self>) {
        let Some(Waiting { client, stamp }) = self.waiting else { return };
        let is_first = self.queue.first() == Some(&(stamp, self.me));
        let all_sent_later = self.heard.values().all(|heard| *heard > stamp);
        if is_first && all_sent_later {
            self.waiting = None;
            self.inside = Some(stamp);
            fx.note("mutex.entered", 1);
            fx.reply(client, Reply::Entered);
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

    const NEEDS: Needs = Needs { fifo: true, reliable: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::mutex::LAMPORT;
    const SENTENCES: &'static [Sentence] = pictures::mutex::LAMPORT_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Start { .. } | Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.text("part", super::part(self.inside.is_some(), self.waiting.is_some()));
        view.show("clock", self.clock);
        view.pairs("queue", self.queue.iter().map(|(stamp, node)| (node, stamp)));
        view.pairs("heard", &self.heard);
        let requests = self.queue.iter().map(|(stamp, node)| alloc::format!("{node} at {stamp}"));
        // An entry whose name begins with `_` is only for `pictures/mutex.rs`.
        view.pairs("_queue", super::places(requests));

        if let Some(Waiting { stamp, .. }) = self.waiting {
            let ahead = self.queue.range(..(stamp, self.me)).map(|(_, node)| *node);
            let silent = self.heard.iter().filter(|(node, heard)| (**heard, **node) < (stamp, self.me));
            view.waits_for(ahead.chain(silent.map(|(node, _)| *node)));
        }
    }
}
