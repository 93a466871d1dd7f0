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
    /// The most transactions that a node coordinates at once.
    pub transactions_max: usize,
    /// The number of each coordinator's outcomes that a participant remembers for the others. About
    /// older ones it does not answer.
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

synod_machine::flaws! {
    /// Known bugs, which tests switch on to show that the invariants find them.
    #[doc(hidden)]
    pub struct Flaws {
        /// A participant votes Yes before its promise is durable, and a crash loses the promise.
        vote_before_durable,
        /// A coordinator sends a decision before it is durable, and presumes another after a crash.
        tell_before_durable,
        /// A participant that voted Yes aborts after a timeout.
        abort_in_doubt,
        /// A coordinator commits after a timeout, although votes are missing.
        commit_without_all_votes,
        /// A read-only participant, which keeps no record, answers an inquiry with abort.
        ask_readers,
        /// With commit presumed, a coordinator writes no record before it requests the votes.
        skip_collecting,
    }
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
    /// Whether a coordinator records this decision. With commit presumed, an abort needs no record
    /// of its own, because a `Collecting` record without a decision means abort.
    pub(super) fn records(self, outcome: super::Outcome) -> bool {
        match self {
            Presumption::Nothing => true,
            Presumption::Abort | Presumption::Commit => outcome == super::Outcome::Commit,
        }
    }

    /// Whether participants acknowledge this decision, once their record of it is durable.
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
