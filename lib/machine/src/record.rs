//! [`Record`]: one step of a machine. [`Fate`]: the outcome of a send.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::{Effect, Input, Machine, Mono, NodeId, SendId};

/// One step, with its input and its effects.
#[derive(Debug)]
pub struct Record<M: Machine> {
    /// The number of the record in its run, from 0.
    pub number: u64,
    /// The node.
    pub node: NodeId,
    /// The time: in a simulation the true time, on a real node its monotonic clock.
    pub time: Mono,
    /// The message that was received, if one was.
    pub cause: Option<SendId>,
    /// The step's input.
    pub input: Input<M>,
    /// The step's effects, in order.
    pub effects: Vec<Effect<M>>,
    /// The id of the first message sent. The others follow in order.
    pub first_send: SendId,
}

impl<M: Machine> Hash for Record<M> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.number, self.node, self.time, self.cause, self.first_send).hash(state);
        self.input.hash(state);
        self.effects.hash(state);
    }
}

impl<M: Machine> Record<M> {
    /// The messages sent, with their ids and receivers, in order.
    pub fn sends(&self) -> impl Iterator<Item = (SendId, NodeId, &M::Message)> {
        let sends = self.effects.iter().filter_map(|effect| match effect {
            Effect::Send { to, message, .. } => Some((*to, message)),
            _ => None,
        });
        sends.zip(self.first_send.0..).map(|((to, message), id)| (SendId(id), to, message))
    }
}

/// Why a message was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Loss {
    /// The network lost it.
    Lossy,
    /// The link was reset while the message was in flight, or was down when it was sent.
    LinkDown,
    /// The receiver was down.
    ReceiverDown,
    /// The sender crashed while the message was held back.
    NeverLeft,
    /// A queue was full.
    Overflow,
    /// A `drop` fault removed it.
    ByHand,
}

/// The outcome of a send. Each has exactly one fate by the end of its trace.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    /// Received once, by the record of this number.
    Delivered(u64),
    /// Lost, for this reason.
    Dropped(Loss),
    /// Blocked by the fault of this number.
    Blocked(u64),
    /// Received several times, by these records.
    Duplicated(Vec<u64>),
    /// Still in flight at the end of the trace.
    InFlight,
}

/// A 64-bit hasher based on FNV-1a. It gives the same result on every machine and in every version,
/// so that the fingerprint of a run can be saved.
#[derive(Clone, Copy, Debug)]
pub struct Fingerprint(u64);

impl Default for Fingerprint {
    fn default() -> Self {
        Fingerprint(0xcbf2_9ce4_8422_2325)
    }
}

impl Hasher for Fingerprint {
    fn finish(&self) -> u64 {
        // FNV barely mixes its last bytes into the high bits, so one round of a finalizer follows.
        let mixed = (self.0 ^ (self.0 >> 32)).wrapping_mul(0x9fb2_1c65_1e98_df25);
        mixed ^ (mixed >> 29)
    }

    fn write(&mut self, bytes: &[u8]) {
        // Eight bytes at a time, because hashing records is most of the cost of a simulated step.
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        for byte in rest {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(27);
    }

    fn write_u8(&mut self, value: u8) {
        self.write_u64(u64::from(value));
    }

    fn write_u32(&mut self, value: u32) {
        self.write_u64(u64::from(value));
    }

    fn write_usize(&mut self, value: usize) {
        // The largest value stands for "no limit", also where it has only 32 bits.
        self.write_u64(if value == usize::MAX { u64::MAX } else { value as u64 });
    }

    fn write_isize(&mut self, value: isize) {
        self.write_u64(value as u64);
    }
}
