//! Timestamps and offsets, packets, and the types of a node's interface.

use core::fmt;
use core::ops::{Add, Neg, Sub};
use core::time::Duration;

use synod_machine::NodeId;

const NANOSECONDS_A_SECOND: f64 = 1e9;

/// A signed duration: how far one clock is ahead of another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset {
    pub(super) nanoseconds: i64,
}

impl Offset {
    /// No difference.
    pub const ZERO: Offset = Offset { nanoseconds: 0 };

    /// An offset in nanoseconds.
    pub const fn from_nanoseconds(nanoseconds: i64) -> Self {
        Offset { nanoseconds }
    }

    /// An offset in seconds, rounded to the nearest nanosecond.
    pub fn from_seconds(seconds: f64) -> Self {
        Offset { nanoseconds: libm::round(seconds * NANOSECONDS_A_SECOND) as i64 }
    }

    /// The offset in nanoseconds.
    pub const fn nanoseconds(self) -> i64 {
        self.nanoseconds
    }

    /// The offset in seconds.
    pub fn seconds(self) -> f64 {
        self.nanoseconds as f64 / NANOSECONDS_A_SECOND
    }

    /// The absolute value.
    pub const fn magnitude(self) -> Duration {
        Duration::from_nanos(self.nanoseconds.unsigned_abs())
    }

    /// Half of the offset.
    #[must_use]
    pub const fn half(self) -> Self {
        Offset { nanoseconds: self.nanoseconds / 2 }
    }
}

impl Add for Offset {
    type Output = Offset;
    fn add(self, other: Offset) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_add(other.nanoseconds) }
    }
}

impl Sub for Offset {
    type Output = Offset;
    fn sub(self, other: Offset) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_sub(other.nanoseconds) }
    }
}

impl Neg for Offset {
    type Output = Offset;
    fn neg(self) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_neg() }
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:+.3} ms", self.nanoseconds as f64 / 1e6)
    }
}

/// The time of a clock since 1970-01-01T00:00:00Z.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp {
    pub(super) nanoseconds: i64,
}

impl Timestamp {
    /// A time after the Unix epoch.
    pub fn since_epoch(since_epoch: Duration) -> Self {
        Timestamp { nanoseconds: i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX) }
    }

    /// The time since the Unix epoch in nanoseconds.
    pub const fn nanoseconds(self) -> i64 {
        self.nanoseconds
    }
}

impl Sub for Timestamp {
    type Output = Offset;
    fn sub(self, earlier: Timestamp) -> Offset {
        Offset { nanoseconds: self.nanoseconds.saturating_sub(earlier.nanoseconds) }
    }
}

impl Add<Offset> for Timestamp {
    type Output = Timestamp;
    fn add(self, offset: Offset) -> Timestamp {
        Timestamp { nanoseconds: self.nanoseconds.saturating_add(offset.nanoseconds) }
    }
}

/// The kind of a packet (RFC 5905, figure 10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// A request.
    Client,
    /// An answer.
    Server,
}

/// A packet with the fields of RFC 5905, section 7.3, that are used here.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Packet {
    /// Request or answer.
    pub mode: Mode,
    /// The sender's stratum; [`STRATUM_MAX`] if it is unsynchronized.
    pub stratum: u8,
    /// The resolution of the sender's clock, as an exponent of 2 in seconds.
    pub precision: i8,
    /// Round trip to the reference clock.
    pub root_delay: Duration,
    /// Dispersion to the reference clock.
    pub root_dispersion: Duration,
    /// The server that the sender follows, to detect loops.
    pub reference: Option<NodeId>,
    /// In an answer, the `transmit` of the request.
    pub origin: Timestamp,
    /// When the request arrived, by the server's clock.
    pub receive: Timestamp,
    /// When this packet was sent, by the sender's clock.
    pub transmit: Timestamp,
}

impl Packet {
    /// The name of its kind in diagrams and fault lines.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}

/// The stratum of an unsynchronized node (RFC 5905, `MAXSTRAT`).
pub const STRATUM_MAX: u8 = 16;

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The node requests the time from a server.
    Poll(NodeId),
    /// The frequency is saved.
    Save,
}

/// A request to a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Command {
    /// Read the clock.
    Read,
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The time.
    Time(Reading),
}

/// The time of the clock and its error.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Reading {
    /// The time.
    pub time: Timestamp,
    /// The true time is within `time ± error`, if more than half of the usable servers are correct.
    /// `None` while the clock is not synchronized.
    pub error: Option<Duration>,
    /// The stratum: the number of hops to a reference clock.
    pub stratum: u8,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// The clock follows this server now.
    Follows(NodeId),
    /// No majority of servers agrees any more, and the clock continues without them.
    Holdover,
    /// The clock was stepped by this offset.
    Stepped(Offset),
    /// The offset is above the panic threshold, and was ignored. An operator must check the clocks.
    Panicked(Offset),
}

/// A record that survives a restart.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Write {
    /// The frequency correction in parts per billion: the drift file.
    Frequency(i32),
}
