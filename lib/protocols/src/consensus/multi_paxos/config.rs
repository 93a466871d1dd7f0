//! Options and limits of a Multi-Paxos node.

use core::time::Duration;

use crate::config_error::ConfigError;

/// Options of a group. All nodes must have the same `window`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The shortest time without a message from a leader after which a node becomes a candidate.
    pub election_least: Duration,
    /// The longest such time. Each is drawn evenly between the two.
    pub election_most: Duration,
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// A proposal that was not accepted for this long is sent again, with the next heartbeat.
    pub retry: Duration,
    /// Lamport's α: how many slots a leader may be ahead of the chosen prefix of the log. A change
    /// of members applies as many slots later.
    pub window: u64,
    /// The most commands in one slot. Commands share a slot only if they had to wait, as they do
    /// while the window is full.
    pub batch_max: usize,
    /// The most slots in one answer to a node that lags. An answer also ends at 4 MiB.
    pub catch_up_max: usize,
    /// The most proposals, and the most reads, that wait at a leader.
    pub requests_max: usize,
    /// The most members.
    pub members_max: usize,
    /// Acceptors with a live leader promise nothing to other candidates, and a leader without
    /// answers from a majority steps down. So a node that was cut off cannot depose the leader when
    /// it returns. Not needed for safety.
    pub trust_leader: bool,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

synod_machine::flaws! {
    /// Known bugs, which tests switch on to show that the invariants find them.
    #[doc(hidden)]
    pub struct Flaws {
        /// An acceptor answers before its write is durable, and a crash loses the write.
        answer_before_durable,
        /// An acceptor accepts the proposals of a deposed leader.
        accept_below_promise,
        /// A new leader ignores the votes that promises report, and reuses their slots.
        ignore_votes,
        /// A leader answers reads without checking that it still leads.
        read_without_quorum,
        /// New members choose from the next slot on, although the leader is already ahead of it.
        change_at_once,
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            election_least: Duration::from_millis(1_000),
            election_most: Duration::from_millis(2_000),
            heartbeat: Duration::from_millis(100),
            retry: Duration::from_millis(300),
            window: 64,
            batch_max: 256,
            catch_up_max: 256,
            requests_max: 4_096,
            members_max: 64,
            trust_leader: true,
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
            (!self.heartbeat.is_zero(), "heartbeat must be more than zero"),
            (self.heartbeat < self.election_least, "heartbeat must be less than election_least"),
            (self.election_least <= self.election_most, "election_least must not be more than election_most"),
            (self.window > 0, "window must be at least 1"),
            (self.batch_max > 0, "batch_max must be at least 1"),
            (self.catch_up_max > 0, "catch_up_max must be at least 1"),
            (self.requests_max > 0, "requests_max must be at least 1"),
            (self.members_max > 0, "members_max must be at least 1"),
        ])
    }
}
