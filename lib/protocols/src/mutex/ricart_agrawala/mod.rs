//! Ricart and Agrawala's mutual exclusion: to enter, a process requests the permission of all
//! others, and those with earlier requests defer their replies.
//!
//! # The problem
//!
//! N equal processes share one resource that only one may hold at a time. Lamport's algorithm
//! (1978) takes 3 (N - 1) messages per entry: request, acknowledgement and release. But an
//! acknowledgement can wait until its sender has left, and then the release is unnecessary.
//!
//! # The rules
//!
//! Ricart and Agrawala, "An Optimal Algorithm for Mutual Exclusion in Computer Networks", CACM
//! 24(1), 1981.
//!
//! 1. To enter, a process sends REQUEST to all others, with a stamp higher than any that it has
//!    seen.
//! 2. A process that receives a REQUEST answers REPLY at once, unless it is inside, or waits with a
//!    request that precedes this one: a lower stamp, or the same stamp and a lower process. Then it
//!    defers the REPLY.
//! 3. A process enters when all others have replied.
//! 4. When it leaves, it sends the deferred REPLYs. There is no RELEASE.
//!
//! Two options go beyond this:
//!
//! - [`Options::keeps_permissions`] (Carvalho and Roucairol, "On Mutual Exclusion in Computer
//!   Networks", CACM 26(2), 1983): a REPLY is a permission that lasts until its receiver gives it
//!   back by a REPLY of its own. A process asks only those whose permission it lacks. One that
//!   waits and has to give a permission back asks for it again at once.
//! - [`Options::detector`]: a process does not wait for processes that it suspects to have crashed.
//!   Each sends ALIVE at intervals, and is suspected when nothing has come from it for the timeout.
//!   A process that starts is silent until all others suspect it, because it has forgotten which
//!   permissions it gave. Then it sends JOIN, and the processes that still wait send it their
//!   requests. A REPLY names its request, because such a process can be asked twice.
//!
//! # What it guarantees
//!
//! Mutual exclusion: of any two processes, only one has the other's permission. No starvation.
//! Without options, entries in the order of the stamps, so a request that happened before another
//! is granted before it. With kept permissions, or among processes that return from a crash, a
//! later request can be granted first.
//!
//! # What it assumes
//!
//! Messages arrive, in any order. Without a detector, processes do not crash: a crashed process
//! never replies, and all others wait for it for ever.
//!
//! With a detector, mutual exclusion depends on its accuracy: a running process must never be
//! suspected, as with a perfect failure detector (Chandra and Toueg, "Unreliable Failure Detectors
//! for Reliable Distributed Systems", 1996). That needs a bound on the delay of messages and on the
//! drift of clocks ([`Detector::for_delay`]). If a process is only slow, or the network is
//! partitioned, others enter although it is inside.
//!
//! # What it costs
//!
//! 2 (N - 1) messages per entry: a REQUEST to and a REPLY from each of the others. With kept
//! permissions 0 to 2 (N - 1): only processes that take turns ask each other. The synchronization
//! delay, from one process leaving to the next one entering, is one message delay. The detector
//! adds N (N - 1) messages per interval. Nothing is written to disk.
//!
//! # What is left out
//!
//! Processes that are added or removed. Fencing: a process that crashes inside is assumed to have
//! stopped using the resource.
//!
//! # Example
//!
//! Both processes ask at once with the same stamp. The lower process precedes, and the other one
//! gets its REPLY when it leaves.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::NodeId;
//! use synod_protocols::mutex::{Command, Reply, ricart_agrawala::*};
//!
//! let nodes = [NodeId(1), NodeId(2)];
//! let mut group = synod_sim::manual::Cluster::new();
//! nodes.into_iter().for_each(|me| group.start(me, Process::new(me, nodes, Options::default())));
//! let [first, second] = nodes.map(|node| group.command(node, Command::Enter));
//! group.run(Duration::ZERO, |_| {});
//! assert_eq!((group.reply(first), group.reply(second)), (Some(&Reply::Entered), None));
//! group.command(nodes[0], Command::Leave);
//! group.run(Duration::ZERO, |_| {});
//! assert_eq!(group.reply(second), Some(&Reply::Entered));
//! ```

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::{Command, Reply};
use crate::credible::credible_max;
use crate::pictures;

