//! The Berkeley algorithm: a master reads all clocks, and sends each its difference from their
//! average.
//!
//! # The problem
//!
//! The machines of a network have no reference clock. It is enough if they agree. Some clocks are
//! broken and must not spoil the average, and the machine that computes it can crash.
//!
//! # The rules
//!
//! Gusella and Zatti 1989 ("The accuracy of the clock synchronization achieved by TEMPO in Berkeley
//! UNIX 4.3BSD"), and for elections their protocol specification of 1985.
//!
//! 1. In each round the master asks all others for their time, and corrects the answers by half of
//!    the round trip.
//! 2. It takes the *fault-tolerant average*: that of the largest group of clocks that do not differ
//!    by more than γ from each other, its own included ([`fault_tolerant_average`]).
//! 3. It sends each clock its difference to the average, also to those outside of the group. A
//!    difference does not age on the way, as a time would.
//! 4. Corrections are gradual, so that clocks do not go back. Only a clock that was never
//!    corrected, or is off by more than [`GRADUAL_MAX`], is set at once.
//! 5. A member that receives nothing from a master for its election timeout stands for election.
//!    The others accept the first candidate and refuse further ones, and a master answers with
//!    `quit`. A candidate that gets no objection becomes the master.
//! 6. Of two masters that meet, because they were separated or messages were lost, the one with the
//!    higher node number quits.
//!
//! # What is guaranteed
//!
//! Two clocks that are corrected in the same round differ by at most the errors of both
//! measurements, half the round trip each less the shortest delay, and by their drift since
//! ([`precision`], [`invariants::agree`]). As long as the clocks of more than half of the members
//! agree within γ, the others cannot move the average further than 2γ from any of them. Nothing is
//! promised about true time: the group drifts together.
//!
//! # What is assumed
//!
//! Clocks drift by at most ρ. Messages may be lost, late, repeated and reordered: a clock that a
//! round misses is corrected in the next one. Members are known. While messages are lost or late,
//! there can be two masters for a time; each corrects only clocks that answer it.
//!
//! # What it costs
//!
//! 3 (N - 1) messages per round: question, answer and correction. 2 (N - 1) per election. No
//! writes.
//!
//! # What is left out
//!
//! Finding the master at a start: here a member waits for the master's first request. Gateways that
//! are members of two networks, and an operator who sets the time of all. Measuring each difference
//! several times in a round, which makes the error smaller.
//!
//! # Example
//!
//! The textbook's figure: the master's clock shows 3:00, the others 3:25 and 2:50. The average is
//! 3:05.
//!
//! ```
//! use std::time::Duration;
//! use synod_protocols::time_sync::berkeley::fault_tolerant_average;
//! use synod_protocols::time_sync::ntp::Offset;
//!
//! let minutes = |minutes: i64| Offset::from_nanoseconds(minutes * 60_000_000_000);
//! let clocks = [0, 25, -10].map(minutes);
//! let average = fault_tolerant_average(&clocks, Duration::from_secs(3_600));
//! let corrections = clocks.map(|difference| average - difference);
//! assert_eq!(corrections, [5, -20, 15].map(minutes));
//! ```

mod average;
mod config;
mod cost;
mod describe;
pub mod invariants;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{Context, Effects, Input, Machine, Mono, Needs, Never, NodeId, Picture, Sentence, View};

use super::cristian::{AdjustableClock, estimate};
use super::ntp::{Offset, Timestamp};
use crate::pictures;
pub use average::fault_tolerant_average;
pub use config::Config;
pub use cost::{messages_per_election, messages_per_round, precision};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The largest gradual correction. A larger one is made at once, because a gradual one takes 200
/// times as long as its size.
pub const GRADUAL_MAX: Duration = Duration::from_secs(1);

/// A message between members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// The master asks for the time (rule 1).
    Ask {
        /// Identifies the round.
        round: u64,
    },
    /// The answer.
    Clock {
        /// As in the master's question, so that a late answer is not taken for a new one.
        round: u64,
        /// The time on the sender's clock once its last correction is made.
        time: Timestamp,
        /// The version of the sender's clock, which changes with every correction.
        version: u64,
    },
    /// The master corrects a clock (rule 3).
    Correct {
        /// The round in which the master has measured the receiver's clock.
        round: u64,
        /// The correction.
        by: Offset,
        /// The error with which the master has measured the clock.
        error: Duration,
        /// The version of the clock that was measured. A clock that has another one by now ignores
        /// the correction.
        version: u64,
    },
    /// The sender stands for election (rule 5).
    Candidate,
    /// The sender accepts the candidate.
    Accept,
    /// The sender has accepted another candidate, or is one itself.
    Refuse,
    /// The sender is the master, so the receiver must stop being a candidate or a master.
    Quit,
}

/// The timers of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The master begins a round.
    Round,
    /// The time for the answers of the round is over.
    Average,
    /// No message of a master has arrived.
    Election,
    /// No member has objected to the candidate.
    Elected,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// The node is the master from here on.
    Master,
    /// The node has stopped being the master.
    Quit,
    /// The clock was set by this offset, because it never was corrected before, or was far off.
    Set(Offset),
    /// The clock is being corrected by this offset.
    Corrected(Offset),
}

