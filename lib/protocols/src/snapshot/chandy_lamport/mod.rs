//! Chandy and Lamport's snapshot: a consistent global state of a system that keeps running.
//!
//! # The problem
//!
//! No observer can see all processes at the same moment. If each records its state at an arbitrary
//! time, money in transit is counted twice or not at all.
//!
//! # The rules
//!
//! Chandy and Lamport 1985 ("Distributed snapshots: determining global states of distributed
//! systems", section 3.2).
//!
//! - *Marker-sending rule*: a process records its state, and sends a marker on each outgoing
//!   channel before any other message.
//! - *Marker-receiving rule*: a process that receives a marker and has not recorded its state yet
//!   does so now, and the state of the marker's channel is empty. If it has already recorded its
//!   state, the state of the channel is what it received on it since then.
//! - Any process may begin, even several at once: [`Command::Snapshot`] and [`Command::Join`].
//! - A process has finished its part when a marker has arrived on each incoming channel. It sends
//!   the part to the *collector*, the node that the snapshot's id names (section 3.2 leaves this
//!   open). The collector returns the [`GlobalState`].
//!
//! Snapshots have ids and may overlap. Each has its own markers and recordings.
//!
//! *Messages that wait for the disk.* A message that is held back until a write is durable leaves
//! later than it was sent. So a marker must wait as long as the messages before it, and while a
//! marker waits, everything that the application sends waits, too.
//!
//! # What is guaranteed
//!
//! The global state is consistent: it contains the send of each message whose receive it contains.
//! The state of each channel is what was sent before the sender recorded its state and not received
//! before the receiver did. So the system could have been in this state (theorem 1). For a property
//! that stays true once it is true, this means: if it holds in the snapshot, it held when the
//! snapshot ended; if it held when the snapshot began, it holds in the snapshot. The application is
//! neither stopped nor changed. `invariants.rs` checks the cut against all sends and receives.
//!
//! # What is assumed
//!
//! Channels are FIFO and neither lose nor repeat messages, and processes do not crash. Every
//! process can be reached from an initiator over channels. Every process can send to the collector
//! directly.
//!
//! # What it costs
//!
//! One marker per directed channel and snapshot, and N - 1 parts to the collector: [`messages`].
//! Time: the longest path of markers. Memory: the states and the messages on open channels. No
//! forced writes.
//!
//! # What is left out
//!
//! Channels that are not FIFO: [Lai and Yang](super::lai_yang) colour the messages instead of
//! sending markers. Common markers for several concurrent initiators (Spezialetti and Kearns 1986).
//! Snapshots on disk, and restarting a system from one. If a process crashes the snapshot stays
//! incomplete until the node restarts.
//!
//! ```
//! use synod_protocols::snapshot::chandy_lamport::{SnapshotId, messages};
//! use synod_machine::NodeId;
//!
//! // Three nodes that are all connected: 6 markers, and 2 parts that are sent.
//! assert_eq!((messages(3, 6).markers, messages(3, 6).parts), (6, 2));
//! assert_eq!(SnapshotId { collector: NodeId(2), sequence: 1 }.to_string(), "n2/1");
//! ```

pub mod invariants;
pub(super) mod scope;
mod types;

use alloc::collections::{BTreeMap, BTreeSet};

use synod_machine::{
    Context, Effects, Input, Machine, Needs, NodeId, Picture, RequestId, Sentence, Ticket, View,
};

use crate::credible::credible_max;
use crate::pictures;
use scope::PassOn;
pub use types::{Command, Event, GlobalState, Message, Part, Recordable, Reply, SnapshotId, Topology};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The most snapshots that one node collects at a time.
pub const COLLECTIONS_MAX: usize = 64;

/// Messages of one snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Messages {
    /// Markers: one per directed channel.
    pub markers: u64,
    /// Parts that are sent to the collector.
    pub parts: u64,
}

/// The messages of one snapshot with `nodes` processes and `channels` directed channels, for any
/// number of initiators.
pub const fn messages(nodes: u64, channels: u64) -> Messages {
    Messages { markers: channels, parts: nodes.saturating_sub(1) }
}

/// An application at one node, and its snapshots.
#[derive(Clone, Debug, Hash)]
pub struct ChandyLamport<M: Recordable> {
    me: NodeId,
    topology: Topology,
    application: M,
    /// The parts that this node has not finished.
    recordings: BTreeMap<SnapshotId, Recording<M>>,
    /// The snapshots that this node collects.
    collections: BTreeMap<SnapshotId, Collection<M>>,
    /// The number of this node's last snapshot.
    sequence: u64,
    /// For each collector, the number of its newest snapshot that this node has recorded.
    recorded: BTreeMap<NodeId, u64>,
    /// For each peer, the last write that a held message of the application to it waits for. A
    /// marker to that peer must wait as long, or it would overtake the message.
    held: BTreeMap<NodeId, Ticket>,
    /// The last write that a marker waits for. Until it is durable, all new messages of the
    /// application wait too.
    marker_held: Option<Ticket>,
}

