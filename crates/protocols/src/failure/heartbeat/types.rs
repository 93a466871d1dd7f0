//! The types of a detector's interface. They print as a paper would write them.

use alloc::collections::BTreeSet;
use core::fmt;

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
#[derive(Clone, PartialEq, Eq, Hash)]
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

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "heartbeat {}", self.number)?;
        if !self.suspects.is_empty() {
            f.write_str(", suspects")?;
        }
        self.suspects.iter().try_for_each(|node| write!(f, " {node}"))
    }
}

impl fmt::Debug for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Timer::Heartbeat => f.write_str("heartbeat"),
            Timer::Freshness(node) => write!(f, "freshness {node}"),
        }
    }
}

impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Suspected(node) => write!(f, "suspects {node}"),
            Event::Trusted(node) => write!(f, "trusts {node}"),
            Event::Failed(node) => write!(f, "{node} has failed"),
        }
    }
}
