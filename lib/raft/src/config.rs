//! Options and limits of a node. All members of a group must use the same election times,
//! `check_quorum` and `lease_drift_ppm`: the lease of one member relies on the votes that the
//! others withhold. "Thesis" is Ongaro's dissertation of 2014.

use core::time::Duration;

use synod_machine::config_error::ConfigError;

/// Options and limits of a Raft node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The shortest election timeout. A follower that has received a leader's message within this
    /// time neither stands for election nor votes for another candidate.
    pub election_least: Duration,
    /// The longest election timeout. Each timeout is drawn evenly between the two.
    pub election_most: Duration,
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// Interval between heartbeats while all members have all entries and nothing happens. Such
    /// heartbeats only prevent elections, so a few per `election_least` are enough. `None`: as
    /// `heartbeat`.
    pub heartbeat_at_rest: Option<Duration>,
    /// The longest wait of a follower before it stands for election when its connection to the
    /// leader has broken. The time is drawn evenly. `None`: the normal election timeout. Has no
    /// effect with leases, which rely on the full timeout.
    pub suspicion: Option<Duration>,
    /// Check by a pre-vote that an election could be won before starting one, so that a node that
    /// cannot win does not disturb the others (thesis, section 9.6).
    pub pre_vote: bool,
    /// A leader without answers from a majority for `election_least` steps down, and a node that
    /// has received a leader's message within this time refuses its vote to others (thesis,
    /// sections 6.2 and 4.2.3).
    pub check_quorum: bool,
    /// Serve reads by lease, without a round of messages (thesis, section 6.4.1). The value is the
    /// largest drift of any member's monotonic clock from true time, in parts per million. If a
    /// clock drifts more, reads may be stale. `None`: no leases.
    pub lease_drift_ppm: Option<u32>,
    /// Stop heartbeats while all members have all entries and nothing happens. Then the death of
    /// the leader is noticed only when a connection breaks or a request arrives.
    pub quiesce: bool,
    /// A message that was not answered for this long is sent again.
    pub retry: Duration,
    /// A forwarded read that was not answered for this long is sent again.
    pub read_retry: Duration,
    /// How often a forwarded read is sent before it is refused.
    pub read_tries_max: u32,
    /// The most reads that may wait at one node.
    pub reads_max: usize,
    /// The most bytes of entries in one append, whether a message or a write. A single larger entry
    /// goes alone. The transport's queue must be able to hold each entry, and each chunk of a
    /// snapshot.
    pub append_bytes_max: usize,
    /// The most unanswered appends to one follower. Further entries wait and are sent together.
    pub inflight_messages_max: usize,
    /// The most bytes of entries in unanswered appends to one follower.
    pub inflight_bytes_max: usize,
    /// The most bytes of one command.
    pub command_bytes_max: usize,
    /// The most bytes of uncommitted entries in a leader's log. Beyond it proposals are refused as
    /// overloaded.
    pub uncommitted_bytes_max: usize,
    /// The most entries that a compaction keeps for followers that lag.
    pub retained_entries_max: usize,
    /// The most bytes of the entries that it keeps for them.
    pub retained_bytes_max: usize,
    /// The most bytes of entries that a compaction keeps for a follower that is receiving a
    /// snapshot or catching up after it. Without them each compaction would start its transfer
    /// again.
    pub catch_up_bytes_max: usize,
    /// A learner that lacks more entries than this is not promoted to voter.
    pub promotion_lag_entries_max: u64,
    /// The most voters and learners together.
    pub members_max: usize,
    /// Deliberate bugs, for tests only.
    #[doc(hidden)]
    pub flaws: Flaws,
}

