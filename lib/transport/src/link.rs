//! The state of a link and the identity of a frame, for tools that observe a cluster.

use std::time::Duration;

/// Identifies a frame. Its sender and its receiver compute the same id, and nothing is added on the
/// wire: both know the hello of the connection, and both count its frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FrameId {
    /// Stands for one connection of one process.
    pub connection: u64,
    /// The number of earlier frames on that connection.
    pub number: u64,
}

impl FrameId {
    /// The first frame after a hello. An instance is random, so two sums are almost never equal.
    pub(crate) fn first(instance: u64, attempt: u64) -> FrameId {
        FrameId { connection: instance.wrapping_add(attempt), number: 0 }
    }

    /// The same frame of that connection's express lane.
    pub(crate) fn express(self) -> FrameId {
        FrameId { connection: !self.connection, ..self }
    }

    /// Returns this id, and moves on to the next.
    pub(crate) fn advance(&mut self) -> FrameId {
        let id = *self;
        self.number += 1;
        id
    }
}

/// The state of the outgoing link to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkState {
    /// Whether the link is up.
    pub up: bool,
    /// The last round-trip time of a ping.
    pub round_trip: Option<Duration>,
    /// The time since the peer last answered a ping.
    pub since_pong: Option<Duration>,
    /// Why the link is down, or was the last time.
    pub last_error: Option<String>,
    /// The member through which the link passes, if it is not a direct one.
    pub via: Option<u64>,
}
