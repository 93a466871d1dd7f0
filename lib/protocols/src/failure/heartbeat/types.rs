//! The types of a detector's interface.

use alloc::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// The state of another process, as a detector sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum State {
    /// Its latest heartbeat is fresh.
    #[default]
    Alive,
    /// No fresh heartbeat has come from it.
    Suspected,
    /// Enough processes suspect it.
    Failed,
}

/// A heartbeat.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    /// Its number, which says when it was sent.
    pub number: u64,
    /// The processes that are suspected or failed at the sender.
    pub suspects: BTreeSet<NodeId>,
}

/// A timer of a detector.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The next heartbeat is due.
    Heartbeat,
    /// The latest heartbeat of this process is not fresh any more.
    Freshness(NodeId),
}

/// A report to the program that embeds the detector.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// No fresh heartbeat has come from this process.
    Suspected(NodeId),
    /// A fresh heartbeat has arrived from a suspected or failed process.
    Trusted(NodeId),
    /// Enough processes suspect this one.
    Failed(NodeId),
}
