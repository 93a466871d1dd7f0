//! The configuration of a ring, and the times that follow from it.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::NodeId;

/// The ring and its times. All processes must have the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The processes in the order of the ring.
    pub ring: Vec<NodeId>,
    /// The longest delay of a message.
    pub delay_max: Duration,
    /// The number of unanswered inquiries after which a process counts as crashed.
    pub attempts: u32,
    /// The longest round of the token, with all processes entering.
    pub round_max: Duration,
    /// How long the token stays at a process that does not need it.
    pub rest: Duration,
    /// How a lost token is replaced.
    pub regeneration: Regeneration,
}

/// How a lost token is replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Regeneration {
    /// A new token needs the consent of all running processes.
    #[default]
    Asked,
    /// A process that misses the token makes one. Then several can be in use, in spite of their
    /// numbers.
    Unasked,
    /// A lost token is never replaced.
    Never,
}

impl Config {
    /// A ring in a network that loses few messages, none of which takes longer than a millisecond.
    pub fn of(ring: impl IntoIterator<Item = NodeId>) -> Self {
        Config {
            ring: ring.into_iter().collect(),
            delay_max: Duration::from_millis(1),
            attempts: 8,
            round_max: Duration::from_millis(50),
            rest: Duration::ZERO,
            regeneration: Regeneration::Asked,
        }
    }

    /// How long to wait for an answer: two messages, and an eighth for clocks that drift.
    pub fn round_trip(&self) -> Duration {
        self.delay_max * 9 / 4
    }

    /// The longest time from an inquiry to its token.
    pub fn inquiry_max(&self) -> Duration {
        self.round_trip() * self.attempts
    }

    /// How long a process is silent after its start. By then all inquiries that it answered before
    /// a crash are over, and older tokens have arrived.
    pub fn silence(&self) -> Duration {
        self.inquiry_max() + self.round_trip()
    }

    /// The shortest time that a process waits for the token: one inquiry and one round.
    pub fn patience(&self) -> Duration {
        self.inquiry_max() + self.round_max
    }
}
