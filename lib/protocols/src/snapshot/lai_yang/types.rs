//! The messages between nodes.
//!
//! For each snapshot, a process is *white* until it has recorded its state, and *red* from then on.
//! A message has the colour that its sender had.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// A message between nodes, with its sender's colour: the number of the last snapshot for which it
/// has recorded its state. `T` is the type of the application's messages, `S` that of its states.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message<T, S> {
    /// The sender's colour. The message is white for later snapshots, and red for this one and
    /// earlier ones.
    pub colour: u64,
    /// The content.
    pub body: Body<T, S>,
}

/// The content of a message.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body<T, S> {
    /// A message of the application.
    Application {
        /// Its number on the channel.
        number: u64,
        /// What the application has sent, unchanged.
        message: T,
    },
    /// An empty message, which brings the colour to a process that receives no others.
    Announcement,
    /// The sender's report to the collector.
    Report(Report<S, T>),
}

/// The record of a process that turns red: its state, and the history of its channels since its
/// last report.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Report<S, T> {
    /// The first snapshot that it is for. The last is the sender's colour. They differ if the
    /// process learned of several snapshots at once.
    pub first: u64,
    /// The process's state.
    pub state: S,
    /// The messages that were sent to each process, with their numbers.
    pub sent: BTreeMap<NodeId, Vec<(u64, T)>>,
    /// The numbers of the messages that were received from each process.
    pub received: BTreeMap<NodeId, Vec<u64>>,
}

impl<S, T> Report<S, T> {
    /// Number of messages in its histories.
    pub fn entries(&self) -> usize {
        self.sent.values().map(Vec::len).sum::<usize>() + self.received.values().map(Vec::len).sum::<usize>()
    }
}
