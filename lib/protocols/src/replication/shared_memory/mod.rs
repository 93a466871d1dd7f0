//! Shared memory over messages: replicated registers that keep linearizability, sequential, causal
//! or eventual consistency, and no more than that.
//!
//! # The problem
//!
//! Every node has a copy of every key, and clients read and write at their own node. How much may
//! the copies differ, and how long must a client wait so that they do not? Each level below
//! promises less than the one before, and lets clients wait for less.
//!
//! # The rules
//!
//! A read or a write is an operation of the node's client. `n1`, the first node, is the *sequencer*
//! of the first two levels: it puts operations into one order, and sends them to the others in that
//! order. So this is an atomic broadcast in its simplest form.
//!
//! - **Linearizable** ([`Level::Linearizable`]): reads and writes get a place in the total order,
//!   and are answered when they have taken effect there (`total_order.rs`).
//! - **Sequential** ([`Level::Sequential`]; Attiya and Welch, "Sequential Consistency versus
//!   Linearizability", TOCS 1994): only writes get a place. With *fast reads*, a read returns the
//!   node's copy at once, and a write is answered when the node has applied it. With *fast writes*
//!   ([`Config::fast_writes`]), a write is answered at once, and a read waits until the node has
//!   applied its own earlier writes.
//! - **Causal** ([`Level::Causal`]; Ahamad, Neiger, Burns, Kohli and Hutto, "Causal Memory",
//!   Distributed Computing 1995): both are answered at once. A write goes to the others with a
//!   vector of the writes that its node had applied before. They apply it after all of these
//!   (`causal.rs`).
//! - **Eventual** ([`Level::Eventual`]): both are answered at once. Of two writes of a key, the one
//!   with the later stamp stays: *last writer wins* (Johnson and Thomas, "The Maintenance of
//!   Duplicate Databases", RFC 677, 1975). A write is mailed to the others once. Now and then a
//!   node sends all its copies to another: *anti-entropy* (Demers et al., "Epidemic Algorithms for
//!   Replicated Database Maintenance", PODC 1987) repairs lost mail (`eventual.rs`).
//!
//! The first three levels need channels that lose nothing and keep their order. They are built on
//! links that lose, repeat and reorder (`channel.rs`): packets have numbers, and each node
//! regularly reports how many it has received.
//!
//! # What is guaranteed
//!
//! Each level keeps its model, whatever messages are lost, repeated or late, and breaks the next
//! stronger one. Causal memory does not imply that copies ever agree: after two concurrent writes
//! they can differ for good. So the eventual level is not simply weaker; it gives up the order of
//! writes, and promises that the copies converge when writes stop.
//!
//! While a partition lasts, the last two levels answer every request. On the side without the
//! sequencer, the first two refuse every operation that needs the total order. That is the choice
//! of Gilbert and Lynch ("Brewer's Conjecture and the Feasibility of Consistent, Available,
//! Partition-Tolerant Web Services", SIGACT News 2002).
//!
//! # What is assumed
//!
//! Nodes do not crash: a copy, and what waits in a channel, is in memory only. Messages may be
//! lost, repeated and reordered, as long as some arrive. All nodes have the same configuration. A
//! client stays at its node.
//!
//! # What it costs
//!
//! With N nodes and a message delay of d, at a node other than the sequencer (`cost.rs`):
//!
//! | level | read | write | messages a read | messages a write |
//! |---|---|---|---|---|
//! | linearizable | 2d | 2d | 2 | N |
//! | sequential, fast reads | 0 | 2d | 0 | N |
//! | sequential, fast writes | up to 2d | 0 | 0 | N |
//! | causal, eventual | 0 | 0 | 0 | N - 1 |
//!
//! No algorithm is much faster. For sequential consistency the longest read and the longest write
//! take d together (Lipton and Sandberg 1988). If delays vary by u, linearizable reads take u/4 and
//! writes u/2 (Attiya and Welch 1994).
//!
//! # What is left out
//!
//! Crashes: another sequencer would have to be elected, which is consensus (`crate::consensus`). A
//! bound on the packets that wait for a node that cannot be reached. Writes that are merged instead
//! of overwritten, as the siblings of [`quorum`](super::quorum) are. Clients that move from node to
//! node, which need session guarantees.
//!
//! # Example
//!
//! A sequential read returns the old value although the write is complete. A linearizable one
//! waits.
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::replication::shared_memory::*;
//!
//! let (writer, reader, x) = (NodeId(1), NodeId(2), Key(0));
//! let replies = |level, node, command| {
//!     let mut alone = synod_sim::manual::Cluster::new();
//!     alone.start(node, Replica::new(node, [writer, reader], Config { level, ..Config::default() }));
//!     let request = alone.command(node, command);
//!     alone.reply(request).copied()
//! };
//! // n1 is the sequencer, so its write is complete at once.
//! assert_eq!(replies(Level::Sequential, writer, Command::Write(x, 1)), Some(Reply::Written));
//! assert_eq!(replies(Level::Sequential, reader, Command::Read(x)), Some(Reply::Value(0)));
//! assert_eq!(replies(Level::Linearizable, reader, Command::Read(x)), None);
//! ```

