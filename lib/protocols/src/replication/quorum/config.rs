//! Options and limits of a node.

use core::fmt;
use core::time::Duration;

/// How the writes of a key are ordered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Versions {
    /// Tags: a register with one value, that of the highest tag.
    #[default]
    Tags,
    /// Dotted version vectors: concurrent writes are kept as siblings.
    Vectors,
}

/// Options and limits. All nodes must have the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// Copies of each key (N).
    pub copies: usize,
    /// Copies that a read waits for (R).
    pub read: usize,
    /// Copies that a write waits for (W).
    pub write: usize,
    /// How the writes of a key are ordered.
    pub versions: Versions,
    /// Whether a read of a register writes the value back before it answers (ABD). Without this,
    /// reads are regular, not atomic.
    pub write_back: bool,
    /// Whether a read repairs outdated copies.
    pub read_repair: bool,
    /// Whether other nodes may stand in for those of the key that do not answer (sloppy quorums). A
    /// stand-in keeps the copy as a *hint*, and offers it to its owner until that has taken it.
    pub sloppy: bool,
    /// Time until nodes that have not answered are asked again and, with sloppy quorums, others in
    /// their place.
    pub again_after: Duration,
    /// Time after which a request fails because too few nodes answered.
    pub give_up_after: Duration,
    /// The shortest time between two offers of hints; the longest is twice as much.
    pub offer_every: Duration,
    /// The highest number of hints. Further ones are neither stored nor acknowledged.
    pub hints_max: usize,
    /// The most hints that are offered at a time.
    pub offers_max: usize,
    /// Number of records after which a checkpoint replaces the log.
    pub records_max: usize,
}

impl Default for Config {
    /// Three copies, majorities, a linearizable register.
    fn default() -> Self {
        Config {
            copies: 3,
            read: 2,
            write: 2,
            versions: Versions::Tags,
            write_back: true,
            read_repair: true,
            sloppy: false,
            again_after: Duration::from_millis(20),
            give_up_after: Duration::from_millis(1_000),
            offer_every: Duration::from_millis(100),
            hints_max: 10_000,
            offers_max: 64,
            records_max: 1_000,
        }
    }
}

/// The reason why a [`Config`] is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigError {
    /// More copies than nodes, or none.
    Copies {
        /// The configured number.
        copies: usize,
        /// Number of nodes on the ring.
        nodes: usize,
    },
    /// R or W is not between 1 and N.
    Quorum {
        /// R or W.
        quorum: usize,
        /// N.
        copies: usize,
    },
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigError::Copies { copies, nodes } => {
                write!(f, "expected 1 to {nodes} copies on {nodes} nodes, found {copies}")
            }
            ConfigError::Quorum { quorum, copies } => {
                write!(f, "expected a quorum of 1 to {copies} copies, found {quorum}")
            }
        }
    }
}

impl core::error::Error for ConfigError {}

impl Config {
    /// Checks the options for a ring with so many nodes. Quorums that do not intersect are allowed.
    ///
    /// # Errors
    /// The number that is out of its range.
    pub fn validate(&self, nodes: usize) -> Result<(), ConfigError> {
        let Config { copies, read, write, .. } = *self;
        if copies == 0 || copies > nodes {
            return Err(ConfigError::Copies { copies, nodes });
        }
        for quorum in [read, write] {
            if quorum == 0 || quorum > copies {
                return Err(ConfigError::Quorum { quorum, copies });
            }
        }
        Ok(())
    }

    /// Whether every read quorum intersects every write quorum: R + W > N, and quorums are not
    /// sloppy.
    pub fn quorums_intersect(&self) -> bool {
        self.read + self.write > self.copies && !self.sloppy
    }
}
