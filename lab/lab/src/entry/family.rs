//! The families of mechanisms, which are also the names of the folders.

/// A family of mechanisms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    /// Logical clocks.
    Clocks,
    /// Snapshots of global states.
    Snapshot,
    /// Consensus.
    Consensus,
    /// Mutual exclusion.
    Mutex,
    /// Atomic commitment.
    Commit,
    /// Replication of data.
    Replication,
    /// Routing to the node that has the data.
    Routing,
    /// Failure detection and membership.
    Failure,
    /// Synchronization of physical clocks.
    TimeSync,
    /// Remote procedure calls.
    Rpc,
    /// Authentication.
    Kerberos,
    /// Epidemic protocols.
    Gossip,
    /// The whole database.
    Database,
}

impl Family {
    /// Every family, in the order of chapters.
    pub const ALL: [Family; 13] = [
        Family::Clocks,
        Family::Snapshot,
        Family::Consensus,
        Family::Mutex,
        Family::Commit,
        Family::Replication,
        Family::Routing,
        Family::Failure,
        Family::TimeSync,
        Family::Rpc,
        Family::Kerberos,
        Family::Gossip,
        Family::Database,
    ];

    /// The name of its folder, with hyphens.
    pub const fn name(self) -> &'static str {
        match self {
            Family::Clocks => "clocks",
            Family::Snapshot => "snapshot",
            Family::Consensus => "consensus",
            Family::Mutex => "mutex",
            Family::Commit => "commit",
            Family::Replication => "replication",
            Family::Routing => "routing",
            Family::Failure => "failure",
            Family::TimeSync => "time-sync",
            Family::Rpc => "rpc",
            Family::Kerberos => "kerberos",
            Family::Gossip => "gossip",
            Family::Database => "database",
        }
    }
}
