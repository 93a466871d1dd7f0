//! Options of a node: the acceptors, times and limits.

use alloc::collections::BTreeSet;
use core::time::Duration;

use synod_machine::NodeId;

use crate::config_error::ConfigError;
use crate::quorum::majority;

/// Options and limits of a node. All nodes must have the same acceptors.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The acceptors: 2F + 1 of them survive the failure of F.
    pub acceptors: BTreeSet<NodeId>,
    /// Acceptors send the accepted votes to the participants as well as the leader. This saves one
    /// message delay and takes more messages (Faster Paxos Commit).
    pub faster: bool,
    /// A leader that has waited this long for the votes begins a ballot.
    pub votes_within: Duration,
    /// A participant in doubt that has received nothing for this long begins a ballot. Each further
    /// ballot comes after a longer wait, of random length.
    pub retry: Duration,
    /// A node refuses to begin a transaction while it leads, or is in doubt about, this many.
    pub transactions_max: usize,
    /// The number of each coordinator's transactions whose outcomes and votes a node remembers for
    /// the others. About older ones it does not answer.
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
        /// A participant votes Yes before its promise is durable, and a crash loses the promise.
        vote_before_durable,
        /// A new leader proposes Yes for a participant whose vote no acceptor knows.
        presume_yes,
        /// A new leader aborts although the acceptors report that all participants voted Yes.
        ignore_accepted,
    }
}

impl Config {
    /// The usual options with these acceptors.
    pub fn new(acceptors: impl IntoIterator<Item = NodeId>) -> Self {
        Config {
            acceptors: acceptors.into_iter().collect(),
            faster: false,
            votes_within: Duration::from_secs(1),
            retry: Duration::from_secs(2),
            transactions_max: 1_024,
            outcomes_max: 1_024,
            records_max: 4_096,
            flaws: Flaws::default(),
        }
    }

    /// Checks that the options fit together.
    ///
    /// # Errors
    /// The first violated rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        ConfigError::check(&[
            (!self.acceptors.is_empty(), "there must be an acceptor"),
            (!self.votes_within.is_zero(), "votes_within must be more than zero"),
            (!self.retry.is_zero(), "retry must be more than zero"),
            (self.transactions_max > 0, "transactions_max must be at least 1"),
            (self.outcomes_max > 0, "outcomes_max must be at least 1"),
            (self.records_max > 0, "records_max must be at least 1"),
        ])
    }

    /// How many acceptors must accept a vote for it to be chosen: F + 1.
    pub fn quorum(&self) -> usize {
        majority(self.acceptors.len())
    }

    /// The acceptors to which participants send their votes: as many as are needed, if none fails.
    pub(super) fn first_acceptors(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.acceptors.iter().take(self.quorum()).copied()
    }
}
