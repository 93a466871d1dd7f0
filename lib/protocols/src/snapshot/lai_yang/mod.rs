//! Lai and Yang's snapshot: a consistent global state without markers, over channels that reorder.
//!
//! # The problem
//!
//! [Chandy and Lamport's](super::chandy_lamport) marker separates the messages before a snapshot
//! from those after it. That works only if no message overtakes it. On channels that reorder, each
//! message must carry a mark that shows on which side it belongs.
//!
//! # The rules
//!
//! Lai and Yang 1987 ("On distributed snapshots").
//!
//! 1. Every process is white at first, and turns red when it records its state. Any process may
//!    begin.
//! 2. A message has the colour that its sender had when it sent it.
//! 3. A process that gets a red message while it is white records its state before it processes the
//!    message.
//! 4. A white process keeps the history of its channels: all messages that it has sent and
//!    received. It reports the history with its state to one fixed process, the *collector*. The
//!    state of a channel is what its sender has sent white, less what its receiver has received
//!    white.
//!
//! Colours are numbers here, so that one snapshot can follow another: a message with a higher
//! number than the receiver's is red for it. A history goes back to the process's last report,
//! because the collector keeps what was in transit then. An initiator sends an empty red message,
//! the *announcement*, to all others. Otherwise a process that receives no messages would stay
//! white, and the snapshot would never be complete.
//!
//! # What is guaranteed
//!
//! As with markers, the global state is a consistent cut with the right channel states, so the
//! system could have been in it. The application is neither stopped nor changed. The checks are the
//! same too: `chandy_lamport/invariants.rs`.
//!
//! # What is assumed
//!
//! Messages arrive exactly once, in any order, and processes do not crash. Every process can send
//! to every other and to the collector directly.
//!
//! # What it costs
//!
//! N - 1 announcements and N - 1 reports per snapshot: [`messages`]. With markers it is one for
//! each of up to N (N - 1) channels. The price is memory and longer reports: every message since
//! the last snapshot is in two histories, that of its sender and that of its receiver, whether a
//! snapshot ever comes or not. With markers a process keeps only what arrives while it records.
//! Each message also carries its colour and its number.
//!
//! A message that is held back until a write is durable needs no care: it has its colour already.
//!
//! # What is left out
//!
//! Counting white messages instead of keeping them, which is enough to know that none is in transit
//! (Mattern 1993). Several collectors.
//!
//! ```
//! use synod_protocols::snapshot::lai_yang::messages;
//!
//! assert_eq!(messages(5), 8);
//! ```

mod collection;
mod types;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, NodeId, Picture, RequestId, Sentence, Ticket, View,
};

use super::chandy_lamport::scope::PassOn;
use super::chandy_lamport::{COLLECTIONS_MAX, Command, Event, Recordable, Reply, SnapshotId, Topology};
use crate::credible::credible_max;
use crate::pictures;
use collection::Collection;
pub use types::{Body, Message, Report};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// Messages of one snapshot with `nodes` processes and one initiator: an announcement to each of
/// the others, and a report of each but the collector.
pub const fn messages(nodes: u64) -> u64 {
    2 * nodes.saturating_sub(1)
}

/// An application at one node, and its snapshots.
#[derive(Clone, Debug, Hash)]
pub struct LaiYang<M: Recordable> {
    me: NodeId,
    topology: Topology,
    /// The process that receives all reports.
    collector: NodeId,
    application: M,
    /// The number of the last snapshot for which this process has recorded its state.
    colour: u64,
    history: History<M::Message>,
    /// The collector's state, which is empty at other processes.
    collection: Collection<M::State, M::Message>,
    /// The clients that wait for snapshots: at most [`COLLECTIONS_MAX`], and none except at the
    /// collector.
    clients: Vec<Client>,
}

/// A client that waits until the snapshot with this number is complete.
#[derive(Clone, Debug, Hash)]
struct Client {
    snapshot: u64,
    request: RequestId,
}

/// The messages since the last report.
#[derive(Clone, Debug, Hash)]
struct History<T> {
    /// How many messages were ever sent to each process.
    counts: BTreeMap<NodeId, u64>,
    /// The messages to each process, with their numbers on the channel.
    sent: BTreeMap<NodeId, Vec<(u64, T)>>,
    /// The numbers of the messages from each process.
    received: BTreeMap<NodeId, Vec<u64>>,
}

impl<M: Recordable> LaiYang<M> {
    /// Wraps an application. All processes name the same collector.
    pub fn new(me: NodeId, topology: Topology, collector: NodeId, application: M) -> Self {
        let history = History { counts: BTreeMap::new(), sent: BTreeMap::new(), received: BTreeMap::new() };
        let collection = Collection::new();
        let clients = Vec::new();
        LaiYang { me, topology, collector, application, colour: 0, history, collection, clients }
    }

    /// The wrapped machine, whose state and messages the snapshots record.
    pub fn application(&self) -> &M {
        &self.application
    }

    /// The number of the last snapshot for which it has recorded its state.
    pub fn colour(&self) -> u64 {
        self.colour
    }

    /// Number of messages in its histories.
    pub fn history_entries(&self) -> usize {
        let History { sent, received, .. } = &self.history;
        sent.values().map(Vec::len).sum::<usize>() + received.values().map(Vec::len).sum::<usize>()
    }

    fn id(&self, sequence: u64) -> SnapshotId {
        SnapshotId { collector: self.collector, sequence }
    }