mod causal;
mod channel;
mod config;
pub mod cost;
mod describe;
mod eventual;
pub mod invariants;
mod total_order;
mod types;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use crate::clocks::VersionVector;
use crate::pictures;

pub use config::{Config, Level};
pub use types::*;

use causal::Update;
use channel::Channel;
use total_order::Waiting;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A node with its copy of every key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Replica {
    me: NodeId,
    /// The other nodes, in order.
    peers: Vec<NodeId>,
    config: Config,
    copies: BTreeMap<Key, Version>,
    /// The reliable channel to each peer with which this node exchanges packets. With a total
    /// order, channels join only the sequencer and the others. The eventual level has none.
    channels: BTreeMap<NodeId, Channel>,
    /// Operations that wait for the total order, oldest first.
    waiting: VecDeque<Waiting>,
    /// The number of the last operation that was put into `waiting`.
    serial: u64,
    /// Causal: how many writes of each node are applied here.
    applied: VersionVector,
    /// Causal: writes that came before one that they depend on, by writer, oldest first.
    delayed: BTreeMap<NodeId, VecDeque<Update>>,
    /// Eventual: the highest counter of a stamp so far.
    clock: u64,
}

type Fx<'a> = Effects<'a, Replica>;

impl Replica {
    /// The replica at `me`, one of `nodes`.
    pub fn new(me: NodeId, nodes: impl IntoIterator<Item = NodeId>, config: Config) -> Self {
        let peers: BTreeSet<NodeId> = nodes.into_iter().filter(|node| *node != me).collect();
        let mut replica = Replica {
            me,
            peers: peers.into_iter().collect(),
            config,
            copies: BTreeMap::new(),
            channels: BTreeMap::new(),
            waiting: VecDeque::new(),
            serial: 0,
            applied: VersionVector::new(),
            delayed: BTreeMap::new(),
            clock: 0,
        };

        let sequencer = replica.sequencer();
        let has_channel = |peer: &NodeId| match replica.config.level {
            Level::Linearizable | Level::Sequential => me == sequencer || *peer == sequencer,
            Level::Causal => true,
            Level::Eventual => false,
        };
        let channels = replica.peers.iter().copied().filter(has_channel);
        replica.channels = channels.map(|peer| (peer, Channel::default())).collect();
        replica
    }

    /// The value of its copy of a key.
    pub fn value(&self, key: Key) -> Value {
        self.copies.get(&key).map_or(INITIAL, |version| version.value)
    }

    /// The keys that were written, with the values of its copies.
    pub fn copies(&self) -> impl Iterator<Item = (Key, Value)> {
        self.copies.iter().map(|(key, version)| (*key, version.value))
    }

    /// The level of consistency.
    pub fn level(&self) -> Level {
        self.config.level
    }

    /// The node that makes the total order: the first one.
    fn sequencer(&self) -> NodeId {
        self.peers.first().map_or(self.me, |first| self.me.min(*first))
    }

    /// Writes a copy at a level that needs no stamps.
    fn store(&mut self, key: Key, value: Value) {
        self.copies.insert(key, Version { value, stamp: Stamp::default() });
    }

    /// Sends a packet on the reliable channel to a peer.
    fn send(&mut self, to: NodeId, body: Body, fx: &mut Fx<'_>) {
        if let Some(channel) = self.channels.get_mut(&to) {
            fx.send(to, channel.send(body));
        }
    }

