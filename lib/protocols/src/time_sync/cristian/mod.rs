//! Cristian's clock synchronization: a client reads its server's clock until one reading is good
//! enough, and knows how good it is.
//!
//! # The problem
//!
//! An answer with the current time is late by an unknown amount when it arrives, because messages
//! have no longest delay. So no protocol can promise to synchronize two clocks. But a client can
//! measure how long question and answer took together, which bounds the error of this one reading.
//!
//! # The rules
//!
//! Cristian 1989 ("Probabilistic clock synchronization").
//!
//! 1. The client asks `time=?`, and the server answers `time= T`. The client measures the round
//!    trip 2D on its own clock.
//! 2. If a message takes at least `min`, the server's clock shows between `T + min` and `T + 2D -
//!    min`. The client takes the middle, `T + D`, which is wrong by at most `D - min`. Drift adds a
//!    little to both ([`estimate`]).
//! 3. A reading whose error is above `ε` is discarded, and the client asks again after a while. The
//!    shorter the round trip, the better the reading, so some attempt will be good enough. Then
//!    client and server are in *rapport*. If `k` attempts in a row fail, rapport is lost.
//! 4. Between two readings both clocks drift, so the error grows. The next reading begins early
//!    enough that it stays below the maximum deviation even if only the last of `k` attempts
//!    succeeds ([`Config::reading_interval`]).
//! 5. The correction is amortized: the clock runs a little fast or slow until it is made
//!    ([`AdjustableClock`]). Only the first reading sets the clock at once.
//!
//! # What is guaranteed
//!
//! The server's clock is within [`Cristian::reading`] at every moment after the first success: time
//! and error. While client and server are in rapport, the error is at most the maximum deviation.
//! The clock never goes back, unless it is set.
//!
//! # What is assumed
//!
//! The server is right, within the error that it states. Clocks drift by at most `ρ`, and no
//! message is faster than `min`. Messages may be lost, late, repeated and reordered. Nothing is
//! assumed about the longest delay: it only decides how many attempts it takes.
//!
//! # What it costs
//!
//! Two messages an attempt, and 2 / (1 - p) messages a reading, if an attempt fails with
//! probability p ([`messages_per_reading`]). A smaller `ε` makes p larger. No writes.
//!
//! # What is left out
//!
//! Several servers that check each other, and learning the oscillator's frequency:
//! [NTP](super::ntp) has both. Here a wrong server makes all its clients wrong, which the
//! laboratory measures.
//!
//! # Example
//!
//! A round trip of 20 ms, in which each message took at least 8 ms: the answer plus 10 ms is right
//! within 2 ms.
//!
//! ```
//! use std::time::Duration;
//! use synod_protocols::time_sync::cristian::estimate;
//! use synod_protocols::time_sync::ntp::{Offset, Timestamp};
//!
//! let answer = Timestamp::since_epoch(Duration::from_secs(1_000));
//! let read = estimate(answer, Duration::from_millis(20), Duration::from_millis(8), 0);
//! assert_eq!(read.time - answer, Offset::from_seconds(0.010));
//! assert_eq!(read.error.as_micros(), 2_000);
//! ```

mod clock;
mod config;
mod cost;
mod describe;
mod estimate;

use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{Context, Effects, Input, Machine, Mono, Needs, Never, NodeId, Picture, Sentence, View};

use super::LastStep;
use super::ntp::{Offset, Reading, STRATUM_MAX, Timestamp};
use crate::pictures;
pub(super) use clock::offset;
pub use clock::{AdjustableClock, SLEW_ONE_IN};
pub use config::{Config, READING_INTERVAL_MAX};
pub use cost::{loss_of_contact, messages_per_reading};
pub use estimate::{Estimate, drift, estimate};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A message between a client and its server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// `time=?`
    Ask {
        /// Identifies the attempt.
        attempt: u64,
    },
    /// `time= T`
    Time {
        /// The attempt that is answered.
        attempt: u64,
        /// The server's clock.
        time: Timestamp,
        /// The error that the server states.
        error: Duration,
    },
}

/// The timer of a client.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The next attempt begins.
    Attempt,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// A reading was good enough, for the first time or after rapport was lost.
    Rapport,
    /// [`Config::attempts_max`] attempts in a row have failed, so rapport is lost and the error
    /// grows.
    Lost,
    /// The clock was set by this offset, because it never was before, or because the reading
    /// contradicts the one before.
    Set(Offset),
}

/// The last reading that was good enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Success {
    at: Mono,
    /// The error of the reading and of the server's clock.
    error: Duration,
    /// The error of the client's clock just before, which lasts until the correction is made.
    before: Duration,
}

/// The attempt under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Asked {
    attempt: u64,
    began: Mono,
}

/// A server, or a client of one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Cristian {
    /// The server that is asked; `None` at the server.
    server: Option<NodeId>,
    config: Config,
    /// The offset that is added to the wall clock at the start.
    initial: Offset,
    clock: AdjustableClock,
    asked: Option<Asked>,
    /// Attempts since the last success.
    attempts: u32,
    /// `None` until the first reading succeeds.
    success: Option<Success>,
    is_in_rapport: bool,
    seen: LastStep,
}

type Fx<'a> = Effects<'a, Cristian>;

impl Cristian {
    /// A server, which answers with its wall clock.
    pub fn server() -> Self {
        Cristian::new(None, Config::default())
    }

    /// A client of `server`.
    ///
    /// # Panics
    /// If the configuration is not valid.
    pub fn client(server: NodeId, config: Config) -> Self {
        if let Err(error) = config.validate() {
            panic!("{error}");
        }
        Cristian::new(Some(server), config)
    }

