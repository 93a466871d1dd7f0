//! The roles, quorums and timeouts of a Paxos group.

use alloc::collections::BTreeSet;
use core::time::Duration;

use synod_machine::NodeId;

use crate::config_error::ConfigError;
use crate::quorum::majority;

/// Options of a group. All nodes must have the same, except for the timeouts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The nodes that may propose.
    pub proposers: BTreeSet<NodeId>,
    /// The nodes that accept proposals; not empty.
    pub acceptors: BTreeSet<NodeId>,
    /// The nodes that are sent the outcome, besides the successful proposer.
    pub learners: BTreeSet<NodeId>,
    /// How many promises complete phase 1.
    pub prepare_quorum: usize,
    /// How many acceptances choose a value.
    pub accept_quorum: usize,
    /// The role that sends the outcome to the learners.
    pub announce: Announce,
    /// A request that was not answered for this long is repeated.
    pub retry: Duration,
    /// The upper bound of the wait after the first refused ballot. The wait is drawn evenly between
    /// zero and the bound, which doubles with each further refusal. Zero: no wait, as in the paper;
    /// then competing proposers may prevent each other from succeeding for ever.
    pub backoff_least: Duration,
    /// The highest bound of the wait.
    pub backoff_most: Duration,
    /// The most clients that may wait for the outcome at one node.
    pub requests_max: usize,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

/// How learners learn the outcome ("Paxos Made Simple", section 2.3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Announce {
    /// The proposer sends it: one message per learner, and one more message delay. Each proposer is
    /// its own distinguished learner.
    #[default]
    ByProposer,
    /// Each acceptor sends its vote to each learner: no further delay, but a message for each pair
    /// of acceptor and learner.
    ByAcceptors,
}

synod_machine::flaws! {
    /// Known bugs, which tests switch on to show that the invariants find them.
    #[doc(hidden)]
    pub struct Flaws {
        /// An acceptor answers before its write is durable, and a crash loses the write.
        answer_before_durable,
        /// An acceptor accepts a ballot below the one that it has promised.
        accept_below_promise,
        /// A proposer proposes its own value although a promise reported another.
        ignore_accepted,
        /// A proposer adopts the lowest-numbered reported proposal instead of the highest.
        adopt_lowest,
        /// A proposer does not store its ballots, and after a restart uses one with another value.
        reuse_ballot,
    }
}

impl Config {
    /// A group in which each node plays every role, and majorities decide.
    pub fn colocated(nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let nodes: BTreeSet<NodeId> = nodes.into_iter().collect();
        Config::separate(nodes.clone(), nodes.clone(), nodes)
    }

    /// A group in which each role has its own nodes, which may overlap. Majorities of the acceptors
    /// decide.
    pub fn separate(
        proposers: impl IntoIterator<Item = NodeId>,
        acceptors: impl IntoIterator<Item = NodeId>,
        learners: impl IntoIterator<Item = NodeId>,
    ) -> Self {
        let acceptors: BTreeSet<NodeId> = acceptors.into_iter().collect();
        Config {
            proposers: proposers.into_iter().collect(),
            prepare_quorum: majority(acceptors.len()),
            accept_quorum: majority(acceptors.len()),
            acceptors,
            learners: learners.into_iter().collect(),
            announce: Announce::default(),
            retry: Duration::from_millis(200),
            backoff_least: Duration::from_millis(20),
            backoff_most: Duration::from_secs(2),
            requests_max: 1_024,
            flaws: Flaws::default(),
        }
    }

    /// Checks that the options fit together.
    ///
    /// # Errors
    /// The first violated rule.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let acceptors = self.acceptors.len();
        ConfigError::check(&[
            (acceptors > 0, "a group needs at least one acceptor"),
            (
                (1..=acceptors).contains(&self.prepare_quorum),
                "prepare_quorum must be at least 1 and at most the number of acceptors",
            ),
            (
                (1..=acceptors).contains(&self.accept_quorum),
                "accept_quorum must be at least 1 and at most the number of acceptors",
            ),
            (
                self.prepare_quorum + self.accept_quorum > acceptors,
                "prepare_quorum and accept_quorum must exceed the acceptors together: any two quorums must meet",
            ),
            (!self.retry.is_zero(), "retry must be more than zero"),
            (self.backoff_least <= self.backoff_most, "backoff_least must not be more than backoff_most"),
            (self.requests_max > 0, "requests_max must be at least 1"),
        ])
    }

    /// The upper bound of the wait after this many refusals in a row.
    pub(super) fn backoff(&self, refusals: u32) -> Duration {
        let factor = 1_u32.checked_shl(refusals.saturating_sub(1)).unwrap_or(u32::MAX);
        self.backoff_least.saturating_mul(factor).min(self.backoff_most)
    }
}
