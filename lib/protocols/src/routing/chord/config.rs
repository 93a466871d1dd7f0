//! Options and limits of a node.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Identifier, Peer, Ring};

/// The highest number of successors that a node may keep.
pub const SUCCESSORS_MAX: usize = 64;

/// Options and limits of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The identifier ring.
    pub ring: Ring,
    /// This node's identifier.
    pub id: Identifier,
    /// Length of the successor list, the papers' r. The ring survives if fewer neighbours fail
    /// between two rounds of stabilization.
    pub successors: usize,
    /// The members of a new ring, this node included; empty for a node that joins a ring. Zave's
    /// proof requires `successors + 1` of them.
    pub founders: Vec<Peer>,
    /// Members to ask when joining. This node itself is skipped.
    pub contacts: Vec<Peer>,
    /// How long a node waits after its start before it joins, so that all founders are up if they
    /// start at about the same time.
    pub join_after: Duration,
    /// Interval between rounds of stabilization.
    pub stabilize_every: Duration,
    /// Interval between lookups of fingers.
    pub fix_finger_every: Duration,
    /// A node that has not answered within this time is considered dead. At least two message
    /// delays.
    pub answer_timeout: Duration,
    /// How long a client's operation waits before it tries again while the owner of its key
    /// changes.
    pub retry_after: Duration,
    /// The highest number of attempts of an operation.
    pub attempts_max: u32,
    /// Deliberate bugs, to show how they fail.
    pub flaws: Flaws,
}

/// Deliberate bugs, one of which is to follow the rules as first published.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Flaws {
    /// Join, stabilize and notify as in the paper of 2001: a joining node knows only its successor,
    /// a candidate for successor is adopted without asking it, and a dead predecessor is forgotten,
    /// not replaced.
    pub original_join: bool,
    /// A joining node serves its keys before its successor has transferred them.
    pub serve_at_once: bool,
}

impl Default for Config {
    /// `id`, `founders` and `contacts` must be set. The times suit a simulation: a peer is dead
    /// after 10 ms. Real processes need about 2 s for `answer_timeout`, 1 s for the two intervals,
    /// and 250 ms for `retry_after`.
    fn default() -> Self {
        Config {
            ring: Ring::of_bits(64),
            id: Identifier(0),
            successors: 3,
            founders: Vec::new(),
            contacts: Vec::new(),
            join_after: Duration::ZERO,
            stabilize_every: Duration::from_millis(100),
            fix_finger_every: Duration::from_millis(50),
            answer_timeout: Duration::from_millis(10),
            retry_after: Duration::from_millis(50),
            attempts_max: 40,
            flaws: Flaws::default(),
        }
    }
}
