//! The hybrid logical clock: timestamps that respect causality and stay close to the wall clock.
//!
//! # The problem
//!
//! Lamport's numbers say nothing about real time. Wall clocks do, but they may order an effect
//! before its cause. A snapshot "as of nine o'clock" needs both properties, in 64 bits.
//!
//! # The rules
//!
//! Kulkarni, Demirbas, Madappa, Avva, Leone 2014 ("Logical physical clocks and consistent snapshots
//! in globally distributed databases", figure 5). A timestamp is a pair: `l` is the highest wall
//! clock of the event and its causes, and `c` a counter that distinguishes events with the same
//! `l`.
//!
//! - Local event or send: `l` becomes the maximum of itself and the wall clock. `c` is incremented
//!   if `l` stayed the same, and otherwise zero: [`HybridClock::tick`].
//! - Receive: `l` becomes the maximum of itself, the message's `l` and the wall clock. `c` becomes
//!   one more than the highest `c` that belongs to this `l`, or zero: [`HybridClock::receive`].
//!
//! As in section 6.2 of the paper, a timestamp is stored in 64 bits, 48 for `l` and 16 for `c`, so
//! that the numbers compare like the pairs. `l` counts units of 2^-16 s (about 15.26 µs) since
//! 1970, and 48 bits last until the year 2106. If `c` overflows, which the bound below practically
//! excludes, `l` is raised by one unit, so the order is kept.
//!
//! # What is guaranteed
//!
//! - If `e` happened before `f` then `(l, c)(e) < (l, c)(f)` (theorem 1 of the paper).
//! - `l` is never behind the process's own wall clock, and at most ε ahead of it. ε is the largest
//!   difference between two wall clocks (theorem 2, corollary 1).
//! - `c <= N * (ε + 1)`, with ε in units, if the wall clock of a process advances at least one unit
//!   between two of its events (theorem 4).
//!
//! # What is assumed
//!
//! The first guarantee holds even if wall clocks jump. The bounds need wall clocks that differ by
//! at most ε. A peer with a wrong clock would pull all others ahead, so [`HybridClock::receive`]
//! rejects timestamps that are too far ahead. A process that restarts begins with
//! [`HybridClock::at`] and a bound that was durable before the clock passed it, or waits for ε.
//!
//! # What it costs
//!
//! 64 bits per message; no further messages or writes.
//!
//! # What is left out
//!
//! Waiting for the clock uncertainty to pass, as Spanner does, so that unrelated events are ordered
//! as in real time. The hybrid clock only bounds this error.
//!
//! ```
//! use std::time::Duration;
//! use synod_protocols::clocks::HybridClock;
//!
//! let (mut fast, mut slow) = (HybridClock::default(), HybridClock::default());
//! let sent = fast.tick(Duration::from_millis(1_005));
//! let received = slow.receive(sent, Duration::from_millis(1_000), Duration::from_millis(10)).unwrap();
//! assert!(received > sent, "although the receiver's wall clock is behind");
//! assert_eq!((received.counter(), received.logical()), (1, sent.logical()));
//! assert_eq!(slow.tick(Duration::from_millis(1_006)).counter(), 0, "the wall clock has caught up");
//! ```

use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::{NodeId, Wall};

use super::stamped::LogicalClock;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("hybrid.rs");

/// The counter takes the low bits of a timestamp, and `l` the rest.
const COUNTER_BITS: u32 = 16;
/// `l` counts units of 2^-16 s.
const UNITS_PER_SECOND: u64 = 1 << 16;
/// The highest `l` that fits into 48 bits, in units.
const LOGICAL_UNITS_MAX: u64 = u64::MAX >> COUNTER_BITS;

/// A timestamp: the pair `(l, c)` in 64 bits, which compare like the pair.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HybridTimestamp(u64);

impl HybridTimestamp {
    /// The timestamp of `l`, in units of 2^-16 s, and `c`. An `l` that does not fit becomes the
    /// highest one.
    pub fn new(logical_units: u64, counter: u16) -> Self {
        HybridTimestamp((logical_units.min(LOGICAL_UNITS_MAX) << COUNTER_BITS) | u64::from(counter))
    }

    /// The timestamp with these 64 bits (see [`HybridTimestamp::bits`]).
    pub const fn from_bits(bits: u64) -> Self {
        HybridTimestamp(bits)
    }

