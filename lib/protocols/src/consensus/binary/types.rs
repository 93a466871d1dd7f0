//! A bit, and how clients propose one.

use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::consensus::paxos::Paxos;

/// A value of binary consensus.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Bit {
    /// 0.
    Zero,
    /// 1.
    One,
}

impl Bit {
    /// Both values.
    pub const BOTH: [Bit; 2] = [Bit::Zero, Bit::One];

    /// The lowest bit of a number.
    pub const fn of(number: u64) -> Self {
        if number & 1 == 0 { Bit::Zero } else { Bit::One }
    }
}

impl fmt::Display for Bit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Bit::Zero { "0" } else { "1" })
    }
}

/// A request to a process.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// Begin with this value. If the process has begun, the client only waits for the decision.
    Propose(Bit),
}

/// The answer to a [`Command`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reply {
    /// The value that the process has decided, which never changes.
    Decided(Bit),
    /// [`REQUESTS_MAX`] clients wait already.
    Refused,
}

/// The most clients that may wait for a decision at one process.
pub const REQUESTS_MAX: usize = 1_024;

/// A process of any protocol that agrees on one bit, as the checks of agreement and validity see
/// it.
pub trait BinaryProcess {
    /// The id by which the other processes address it.
    fn id(&self) -> NodeId;
    /// The value with which it began, if it has.
    fn input(&self) -> Option<Bit>;
    /// The value that it has decided, if it has.
    fn decision(&self) -> Option<Bit>;
}

impl BinaryProcess for Paxos<Bit> {
    fn id(&self) -> NodeId {
        Paxos::id(self)
    }

    fn input(&self) -> Option<Bit> {
        self.wanted().copied()
    }

    fn decision(&self) -> Option<Bit> {
        self.learned().copied()
    }
}
