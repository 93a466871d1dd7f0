//! Options of a node: the times that it waits, and limits.

use core::time::Duration;

use crate::config_error::ConfigError;

/// Options and limits of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// A coordinator that has waited this long for a vote aborts.
    pub votes_within: Duration,
    /// A node that has not answered for this long counts as crashed. The protocol is only correct
    /// if this is true: it must be more than two message delays, by the fastest clock.
    pub answers_within: Duration,
    /// A participant that has received nothing for this long checks whether the coordinator is up.
    /// After a crash it requests the outcome at this interval.
    pub patience: Duration,
    /// The most transactions that a node coordinates at once.
    pub transactions_max: usize,
    /// The number of each coordinator's outcomes that a node remembers for the others. About older
    /// ones it does not answer.
    pub outcomes_max: usize,
    /// Number of records after which a checkpoint replaces the log.
    pub records_max: usize,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

synod_machine::flaws! {
    /// Known bugs, which tests switch on to show that the invariants find them.
    #[doc(hidden)]
    pub struct Flaws {
        /// A participant decides alone after a timeout: commit in PRECOMMIT, and abort in WAIT.
        decide_alone,
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            votes_within: Duration::from_secs(1),
            answers_within: Duration::from_millis(100),
            patience: Duration::from_millis(500),
            transactions_max: 1_024,
            outcomes_max: 1_024,
            records_max: 4_096,
            flaws: Flaws::default(),
        }
    }
}

impl Config {
    /// Checks that the options fit together.
    ///
    /// # Errors
    /// The first violated rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        ConfigError::check(&[
            (!self.votes_within.is_zero(), "votes_within must be more than zero"),
            (!self.answers_within.is_zero(), "answers_within must be more than zero"),
            (!self.patience.is_zero(), "patience must be more than zero"),
            (self.transactions_max > 0, "transactions_max must be at least 1"),
            (self.outcomes_max > 0, "outcomes_max must be at least 1"),
            (self.records_max > 0, "records_max must be at least 1"),
        ])
    }
}
