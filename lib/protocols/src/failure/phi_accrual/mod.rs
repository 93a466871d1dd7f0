//! The φ accrual failure detector: it reports a level of suspicion for each process instead of a
//! verdict.
//!
//! # The problem
//!
//! How long to wait for a heartbeat depends on the network, which changes, and on the reaction to a
//! missing heartbeat. It is cheap to stop sending work to a process, and expensive to give its work
//! to another. A detector that answers yes or no has one timeout for all reactions. An *accrual*
//! detector leaves the verdict to the applications: it gives each process a level of suspicion that
//! rises until the next heartbeat, and each application acts at a threshold of its own
//! (Hayashibara, Défago, Yared and Katayama, "The φ Accrual Failure Detector", 2004).
//!
//! # The rules
//!
//! 1. Each process sends heartbeats at a fixed interval.
//! 2. A process that receives them keeps the last gaps between two arrivals of one sender
//!    ([`Config::window`]), and fits a distribution to them ([`Fit`]).
//! 3. The level is `φ(t) = -log10 P_later(t - t_last)`: `P_later` is the probability, by that
//!    distribution, that a gap is longer than the time since the last arrival.
//! 4. Each threshold Φ is reported when φ reaches it, and the next heartbeat resets the level.
//!
//! The first message after a start has a kind of its own. The process may have restarted on another
//! host, and its downtime is not a gap between heartbeats, so the receiver collects its gaps anew.
//!
//! # What it guarantees
//!
//! The level of a crashed process rises without end, so every threshold is reached. The level of
//! one that is up falls to zero with each heartbeat. If gaps are distributed as the fit says, an
//! application with the threshold Φ is wrong about a share of 10^-Φ of the heartbeats: 10 % for 1,
//! 1 % for 2. The detector follows the network: where gaps get longer, so does the wait.
//!
//! # What it assumes
//!
//! The *number* rests on the fit, and that is an assumption about the network. φ = 8 does not mean
//! that a process is up with a probability of 10^-8. A lost heartbeat makes a gap of two intervals,
//! which is all but impossible in a normal distribution. So if one message of a hundred is lost,
//! one heartbeat of a hundred is a mistake, at nearly every threshold. [`Config::pause`] is the
//! remedy in use: it is added to the mean gap. Beyond that nothing is assumed: messages may be
//! lost, late, repeated and reordered.
//!
//! # What it costs
//!
//! N (N - 1) messages in each interval for N processes. Memory for the window of each other
//! process. Nothing is written to disk.
//!
//! # What is left out
//!
//! The verdict: the application decides how to react at each threshold. Confirmation by other
//! processes, as [heartbeats](super::heartbeat) have it.
//!
//! # Example
//!
//! Gaps of 1 s with a standard deviation of 100 ms. After 1.2 s, φ is 1.6 by each normal fit. At
//! 1.4 s they differ.
//!
//! ```
//! use synod_protocols::failure::phi_accrual::Fit;
//!
//! let level = |fit: Fit, gap| (fit.phi(gap, 1.0, 0.1) * 10.0).round() / 10.0;
//! assert_eq!([level(Fit::Normal, 1.2), level(Fit::Logistic, 1.2)], [1.6, 1.6]);
//! assert_eq!([level(Fit::Normal, 1.4), level(Fit::Logistic, 1.4)], [4.5, 4.7]);
//! assert_eq!(level(Fit::Exponential, 1.4), 0.6);
//! ```

mod cost;
mod describe;
mod invariants;
mod types;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use synod_machine::{Context, Effects, Input, Machine, Mono, Needs, Never, NodeId, Picture, Sentence, View};

use crate::pictures;

pub use cost::{detection_time, messages_per_interval};
pub use invariants::Levels;
pub use synod_estimators::phi_accrual::{Config, Fit, Gaps, PHI_MAX, Phi};
pub use types::{Event, Message, Timer};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A process that sends heartbeats, and computes a level of suspicion for each other process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Detector {
    config: Config,
    peers: BTreeMap<NodeId, Peer>,
}

/// Another process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Peer {
    /// The times between the arrivals of its last heartbeats.
    gaps: Gaps,
    /// The last arrival, or the start of this process.
    last: Mono,
    /// Whether there was an arrival, so that the next one ends a gap.
    has_arrived: bool,
    /// How many of the thresholds its level has reached.
    reached: usize,
    /// When its level reaches the next threshold, unless it has reached them all.
    due: Mono,
}

impl Peer {
    /// Forgets all gaps, and begins at `now`.
    fn begin(&mut self, now: Mono, config: &Config) {
        self.gaps = Gaps::expecting(config.interval);
        self.last = now;
        self.has_arrived = false;
    }