/// This node's part of a snapshot, while messages in transit are still added to it.
#[derive(Clone, Debug, Hash)]
struct Recording<M: Recordable> {
    part: Part<M::State, M::Message>,
    /// The incoming channels on which no marker has arrived yet.
    open: BTreeSet<NodeId>,
}

/// The parts of a snapshot that have reached the collector.
#[derive(Clone, Debug, Hash)]
struct Collection<M: Recordable> {
    parts: BTreeMap<NodeId, Part<M::State, M::Message>>,
    /// The command that waits for the result, if a command to this node began the snapshot.
    client: Option<RequestId>,
}

impl<M: Recordable> ChandyLamport<M> {
    /// Wraps an application.
    pub fn new(me: NodeId, topology: Topology, application: M) -> Self {
        ChandyLamport {
            me,
            topology,
            application,
            recordings: BTreeMap::new(),
            collections: BTreeMap::new(),
            sequence: 0,
            recorded: BTreeMap::new(),
            held: BTreeMap::new(),
            marker_held: None,
        }
    }

    /// The wrapped machine, whose state and messages the snapshots record.
    pub fn application(&self) -> &M {
        &self.application
    }

    /// The snapshots whose part this node has not finished, with the channels that are still open.
    pub fn recordings(&self) -> impl Iterator<Item = (SnapshotId, &BTreeSet<NodeId>)> {
        self.recordings.iter().map(|(id, recording)| (*id, &recording.open))
    }

    /// Begins a snapshot that this node collects; `None` if it already collects too many.
    pub fn begin(&mut self, fx: &mut Effects<'_, Self>) -> Option<SnapshotId> {
        self.start(None, fx)
    }

    fn start(&mut self, client: Option<RequestId>, fx: &mut Effects<'_, Self>) -> Option<SnapshotId> {
        if self.collections.len() >= COLLECTIONS_MAX {
            return None;
        }
        self.sequence += 1;
        let id = SnapshotId { collector: self.me, sequence: self.sequence };
        self.collections.insert(id, Collection { parts: BTreeMap::new(), client });
        self.record(id, fx);
        self.finish(id, fx);
        Some(id)
    }

    /// Records the state (marker-sending rule).
    fn record(&mut self, id: SnapshotId, fx: &mut Effects<'_, Self>) {
        let part = Part { state: self.application.record(), channels: BTreeMap::new() };
        self.recordings.insert(id, Recording { part, open: self.topology.incoming.clone() });
        let newest = self.recorded.entry(id.collector).or_insert(0);
        *newest = id.sequence.max(*newest);
        fx.emit(Event::Recorded(id));

        for peer in &self.topology.outgoing {
            match self.held.get(peer) {
                Some(ticket) => {
                    self.marker_held = self.marker_held.max(Some(*ticket));
                    fx.hold(*ticket, |fx| fx.send(*peer, Message::Marker(id)));
                }
                None => fx.send(*peer, Message::Marker(id)),
            }
        }
    }

    /// Processes a marker (marker-receiving rule).
    fn on_marker(&mut self, from: NodeId, id: SnapshotId, fx: &mut Effects<'_, Self>) {
        if !self.topology.incoming.contains(&from) || !self.topology.members.contains(&id.collector) {
            fx.note("snapshot.nonsense", 1);
            return;
        }
        if !self.recordings.contains_key(&id) {
            self.record(id, fx);
        }
        if let Some(recording) = self.recordings.get_mut(&id) {
            recording.open.remove(&from);
            recording.part.channels.entry(from).or_default();
        }
        self.finish(id, fx);
    }

    /// Adds a message to the state of its channel, in each snapshot whose marker has not arrived on
    /// that channel yet (marker-receiving rule).
    fn record_in_transit(&mut self, from: NodeId, message: &M::Message) {
        for recording in self.recordings.values_mut() {
            if recording.open.contains(&from) {
                recording.part.channels.entry(from).or_default().push(message.clone());
            }
        }
    }

    /// Sends the part to the collector once a marker has arrived on every channel.
    fn finish(&mut self, id: SnapshotId, fx: &mut Effects<'_, Self>) {
        let has_all_markers = self.recordings.get(&id).is_some_and(|recording| recording.open.is_empty());
        if !has_all_markers {
            return;
        }
        let Some(Recording { part, .. }) = self.recordings.remove(&id) else { return };
        if id.collector == self.me {
            self.on_part(self.me, id, part, fx);
        } else {
            fx.send(id.collector, Message::Part { id, part });
        }
    }

