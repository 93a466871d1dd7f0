//! The parameters of a group of clocks, with the paper's symbols in brackets.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::NodeId;

use crate::config_error::ConfigError;

/// The members of a group, and how they synchronize.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// All members, this node included or not.
    pub members: Vec<NodeId>,
    /// The time between two rounds (`T`).
    pub interval: Duration,
    /// Clocks that differ by more than this do not agree (`γ`).
    pub gamma: Duration,
    /// The shortest time that a message takes. Zero is always safe.
    pub delay_min: Duration,
    /// An answer counts if it arrives within this time.
    pub round_trip_max: Duration,
    /// The highest drift of a clock, in parts per billion (`ρ`).
    pub drift_ppb: u32,
    /// A member that receives nothing from a master for this time, or up to twice as long, stands
    /// for election.
    pub election_timeout: Duration,
}

impl Default for Config {
    /// A local network. The members must be given.
    fn default() -> Self {
        Config {
            members: Vec::new(),
            interval: Duration::from_secs(60),
            gamma: Duration::from_millis(20),
            delay_min: Duration::ZERO,
            round_trip_max: Duration::from_millis(10),
            drift_ppb: 20_000,
            election_timeout: Duration::from_secs(180),
        }
    }
}

impl Config {
    /// # Errors
    /// The first rule that does not hold.
    pub fn validate(&self) -> Result<(), ConfigError> {
        ConfigError::check(&[
            (self.interval > self.round_trip_max, "expected a round to end before the next one begins"),
            (self.election_timeout > self.interval, "expected an election timeout longer than an interval"),
        ])
    }
}
