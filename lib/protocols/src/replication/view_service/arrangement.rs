//! How the servers of a view are arranged: around a primary, or in a chain.

use alloc::vec::Vec;

use synod_machine::NodeId;

use super::View;

/// How the servers of a view pass updates on, and which of them answers clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Arrangement {
    /// From the primary to all backups:
    /// [`primary_backup`](crate::replication::primary_backup).
    PrimaryBackup {
        /// Whether an update is acknowledged only when all backups have it.
        synchronous: bool,
    },
    /// From each server to the next: [`chain`](crate::replication::chain).
    Chain {
        /// Which servers answer reads.
        reads: Reads,
    },
}

/// Which servers of a chain answer reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Reads {
    /// Only the tail.
    #[default]
    Tail,
    /// All servers. One that has an uncommitted update of the requested key leaves the read to the
    /// tail (as in CRAQ, Terrace and Freedman 2009).
    Everywhere,
    /// All servers, without asking the tail. These reads can be stale.
    Unchecked,
}

/// The place of a server in a view.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    /// The server that it gets updates from. `None` for the first server, which gets them from
    /// clients.
    pub upstream: Option<NodeId>,
    /// The servers that it passes them on to.
    pub downstream: Vec<NodeId>,
    /// Whether it answers clients on behalf of all servers, as the primary and the tail do.
    pub answers: bool,
    /// Whether it knows by itself what is committed: an update that is durable here and downstream.
    /// The primary and all servers of a chain do. A backup learns it from the primary.
    pub decides: bool,
}

impl Arrangement {
    /// The place of a node, if it has one.
    pub fn place(self, view: &View, node: NodeId) -> Option<Place> {
        match self {
            Arrangement::PrimaryBackup { .. } => place_in_primary_backup(view, node),
            Arrangement::Chain { .. } => place_in_chain(view, node),
        }
    }

    /// The server that answers clients.
    pub fn answering(self, view: &View) -> Option<NodeId> {
        match self {
            Arrangement::PrimaryBackup { .. } => view.servers.first().copied(),
            Arrangement::Chain { .. } => view.servers.last().copied(),
        }
    }

    /// Whether the primary acknowledges an update to its client before the backups have it.
    pub fn is_asynchronous(self) -> bool {
        self == Arrangement::PrimaryBackup { synchronous: false }
    }

    /// Whether a server passes updates on only when its own disk has them.
    pub fn waits_for_disk(self) -> bool {
        matches!(self, Arrangement::Chain { .. })
    }
}

/// The place of a node: the first server is the primary and passes updates on to all others.
pub fn place_in_primary_backup(view: &View, node: NodeId) -> Option<Place> {
    let primary = *view.servers.first()?;
    if !view.contains(node) {
        return None;
    }
    let is_primary = node == primary;
    let others = view.servers.iter().skip(1).copied().chain(view.joining);
    Some(Place {
        upstream: (!is_primary).then_some(primary),
        downstream: if is_primary { others.collect() } else { Vec::new() },
        answers: is_primary,
        decides: is_primary,
    })
}

/// The place of a node: updates come from the server before it and go to the one after it. A
/// joining server follows the tail.
pub fn place_in_chain(view: &View, node: NodeId) -> Option<Place> {
    let chain: Vec<NodeId> = view.servers.iter().copied().chain(view.joining).collect();
    let at = chain.iter().position(|server| *server == node)?;
    Some(Place {
        upstream: at.checked_sub(1).map(|before| chain[before]),
        downstream: chain.get(at + 1).copied().into_iter().collect(),
        answers: view.servers.last() == Some(&node),
        decides: true,
    })
}