    /// As `begin`, when a message from the peer has arrived at `now`. The next one ends a gap.
    fn begin_with_arrival(&mut self, now: Mono, config: &Config) {
        self.begin(now, config);
        self.has_arrived = true;
    }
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
        let peer = || Peer {
            gaps: Gaps::expecting(config.interval),
            last: Mono::ZERO,
            has_arrived: false,
            reached: 0,
            due: Mono::ZERO,
        };
        let peers = processes.into_iter().filter(|node| *node != me).map(|node| (node, peer())).collect();
        Detector { config, peers }
    }

    /// The level of a process at a time; `None` if it is not watched.
    pub fn phi(&self, node: NodeId, now: Mono) -> Option<f64> {
        let peer = self.peers.get(&node)?;
        let (mean, deviation) = self.config.estimate(&peer.gaps);
        Some(self.config.fit.phi((now - peer.last).as_secs_f64(), mean, deviation))
    }

    /// The highest threshold that the level of a process has reached, if any.
    pub fn reached(&self, node: NodeId) -> Option<Phi> {
        let peer = self.peers.get(&node)?;
        let highest = peer.reached.checked_sub(1)?;
        self.config.thresholds.get(highest).copied()
    }

    /// The gaps between the heartbeats of a process.
    pub fn gaps(&self, node: NodeId) -> Option<&Gaps> {
        self.peers.get(&node).map(|peer| &peer.gaps)
    }

    /// Its options.
    pub fn config(&self) -> &Config {
        &self.config
    }

    fn start(&mut self, now: Mono, fx: &mut Effects<'_, Self>) {
        self.broadcast(Message::Start, fx);
        let nodes: Vec<NodeId> = self.peers.keys().copied().collect();
        for node in nodes {
            if let Some(peer) = self.peers.get_mut(&node) {
                peer.begin(now, &self.config);
            }
            self.look_ahead(node, now, fx);
        }
    }

    /// Sends a heartbeat to all peers, and sets the timer for the next one.
    fn broadcast(&self, message: Message, fx: &mut Effects<'_, Self>) {
        for peer in self.peers.keys() {
            fx.send(*peer, message);
        }
        fx.arm(Timer::Heartbeat, self.config.interval..=self.config.interval);
    }

    /// Computes when a process reaches its next threshold, and sets a timer for that moment.
    fn look_ahead(&mut self, node: NodeId, now: Mono, fx: &mut Effects<'_, Self>) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(threshold) = self.config.thresholds.get(peer.reached) else { return };
        peer.due = peer.last + self.config.patience(*threshold, &peer.gaps);
        let wait = peer.due - now;
        fx.arm(Timer::Threshold(node), wait..=wait);
    }

    /// Records the gap that a heartbeat ends (rule 2), and resets the level (rule 4).
    fn receive(&mut self, from: NodeId, message: Message, now: Mono, fx: &mut Effects<'_, Self>) {
        let Some(peer) = self.peers.get_mut(&from) else {
            fx.note("failure.stranger", 1);
            return;
        };
        match message {
            Message::Start if !self.config.counts_downtime => peer.begin_with_arrival(now, &self.config),
            Message::Start | Message::Heartbeat => {
                if peer.has_arrived {
                    peer.gaps.add(now - peer.last, self.config.window);
                }
                peer.last = now;
                peer.has_arrived = true;
            }
        }
        if peer.reached > 0 {
            peer.reached = 0;
            fx.note("failure.trusted", 1);
            fx.emit(Event::Trusted(from));
        }
        self.look_ahead(from, now, fx);
    }

    /// Reports every threshold that was reached by now (rule 4). The timers are not enough, because
    /// a process that was paused may receive messages before they fire.
    fn accrue(&mut self, now: Mono, fx: &mut Effects<'_, Self>) {
        let nodes: Vec<NodeId> =
            self.peers.iter().filter(|(_, peer)| peer.due <= now).map(|(node, _)| *node).collect();
        for node in nodes {
            while let Some(peer) = self.peers.get_mut(&node)
                && peer.due <= now
                && let Some(threshold) = self.config.thresholds.get(peer.reached)
            {
                peer.reached += 1;
                fx.note("failure.suspected", 1);
                fx.emit(Event::Reached(node, *threshold));
                self.look_ahead(node, now, fx);
            }
        }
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

    const NEEDS: Needs = Needs::NONE;
    const PICTURES: &'static [Picture] = pictures::failure::PHI;
    const SENTENCES: &'static [Sentence] = pictures::failure::PHI_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        if !matches!(input, Input::Start { .. }) {
            self.accrue(cx.now, fx);
        }
        match input {
            Input::Start { .. } => self.start(cx.now, fx),
            Input::Receive { from, message } => self.receive(from, message, cx.now, fx),
            Input::Fire(Timer::Heartbeat) => self.broadcast(Message::Heartbeat, fx),
            // `Timer::Threshold` only causes a step, in which `accrue` has already done the work.
            _ => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        /// The number of points in a *course*: the curve that the laboratory draws of a peer's
        /// level, from its last heartbeat on.
        const POINTS: u32 = 24;
        /// The index of the point at which a course reaches the highest threshold.
        const THRESHOLD_POINT: u32 = POINTS - 3;
        /// The most peers that have a course.
        const COURSES_MAX: usize = 4;

        for (node, peer) in &self.peers {
            let (mean, deviation) = self.config.estimate(&peer.gaps);
            let reached = self.reached(*node).map_or(0.0, Phi::value);
            let count = peer.gaps.len();
            let mean = mean * 1e3;
            let deviation = deviation * 1e3;
            view.text(
                &format!("{node}"),
                format_args!("phi {reached} reached, {count} gaps of {mean:.1} ± {deviation:.1} ms"),
            );
        }

        let Some(threshold) = self.config.thresholds.last() else { return };
        view.text("_threshold", threshold.value());
        for (node, peer) in self.peers.iter().take(COURSES_MAX) {
            let step = self.config.patience(*threshold, &peer.gaps) / THRESHOLD_POINT;
            let point = |after| (after, self.phi(*node, peer.last + after).unwrap_or_default());
            let points = (0..POINTS).map(|index| point(step.saturating_mul(index)));
            view.course(&format!("_φ of {node}"), peer.last, points);
        }
    }

    fn is_routine_message(_: &Message) -> bool {
        true
    }
}
