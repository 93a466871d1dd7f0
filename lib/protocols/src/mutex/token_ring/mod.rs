//! Token ring: a token circulates, and its holder may enter. A lost token is replaced with the
//! consent of all running processes.
//!
//! # The problem
//!
//! N processes share one resource that only one may hold at a time. If there is exactly one token,
//! its holder needs no other permission. But a token can be lost, with a message or with the
//! process that has it, and a second one must never come into use beside the first.
//!
//! # The rules
//!
//! Le Lann, "Distributed Systems - Towards a Formal Approach", IFIP Congress 1977:
//!
//! 1. The processes form a ring. A process that receives the token enters if its client waits, and
//!    passes the token on when the client has left. Otherwise it passes it on at once.
//! 2. A process that has not seen the token for longer than a round can take suspects that it is
//!    lost. An election decides which process makes the next one.
//!
//! The election here does three things in one exchange: it finds out whether the token is really
//! lost, invalidates the old one, and repairs the ring. As in the election of Chang and Roberts
//! ("An Improved Algorithm for Decentralized Extrema-Finding in Circular Configurations of
//! Processes", CACM 22(5), 1979), a candidate gives up when it meets a higher one. But candidates
//! ask all others directly, because a ring with a gap carries no messages.
//!
//! 3. Tokens have numbers, and a process refuses a token with a lower number than it knows. It also
//!    refuses a copy of a token, by the count of its hops.
//! 4. A process that misses the token sends INQUIRY to all others, with a number higher than any it
//!    knows.
//! 5. A process answers CONSENT if it is not inside and knows no higher number. From then on it
//!    refuses all tokens with lower numbers, and gives up one that it has. Otherwise it answers
//!    REFUSAL, and the candidate gives up.
//! 6. The candidate repeats its inquiry several times. A process that has not answered by then
//!    counts as crashed. The candidate makes a token with its number and the list of crashed
//!    processes, and passes it on. So a process that receives many inquiries while it is inside
//!    cannot keep the others out.
//! 7. A process that starts is silent for a little longer than an inquiry can take. It has
//!    forgotten what it consented to, so it accepts no token and answers nothing, but takes note of
//!    numbers. Then it misses the token like any other (rule 4), and the next token goes round with
//!    it.
//!
//! The first token is made by the same rules: at the beginning all processes miss it.
//!
//! # What it guarantees
//!
//! Mutual exclusion: at most one process has a token that it can use. No starvation: each process
//! has its turn in each round, as long as no token is lost.
//!
//! The reason: when a token is made, every running process has consented while it was outside, and
//! refuses all older tokens. So an older token that is still in flight cannot be used.
//!
//! # What it assumes
//!
//! The uniqueness of the token depends on one assumption: *a process that does not answer an
//! inquiry has crashed*. That needs a bound on the delay of messages ([`Config::delay_max`]) and on
//! the drift of clocks, and that of several attempts ([`Config::attempts`]) one gets through in
//! both directions. Then any single message may be lost, repeated or overtaken. If a process is
//! inside and only slow, or cut off by a partition, the others make a second token.
//!
//! The longest round ([`Config::round_max`]) is no such assumption. If it is too short, an inquiry
//! costs a token that was not lost.
//!
//! # What it costs
//!
//! One message per entry if all processes always want to enter, N if only one does, and an
//! unbounded number if none does. The synchronization delay, from one process leaving to the next
//! one entering, is 1 to N - 1 message delays. A new token takes 2 (N - 1) messages if no process
//! has crashed. Nothing is written to disk.
//!
//! # What is left out
//!
//! Detecting the loss without a timeout, by a second token (Misra, "Detecting Termination of
//! Distributed Computations Using Markers", 1983): that works while at least one of the two is
//! left, and the ring has no gaps. Processes that are added for good. Fencing: a process that
//! crashes inside is assumed to have stopped using the resource, and the resource could refuse
//! lower numbers.
//!
//! # Example
//!
//! The ring begins without a token. A process misses it, and makes one when the other consents.
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::mutex::{Command, Reply, token_ring::*};
//!
//! let nodes = [NodeId(1), NodeId(2)];
//! let mut group = synod_sim::manual::Cluster::new();
//! nodes.into_iter().for_each(|me| group.start(me, Process::new(me, Config::of(nodes))));
//! let request = group.command(nodes[1], Command::Enter);
//! while group.reply(request).is_none() && group.advance() {}
//! assert_eq!(group.reply(request), Some(&Reply::Entered));
//! ```