mod cost;
mod describe;
mod invariants;

pub use cost::{messages_per_entry, messages_with_kept_permissions, synchronization_delay};
pub use describe::Setup;
pub use invariants::{exclusion, one_permission_a_pair};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A message between processes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// Asks for permission, with the stamp of the request (rule 1).
    Request(u64),
    /// Gives permission to the request with this stamp (rules 2 and 4).
    Reply(u64),
    /// The sender is alive; only with a detector.
    Alive,
    /// The sender takes part from now on; only with a detector.
    Join,
}

/// The timers of the failure detector.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// All others suspect this process by now, so it can take part again.
    Join,
    /// Send ALIVE.
    Heartbeat,
    /// Nothing has come from this process for too long.
    Suspect(NodeId),
}

/// Extensions of the algorithm of 1981. All are off by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Options {
    /// Keep permissions until the other process asks for its own (Carvalho and Roucairol 1983).
    pub keeps_permissions: bool,
    /// Do not wait for crashed processes.
    pub detector: Option<Detector>,
    /// A widespread mistake, for demonstrations: the process with the *later* request defers its
    /// REPLY.
    pub later_defers: bool,
}

/// A failure detector by heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Detector {
    /// The time between two ALIVE messages of a process.
    pub interval: Duration,
    /// A process is suspected when nothing has come from it for this long.
    pub timeout: Duration,
}

impl Detector {
    /// A detector that never suspects a running process, if messages take at most `delay_max` and
    /// clocks differ by less than a tenth.
    pub fn for_delay(delay_max: Duration) -> Self {
        Detector { interval: delay_max, timeout: 4 * delay_max }
    }

    /// How long a process is silent after its start. By then all others suspect it, and all answers
    /// to what it sent before a crash have arrived.
    pub fn silence(&self) -> Duration {
        2 * self.timeout
    }
}

/// A request in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Attempt {
    client: RequestId,
    stamp: u64,
    is_inside: bool,
}

/// A process that enters with the permission of all others, except those it takes for crashed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    me: NodeId,
    peers: Vec<NodeId>,
    options: Options,
    /// The highest stamp seen.
    clock: u64,
    attempt: Option<Attempt>,
    /// The processes whose permission it has. It is cleared on leaving, unless permissions are
    /// kept.
    permissions: BTreeSet<NodeId>,
    /// The processes that wait for a REPLY, with the stamps of their requests.
    deferred: BTreeMap<NodeId, u64>,
    suspected: BTreeSet<NodeId>,
    /// Whether it is still silent after its start, and so sends nothing and ignores all messages.
    /// That happens only with a detector.
    is_silent: bool,
}

impl Process {
    /// The process `me` of `processes`. The list may contain `me` or not.
    pub fn new(me: NodeId, processes: impl IntoIterator<Item = NodeId>, options: Options) -> Self {
        Process {
            me,
            peers: processes.into_iter().filter(|peer| *peer != me).collect(),
            options,
            clock: 0,
            attempt: None,
            permissions: BTreeSet::new(),
            deferred: BTreeMap::new(),
            suspected: BTreeSet::new(),
            is_silent: options.detector.is_some(),
        }
    }

    /// Starts the process as if it had already seen the stamp `clock`.
    #[must_use]
    pub fn with_clock(mut self, clock: u64) -> Self {
        self.clock = clock;
        self
    }

    /// The stamp of its request if it is in the critical section.
    pub fn inside(&self) -> Option<u64> {
        self.attempt.filter(|attempt| attempt.is_inside).map(|attempt| attempt.stamp)
    }

