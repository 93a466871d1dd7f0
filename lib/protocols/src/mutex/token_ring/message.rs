//! The token and the other messages between processes.

use alloc::collections::BTreeSet;
use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

/// The number of a token. It is unique, because it names the process that made the token.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Number {
    /// A count above all those that the token's maker knew.
    pub count: u64,
    /// The process that made the token, or wants to.
    pub by: NodeId,
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.count, self.by)
    }
}

/// The right to enter, which travels round the ring.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Token {
    /// It tells this token from one that was made to replace it.
    pub number: Number,
    /// How many processes have had it.
    pub hops: u64,
    /// The processes that are left out of the ring, because they had crashed when it was made.
    pub absent: BTreeSet<NodeId>,
}

/// A message between processes.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// The right to enter (rule 1).
    Token(Token),
    /// Asks for the consent to a token with this number (rule 4).
    Inquiry(Number),
    /// The sender is not inside, and refuses tokens with lower numbers from now on (rule 5).
    Consent(Number),
    /// The sender is inside, or knows a higher number (rule 5).
    Refusal {
        /// The number of the inquiry.
        number: Number,
        /// The highest number that the sender knows.
        known: Number,
    },
}

impl Message {
    /// The name of its kind.
    pub fn name(&self) -> &'static str {
        synod_machine::Kinds::kind(self)
    }
}