use alloc::collections::BTreeSet;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, RequestId, Sentence, View,
};

use super::{Command, Reply};
use crate::credible::credible_max;
use crate::pictures;

mod config;
mod cost;
mod describe;
mod invariants;
mod message;

pub use config::{Config, Regeneration};
pub use cost::{
    longest_synchronization_delay, messages_per_entry, messages_per_regeneration,
    shortest_synchronization_delay,
};
pub use invariants::{exclusion, one_token};
pub use message::{Message, Number, Token};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The timers of a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The silence after the start is over (rule 7).
    Join,
    /// The token has not been here for too long (rule 4).
    Missing,
    /// The inquiry is repeated to the processes that have not answered (rule 6).
    Retry,
    /// The token has rested here long enough.
    Pass,
}

/// An inquiry of this process. Its number is the highest that the process knows.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Inquiry {
    /// The processes that have consented.
    consents: BTreeSet<NodeId>,
    /// How often the inquiry was sent.
    attempts: u32,
}

/// A point in the history of tokens. Points are compared by the token's number, and then by its
/// hops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Progress {
    number: Number,
    /// The token's hops when it was here; 0 if it has not been.
    hops: u64,
}

impl Progress {
    /// A number whose token has not been here.
    fn unseen(number: Number) -> Self {
        Progress { number, hops: 0 }
    }
}

/// A member of the ring, which enters only while it has the token.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Process {
    me: NodeId,
    config: Config,
    /// The client that waits to enter.
    client: Option<RequestId>,
    is_inside: bool,
    token: Option<Token>,
    /// The highest number that it knows, from a token, an inquiry or a refusal, with the hops of
    /// that token. Only tokens beyond this are accepted (rule 3).
    known: Progress,
    inquiry: Option<Inquiry>,
    /// Whether it is silent after its start.
    is_silent: bool,
}

impl Process {
    /// The process `me`, before its start.
    pub fn new(me: NodeId, config: Config) -> Self {
        Process {
            me,
            config,
            client: None,
            is_inside: false,
            token: None,
            known: Progress::unseen(Number::default()),
            inquiry: None,
            is_silent: true,
        }
    }

    /// Whether it is in the critical section.
    pub fn is_inside(&self) -> bool {
        self.is_inside
    }

    /// Whether its client waits to enter.
    pub fn waits(&self) -> bool {
        self.client.is_some()
    }

    /// The token, if it is here.
    pub fn token(&self) -> Option<&Token> {
        self.token.as_ref()
    }

    /// The highest number of a token that it knows. It refuses those with lower ones.
    pub fn number(&self) -> Number {
        self.known.number
    }

    /// Whether it is silent after its start.
    pub fn is_silent(&self) -> bool {
        self.is_silent
    }

    /// Whether it asks the others for a new token.
    pub fn inquires(&self) -> bool {
        self.inquiry.is_some()
    }

    fn others(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.config.ring.iter().copied().filter(|node| *node != self.me)
    }

    /// Restarts the timeout after which it misses the token. The timeout is random, so that
    /// processes seldom inquire at the same time.
    fn await_token(&self, fx: &mut Effects<'_, Self>) {
        let patience = self.config.patience();
        fx.arm(Timer::Missing, patience..=2 * patience);
    }

    /// Accepts a token that is not outdated (rules 1 and 3).
    fn on_token(&mut self, mut token: Token, fx: &mut Effects<'_, Self>) {
        token.absent.retain(|node| self.config.ring.contains(node));
        let Token { number, hops, .. } = token;
        // Implausibly high counts are dropped, because the next ones could overflow.
        if number.count > credible_max(self.known.number.count) || hops > credible_max(self.known.hops) {
            fx.note("mutex.nonsense", 1);
            return;
        }
        let is_outdated = Progress { number, hops } <= self.known;
        if self.is_silent || is_outdated {
            fx.note("token_ring.refused", 1);
            return;
        }
        self.accept(token, fx);
    }

