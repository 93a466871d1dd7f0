//! Packets, and the types of a node's interface.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::{Offset, Timestamp};

/// The kind of a packet (RFC 5905, figure 10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Mode {
    /// A request.
    Client,
    /// An answer.
    Server,
}

/// A packet with the fields of RFC 5905, section 7.3, that are used here.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Packet {
    /// Request or answer.
    pub mode: Mode,
    /// The sender's stratum; [`STRATUM_MAX`] if it is unsynchronized.
    pub stratum: u8,
    /// The resolution of the sender's clock, as an exponent of 2 in seconds.
    pub precision: i8,
    /// Round trip to the reference clock.
    pub root_delay: Duration,
    /// The sender's error beyond half of `root_delay`, from clock readings and drift on the path.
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
    /// The name of its kind, in diagrams and in the faults of a scenario.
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
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Read the clock.
    Read,
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The adjusted clock, and the bound on its error.
    Time(Reading),
}

/// The time of the clock and its error.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Reading {
    /// The best estimate of the true time, by the node's adjusted clock.
    pub time: Timestamp,
    /// The true time is within `time ± error`, if more than half of the usable servers are correct.
    /// `None` while the clock is not synchronized.
    pub error: Option<Duration>,
    /// It is 1 for a server with a reference clock, and one more for each further hop.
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
    /// The offset was ignored, because it is above the panic threshold or, with
    /// [`for_own_clock`](super::Ntp::for_own_clock), contradicts the stated error. An operator must
    /// check the clocks.
    Panicked(Offset),
}

/// A record that survives a restart.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// The frequency correction in parts per billion: the drift file.
    Frequency(i32),
}
