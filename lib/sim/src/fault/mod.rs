//! Faults as data: their kind, their time and their duration.
//!
//! The faults of a run are a list, whether written by hand or drawn from a seed ([`crate::Swarm`]).
//! So every fault has a number that fates and diagrams refer to, a run can be repeated with fewer
//! faults, and a script can be printed as text and read back without loss. A fault states its own
//! duration, so that removing it also removes its end.

mod text;

use std::time::Duration;

use synod_machine::{NodeId, SendId};

pub use text::{FaultError, Seconds, parse_duration, parse_odds};

use crate::Odds;

/// A fault. As text it is one line: `at 1.25s partition n1 | n2 n3 for 0.8s`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Time since the start of the run. A crash, kill, upgrade or pause at time zero strikes as
    /// soon as its node has started, which is within [`ALL_STARTED`](crate::ALL_STARTED).
    pub at: Duration,
    /// The event.
    pub what: FaultKind,
    /// How long it lasts. Without it, until the heal phase, a `heal` fault or a `restart`.
    pub lasts: Option<Duration>,
}

/// The kind of a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// `crash n1`: power is lost, with all memory and any subset of the unsynced sectors.
    Crash(NodeId),
    /// `kill n1`: the process is killed. The operating system keeps what was written.
    Kill(NodeId),
    /// `crash-at-sync n1`: power is lost in the middle of the next sync.
    CrashAtSync(NodeId),
    /// `restart n1`: a node that is down starts again.
    Restart(NodeId),
    /// `upgrade n1`: the process is killed and restarted with the next format version.
    Upgrade(NodeId),
    /// `wipe n1`: power is lost, and the disk comes back empty.
    Wipe(NodeId),
    /// `pause n1`: the process stops, and its events wait.
    Pause(NodeId),
    /// `partition n1 | n2 n3`: the groups cannot reach each other. A node in no group reaches all
    /// nodes.
    Partition(Vec<Vec<NodeId>>),
    /// `flap 0.05s n1 | n2 n3`: a partition that comes and goes.
    Flap {
        /// The partition holds for the first half of each period.
        period: Duration,
        /// The groups, as in `partition`.
        groups: Vec<Vec<NodeId>>,
    },
    /// `block n1 -> n2 n3`: messages are blocked in one direction.
    Block {
        /// The senders.
        from: Vec<NodeId>,
        /// The receivers.
        to: Vec<NodeId>,
    },
    /// `heal`: all partitions end, and all links work again.
    Heal,
    /// `slow n1 -> n2 x20`: delays are multiplied.
    Slow {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The factor.
        factor: u32,
    },
    /// `lose 20% n1 -> n2`: messages are lost at random.
    Lose {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The probability of a loss.
        odds: Odds,
    },
    /// `reset n1 n2`: the connection breaks, and messages in flight are lost. It stays down while
    /// the fault lasts.
    Reset(NodeId, NodeId),
    /// `drop append n1 -> n3 x4`: the next messages of that kind (`*`: any) are lost.
    /// [`FaultKind::drop_message`] gives the other form, `drop m148`.
    Drop {
        /// See [`crate::Subject::message_kind`].
        kind: String,
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The number of messages.
        count: u32,
    },
    /// `fail-sync n1`: the next sync fails, which ends the process.
    FailSync(NodeId),
    /// `fill n1`: the disk is full, so that the next write ends the process.
    Fill(NodeId),
    /// `stall n1`: no sync completes before the fault ends.
    Stall(NodeId),
    /// `rot n1`: a bit of the durable log flips. The node reads it at its next start.
    Rot(NodeId),
    /// `jump n1 -5s`: the wall clock is set forward or back.
    Jump {
        /// The node.
        node: NodeId,
        /// Whether it is set back.
        back: bool,
        /// The size of the jump.
        by: Duration,
    },
    /// `drift n1 +200ppm`: the monotonic clock runs at another rate.
    Drift {
        /// The node.
        node: NodeId,
        /// Parts per million fast, or slow if negative.
        ppm: i32,
    },
}

/// Stands for the sender and the receiver of a message that is named by its id.
const ANY_NODE: NodeId = NodeId(0);