    /// Takes a token, and then enters, lets it rest, or passes it on (rule 1).
    fn accept(&mut self, token: Token, fx: &mut Effects<'_, Self>) {
        self.known = Progress { number: token.number, hops: token.hops };
        self.end_inquiry(fx);
        self.token = Some(token);
        self.await_token(fx);
        if self.client.is_some() {
            self.enter(fx);
        } else if self.config.rest.is_zero() {
            self.pass(fx);
        } else {
            fx.arm(Timer::Pass, self.config.rest..=self.config.rest);
        }
    }

    fn enter(&mut self, fx: &mut Effects<'_, Self>) {
        let Some(client) = self.client.take() else { return };
        self.is_inside = true;
        fx.note("mutex.entered", 1);
        fx.reply(client, Reply::Entered);
    }

    /// Passes the token to the next process that is not left out. If there is none, keeps it.
    fn pass(&mut self, fx: &mut Effects<'_, Self>) {
        if self.is_inside {
            return;
        }
        let Some(token) = &self.token else { return };
        if token.number < self.known.number {
            // An inquiry came while this process was inside. The processes that consented to it
            // refuse this token, so a new one is needed.
            self.inquire(fx);
            return;
        }

        let index = self.config.ring.iter().position(|node| *node == self.me).unwrap_or(0);
        let (before, after) = self.config.ring.split_at(index);
        let is_next = |node: &&NodeId| **node != self.me && !token.absent.contains(*node);
        let Some(next) = after.iter().chain(before).find(is_next).copied() else { return };
        if let Some(mut token) = self.token.take() {
            token.hops += 1;
            fx.send(next, Message::Token(token));
        }
    }

    /// Asks all others for their consent to a new token (rule 4).
    fn inquire(&mut self, fx: &mut Effects<'_, Self>) {
        self.token = None;
        // Even without regeneration, the very first token has to be made.
        let is_first = self.known.number.count == 0;
        if self.config.regeneration == Regeneration::Never && !is_first {
            return;
        }
        self.known = Progress::unseen(Number { count: self.known.number.count + 1, by: self.me });
        if self.config.regeneration == Regeneration::Unasked {
            let token = self.make_token(BTreeSet::new(), fx);
            self.accept(token, fx);
            return;
        }
        fx.note("token_ring.inquired", 1);
        self.inquiry = Some(Inquiry { consents: BTreeSet::new(), attempts: 0 });
        self.ask(fx);
    }

    /// Sends the inquiry to the processes that have not consented. If all have, or the attempts are
    /// used up, it makes the token without the rest (rule 6).
    fn ask(&mut self, fx: &mut Effects<'_, Self>) {
        let Some(inquiry) = &self.inquiry else { return };
        let missing: BTreeSet<NodeId> =
            self.others().filter(|other| !inquiry.consents.contains(other)).collect();
        if missing.is_empty() || inquiry.attempts >= self.config.attempts {
            self.regenerate(missing, fx);
            return;
        }
        for other in &missing {
            fx.send(*other, Message::Inquiry(self.known.number));
        }
        let round_trip = self.config.round_trip();
        fx.arm(Timer::Retry, round_trip..=round_trip);
        if let Some(inquiry) = &mut self.inquiry {
            inquiry.attempts += 1;
        }
    }

    fn end_inquiry(&mut self, fx: &mut Effects<'_, Self>) {
        if self.inquiry.take().is_some() {
            fx.disarm(Timer::Retry);
        }
    }

    /// Makes a token with the consent of all others but the absent, and passes it on even if its
    /// own client waits (rule 6). If all others are absent, it keeps the token and lets its client
    /// in.
    fn regenerate(&mut self, absent: BTreeSet<NodeId>, fx: &mut Effects<'_, Self>) {
        let token = self.make_token(absent, fx);
        self.known.hops = token.hops;
        self.token = Some(token);
        self.end_inquiry(fx);
        self.await_token(fx);
        self.pass(fx);
        if self.token.is_some() {
            self.enter(fx);
        }
    }

    fn make_token(&self, absent: BTreeSet<NodeId>, fx: &mut Effects<'_, Self>) -> Token {
        fx.note("token_ring.regenerated", 1);
        Token { number: self.known.number, hops: 1, absent }
    }

