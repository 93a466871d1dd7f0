//! Options of a node: the presumed outcome of unknown transactions, timeouts and limits.

use core::time::Duration;

use crate::config_error::ConfigError;

/// Options and limits of a node. All nodes must have the same presumption.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The outcome that is presumed, which decides what is recorded and acknowledged.
    pub presumption: Presumption,
    /// Whether a participant in doubt asks the other participants as well as the coordinator.
    pub cooperative: bool,
    /// A coordinator that has waited this long for a vote aborts.
    pub votes_within: Duration,
    /// A message that was not answered for this long is repeated. A participant also waits this
    /// long before it reports that it is in doubt.
    pub retry: Duration,
    /// Transactions that a node coordinates at once.
    pub transactions_max: usize,
    /// Outcomes of each coordinator that a participant remembers for the others. About older ones
    /// it does not answer.
    pub outcomes_max: usize,
    /// Number of records after which a checkpoint replaces the log.
    pub records_max: usize,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

/// A coordinator's answer about an unknown transaction (Mohan, Lindsay and Obermarck, 1986).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Presumption {
    /// The basic protocol. Each decision is logged and acknowledged, so the question arises only
    /// after a crash before the decision. Then the answer is abort.
    Nothing,
    /// Abort. An abort needs neither a record nor an acknowledgement. Most systems use this.
    #[default]
    Abort,
    /// Commit. A commit needs no acknowledgement and no forced record at the participants. But the
    /// coordinator must write a record before its first message, or a crash before the decision
    /// would be taken for a commit.
    Commit,
}

/// Deliberate bugs, to test that the checkers find them. Each is switched in the code that it
/// breaks.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Flaws {
    /// A participant votes Yes before its prepared record is durable.
    pub vote_before_durable: bool,
    /// A coordinator sends a decision before its record is durable.
    pub tell_before_durable: bool,
    /// A participant that is in doubt for too long aborts.
    pub abort_in_doubt: bool,
    /// A coordinator commits when votes are missing at the timeout.
    pub commit_without_all_votes: bool,
    /// Read-only participants are asked by those in doubt. One that has forgotten its vote believes
    /// that it never voted.
    pub ask_readers: bool,
    /// Presumed commit without the record before the first message.
    pub skip_collecting: bool,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            presumption: Presumption::default(),
            cooperative: true,
            votes_within: Duration::from_secs(1),
            retry: Duration::from_millis(500),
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
            (!self.retry.is_zero(), "retry must be more than zero"),
            (self.transactions_max > 0, "transactions_max must be at least 1"),
            (self.outcomes_max > 0, "outcomes_max must be at least 1"),
            (self.records_max > 0, "records_max must be at least 1"),
        ])
    }
}

impl Presumption {
    /// Whether a coordinator records this decision.
    pub(super) fn records(self, outcome: super::Outcome) -> bool {
        match self {
            Presumption::Nothing => true,
            Presumption::Abort | Presumption::Commit => outcome == super::Outcome::Commit,
        }
    }

    /// Whether participants acknowledge this decision, after forcing its record.
    pub fn acknowledges(self, outcome: super::Outcome) -> bool {
        match self {
            Presumption::Nothing => true,
            Presumption::Abort => outcome == super::Outcome::Commit,
            Presumption::Commit => outcome == super::Outcome::Abort,
        }
    }

    /// The outcome of a transaction that the coordinator does not know.
    pub fn presumed(self) -> super::Outcome {
        match self {
            Presumption::Nothing | Presumption::Abort => super::Outcome::Abort,
            Presumption::Commit => super::Outcome::Commit,
        }
    }
}