    fn on_part(
        &mut self,
        from: NodeId,
        id: SnapshotId,
        part: Part<M::State, M::Message>,
        fx: &mut Effects<'_, Self>,
    ) {
        if id.collector != self.me || !self.topology.members.contains(&from) {
            fx.note("snapshot.nonsense", 1);
            return;
        }

        // If other nodes began this snapshot, it has no collection yet.
        let empty = || Collection { parts: BTreeMap::new(), client: None };
        let collection = self.collections.entry(id).or_insert_with(empty);
        collection.parts.insert(from, part);
        if collection.parts.len() < self.topology.members.len() {
            return;
        }

        let Some(Collection { parts, client }) = self.collections.remove(&id) else { return };
        let state = GlobalState { id, parts };
        if let Some(client) = client {
            fx.reply(client, Reply::Snapshot(state.clone()));
        }
        fx.emit(Event::Completed(state));
    }

    fn command(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        command: Command<M::Command>,
        fx: &mut Effects<'_, Self>,
    ) {
        match command {
            Command::Snapshot => {
                if self.start(Some(id), fx).is_none() {
                    fx.reply(id, Reply::Busy);
                }
            }
            Command::Join(snapshot) => {
                let known =
                    self.recorded.get(&snapshot.collector).is_some_and(|last| *last >= snapshot.sequence);
                let is_credible = snapshot.sequence <= credible_max(self.sequence);
                if !known && is_credible && self.topology.members.contains(&snapshot.collector) {
                    // The collector must not use a number again that others used in its name.
                    if snapshot.collector == self.me {
                        self.sequence = self.sequence.max(snapshot.sequence);
                    }
                    self.record(snapshot, fx);
                    self.finish(snapshot, fx);
                }
                fx.reply(id, Reply::Joined);
            }
            Command::Application(command) => self.step_application(cx, Input::Command { id, command }, fx),
        }
    }

    /// Steps the application. Its messages must not overtake a marker that waits.
    fn step_application(&mut self, cx: &Context<'_>, input: Input<M>, fx: &mut Effects<'_, Self>) {
        let Self { application, held, marker_held, .. } = self;

        // Remember which write a message waits for, so that a later marker can wait as long.
        let wrap_message = |to: NodeId, message: M::Message, after: Option<Ticket>| {
            if let Some(after) = after {
                let last = held.entry(to).or_insert(after);
                *last = after.max(*last);
            }
            Message::Application(message)
        };
        let mut scope = PassOn { wrap_message };

        match *marker_held {
            Some(ticket) => {
                fx.hold(ticket, |fx| fx.scope(&mut scope, |fx| application.step(cx, input, fx)));
            }
            None => fx.scope(&mut scope, |fx| application.step(cx, input, fx)),
        }
    }

    /// Forgets the writes up to `ticket`, because the messages that waited for them have left.
    fn on_durable(&mut self, ticket: Ticket) {
        self.held.retain(|_, last| *last > ticket);
        self.marker_held = self.marker_held.filter(|last| *last > ticket);
    }
}

impl<M: Recordable> Machine for ChandyLamport<M> {
    type Message = Message<M::Message, M::State>;
    type Timer = M::Timer;
    type Command = Command<M::Command>;
    type Reply = Reply<M::Reply, M::State, M::Message>;
    type Event = Event<M::Event, M::State, M::Message>;
    type Write = M::Write;
    type Job = M::Job;
    type Done = M::Done;

    const NEEDS: Needs = Needs { fifo: true, reliable: true, ..M::NEEDS };
    const PICTURES: &'static [Picture] = pictures::clocks::SNAPSHOT;
    const SENTENCES: &'static [Sentence] = pictures::clocks::MARKERS_SAY;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Receive { from, message: Message::Application(message) } => {
                self.record_in_transit(from, &message);
                self.step_application(cx, Input::Receive { from, message }, fx);
            }
            Input::Receive { from, message: Message::Marker(id) } => self.on_marker(from, id, fx),
            Input::Receive { from, message: Message::Part { id, part } } => self.on_part(from, id, part, fx),
            Input::Command { id, command } => self.command(cx, id, command, fx),
            Input::Durable(ticket) => {
                self.on_durable(ticket);
                self.step_application(cx, Input::Durable(ticket), fx);
            }
            Input::Start { saved } => self.step_application(cx, Input::Start { saved }, fx),
            Input::Fire(timer) => self.step_application(cx, Input::Fire(timer), fx),
            Input::Done(done) => self.step_application(cx, Input::Done(done), fx),
            Input::Link { peer, up } => self.step_application(cx, Input::Link { peer, up }, fx),
        }
    }

    fn inspect(&self, view: &mut View) {
        let channels = |open| alloc::format!("from {}", crate::words::few(open, usize::MAX));
        if self.recordings().next().is_some() {
            view.pairs("recording", self.recordings().map(|(id, open)| (id, channels(open))));
        }
        view.pairs("collected", self.collections.iter().map(|(id, collection)| (id, collection.parts.len())));
        self.application.inspect(view);
        view.waits_for(self.recordings().flat_map(|(_, open)| open.iter().copied()));
    }
}