    fn command(&mut self, id: RequestId, command: Command, fx: &mut Fx<'_>) {
        match (self.config.level, command) {
            (Level::Linearizable | Level::Sequential, _) => self.order(id, command, fx),
            (_, Command::Read(key)) => fx.reply(id, Reply::Value(self.value(key))),
            (Level::Causal, Command::Write(key, value)) => {
                self.write_causal(key, value, fx);
                fx.reply(id, Reply::Written);
            }
            (Level::Eventual, Command::Write(key, value)) => {
                self.write_eventual(key, value, fx);
                fx.reply(id, Reply::Written);
            }
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, fx: &mut Fx<'_>) {
        let is_eventual = self.config.level == Level::Eventual;
        match (self.channels.get_mut(&from), message) {
            (Some(channel), Message::Packet { number, body }) => {
                for body in channel.receive(number, body) {
                    self.take(from, body, fx);
                }
            }
            (Some(channel), Message::Received(count)) => {
                for packet in channel.confirm(count) {
                    fx.note("memory.resent", 1);
                    fx.send(from, packet);
                }
            }
            (None, Message::Mail { key, version }) if is_eventual => self.merge(key, version, fx),
            (None, Message::Copies(copies)) if is_eventual => {
                for (key, version) in copies {
                    self.merge(key, version, fx);
                }
            }
            _ => fx.note("memory.nonsense", 1),
        }
    }

    /// Handles the next packet of a channel.
    fn take(&mut self, from: NodeId, body: Body, fx: &mut Fx<'_>) {
        let is_causal = self.config.level == Level::Causal;
        let sequencer = self.sequencer();
        match body {
            Body::Request(command) if !is_causal && self.me == sequencer => self.sequence(from, command, fx),
            Body::Order { origin, command } if !is_causal && from == sequencer => {
                self.deliver(origin, command, fx);
            }
            Body::Update { key, value, seen } if is_causal => self.on_update(from, key, value, &seen, fx),
            _ => fx.note("memory.nonsense", 1),
        }
    }

    /// Reports this node's state, so that the others can repeat lost packets or update their
    /// copies.
    fn exchange(&mut self, fx: &mut Fx<'_>) {
        if self.config.level == Level::Eventual && !self.peers.is_empty() {
            let index = fx.choose("memory.peer", self.peers.len() as u32);
            let peer = self.peers[index as usize];
            fx.send(peer, Message::Copies(self.copies.clone()));
        }
        for (peer, channel) in &self.channels {
            fx.send(*peer, Message::Received(channel.received()));
        }
        self.arm_exchange(fx);
    }

    fn arm_exchange(&self, fx: &mut Fx<'_>) {
        let every = self.config.exchange_every;
        fx.arm(Timer::Exchange, every..=every * 2);
    }
}

impl Machine for Replica {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Never;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs::NONE;
    const PICTURES: &'static [Picture] = pictures::replication::MEMORY;
    const SENTENCES: &'static [Sentence] = pictures::replication::MEMORY_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_>) {
        match input {
            Input::Start { .. } => self.arm_exchange(fx),
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { from, message } if self.peers.contains(&from) => self.receive(from, message, fx),
            Input::Receive { .. } => fx.note("memory.stranger", 1),
            Input::Fire(Timer::Exchange) => self.exchange(fx),
            Input::Fire(Timer::GiveUp(serial)) => self.give_up(serial, fx),
            Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("level", self.config.level);
        for (key, value) in self.copies() {
            view.show(&alloc::format!("{key}"), value);
        }
        view.show("waiting", self.waiting.len());
        if self.config.level == Level::Causal {
            view.text("applied", &self.applied);
            view.show("delayed", self.delayed.values().map(VecDeque::len).sum::<usize>());
        }

        let level = self.config.level;
        // `_copies` is only for `pictures/replication.rs`, which draws a column for each pair.
        let mut copies = Vec::new();
        for (key, value) in self.copies() {
            copies.push((alloc::format!("{level:?}/{key}"), alloc::format!("{value:?}")));
        }
        if !self.waiting.is_empty() {
            // A bare number would look like the value beside it.
            let requests = match self.waiting.len() {
                1 => "1 request".into(),
                count => alloc::format!("{count} requests"),
            };
            copies.push((alloc::format!("{level:?}/waiting"), requests));
        }
        view.pairs("_copies", copies);

        let waits_for_sequencer = self.sequencer() != self.me && !self.waiting.is_empty();
        view.waits_for(waits_for_sequencer.then_some(self.sequencer()));
    }
}