impl FaultKind {
    /// `drop m148`: the message with this id is lost when it would arrive, so the run stays the
    /// same up to that moment.
    pub fn drop_message(id: SendId) -> Self {
        FaultKind::Drop { kind: id.to_string(), from: ANY_NODE, to: ANY_NODE, count: 1 }
    }

    /// The message of a fault that [`FaultKind::drop_message`] has made.
    pub fn dropped_message(&self) -> Option<SendId> {
        match self {
            FaultKind::Drop { kind, from: ANY_NODE, to: ANY_NODE, .. } => text::message_id(kind),
            _ => None,
        }
    }

    /// The fault's name in scripts.
    pub fn name(&self) -> &'static str {
        &self.counter()["fault.".len()..]
    }

    /// The name of its count in [`crate::Coverage`].
    pub(crate) fn counter(&self) -> &'static str {
        match self {
            FaultKind::Crash(_) => "fault.crash",
            FaultKind::Kill(_) => "fault.kill",
            FaultKind::CrashAtSync(_) => "fault.crash-at-sync",
            FaultKind::Restart(_) => "fault.restart",
            FaultKind::Upgrade(_) => "fault.upgrade",
            FaultKind::Wipe(_) => "fault.wipe",
            FaultKind::Pause(_) => "fault.pause",
            FaultKind::Partition(_) => "fault.partition",
            FaultKind::Flap { .. } => "fault.flap",
            FaultKind::Block { .. } => "fault.block",
            FaultKind::Heal => "fault.heal",
            FaultKind::Slow { .. } => "fault.slow",
            FaultKind::Lose { .. } => "fault.lose",
            FaultKind::Reset(..) => "fault.reset",
            FaultKind::Drop { .. } => "fault.drop",
            FaultKind::FailSync(_) => "fault.fail-sync",
            FaultKind::Fill(_) => "fault.fill",
            FaultKind::Stall(_) => "fault.stall",
            FaultKind::Rot(_) => "fault.rot",
            FaultKind::Jump { .. } => "fault.jump",
            FaultKind::Drift { .. } => "fault.drift",
        }
    }

    /// The node, for faults of a single node.
    pub fn node(&self) -> Option<NodeId> {
        match self {
            FaultKind::Crash(node)
            | FaultKind::Kill(node)
            | FaultKind::CrashAtSync(node)
            | FaultKind::Restart(node)
            | FaultKind::Upgrade(node)
            | FaultKind::Wipe(node)
            | FaultKind::Pause(node)
            | FaultKind::FailSync(node)
            | FaultKind::Fill(node)
            | FaultKind::Stall(node)
            | FaultKind::Rot(node)
            | FaultKind::Jump { node, .. }
            | FaultKind::Drift { node, .. } => Some(*node),
            _ => None,
        }
    }

    /// Every node that is named.
    pub fn nodes(&self) -> Vec<NodeId> {
        match self {
            FaultKind::Partition(groups) | FaultKind::Flap { groups, .. } => groups.concat(),
            _ if self.dropped_message().is_some() => Vec::new(),
            FaultKind::Block { from, to } => [from.as_slice(), to].concat(),
            FaultKind::Slow { from, to, .. }
            | FaultKind::Lose { from, to, .. }
            | FaultKind::Drop { from, to, .. } => {
                vec![*from, *to]
            }
            FaultKind::Reset(one, other) => vec![*one, *other],
            _ => self.node().into_iter().collect(),
        }
    }
}

/// A list of faults. As text, one line each; `#` starts a comment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script {
    /// The faults, in any order. The world sorts them by time, and keeps the order of those at the
    /// same time.
    pub faults: Vec<Fault>,
}

impl Script {
    /// Adds a fault.
    pub fn at(mut self, at: Duration, what: FaultKind) -> Self {
        self.faults.push(Fault { at, what, lasts: None });
        self
    }

    /// Adds a fault with a duration.
    pub fn at_for(mut self, at: Duration, what: FaultKind, lasts: Duration) -> Self {
        self.faults.push(Fault { at, what, lasts: Some(lasts) });
        self
    }
}