    /// Begins the next snapshot (rule 1).
    fn begin(&mut self, fx: &mut Effects<'_, Self>) {
        self.turn(self.colour + 1, fx);
        for member in self.topology.members.iter().filter(|member| **member != self.me) {
            fx.send(*member, Message { colour: self.colour, body: Body::Announcement });
        }
    }

    /// Records the state for all snapshots up to `colour`, and reports it with the history.
    fn turn(&mut self, colour: u64, fx: &mut Effects<'_, Self>) {
        let report = Report {
            first: self.colour + 1,
            state: self.application.record(),
            sent: core::mem::take(&mut self.history.sent),
            received: core::mem::take(&mut self.history.received),
        };
        self.colour = colour;

        // Each snapshot gets an event. The limit keeps a false, huge colour from causing billions
        // of them.
        let sequences = report.first.max(colour.saturating_sub(COLLECTIONS_MAX as u64))..=colour;
        for sequence in sequences {
            fx.emit(Event::Recorded(self.id(sequence)));
        }
        fx.note("snapshot.history entries", report.entries() as u64);

        if self.collector == self.me {
            self.on_report(self.me, colour, report, fx);
        } else {
            fx.send(self.collector, Message { colour, body: Body::Report(report) });
        }
    }

    fn on_report(
        &mut self,
        from: NodeId,
        colour: u64,
        report: Report<M::State, M::Message>,
        fx: &mut Effects<'_, Self>,
    ) {
        if self.collector != self.me || !self.collection.add(from, colour, report) {
            fx.note("snapshot.nonsense", 1);
            return;
        }
        while let Some(state) = self.collection.next(self.me, &self.topology.members) {
            let complete = self.collection.complete();
            for client in self.clients.extract_if(.., |client| client.snapshot <= complete) {
                fx.reply(client.request, Reply::Snapshot(state.clone()));
            }
            fx.emit(Event::Completed(state));
        }
    }

    fn command(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        command: Command<M::Command>,
        fx: &mut Effects<'_, Self>,
    ) {
        match command {
            Command::Snapshot if self.clients.len() >= COLLECTIONS_MAX => fx.reply(id, Reply::Busy),
            Command::Snapshot if self.collector == self.me => {
                self.clients.push(Client { snapshot: self.colour + 1, request: id });
                self.begin(fx);
            }
            // Only the collector gets the result, so any other node just begins the snapshot.
            Command::Snapshot => {
                self.begin(fx);
                fx.reply(id, Reply::Joined);
            }
            Command::Join(snapshot) => {
                if snapshot == self.id(self.colour + 1) {
                    self.begin(fx);
                }
                fx.reply(id, Reply::Joined);
            }
            Command::Application(command) => self.step_application(cx, Input::Command { id, command }, fx),
        }
    }

    fn receive(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        Message { colour, body }: Message<M::Message, M::State>,
        fx: &mut Effects<'_, Self>,
    ) {
        if !self.topology.members.contains(&from) || colour > credible_max(self.colour) {
            fx.note("snapshot.nonsense", 1);
            return;
        }
        if colour > self.colour {
            // A red message at a white process (rule 3).
            self.turn(colour, fx);
        }
        match body {
            Body::Application { number, message } => {
                self.history.received.entry(from).or_default().push(number);
                self.step_application(cx, Input::Receive { from, message }, fx);
            }
            Body::Announcement => {}
            Body::Report(report) => self.on_report(from, colour, report, fx),
        }
    }

    /// Steps the application. Its messages get their colour, and are kept (rules 2 and 4).
    fn step_application(&mut self, cx: &Context<'_>, input: Input<M>, fx: &mut Effects<'_, Self>) {
        let Self { application, history, colour, .. } = self;
        let wrap_message = |to: NodeId, message: M::Message, _: Option<Ticket>| {
            let count = history.counts.entry(to).or_insert(0);
            *count += 1;
            history.sent.entry(to).or_default().push((*count, message.clone()));
            Message { colour: *colour, body: Body::Application { number: *count, message } }
        };
        fx.scope(&mut PassOn { wrap_message }, |fx| application.step(cx, input, fx));
    }
}

impl<M: Recordable> Machine for LaiYang<M> {
    type Message = Message<M::Message, M::State>;
    type Timer = M::Timer;
    type Command = Command<M::Command>;
    type Reply = Reply<M::Reply, M::State, M::Message>;
    type Event = Event<M::Event, M::State, M::Message>;
    type Write = M::Write;
    type Job = M::Job;
    type Done = M::Done;

    const NEEDS: Needs = Needs { reliable: true, ..M::NEEDS };
    const PICTURES: &'static [Picture] = pictures::clocks::SNAPSHOT;
    const SENTENCES: &'static [Sentence] = pictures::clocks::COLOURS_SAY;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Receive { from, message } => self.receive(cx, from, message, fx),
            Input::Command { id, command } => self.command(cx, id, command, fx),
            Input::Durable(ticket) => self.step_application(cx, Input::Durable(ticket), fx),
            Input::Start { saved } => self.step_application(cx, Input::Start { saved }, fx),
            Input::Fire(timer) => self.step_application(cx, Input::Fire(timer), fx),
            Input::Done(done) => self.step_application(cx, Input::Done(done), fx),
            Input::Link { peer, up } => self.step_application(cx, Input::Link { peer, up }, fx),
        }
    }

    fn inspect(&self, view: &mut View) {
        view.show("colour", self.colour);
        view.show("history", self.history_entries());
        if self.collector == self.me {
            view.show("complete", self.collection.complete());
        }
        self.application.inspect(view);
    }
}
