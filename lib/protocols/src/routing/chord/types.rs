//! The types of a node's interface that do not depend on the type of the keys.

use serde::{Deserialize, Serialize};
use synod_machine::RequestId;

use super::{Identifier, Peer};

#[allow(deprecated)]
pub use crate::released::Manner;

/// The number of a question to another node, or of a client's operation. Each node counts its own.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Call(pub u64);

/// A node that leaves the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Departure {
    /// The leaving node.
    pub peer: Peer,
    /// Its predecessor, which becomes that of its successor (paper, "Voluntary node departures").
    pub predecessor: Option<Peer>,
}

/// The result of a lookup.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Found {
    /// The position on the ring that was looked up.
    pub key: Identifier,
    /// The owner of the key.
    pub owner: Peer,
    /// The last node before the key.
    pub predecessor: Peer,
    /// The number of nodes on the path, without the first one and the owner.
    pub hops: u32,
    /// The number of dead nodes found.
    pub timeouts: u32,
}

/// How a lookup is made.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LookupMode {
    /// The first node asks every node on the path, and notices failures itself.
    #[default]
    Iterative,
    /// Each node forwards the request to the next one.
    Recursive,
}

/// A report to the program that embeds the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// This node has joined the ring.
    Joined,
    /// This node has left the ring.
    Left,
    /// All successors are dead, and the node tries to join again.
    Isolated,
}

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The next round of stabilization.
    Stabilize,
    /// The lookup of the next finger.
    FixFinger,
    /// The next attempt to join.
    Join,
    /// A question was not answered.
    Answer(Call),
    /// A client's operation is tried again.
    Retry(Call),
    /// Another attempt to leave.
    Leave,
}

/// Whether a node is part of the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Membership {
    /// It is not part of the ring.
    Outside {
        /// Whether it was a member, and has left on command after handing its keys over.
        left: bool,
    },
    /// It is searching for its position.
    Joining,
    /// It is part of the ring.
    Member,
    /// It is still part of the ring, and is handing its keys over.
    Leaving {
        /// The command to leave, which is answered when the successor has taken the keys.
        id: RequestId,
    },
}