    /// The stamp of its request if its client waits to enter.
    pub fn waiting(&self) -> Option<u64> {
        self.attempt.filter(|attempt| !attempt.is_inside).map(|attempt| attempt.stamp)
    }

    /// Whether processes enter in the order of their stamps. Kept permissions break that order, and
    /// so does a detector, with which processes return from a crash.
    pub fn grants_in_order(&self) -> bool {
        !self.options.keeps_permissions && self.options.detector.is_none()
    }

    /// The processes whose permission it has.
    pub fn permissions(&self) -> &BTreeSet<NodeId> {
        &self.permissions
    }

    /// The processes that wait for its REPLY, with the stamps of their requests.
    pub fn deferred(&self) -> &BTreeMap<NodeId, u64> {
        &self.deferred
    }

    /// The processes that it suspects to have crashed.
    pub fn suspected(&self) -> &BTreeSet<NodeId> {
        &self.suspected
    }

    fn command(&mut self, id: RequestId, command: Command, fx: &mut Effects<'_, Self>) {
        match command {
            Command::Enter if self.attempt.is_none() => {
                self.clock += 1;
                self.attempt = Some(Attempt { client: id, stamp: self.clock, is_inside: false });
                self.request(fx);
            }
            Command::Leave if self.inside().is_some() => self.leave(fx),
            Command::Enter | Command::Leave => fx.reply(id, Reply::Refused),
        }
    }

    /// Sends a request to each process whose permission it needs (rule 1).
    fn request(&mut self, fx: &mut Effects<'_, Self>) {
        if self.is_silent {
            return;
        }
        let Some(stamp) = self.waiting() else { return };
        for peer in self.peers.iter().filter(|peer| self.lacks(**peer)) {
            fx.send(*peer, Message::Request(stamp));
        }
        self.enter_if_permitted(fx);
    }

    /// Whether it still needs the permission of a peer. It does without that of a suspect.
    fn lacks(&self, peer: NodeId) -> bool {
        !self.permissions.contains(&peer) && !self.suspected.contains(&peer)
    }

    /// Enters if it has all permissions (rule 3).
    fn enter_if_permitted(&mut self, fx: &mut Effects<'_, Self>) {
        if self.is_silent || self.peers.iter().any(|peer| self.lacks(*peer)) {
            return;
        }
        if let Some(attempt) = &mut self.attempt
            && !attempt.is_inside
        {
            attempt.is_inside = true;
            fx.note("mutex.entered", 1);
            fx.reply(attempt.client, Reply::Entered);
        }
    }

