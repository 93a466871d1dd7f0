//! The types of a detector's interface.

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use super::Phi;

/// A message between processes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// The first heartbeat after a start.
    Start,
    /// A heartbeat after the first. The gaps between arrivals are the detector's samples.
    Heartbeat,
}

/// A timer of a detector.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The next heartbeat is due.
    Heartbeat,
    /// The level of this process reaches the next threshold.
    Threshold(NodeId),
}

/// A report to the applications.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// The level of a process has reached this threshold.
    Reached(NodeId, Phi),
    /// A heartbeat has arrived from a process whose level had reached a threshold.
    Trusted(NodeId),
}
