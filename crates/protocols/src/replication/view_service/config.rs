//! Options of all nodes, and how servers are arranged.

use alloc::vec::Vec;
use core::time::Duration;

use synod_machine::NodeId;

use super::View;
use crate::replication::{chain, primary_backup};

/// Options and limits. All nodes must have the same.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// How the servers of a view pass updates on.
    pub arrangement: Arrangement,
    /// The view service.
    pub service: NodeId,
    /// The servers, which are all in the first view.
    pub servers: Vec<NodeId>,
    /// The time between two heartbeats of a server.
    pub alive_every: Duration,
    /// A server that sends no heartbeat for this long is left out of the next view.
    pub dead_after: Duration,
    /// How long a server may answer clients after it sent a heartbeat. It must be shorter than
    /// `dead_after`, by more than clocks drift apart meanwhile. `None`: for ever, which is unsafe.
    pub lease: Option<Duration>,
    /// A server that has not acknowledged anything for this long receives its updates again.
    pub repeat_after: Duration,
    /// The highest number of updates that are not committed. Further ones are refused.
    pub pending_max: u64,
    /// Number of committed updates that are kept for servers that are behind. One that lacks more
    /// gets all registers.
    pub retained_max: u64,
    /// Number of records after which a checkpoint replaces the log on disk.
    pub records_max: usize,
}

impl Config {
    /// Node 1 is the view service, and `servers` serve.
    pub fn new(arrangement: Arrangement, servers: impl IntoIterator<Item = NodeId>) -> Self {
        Config {
            arrangement,
            service: NodeId(1),
            servers: servers.into_iter().collect(),
            alive_every: Duration::from_millis(50),
            dead_after: Duration::from_millis(500),
            lease: Some(Duration::from_millis(400)),
            repeat_after: Duration::from_millis(100),
            pending_max: 10_000,
            retained_max: 100,
            records_max: 1_000,
        }
    }
}

/// How the servers of a view pass updates on, and which of them answers clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Arrangement {
    /// From the primary to all backups: [`primary_backup`].
    PrimaryBackup {
        /// Whether an update is acknowledged only when all backups have it.
        synchronous: bool,
    },
    /// From each server to the next: [`chain`].
    Chain {
        /// Which servers answer reads.
        reads: Reads,
    },
}

/// Which servers of a chain answer reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Reads {
    /// The tail.
    #[default]
    Tail,
    /// All. One with an update under way for that register asks the tail (CRAQ).
    Everywhere,
    /// All, without asking the tail. These reads can be stale.
    Unchecked,
}

/// The place of a server in a view.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    /// The server that it gets updates from. Without one it gets them from clients.
    pub upstream: Option<NodeId>,
    /// The servers that it passes them on to.
    pub downstream: Vec<NodeId>,
    /// Whether it answers clients.
    pub answers: bool,
    /// Whether it knows by itself what is committed. Otherwise it learns that from the upstream
    /// neighbour.
    pub decides: bool,
}

impl Arrangement {
    /// The place of a node, if it has one.
    pub fn place(self, view: &View, node: NodeId) -> Option<Place> {
        match self {
            Arrangement::PrimaryBackup { .. } => primary_backup::place(view, node),
            Arrangement::Chain { .. } => chain::place(view, node),
        }
    }

    /// The server that answers clients.
    pub fn answering(self, view: &View) -> Option<NodeId> {
        match self {
            Arrangement::PrimaryBackup { .. } => view.servers.first().copied(),
            Arrangement::Chain { .. } => view.servers.last().copied(),
        }
    }

    /// Whether updates are acknowledged before others have them.
    pub fn is_asynchronous(self) -> bool {
        self == Arrangement::PrimaryBackup { synchronous: false }
    }

    /// Whether a server passes updates on only when its own disk has them.
    pub fn waits_for_disk(self) -> bool {
        matches!(self, Arrangement::Chain { .. })
    }
}
