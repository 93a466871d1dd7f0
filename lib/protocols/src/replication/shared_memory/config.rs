//! The level of consistency, and the times of a replica.

use core::fmt;
use core::time::Duration;

/// The consistency levels, the strongest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub enum Level {
    /// One order of all operations, which respects real time.
    Linearizable,
    /// One order of all operations, which respects the order of each client.
    Sequential,
    /// Writes are seen after those that they depend on.
    Causal,
    /// When writes stop, all copies become equal.
    Eventual,
}

impl Level {
    /// All levels, the strongest first.
    pub const ALL: [Level; 4] = [Level::Linearizable, Level::Sequential, Level::Causal, Level::Eventual];

    /// The word for this level in text, in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Level::Linearizable => "linearizable",
            Level::Sequential => "sequential",
            Level::Causal => "causal",
            Level::Eventual => "eventual",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Options of a replica. All replicas must have the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The level of consistency.
    pub level: Level,
    /// Whether writes are answered at once, so that reads may have to wait. Otherwise reads are
    /// answered at once, and writes wait. It matters only at the sequential level.
    pub fast_writes: bool,
    /// Time after which an operation fails that the sequencer has not ordered.
    pub patience: Duration,
    /// The shortest time between two reports of a node's state to another; the longest is twice as
    /// much.
    pub exchange_every: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            level: Level::Linearizable,
            fast_writes: false,
            patience: Duration::from_secs(1),
            exchange_every: Duration::from_millis(50),
        }
    }
}

impl Config {
    /// Whether writes are answered before they have a place in the total order.
    pub(super) fn has_fast_writes(&self) -> bool {
        self.fast_writes && self.level == Level::Sequential
    }
}
