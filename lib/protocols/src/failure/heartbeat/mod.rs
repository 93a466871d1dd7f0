//! Heartbeats: a process whose heartbeat does not arrive in time is suspected. It counts as failed
//! when other processes suspect it too.
//!
//! # The problem
//!
//! A crashed process looks the same as one whose messages are slow or lost. So a detector can only
//! wait, and every timeout is a trade-off: a short one suspects processes that are up, and a long
//! one trusts processes that are down. Chen, Toueg and Aguilera ("On the Quality of Service of
//! Failure Detectors", 2002: *the paper*) name the quantities in this trade-off: the *detection
//! time* T_D from a crash until it is suspected for good, the *mistake recurrence time* T_MR from
//! one wrong suspicion to the next, and the *mistake duration* T_M until it is corrected.
//!
//! # The rules
//!
//! NFD-S of the paper, between any two processes:
//!
//! 1. A process sends heartbeat `i` at time `σ_i = i η`.
//! 2. Heartbeat `i` is *fresh* until `τ_(i+1) = σ_(i+1) + δ`. Another process trusts the sender as
//!    long as the latest heartbeat that it has is fresh, and suspects it from then on. How late the
//!    heartbeat was does not matter.
//!
//! That needs synchronized clocks. [`Freshness::Estimated`] is the paper's NFD-E, which does not:
//! the receiver expects the next heartbeat when it would come if it took as long as the last ones
//! did on average, and waits for `δ` more. [`Freshness::SinceReceipt`] is the algorithm that the
//! paper calls common: each heartbeat starts a timeout.
//!
//! Three more rules turn a suspicion into a verdict:
//!
//! 3. Each heartbeat names the processes that its sender suspects.
//! 4. A suspect counts as *failed* when enough processes suspect it: this one, and others that it
//!    trusts ([`Config::confirmations`]).
//! 5. A fresh heartbeat makes its sender *alive* again, even if it counted as failed.
//!
//! # What it guarantees
//!
//! A crashed process is suspected within `δ + η` plus the error of the clocks, whatever the network
//! does, and stays suspected until it returns. If δ is longer than any delay and no message is
//! lost, no other process is suspected. If messages are lost with a known probability and take a
//! time of a known distribution, [`Quality`] gives how often and for how long a process is
//! suspected wrongly, and [`configure`] finds the η and δ that meet given demands with the fewest
//! heartbeats.
//!
//! # What it assumes
//!
//! Synchronized clocks that run at the same rate; NFD-E needs only the rate. Messages may be lost,
//! late, repeated and reordered. A confirmation is no proof: processes on one side of a partition
//! confirm each other's suspicions of those on the other side.
//!
//! # What it costs
//!
//! N (N - 1) messages in each interval η ([`messages_per_interval`]). Nothing is written to disk.
//!
//! # What is left out
//!
//! Agreement: each process decides for itself, so two can differ for a while. A program that acts
//! on a failure must exclude the process if it returns, as a membership service does with
//! incarnations ([SWIM](super::swim)). All processes send at the same moments; to avoid such
//! bursts, each can take an [`origin`](Config::origin) of its own, with NFD-E.
//!
//! # Example
//!
//! With η = 1 s and δ = 0.5 s, heartbeat 7 is fresh until 8.5 s, although it arrives late.
//!
//! ```
//! use std::time::Duration;
//! use synod_machine::*;
//! use synod_protocols::failure::heartbeat::*;
//!
//! let (n1, n2) = (NodeId(1), NodeId(2));
//! let (interval, shift) = (Duration::from_secs(1), Duration::from_millis(500));
//! let mut detector = Detector::new(n1, [n1, n2], Config { interval, shift, ..Config::default() });
//! let mut step = |milliseconds, input| {
//!     let now = Duration::from_millis(milliseconds);
//!     let wall = Wall { since_epoch: now, error: Duration::ZERO };
//!     let mut out = Buffer::new(First, Ticket(1));
//!     detector.step(&Context { wall, ..Context::at(n1, Mono::from_start(now)) }, input, &mut out.effects());
//!     detector.state(n2)
//! };
//! step(6_000, Input::Start { saved: vec![] });
//! let seventh = Message { number: 7, suspects: Default::default() };
//! assert_eq!(step(7_400, Input::Receive { from: n2, message: seventh }), Some(State::Alive));
//! assert_eq!(step(8_499, Input::Fire(Timer::Heartbeat)), Some(State::Alive));
//! assert_eq!(step(8_500, Input::Fire(Timer::Freshness(n2))), Some(State::Suspected));
//! ```

mod config;
mod cost;
mod describe;
mod invariants;
mod peer;
mod quality;
mod types;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_machine::{Context, Effects, Input, Machine, Mono, Needs, Never, NodeId, Picture, Sentence, View};

use crate::pictures;

pub use config::{Config, Freshness};
pub use cost::{detection_time_max, messages_per_interval};
pub use invariants::Suspicions;
pub use quality::{Demands, Link, Parameters, Quality, configure, exponential, mean_and_variance};
pub use types::{Event, Message, State, Timer};

use peer::{Heard, Peer};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A process that sends heartbeats, and watches those of others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Detector {
    config: Config,
    peers: BTreeMap<NodeId, Peer>,
    /// The number of the next heartbeat.
    next: u64,
}