    /// Leaves, and sends the deferred replies (rule 4).
    fn leave(&mut self, fx: &mut Effects<'_, Self>) {
        self.attempt = None;
        for (peer, stamp) in core::mem::take(&mut self.deferred) {
            self.permissions.remove(&peer);
            fx.send(peer, Message::Reply(stamp));
        }
        if !self.options.keeps_permissions {
            self.permissions.clear();
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, fx: &mut Effects<'_, Self>) {
        if !self.peers.contains(&from) {
            fx.note("mutex.stranger", 1);
            return;
        }
        if self.is_silent {
            return;
        }
        self.hear(from, message == Message::Join, fx);
        match message {
            // An implausibly high stamp is dropped, because the clock could overflow.
            Message::Request(stamp) if stamp > credible_max(self.clock) => fx.note("mutex.nonsense", 1),
            Message::Request(stamp) => self.on_request(stamp, from, fx),
            Message::Reply(stamp) if self.waiting() == Some(stamp) => {
                self.permissions.insert(from);
                self.enter_if_permitted(fx);
            }
            Message::Reply(_) => fx.note("mutex.strange message", 1),
            Message::Alive | Message::Join => {}
        }
    }

    /// Replies to a request, or defers the reply (rule 2).
    fn on_request(&mut self, stamp: u64, from: NodeId, fx: &mut Effects<'_, Self>) {
        self.clock = self.clock.max(stamp);
        let precedes = |attempt: Attempt| {
            let is_earlier = (attempt.stamp, self.me) < (stamp, from);
            let has_precedence = if self.options.later_defers { !is_earlier } else { is_earlier };
            attempt.is_inside || has_precedence
        };
        if self.attempt.is_some_and(precedes) {
            self.deferred.insert(from, stamp);
            return;
        }

        fx.send(from, Message::Reply(stamp));
        // If it had the requester's permission, the reply has given that back. If its own client
        // waits, it must ask again.
        if self.permissions.remove(&from)
            && let Some(stamp) = self.waiting()
        {
            fx.send(from, Message::Request(stamp));
        }
    }

    /// Notes a sign of life. A process that joins, or was suspected, may have missed or forgotten
    /// the current request, so that is sent again.
    fn hear(&mut self, from: NodeId, joins: bool, fx: &mut Effects<'_, Self>) {
        let Some(detector) = self.options.detector else { return };
        fx.arm(Timer::Suspect(from), detector.timeout..=detector.timeout);
        let was_suspected = self.suspected.remove(&from);
        if (was_suspected || joins)
            && self.lacks(from)
            && let Some(stamp) = self.waiting()
        {
            fx.send(from, Message::Request(stamp));
        }
    }

    fn fire(&mut self, timer: Timer, fx: &mut Effects<'_, Self>) {
        let Some(detector) = self.options.detector else { return };
        match timer {
            Timer::Join => {
                self.is_silent = false;
                for peer in &self.peers {
                    fx.send(*peer, Message::Join);
                    fx.arm(Timer::Suspect(*peer), detector.timeout..=detector.timeout);
                }
                fx.arm(Timer::Heartbeat, detector.interval..=detector.interval);
                self.request(fx);
            }
            Timer::Heartbeat => {
                for peer in &self.peers {
                    fx.send(*peer, Message::Alive);
                }
                fx.arm(Timer::Heartbeat, detector.interval..=detector.interval);
            }
            Timer::Suspect(peer) => {
                fx.note("mutex.suspected", 1);
                self.suspected.insert(peer);
                self.permissions.remove(&peer);
                self.deferred.remove(&peer);
                self.enter_if_permitted(fx);
            }
        }
    }
}

impl Machine for Process {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Never;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::mutex::RICART_AGRAWALA;
    const SENTENCES: &'static [Sentence] = pictures::mutex::RICART_AGRAWALA_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { .. } => {
                if let Some(detector) = self.options.detector {
                    fx.arm(Timer::Join, detector.silence()..=detector.silence());
                }
            }
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Fire(timer) => self.fire(timer, fx),
            Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        view.text("part", super::part(self.inside().is_some(), self.waiting().is_some()));
        view.list("request", self.attempt.map(|attempt| attempt.stamp));
        view.list("permissions", &self.permissions);
        view.pairs("deferred", &self.deferred);
        view.show("clock", self.clock);
        if self.options.detector.is_some() {
            view.list("suspected", &self.suspected);
            view.flag("silent", self.is_silent);
        }

        let is_awaited = |peer: &NodeId| self.waiting().is_some() && self.lacks(*peer);
        // `_peers` is only for `pictures/mutex.rs`. It marks permissions as awaited (?) or given
        // (✓), and the replies that are deferred (•).
        let mut marks = Vec::new();
        for peer in &self.peers {
            if is_awaited(peer) {
                marks.push((alloc::format!("permission of/{peer}"), "?"));
            } else if self.permissions.contains(peer) {
                marks.push((alloc::format!("permission of/{peer}"), "✓"));
            }
        }
        for peer in self.deferred.keys() {
            marks.push((alloc::format!("reply to/{peer}"), "•"));
        }
        view.pairs("_peers", marks);
        view.waits_for(self.peers.iter().copied().filter(is_awaited));
    }
}