/// The role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// It answers the master.
    Member,
    /// It stands for election.
    Candidate,
    /// It asks the others.
    Master,
}

/// The last round in which a clock was corrected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Agreement {
    /// The node that has led the round and computed the average.
    pub master: NodeId,
    /// Identifies its round.
    pub round: u64,
    /// The error with which the master measured this clock. It is zero for the master's own.
    pub error: Duration,
}

/// A round of the master.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Round {
    number: u64,
    /// When the master sent its questions.
    began: Mono,
    measured: BTreeMap<NodeId, Measured>,
}

/// A clock as the master has measured it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Measured {
    /// How far it is ahead of the master's.
    difference: Offset,
    error: Duration,
    version: u64,
}

/// The candidate that a member has accepted, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Accepted {
    candidate: NodeId,
    at: Mono,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Berkeley {
    me: NodeId,
    config: Config,
    /// The offset that is added to the wall clock at the start.
    initial: Offset,
    clock: AdjustableClock,
    role: Role,
    accepted: Option<Accepted>,
    /// The master's round under way.
    round: Option<Round>,
    /// The version of the clock, which is random at the start and changes with every correction. A
    /// correction that was computed for another version, or in an earlier life, must not be made.
    version: u64,
    agreement: Option<Agreement>,
    /// The time of the last step.
    seen: Mono,
}

type Fx<'a> = Effects<'a, Berkeley>;

impl Berkeley {
    /// The member `me` of a group.
    ///
    /// # Panics
    /// If the configuration is not valid.
    pub fn new(me: NodeId, mut config: Config) -> Self {
        if let Err(error) = config.validate() {
            panic!("{error}");
        }
        config.members.retain(|member| *member != me);
        Berkeley {
            me,
            config,
            initial: Offset::ZERO,
            clock: AdjustableClock::default(),
            role: Role::Member,
            accepted: None,
            round: None,
            version: 0,
            agreement: None,
            seen: Mono::ZERO,
        }
    }

    /// Sets a known offset of the wall clock at the start, for an experiment.
    #[must_use]
    pub fn starting_at(mut self, offset: Offset) -> Self {
        self.initial = offset;
        self
    }

    /// The part that this node has at present in the election and the rounds.
    pub fn role(&self) -> Role {
        self.role
    }

    /// The last round in which its clock was corrected.
    pub fn agreement(&self) -> Option<Agreement> {
        self.agreement
    }

    /// The time on its clock at the last step.
    pub fn time(&self) -> Timestamp {
        self.clock.read(self.seen)
    }

    /// The time that its clock would show at the last step if all gradual corrections were
    /// complete.
    pub fn settled(&self) -> Timestamp {
        self.clock.settled(self.seen)
    }

    fn broadcast(&self, message: Message, fx: &mut Fx) {
        for member in &self.config.members {
            fx.send(*member, message);
        }
    }

    /// Becomes or stays an ordinary member, and restarts the election timeout.
    fn wait(&mut self, fx: &mut Fx) {
        if self.role == Role::Master {
            fx.emit(Event::Quit);
        }
        if self.role != Role::Member {
            for timer in [Timer::Round, Timer::Average, Timer::Elected] {
                fx.disarm(timer);
            }
        }
        self.role = Role::Member;
        self.round = None;
        let timeout = self.config.election_timeout;
        fx.arm(Timer::Election, timeout..=timeout * 2);
    }

    fn stand_for_election(&mut self, fx: &mut Fx) {
        self.role = Role::Candidate;
        self.accepted = None;
        fx.note("berkeley.elections", 1);
        self.broadcast(Message::Candidate, fx);
        // Every answer of a network that is not overloaded has arrived by then.
        fx.arm(Timer::Elected, self.config.round_trip_max..=self.config.round_trip_max);
    }

    /// Asks all clocks (rule 1).
    fn begin_round(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        // The number is random, so that an answer from before a restart cannot match it.
        let number = fx.entropy();
        self.round = Some(Round { number, began: cx.now, measured: BTreeMap::new() });
        self.broadcast(Message::Ask { round: number }, fx);
        fx.arm(Timer::Average, self.config.round_trip_max..=self.config.round_trip_max);
        fx.arm(Timer::Round, self.config.interval..=self.config.interval);
    }

    /// Computes from a member's answer how far its clock is ahead of the master's (rule 1).
    fn on_clock(&mut self, from: NodeId, message: Message, cx: &Context<'_>, fx: &mut Fx) {
        let Message::Clock { round: number, time, version } = message else { return };
        let round = match &mut self.round {
            Some(round) if round.number == number => round,
            _ => {
                fx.note("berkeley.late answers", 1);
                return;
            }
        };

        let Config { delay_min, drift_ppb, .. } = self.config;
        let read = estimate(time, cx.now.since(round.began), delay_min, drift_ppb);
        let difference = read.time - self.clock.settled(cx.now);
        // If the network repeats the answer, the first copy counts, because its round trip was
        // shorter.
        round.measured.entry(from).or_insert(Measured { difference, error: read.error, version });
    }