impl Detector {
    /// The process `me` of `processes`. The list may contain `me` or not.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, processes: impl IntoIterator<Item = NodeId>, config: Config) -> Self {
        if let Err(error) = config.validate() {
            panic!("{error}");
        }
        let peers = processes.into_iter().filter(|peer| *peer != me);
        Detector { config, peers: peers.map(|peer| (peer, Peer::default())).collect(), next: 0 }
    }

    /// The state of another process; `None` if it does not watch that one.
    pub fn state(&self, node: NodeId) -> Option<State> {
        self.peers.get(&node).map(|peer| peer.state)
    }

    /// The processes in that state.
    pub fn in_state(&self, state: State) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(move |(_, peer)| peer.state == state).map(|(node, _)| *node)
    }

    /// Its options.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Trusts all processes for one detection time, because no heartbeat can have arrived yet.
    fn start(&mut self, cx: &Context<'_>, fx: &mut Effects<'_, Self>) {
        let patience = detection_time_max(&self.config);
        for (node, peer) in &mut self.peers {
            peer.fresh_until = cx.now + patience;
            fx.arm(Timer::Freshness(*node), patience..=patience);
        }
        self.next = self.config.number_at(cx.wall.since_epoch).saturating_add(1);
        self.arm_heartbeat(cx, fx);
    }

    fn arm_heartbeat(&self, cx: &Context<'_>, fx: &mut Effects<'_, Self>) {
        let wait = self.config.until(self.next, cx.wall.since_epoch);
        fx.arm(Timer::Heartbeat, wait..=wait);
    }

    /// Sends a heartbeat (rules 1 and 3). Missed heartbeats are not sent later.
    fn beat(&mut self, cx: &Context<'_>, fx: &mut Effects<'_, Self>) {
        let number = self.next.max(self.config.number_at(cx.wall.since_epoch));
        let suspects = self.peers.iter().filter(|(_, peer)| peer.state != State::Alive);
        let message = Message { number, suspects: suspects.map(|(node, _)| *node).collect() };
        for peer in self.peers.keys() {
            fx.send(*peer, message.clone());
        }
        self.next = number.saturating_add(1);
        self.arm_heartbeat(cx, fx);
    }

    fn receive(&mut self, from: NodeId, message: &Message, cx: &Context<'_>, fx: &mut Effects<'_, Self>) {
        let Some(peer) = self.peers.get_mut(&from) else {
            fx.note("failure.stranger", 1);
            return;
        };
        match peer.hear(message, cx, &self.config) {
            Heard::Nonsense => {
                fx.note("failure.nonsense", 1);
                return;
            }
            Heard::Stale => {
                fx.note("failure.stale", 1);
                return;
            }
            Heard::Fresh => {}
        }

        let patience = peer.fresh_until - cx.now;
        fx.arm(Timer::Freshness(from), patience..=patience);
        if peer.state != State::Alive {
            // Rule 5.
            peer.state = State::Alive;
            fx.note("failure.trusted", 1);
            fx.emit(Event::Trusted(from));
        }
        self.confirm(fx);
    }

    /// Suspects every process whose latest heartbeat is stale (rule 2). The timers are not enough,
    /// because a process that was paused may receive messages before they fire.
    fn expire(&mut self, now: Mono, fx: &mut Effects<'_, Self>) {
        let is_late = |peer: &Peer| peer.state == State::Alive && peer.fresh_until <= now;
        let late: Vec<NodeId> =
            self.peers.iter().filter(|(_, peer)| is_late(peer)).map(|(node, _)| *node).collect();
        for node in late {
            self.suspect(node, fx);
        }
    }

    fn suspect(&mut self, node: NodeId, fx: &mut Effects<'_, Self>) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        if peer.state != State::Alive {
            return;
        }
        peer.state = State::Suspected;
        fx.note("failure.suspected", 1);
        fx.emit(Event::Suspected(node));
        self.confirm(fx);
    }

    /// Marks a suspect as failed if enough other processes suspect it too (rule 4).
    fn confirm(&mut self, fx: &mut Effects<'_, Self>) {
        let is_confirmed = |node: &NodeId| self.count_suspecting(*node) >= self.config.confirmations;
        let failed: Vec<NodeId> = self.in_state(State::Suspected).filter(is_confirmed).collect();
        for node in failed {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.state = State::Failed;
            }
            fx.note("failure.failed", 1);
            fx.emit(Event::Failed(node));
        }
    }

    /// The number of processes that suspect `node`: this one, and the trusted ones that report a
    /// suspicion. The reports of suspects do not count, because they may be out of date.
    fn count_suspecting(&self, node: NodeId) -> u32 {
        let trusted = self.peers.values().filter(|peer| peer.state == State::Alive);
        1 + trusted.filter_map(|peer| peer.suspects.get(&node)).sum::<u32>()
    }
}

impl Machine for Detector {
    type Message = Message;
    type Timer = Timer;
    type Command = Never;
    type Reply = Never;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { wall_clock: true, bounded_drift: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::failure::HEARTBEAT;
    const SENTENCES: &'static [Sentence] = pictures::failure::HEARTBEAT_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        if !matches!(input, Input::Start { .. }) {
            self.expire(cx.now, fx);
        }
        match input {
            Input::Start { .. } => self.start(cx, fx),
            Input::Receive { from, message } => self.receive(from, &message, cx, fx),
            Input::Fire(Timer::Heartbeat) => self.beat(cx, fx),
            Input::Fire(Timer::Freshness(node)) => self.suspect(node, fx),
            Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        let states = [("failed", State::Failed), ("suspected", State::Suspected), ("alive", State::Alive)];
        let mut beliefs = Vec::new();
        for (name, state) in states {
            view.list(name, self.in_state(state));
            for node in self.in_state(state) {
                beliefs.push((alloc::format!("about/{node}"), name));
            }
        }
        view.show("next heartbeat", self.next);
        // An entry that begins with `_` is only for the laboratory's picture.
        view.pairs("_beliefs", beliefs);
    }
}
