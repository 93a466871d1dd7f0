//! Identifiers of keys and nodes, and their order on the ring.

use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::position;

/// The position of a key or a node on the ring.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identifier(pub u64);

impl fmt::Display for Identifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A node and its identifier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Peer {
    /// Its position on the ring.
    pub id: Identifier,
    /// Its address for messages.
    pub node: NodeId,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.node, self.id)
    }
}

/// All identifiers, modulo 2^m: the paper's *identifier circle*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Ring {
    bits: u32,
}

impl Ring {
    /// Identifiers of `bits` bits, the papers' m.
    ///
    /// # Panics
    /// If `bits` is not between 1 and 64.
    pub const fn of_bits(bits: u32) -> Self {
        assert!(bits >= 1 && bits <= 64, "expected identifiers of 1 to 64 bits");
        Ring { bits }
    }

    /// The number of bits of an identifier, and of fingers of a node.
    pub const fn bits(self) -> u32 {
        self.bits
    }

    /// The identifier of a name.
    pub fn of_name(self, name: &[u8]) -> Identifier {
        self.of_hash(position::of_bytes(name, 0))
    }

    /// The default identifier of a node.
    pub fn of_node(self, node: NodeId) -> Identifier {
        self.of_hash(position::of_numbers(node.0, 0, 0))
    }

    /// The highest m bits of a hash.
    fn of_hash(self, hash: u64) -> Identifier {
        Identifier(hash >> (u64::BITS - self.bits))
    }

    /// A number modulo 2^m.
    fn modulo(self, number: u64) -> u64 {
        number & (u64::MAX >> (u64::BITS - self.bits))
    }

    /// The clockwise distance from `from` to `to`.
    pub fn distance(self, from: Identifier, to: Identifier) -> u64 {
        self.modulo(to.0.wrapping_sub(from.0))
    }

    /// The start of finger `index` of a node at `from`: `from + 2^index`, with `index` from 0.
    pub fn finger_start(self, from: Identifier, index: u32) -> Identifier {
        assert!(index < self.bits, "expected a finger below {}, found {index}", self.bits);
        Identifier(self.modulo(from.0.wrapping_add(1 << index)))
    }

    /// Whether `middle` is in `(from, to)`. If `from` equals `to` this is the whole ring except
    /// `from`.
    pub fn between(self, from: Identifier, middle: Identifier, to: Identifier) -> bool {
        let offset = self.distance(from, middle);
        let length = self.distance(from, to);
        offset > 0 && (length == 0 || offset < length)
    }

    /// Whether `middle` is in `(from, to]`, the keys of a node at `to` with its predecessor at
    /// `from`.
    pub fn up_to(self, from: Identifier, middle: Identifier, to: Identifier) -> bool {
        middle == to || self.between(from, middle, to)
    }
}
