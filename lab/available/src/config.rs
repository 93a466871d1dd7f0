//! Options, limits and planted bugs.

use std::time::Duration;

use synod_protocols::failure::swim;

/// The longest key.
pub const KEY_BYTES_MAX: usize = 1024;
/// The longest value.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
/// A write may leave this many siblings. Merging the writes of several nodes can give more.
pub const SIBLINGS_MAX: usize = 32;
/// A write may leave siblings of this size in all, so that a merged record still fits a message.
pub(crate) const SIBLINGS_BYTES_MAX: usize = 2 << 20;
/// The longest name of a counter or a set, and the longest element.
pub(crate) const NAME_BYTES_MAX: usize = 1000;
/// An update may leave this many elements in a set. Each one rewrites them all.
pub(crate) const ELEMENTS_MAX: usize = 10_000;
/// The longest context. It has room for the whole vectors that earlier versions give to clients.
pub const CONTEXT_BYTES_MAX: usize = 24 << 10;
/// The most members of a group.
pub const MEMBERS_MAX: usize = 64;
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(3);

/// The options of a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The number of owners of each key, N. A node that joins takes that of its group.
    pub replicas: u8,
    /// There are `2^partition_bits` partitions, each with as many leaves in the hash tree. It is
    /// from 1 to 8, the same on all members, and never changes.
    pub partition_bits: u32,
    /// How long a node waits for an answer before it asks again, and asks others.
    pub patience: Duration,
    /// How long a request may take.
    pub timeout: Duration,
    /// The time between two rounds with the same member.
    pub round_interval: Duration,
    /// The size of the records at which a message or a write of the log is full.
    pub batch_bytes: usize,
    /// The largest record that is sent or logged. With a full batch, it must fit into a message.
    pub record_bytes_max: usize,
    /// The size of the unfinished work above which requests of clients are refused. Those of peers
    /// are dropped above twice as much.
    pub backlog_bytes_max: usize,
    /// The engine is synced and the log is cut whenever the log has grown by this much.
    pub checkpoint_bytes: usize,
    /// The options of the failure detector.
    pub swim: swim::Config,
    /// A deliberate bug, for tests only.
    pub flaw: Option<Flaw>,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            replicas: 3,
            partition_bits: 8,
            patience: Duration::from_millis(400),
            timeout: TIMEOUT_DEFAULT,
            round_interval: Duration::from_secs(10),
            batch_bytes: 512 << 10,
            record_bytes_max: 7 << 20,
            backlog_bytes_max: 16 << 20,
            checkpoint_bytes: 16 << 20,
            // A false alarm costs only a few hints, so failures are declared early.
            swim: swim::Config {
                period: Duration::from_millis(500),
                timeout: Duration::from_millis(200),
                alpha: 4,
                beta: 2,
                health_max: 2,
                sync_interval: Some(Duration::from_secs(2)),
                ..swim::Config::default()
            },
            flaw: None,
        }
    }
}

impl Config {
    pub(crate) fn partitions(&self) -> usize {
        let bits = self.partition_bits;
        assert!((1..=8).contains(&bits), "expected 1 to 8 partition bits, found {bits}");
        1 << bits
    }

    pub(crate) fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }
}

/// Deliberate bugs, to test that the hunts find them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Flaw {
    /// A node confirms a record before its log is synced.
    AckBeforeSync,
    /// The log is cut before the engine has synced.
    EarlyLogCut,
    /// A node drops a partition that it does not own without waiting for the owners.
    DropUnconfirmed,
    /// A node uses the same names for its dots after every start.
    ReuseActor,
    /// A write replaces all values that its coordinator has.
    LastWriteWins,
    /// No node stands in for an owner that is down.
    NoFallbacks,
    /// Owners do not compare their records.
    NoAntiEntropy,
    /// A deleted key is erased instead of keeping its tombstone.
    EraseTombstones,
    /// A read believes any node that has no record.
    TrustEmptyReplicas,
    /// A read does not ask the members from which the owners still await its key.
    AskOnlyOwners,
    /// A node dismisses a member without asking the others.
    DismissAlone,
    /// A removed node keeps its records to itself.
    NoHandover,
    /// An addition to a counter replaces the shares of all actors by their sum.
    FoldShares,
}
