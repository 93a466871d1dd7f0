//! Views, positions in the log and the timer, which do not depend on the type of the data.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::words::few;

/// The position of an update in the log (its *log sequence number*), from 1. Position 0 is before
/// the first update.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lsn(pub u64);

impl Lsn {
    /// The next position.
    pub fn next(self) -> Lsn {
        Lsn(self.0 + 1)
    }
}

/// The servers that keep the data.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct View {
    /// Counts the views, from 1. A node that knows no view has 0.
    pub number: u64,
    /// The servers in order. Each has every committed update.
    pub servers: Vec<NodeId>,
    /// A server that is being brought up to date, and will be the last one in the next view.
    pub joining: Option<NodeId>,
}

impl View {
    /// Whether a node has a part in the view.
    pub fn contains(&self, node: NodeId) -> bool {
        self.servers.contains(&node) || self.joining == Some(node)
    }
}

/// The timer of a node. The view service checks for silent servers. A server sends its heartbeat
/// and repeats unanswered messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tick;

synod_machine::words! {
    Lsn { Self(number) => "{number}"; }
    View {
        Self { number, servers, joining: None } => "{number}: {}", few(servers, usize::MAX);
        Self { number, servers, joining: Some(node) } => "{number}: {} +{node}", few(servers, usize::MAX);
    }
    Tick { Self => "tick"; }
}