    /// The 64 bits, which compare like timestamps.
    pub const fn bits(self) -> u64 {
        self.0
    }

    /// `l` in units of 2^-16 s since 1970.
    pub const fn logical_units(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// `l` as time since 1970, rounded down to a unit.
    pub fn logical(self) -> Duration {
        let units = self.logical_units();
        let nanos = (units % UNITS_PER_SECOND) * 1_000_000_000 / UNITS_PER_SECOND;
        Duration::from_secs(units / UNITS_PER_SECOND) + Duration::from_nanos(nanos)
    }

    /// `c`.
    pub const fn counter(self) -> u16 {
        self.0 as u16
    }

    fn successor(self) -> Self {
        // Adding one to the 64 bits increments `c`. If `c` overflows, the carry raises `l`.
        HybridTimestamp(self.0.checked_add(1).expect("the year 2106 is not over"))
    }
}

impl fmt::Debug for HybridTimestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {})", self.logical_units(), self.counter())
    }
}

/// A wall-clock time since 1970 in units of 2^-16 s, rounded down.
pub fn units(wall: Duration) -> u64 {
    let fraction = u64::from(wall.subsec_nanos()) * UNITS_PER_SECOND / 1_000_000_000;
    wall.as_secs().saturating_mul(UNITS_PER_SECOND).saturating_add(fraction)
}

/// A timestamp that is too far ahead of the wall clock: the sender's clock is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooFarAhead {
    /// How far it is ahead of this process's wall clock.
    pub ahead: Duration,
    /// How far it may be ahead.
    pub offset_max: Duration,
}

impl fmt::Display for TooFarAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "expected a timestamp at most {:?} ahead of the wall clock, found {:?}: check the sender's clock",
            self.offset_max, self.ahead
        )
    }
}

impl core::error::Error for TooFarAhead {}

/// The clock of one process: the timestamp of its last event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct HybridClock(HybridTimestamp);

impl HybridClock {
    /// A clock whose next event gets a higher timestamp than `last`.
    pub const fn at(last: HybridTimestamp) -> Self {
        HybridClock(last)
    }

    /// The timestamp of the last event.
    pub const fn now(&self) -> HybridTimestamp {
        self.0
    }

    /// Records a local event or a send at wall-clock time `wall`, and returns its timestamp.
    pub fn tick(&mut self, wall: Duration) -> HybridTimestamp {
        self.0 = HybridTimestamp::new(units(wall), 0).max(self.0.successor());
        self.0
    }

    /// Records the receive of a message with the timestamp `sent` at wall-clock time `wall`, and
    /// returns its timestamp.
    ///
    /// # Errors
    /// If `sent` is more than `offset_max` ahead of `wall`. The clock does not change; the caller
    /// should drop the message.
    pub fn receive(
        &mut self,
        sent: HybridTimestamp,
        wall: Duration,
        offset_max: Duration,
    ) -> Result<HybridTimestamp, TooFarAhead> {
        let ahead = sent.logical().saturating_sub(wall);
        if ahead > offset_max {
            return Err(TooFarAhead { ahead, offset_max });
        }
        // This covers the three cases of the paper: the next timestamp after the higher of the two,
        // or the wall clock if that is higher.
        self.0 = HybridTimestamp::new(units(wall), 0).max(self.0.max(sent).successor());
        Ok(self.0)
    }
}

/// How far a peer's timestamp may be ahead if the clock belongs to a [`Stamped`](super::Stamped)
/// machine: more than any realistic error of a wall clock.
const STAMPED_OFFSET_MAX: Duration = Duration::from_secs(3_600);

impl LogicalClock for HybridClock {
    type Stamp = HybridTimestamp;
    type Reading = HybridTimestamp;

    fn local(&mut self, wall: Wall) {
        self.tick(wall.since_epoch);
    }

    fn send(&mut self, _: NodeId, wall: Wall) -> HybridTimestamp {
        self.tick(wall.since_epoch)
    }

    fn receive(&mut self, _: NodeId, stamp: &HybridTimestamp, wall: Wall) {
        // A clock cannot keep the message from the wrapped machine. So if the stamp is too far
        // ahead, the receive counts as a local event.
        if HybridClock::receive(self, *stamp, wall.since_epoch, STAMPED_OFFSET_MAX).is_err() {
            self.tick(wall.since_epoch);
        }
    }

    fn reading(&self) -> HybridTimestamp {
        self.0
    }
}
