//! The messages between processes, and the events for the code that embeds them.

use serde::{Deserialize, Serialize};

use crate::consensus::binary::Bit;

/// A step of a round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Step {
    /// Each process sends its value.
    Report,
    /// Each process sends the value that a majority has reported, if it has seen one.
    Proposal,
}

impl Step {
    /// The name of its messages.
    pub const fn name(self) -> &'static str {
        match self {
            Step::Report => "report",
            Step::Proposal => "proposal",
        }
    }
}

/// A message of one process to all others.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    /// The round, from 1.
    pub round: u64,
    /// Whether `value` is the sender's report or its proposal.
    pub step: Step,
    /// The value. Only a proposal can be without one.
    pub value: Option<Bit>,
}

/// An event for the code that embeds a process.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    /// It has decided.
    Decided {
        /// No process decides a different bit.
        value: Bit,
        /// The round that this process was in when it decided.
        round: u64,
    },
}
