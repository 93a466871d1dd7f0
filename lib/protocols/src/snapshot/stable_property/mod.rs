//! Detects stable properties, such as termination, with repeated snapshots.
//!
//! # The problem
//!
//! Has a distributed computation ended? Each process knows whether it is passive, but a message in
//! transit can make it active again. While an observer inspects the last process, the first may
//! have become active. Deadlocks, lost tokens and garbage are similar: once such a property holds
//! it always holds, but no single process can see it.
//!
//! # The rules
//!
//! Chandy and Lamport 1985, section 5: a property is *stable* if it stays true once it is true.
//! Take a snapshot and check whether the property holds in it; otherwise take the next one.
//!
//! [`Detector`] wraps an application. One node ([`Detector::watching`]) takes a snapshot in every
//! period, and emits [`Event::Detected`] when its [`StableProperty`] holds for the first time.
//! [`Termination`] holds if all processes are passive and no message is in transit.
//!
//! # What is guaranteed
//!
//! No false detection: if the property holds in the snapshot, it held when the snapshot was
//! complete. No missed detection: if the property held when a snapshot began, it holds in the
//! snapshot.
//!
//! # What is assumed
//!
//! The assumptions of [snapshots](super::chandy_lamport), and that the property is stable.
//! [`Termination`] is stable if passive processes become active only by messages.
//!
//! # What it costs
//!
//! One snapshot per period. Detection takes up to one period and two snapshots.
//!
//! # What is left out
//!
//! Cheaper algorithms for termination alone, which count messages instead of recording states
//! (Dijkstra and Scholten 1980, Mattern's counters 1987).
//!
//! # Example
//!
//! Two nodes without anything to do. n1 takes a snapshot and detects this.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::snapshot::chandy_lamport::Topology;
//! use synod_protocols::snapshot::stable_property::{Detector, Event, Termination};
//! use synod_protocols::snapshot::transfers::{Config, Transfers};
//!
//! let (one, two) = (NodeId(1), NodeId(2));
//! let node = |me, peer| {
//!     let pace = Duration::ZERO..=Duration::ZERO;
//!     let idle = Config { peers: vec![peer], balance: 10, tasks: vec![], pace, logged_one_in: 0 };
//!     Detector::new(me, Topology::complete(me, [one, two]), Transfers::new(idle), Termination)
//! };
//! let mut group = synod_sim::manual::Cluster::new();
//! group.start(one, node(one, two).watching(Duration::from_secs(1)));
//! group.start(two, node(two, one));
//! group.run(Duration::from_secs(1), |_| {});
//! let mut events = group.events.iter().map(|(.., event)| event);
//! assert!(events.any(|event| matches!(event, Event::Detected(id) if id.to_string() == "n1/1")));
//! ```

use core::time::Duration;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, NodeId, Picture, RequestId, Scope, Sentence, Ticket, View,
};

use super::chandy_lamport::{
    ChandyLamport, Command, Event as SnapshotEvent, GlobalState, Message, Recordable, Reply, SnapshotId,
    Topology,
};
use crate::pictures;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A property of global states that stays true once it is true.
pub trait StableProperty<M: Recordable> {
    /// Whether it holds in a state.
    fn holds(&self, state: &GlobalState<M::State, M::Message>) -> bool;
}

/// A local state that is either active, or passive until a message arrives.
pub trait Activity {
    /// Whether the process may act without a message.
    fn is_active(&self) -> bool;
}

/// All processes are passive, and no message is in transit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Termination;

impl<M: Recordable> StableProperty<M> for Termination
where
    M::State: Activity,
{
    fn holds(&self, state: &GlobalState<M::State, M::Message>) -> bool {
        state.states().all(|(_, state)| !state.is_active()) && state.in_transit().next().is_none()
    }
}

/// The timers of a node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer<T> {
    /// The next snapshot is due.
    Snapshot,
    /// A timer of the application.
    Application(T),
}

/// A report to the program that embeds the node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event<E, S, T> {
    /// The property holds in this snapshot.
    Detected(SnapshotId),
    /// An event of a snapshot or of the application.
    Snapshot(SnapshotEvent<E, S, T>),
}

/// An application that is checked for a stable property.
#[derive(Clone, Debug, Hash)]
pub struct Detector<M: Recordable, P> {
    snapshots: ChandyLamport<M>,
    watch: Watch<P>,
}

/// The search for the property. It is also the [`Scope`] through which the effects of the snapshots
/// pass, so it sees each completed snapshot.
#[derive(Clone, Debug, Hash)]
struct Watch<P> {
    property: P,
    /// The interval between this node's snapshots; `None` if it takes none.
    period: Option<Duration>,
    /// The first snapshot in which the property held.
    detected: Option<SnapshotId>,
}