    fn new(server: Option<NodeId>, config: Config) -> Self {
        Cristian {
            server,
            config,
            initial: Offset::ZERO,
            clock: AdjustableClock::default(),
            asked: None,
            attempts: 0,
            success: None,
            is_in_rapport: false,
            seen: LastStep::before_start(),
        }
    }

    /// Sets a known offset of the wall clock at the start, for an experiment.
    #[must_use]
    pub fn starting_at(mut self, offset: Offset) -> Self {
        self.initial = offset;
        self
    }

    /// Whether a reading has succeeded, and fewer than [`Config::attempts_max`] attempts have
    /// failed since.
    pub fn is_in_rapport(&self) -> bool {
        self.is_in_rapport
    }

    /// The time and its error at the last step. The stratum is 1 at the server, and 2 at its
    /// clients.
    pub fn reading(&self) -> Reading {
        let LastStep { now, wall, wall_error } = self.seen;
        if self.server.is_none() {
            return Reading { time: wall, error: Some(wall_error), stratum: 1 };
        }
        let error = self.success.map(|success| self.error(&success, now));
        let stratum = if error.is_some() { 2 } else { STRATUM_MAX };
        Reading { time: self.clock.read(now), error, stratum }
    }

    /// How far the clock may be off.
    fn error(&self, success: &Success, now: Mono) -> Duration {
        // While a correction is being made, the clock is between its old course and the new one.
        let is_corrected = self.clock.pending(now) == Offset::ZERO;
        let error = if is_corrected { success.error } else { success.error.max(success.before) };
        // Both clocks drift, so the error grows at twice the rate.
        error.saturating_add(drift(now.since(success.at), self.config.drift_ppb.saturating_mul(2)))
    }

    fn attempt(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let Some(server) = self.server else { return };
        self.attempts = self.attempts.saturating_add(1);
        if self.attempts > self.config.attempts_max && self.is_in_rapport {
            self.is_in_rapport = false;
            fx.emit(Event::Lost);
        }
        // The number is random, so that an answer from before a restart cannot match it.
        let attempt = fx.entropy();
        self.asked = Some(Asked { attempt, began: cx.now });
        fx.send(server, Message::Ask { attempt });
        fx.arm(Timer::Attempt, self.config.attempt_interval..=self.config.attempt_interval);
    }

    /// Corrects the clock by an answer, unless its error is too large (rules 2, 3 and 5).
    fn on_time(
        &mut self,
        attempt: u64,
        time: Timestamp,
        server_error: Duration,
        cx: &Context<'_>,
        fx: &mut Fx,
    ) {
        let Some(Asked { began, .. }) = self.asked.take_if(|asked| asked.attempt == attempt) else {
            fx.note("cristian.strange answer", 1);
            return;
        };
        let Config { delay_min, drift_ppb, error_max, .. } = self.config;
        let read = estimate(time, cx.now.since(began), delay_min, drift_ppb);
        if read.error > error_max {
            fx.note("cristian.discarded", 1);
            return;
        }

        fx.note("cristian.readings", 1);
        let error = read.error.saturating_add(server_error);
        let before = self.success.map(|success| self.error(&success, cx.now));
        let off = read.time - self.clock.read(cx.now);
        // If the error bounds of the clock and of the new reading do not overlap, one of them is
        // wrong. The clock is then set at once, as at the first reading.
        if before.is_some_and(|before| off.magnitude() <= before.saturating_add(error)) {
            self.clock.adjust(cx.now, read.time);
        } else {
            self.clock.set(cx.now, read.time);
            fx.emit(Event::Set(off));
        }

        self.success = Some(Success { at: cx.now, error, before: before.unwrap_or_default() });
        self.attempts = 0;
        if !self.is_in_rapport {
            self.is_in_rapport = true;
            fx.emit(Event::Rapport);
        }
        let next = self.config.reading_interval(read.error);
        fx.arm(Timer::Attempt, next..=next);
    }
}

impl Machine for Cristian {
    type Message = Message;
    type Timer = Timer;
    type Command = Never;
    type Reply = Never;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { bounded_drift: true, wall_clock: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::clocks::CRISTIAN;
    const SENTENCES: &'static [Sentence] = pictures::clocks::CRISTIAN_SAYS;

    fn step(&mut self, cx: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
        self.seen = LastStep::of(cx);
        match input {
            Input::Start { .. } => {
                self.clock = AdjustableClock::start(cx, self.initial);
                if self.server.is_some() {
                    fx.arm(Timer::Attempt, Duration::ZERO..=self.config.attempt_interval);
                }
            }
            Input::Fire(Timer::Attempt) => self.attempt(cx, fx),
            Input::Receive { from, message: Message::Ask { attempt } } if self.server.is_none() => {
                fx.send(from, Message::Time { attempt, time: self.seen.wall, error: self.seen.wall_error });
            }
            Input::Receive { from, message: Message::Time { attempt, time, error } }
                if Some(from) == self.server =>
            {
                self.on_time(attempt, time, error, cx, fx);
            }
            Input::Receive { .. } => fx.note("cristian.strange message", 1),
            Input::Durable(_) | Input::Link { .. } => {}
            Input::Command { command, .. } => match command {},
            Input::Done(done) => match done {},
        }
    }

    fn inspect(&self, view: &mut View) {
        let reading = self.reading();
        super::inspect_clock(view, reading.time, reading.error);
        view.list("server", self.server);
        view.flag("rapport", self.is_in_rapport);
        view.show("attempts", self.attempts);
        view.text("correction", self.clock.pending(self.seen.now));
    }
}
