//! The two messages of a process.

use alloc::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::consensus::binary::Bit;

/// A message of one process to all others.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// First stage: the sender is alive.
    Hello,
    /// Second stage: the sender's input, and the others whose hello it has taken.
    Heard {
        /// The bit in the first command that the sender got from a client.
        input: Bit,
        /// The processes whose hellos it has taken.
        others: BTreeSet<NodeId>,
    },
}

impl Message {
    /// The name of its kind in diagrams, and in the lines that describe faults to the simulator.
    pub const fn name(&self) -> &'static str {
        match self {
            Message::Hello => "hello",
            Message::Heard { .. } => "heard",
        }
    }
}