impl<M: Recordable, P: StableProperty<M>> Detector<M, P> {
    /// A node that takes part in snapshots, but does not begin any.
    pub fn new(me: NodeId, topology: Topology, application: M, property: P) -> Self {
        let watch = Watch { property, period: None, detected: None };
        Detector { snapshots: ChandyLamport::new(me, topology, application), watch }
    }

    /// Makes this node take a snapshot in every `period` until the property holds.
    pub fn watching(mut self, period: Duration) -> Self {
        self.watch.period = Some(period);
        self
    }

    /// The snapshots and the application.
    pub fn snapshots(&self) -> &ChandyLamport<M> {
        &self.snapshots
    }

    /// The snapshot in which the property held.
    pub fn detected(&self) -> Option<SnapshotId> {
        self.watch.detected
    }

    /// Runs `act` on the inner machine, and passes its effects through the watch.
    fn with_snapshots(
        &mut self,
        fx: &mut Effects<'_, Self>,
        act: impl FnOnce(&mut ChandyLamport<M>, &mut Effects<'_, ChandyLamport<M>>),
    ) {
        let Self { snapshots, watch } = self;
        fx.scope(watch, |fx| act(snapshots, fx));
    }

    fn arm_snapshot(&self, fx: &mut Effects<'_, Self>) {
        if self.watch.detected.is_none()
            && let Some(period) = self.watch.period
        {
            fx.arm(Timer::Snapshot, period..=period);
        }
    }
}

impl<M: Recordable, P: StableProperty<M>> Machine for Detector<M, P> {
    type Message = Message<M::Message, M::State>;
    type Timer = Timer<M::Timer>;
    type Command = Command<M::Command>;
    type Reply = Reply<M::Reply, M::State, M::Message>;
    type Event = Event<M::Event, M::State, M::Message>;
    type Write = M::Write;
    type Job = M::Job;
    type Done = M::Done;

    const NEEDS: Needs = ChandyLamport::<M>::NEEDS;
    const PICTURES: &'static [Picture] = pictures::clocks::SNAPSHOT;
    const SENTENCES: &'static [Sentence] = pictures::clocks::MARKERS_SAY;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        let input = match input {
            Input::Fire(Timer::Snapshot) => {
                self.with_snapshots(fx, |snapshots, fx| {
                    snapshots.begin(fx);
                });
                self.arm_snapshot(fx);
                return;
            }
            Input::Fire(Timer::Application(timer)) => Input::Fire(timer),
            Input::Start { saved } => {
                self.arm_snapshot(fx);
                Input::Start { saved }
            }
            Input::Receive { from, message } => Input::Receive { from, message },
            Input::Command { id, command } => Input::Command { id, command },
            Input::Durable(ticket) => Input::Durable(ticket),
            Input::Done(done) => Input::Done(done),
            Input::Link { peer, up } => Input::Link { peer, up },
        };
        self.with_snapshots(fx, |snapshots, fx| snapshots.step(cx, input, fx));
    }

    fn inspect(&self, view: &mut View) {
        view.list("detected", self.watch.detected);
        self.snapshots.inspect(view);
    }
}

impl<M: Recordable, P: StableProperty<M>> Scope<ChandyLamport<M>, Detector<M, P>> for Watch<P> {
    fn message(
        &mut self,
        _: NodeId,
        message: Message<M::Message, M::State>,
        _: Option<Ticket>,
    ) -> Message<M::Message, M::State> {
        message
    }

    fn timer(&mut self, timer: M::Timer) -> Timer<M::Timer> {
        Timer::Application(timer)
    }

    fn write(&mut self, write: M::Write) -> M::Write {
        write
    }

    fn work(&mut self, job: M::Job, fx: &mut Effects<'_, Detector<M, P>>) {
        fx.work(job);
    }

    fn reply(
        &mut self,
        id: RequestId,
        reply: Reply<M::Reply, M::State, M::Message>,
        fx: &mut Effects<'_, Detector<M, P>>,
    ) {
        fx.reply(id, reply);
    }

    fn event(
        &mut self,
        event: SnapshotEvent<M::Event, M::State, M::Message>,
        fx: &mut Effects<'_, Detector<M, P>>,
    ) {
        if let SnapshotEvent::Completed(state) = &event
            && self.detected.is_none()
            && self.property.holds(state)
        {
            self.detected = Some(state.id);
            fx.disarm(Timer::Snapshot);
            fx.emit(Event::Detected(state.id));
        }
        fx.emit(Event::Snapshot(event));
    }

    fn forget(&mut self, before: Ticket, fx: &mut Effects<'_, Detector<M, P>>) {
        fx.forget(before);
    }
}
