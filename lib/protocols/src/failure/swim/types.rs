//! The types of a member's interface: states, rumours, messages, commands, replies and events.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::{NodeId, RequestId};

/// Numbers the announcements of a member about itself. Only the member raises it, and uses each
/// number once (SWIM, section 4.2).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

impl Incarnation {
    /// The next incarnation.
    #[must_use]
    pub fn next(self) -> Self {
        Incarnation(self.0.saturating_add(1))
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "i{}", self.0)
    }
}

/// The state of a member. Of two claims about one incarnation, the later state in this list
/// overrides the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum State {
    /// The member is up, as far as is known.
    Alive,
    /// It did not answer a probe, but can still refute the suspicion.
    Suspect,
    /// It did not refute the suspicion in time.
    Failed,
    /// It announced that it leaves.
    Left,
}

impl State {
    /// Whether it counts as a member, which is probed and gets rumours.
    pub fn is_present(self) -> bool {
        self <= State::Suspect
    }
}

/// A member, as another knows it.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Member {
    /// Where messages to this member are sent.
    pub node: NodeId,
    /// What the observer believes of it, which may be out of date.
    pub state: State,
    /// The incarnation that the state refers to.
    pub incarnation: Incarnation,
    /// Its metadata, such as address, role and version.
    pub metadata: Bytes,
}

impl Member {
    /// A live member without metadata, as a table lists it before it has announced itself. Its
    /// incarnation is 0, and announcements begin at 1.
    pub fn new(node: NodeId) -> Self {
        Member { node, state: State::Alive, incarnation: Incarnation(0), metadata: Bytes::new() }
    }
}

/// A claim about a member, which spreads with the messages of the detector.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rumour {
    /// The member.
    pub node: NodeId,
    /// The incarnation that the claim refers to.
    pub incarnation: Incarnation,
    /// What is said about the member in that incarnation.
    pub claim: Claim,
}

/// A claim about a member.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Claim {
    /// The member announces itself.
    Alive {
        /// Its metadata in this incarnation.
        metadata: Bytes,
    },
    /// It did not answer a probe.
    Suspect {
        /// The accuser: the member that probed it. A table does not name accusers, so a suspicion
        /// that is only known from one has the suspect itself here. Confirmations count only if
        /// they come from different members.
        by: NodeId,
    },
    /// It did not refute a suspicion in time.
    Failed {
        /// The member whose timeout ended.
        by: NodeId,
    },
    /// The member announces that it leaves.
    Left,
}

impl Claim {
    /// The state that it claims.
    pub fn state(&self) -> State {
        match self {
            Claim::Alive { .. } => State::Alive,
            Claim::Suspect { .. } => State::Suspect,
            Claim::Failed { .. } => State::Failed,
            Claim::Left => State::Left,
        }
    }
}

/// A message between members. It may be lost, delayed, duplicated or reordered.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// A probe, answered with `Ack`.
    Ping {
        /// The sender's number of this ping.
        probe: u64,
        /// Claims about members. This message carries them, so they need none of their own.
        rumours: Vec<Rumour>,
    },
    /// Asks a helper to ping `target`.
    PingRequest {
        /// The sender's number of its probe.
        probe: u64,
        /// The member that did not answer.
        target: NodeId,
        /// How long the sender waits for the answer. The helper sends a `Nack` if the target has
        /// not answered shortly before that. `None` asks for no `Nack`.
        patience: Option<Duration>,
        /// Claims about members. This message carries them, so they need none of their own.
        rumours: Vec<Rumour>,
    },
    /// The answer to a `Ping`: the sender is up. As a helper's answer to a `PingRequest`, it says
    /// that the target is up.
    Ack {
        /// The number in the request.
        probe: u64,
        /// Claims about members. This message carries them, so they need none of their own.
        rumours: Vec<Rumour>,
    },
    /// From a helper: the target has not answered it either (Lifeguard, section IV-A).
    Nack {
        /// The number in the request.
        probe: u64,
    },
    /// Rumours in addition to those with probes.
    Gossip {
        /// The claims that the sender is still spreading.
        rumours: Vec<Rumour>,
    },
    /// A part of the sender's table.
    Sync {
        /// Members, in any order.
        members: Vec<Member>,
        /// Whether the receiver should send its own table.
        reply: bool,
    },
}

/// The timers of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The next protocol period begins.
    Period,
    /// The target of the period has not answered directly.
    Direct,
    /// A helper sends a nack for its ping with this number, or stops waiting for the answer.
    Nack(u64),
    /// The timeout of a suspicion.
    Suspicion(NodeId),
    /// A round of gossip.
    Gossip,
    /// Tables are compared.
    Sync,
    /// A member that failed or left is forgotten.
    Forget(NodeId),
    /// The leave is announced once more, and the node is gone.
    Leave,
}

/// A request to a member.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Command {
    /// List all known members.
    Members,
    /// Change this member's metadata.
    SetMetadata(Bytes),
    /// Announce the leave and stop.
    Leave,
}

/// The answer to a [`Command`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// All known members ordered by node, this one included.
    Members(Vec<Member>),
    /// The metadata is announced with this incarnation.
    Announced(Incarnation),
    /// The leave was announced.
    Left,
    /// The command was refused.
    Refused(Refusal),
}

/// Why a command was refused; it had no effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Refusal {
    /// The metadata is longer than
    /// [`Config::metadata_bytes_max`](super::Config::metadata_bytes_max).
    MetadataTooLong,
    /// This member is leaving or has left.
    Leaving,
    /// This member's first incarnation is not durable yet. Try again.
    NotReady,
}

/// A report to the program that embeds the member.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Event {
    /// A member joined, for the first time or again.
    Joined(NodeId),
    /// A member does not answer. It may be slow, or messages may be lost.
    Suspected(NodeId),
    /// A suspect refuted the suspicion.
    Refuted(NodeId),
    /// A member is considered failed.
    Failed(NodeId),
    /// A member announced that it leaves.
    Left(NodeId),
    /// A member changed its metadata.
    Changed(NodeId),
}

/// The state that must survive a crash.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// Incarnations up to this one may be used until the next restart, which begins above it.
    Reserve(Incarnation),
}

/// The phase of this member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// Its first incarnation is not durable yet. It answers, but neither probes nor announces
    /// itself.
    #[default]
    Starting,
    /// It takes part in the group, and has not begun to leave.
    Member,
    /// It has announced its leave and will do so once more. Then it answers the `Leave` command,
    /// which has this id.
    Leaving(RequestId),
    /// It has left.
    Left,
}