synod_machine::flaws! {
    /// Known bugs, which tests switch on to show that the invariants find them.
    #[doc(hidden)]
    pub struct Flaws {
        /// Votes and entries are acknowledged, and a leader counts itself, before they are durable.
        reply_before_durable,
        /// A restarted node forgets its vote, and helps to elect a second leader.
        forget_vote,
        /// Entries of older terms are committed by counting replicas, and are lost (figure 8).
        commit_older_term,
        /// A leader serves reads without checking that it still leads.
        read_without_quorum,
        /// A follower's read uses the answer to a request that was sent before the read arrived.
        read_joins_question,
        /// Leases ignore the drift of clocks.
        lease_ignores_drift,
        /// Votes are given to candidates whose logs are behind.
        vote_for_stale_log,
        /// A membership change skips the joint phase.
        skip_joint,
        /// A follower accepts entries without checking the entry before them.
        append_without_check,
        /// The lease stays valid during a transfer of leadership.
        lease_survives_transfer,
    }
}

impl Default for Config {
    fn default() -> Self {
        const KIB: usize = 1024;
        const MIB: usize = 1024 * KIB;
        Config {
            election_least: Duration::from_millis(1000),
            election_most: Duration::from_millis(2000),
            heartbeat: Duration::from_millis(100),
            heartbeat_at_rest: None,
            suspicion: Some(Duration::from_millis(150)),
            pre_vote: true,
            check_quorum: true,
            lease_drift_ppm: None,
            quiesce: false,
            retry: Duration::from_millis(300),
            read_retry: Duration::from_millis(500),
            read_tries_max: 10,
            reads_max: 65_536,
            append_bytes_max: MIB,
            inflight_messages_max: 8,
            inflight_bytes_max: 8 * MIB,
            command_bytes_max: 16 * MIB,
            uncommitted_bytes_max: 64 * MIB,
            retained_entries_max: 5_000,
            retained_bytes_max: 16 * MIB,
            catch_up_bytes_max: 256 * MIB,
            promotion_lag_entries_max: 1_000,
            members_max: 64,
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
            (
                self.heartbeat_at_rest
                    .is_none_or(|at_rest| (self.heartbeat..self.election_least).contains(&at_rest)),
                "heartbeat_at_rest must not be less than heartbeat, and less than election_least",
            ),
            (self.election_least <= self.election_most, "election_least must not be more than election_most"),
            (!self.retry.is_zero(), "retry must be more than zero"),
            (!self.read_retry.is_zero(), "read_retry must be more than zero"),
            (self.read_tries_max > 0, "read_tries_max must be at least 1"),
            (self.reads_max > 0, "reads_max must be at least 1"),
            (self.append_bytes_max > 0, "append_bytes_max must be at least 1"),
            (self.inflight_messages_max > 0, "inflight_messages_max must be at least 1"),
            (self.inflight_bytes_max > 0, "inflight_bytes_max must be at least 1"),
            (self.uncommitted_bytes_max > 0, "uncommitted_bytes_max must be at least 1"),
            (self.members_max > 0, "members_max must be at least 1"),
            (
                self.lease_drift_ppm.is_none_or(|ppm| ppm < PARTS),
                "lease_drift_ppm must be less than a million: a clock that may stand still cannot time a lease",
            ),
            (
                self.lease_drift_ppm.is_none() || self.check_quorum,
                "lease_drift_ppm needs check_quorum: the lease rests on the votes that it withholds",
            ),
            (
                !self.quiesce || self.pre_vote,
                "quiesce needs pre_vote: a follower that missed the last heartbeat must be able to send a pre-vote",
            ),
        ])
    }

    /// Length of a lease by the leader's clock; `None` without leases. Followers withhold their
    /// votes for `election_least` by their own clocks. Theirs may run fast by the drift bound, and
    /// the leader's slow by it.
    pub fn lease(&self) -> Option<Duration> {
        let drift = u128::from(self.lease_drift_ppm?);
        if self.flaws.lease_ignores_drift {
            return Some(self.election_least);
        }
        let parts = u128::from(PARTS);
        let nanos = self.election_least.as_nanos() * (parts - drift) / (parts + drift);
        // Longer than 584 years does not fit 64 bits.
        Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }
}

/// One million, for shares in parts per million.
const PARTS: u32 = 1_000_000;