    /// Corrects all clocks that have answered, and its own (rules 2 and 3).
    fn average(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let Some(Round { number, measured, .. }) = self.round.take() else { return };
        if measured.is_empty() {
            fx.note("berkeley.lonely rounds", 1);
            return;
        }

        let differences = measured.values().map(|clock| clock.difference).chain([Offset::ZERO]);
        let average = fault_tolerant_average(&differences.collect::<Vec<_>>(), self.config.gamma);
        for (member, Measured { difference, error, version }) in measured {
            fx.send(member, Message::Correct { round: number, by: average - difference, error, version });
        }
        self.correct(Agreement { master: self.me, round: number, error: Duration::ZERO }, average, cx, fx);
    }

    /// Corrects the clock gradually, or at once if it never was corrected or is far off (rule 4).
    fn correct(&mut self, agreement: Agreement, by: Offset, cx: &Context<'_>, fx: &mut Fx) {
        let time = self.clock.settled(cx.now) + by;
        if self.agreement.is_some() && by.magnitude() <= GRADUAL_MAX {
            self.clock.adjust(cx.now, time);
            fx.emit(Event::Corrected(by));
        } else {
            self.clock.set(cx.now, time);
            fx.emit(Event::Set(by));
        }
        fx.note("berkeley.corrections", 1);
        self.agreement = Some(agreement);
        self.version = self.version.wrapping_add(1);
    }

    /// Returns the answer to a candidate (rule 5).
    fn on_candidate(&mut self, from: NodeId, cx: &Context<'_>, fx: &mut Fx) -> Message {
        // An accepted candidate becomes the master soon or never, so the promise to it expires.
        let soon = self.config.round_trip_max * 2;
        let is_promised = |Accepted { candidate, at }| candidate != from && cx.now.since(at) <= soon;
        match self.role {
            Role::Master => Message::Quit,
            Role::Member if !self.accepted.is_some_and(is_promised) => {
                self.accepted = Some(Accepted { candidate: from, at: cx.now });
                self.wait(fx);
                Message::Accept
            }
            Role::Member | Role::Candidate => Message::Refuse,
        }
    }

    fn receive(&mut self, from: NodeId, message: Message, cx: &Context<'_>, fx: &mut Fx) {
        match message {
            // When two masters meet, the one with the lower number stays (rule 6).
            Message::Ask { .. } if self.role == Role::Master && self.me < from => {
                fx.send(from, Message::Quit)
            }
            Message::Ask { round } => {
                self.accepted = None;
                self.wait(fx);
                let time = self.clock.settled(cx.now);
                let version = self.version;
                fx.send(from, Message::Clock { round, time, version });
            }
            Message::Clock { .. } => self.on_clock(from, message, cx, fx),
            Message::Correct { round, by, error, version } if version == self.version => {
                self.correct(Agreement { master: from, round, error }, by, cx, fx);
            }
            Message::Correct { .. } => fx.note("berkeley.late corrections", 1),
            Message::Candidate => {
                let answer = self.on_candidate(from, cx, fx);
                fx.send(from, answer);
            }
            Message::Refuse if self.role == Role::Candidate => self.wait(fx),
            Message::Quit if self.role != Role::Member => self.wait(fx),
            Message::Accept | Message::Refuse | Message::Quit => {}
        }
    }
}

impl Machine for Berkeley {
    type Message = Message;
    type Timer = Timer;
    type Command = Never;
    type Reply = Never;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { bounded_drift: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::clocks::BERKELEY;
    const SENTENCES: &'static [Sentence] = pictures::clocks::BERKELEY_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        self.seen = cx.now;
        match input {
            Input::Start { .. } => {
                self.clock = AdjustableClock::start(cx, self.initial);
                self.version = fx.entropy();
                self.wait(fx);
            }
            Input::Fire(Timer::Election) => self.stand_for_election(fx),
            Input::Fire(Timer::Elected) => {
                self.role = Role::Master;
                fx.emit(Event::Master);
                self.begin_round(cx, fx);
            }
            Input::Fire(Timer::Round) => self.begin_round(cx, fx),
            Input::Fire(Timer::Average) => self.average(cx, fx),
            Input::Receive { from, message } if self.config.members.contains(&from) => {
                self.receive(from, message, cx, fx);
            }
            Input::Receive { .. } => fx.note("berkeley.stranger", 1),
            Input::Durable(_) | Input::Link { .. } => {}
            Input::Command { command, .. } => match command {},
            Input::Done(done) => match done {},
        }
    }

    fn inspect(&self, view: &mut View) {
        view.text("role", alloc::format!("{:?}", self.role).to_lowercase());
        super::inspect_clock(view, self.time(), self.agreement.map(|agreement| agreement.error));
        view.text("correction", self.clock.pending(self.seen));
        view.list("agreement", self.agreement.map(|agreement| agreement.master));
    }
}