    /// Answers an inquiry (rule 5).
    fn on_inquiry(&mut self, number: Number, from: NodeId, fx: &mut Effects<'_, Self>) {
        if number.by != from || number.count > credible_max(self.known.number.count) {
            fx.note("mutex.nonsense", 1);
            return;
        }

        // The inquiry is outdated if a token with its number has been here, or a higher number is
        // known. A repeated inquiry is not outdated, and is answered again.
        let is_outdated = Progress::unseen(number) < self.known;
        self.known = self.known.max(Progress::unseen(number));
        if is_outdated || self.is_inside {
            if !self.is_silent {
                fx.send(from, Message::Refusal { number, known: self.known.number });
            }
            return;
        }

        self.end_inquiry(fx);
        if self.token.take().is_some() {
            fx.disarm(Timer::Pass);
        }
        if !self.is_silent {
            fx.send(from, Message::Consent(number));
            self.await_token(fx);
        }
    }

    fn on_consent(&mut self, number: Number, from: NodeId, fx: &mut Effects<'_, Self>) {
        if number == self.known.number
            && let Some(inquiry) = &mut self.inquiry
        {
            inquiry.consents.insert(from);
            // All others have consented, so `ask` makes the token.
            if inquiry.consents.len() + 1 == self.config.ring.len() {
                self.ask(fx);
            }
        }
    }

    /// Gives up the inquiry with this `number`. `known` is the highest number that the refusing
    /// process knows (rule 5).
    fn on_refusal(&mut self, number: Number, known: Number, fx: &mut Effects<'_, Self>) {
        if self.inquiry.is_none() || number != self.known.number {
            return;
        }
        self.end_inquiry(fx);
        self.await_token(fx);
        if known.count <= credible_max(self.known.number.count) {
            self.known = self.known.max(Progress::unseen(known));
        }
    }

    fn fire(&mut self, timer: Timer, fx: &mut Effects<'_, Self>) {
        match timer {
            Timer::Join => {
                self.is_silent = false;
                self.await_token(fx);
            }
            Timer::Missing if self.token.is_some() || self.inquiry.is_some() => self.await_token(fx),
            Timer::Missing => self.inquire(fx),
            Timer::Retry => self.ask(fx),
            Timer::Pass => self.pass(fx),
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, fx: &mut Effects<'_, Self>) {
        if !self.others().any(|other| other == from) {
            fx.note("mutex.stranger", 1);
            return;
        }
        match message {
            Message::Token(token) => self.on_token(token, fx),
            Message::Inquiry(number) => self.on_inquiry(number, from, fx),
            Message::Consent(number) => self.on_consent(number, from, fx),
            Message::Refusal { number, known } => self.on_refusal(number, known, fx),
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

    const NEEDS: Needs = Needs { bounded_delay: true, bounded_drift: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::mutex::TOKEN_RING;
    const SENTENCES: &'static [Sentence] = pictures::mutex::TOKEN_RING_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        match input {
            Input::Start { .. } => fx.arm(Timer::Join, self.config.silence()..=self.config.silence()),
            Input::Command { id, command: Command::Enter } if !self.is_inside && !self.waits() => {
                self.client = Some(id);
                if self.token.is_some() {
                    fx.disarm(Timer::Pass);
                    self.enter(fx);
                }
            }
            Input::Command { command: Command::Leave, .. } if self.is_inside => {
                self.is_inside = false;
                self.pass(fx);
            }
            Input::Command { id, .. } => fx.reply(id, Reply::Refused),
            Input::Receive { from, message } => self.receive(from, message, fx),
            Input::Fire(timer) => self.fire(timer, fx),
            Input::Durable(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        let part = if self.is_inside {
            "inside"
        } else if self.waits() {
            "waits"
        } else if self.is_silent {
            "silent"
        } else {
            "idle"
        };
        view.text("part", part);
        view.list("token", &self.token);
        view.show("number", self.known.number);
        if let Some(inquiry) = &self.inquiry {
            view.list("consents", &inquiry.consents);
            view.waits_for(self.others().filter(|node| !inquiry.consents.contains(node)));
        }
    }
}
