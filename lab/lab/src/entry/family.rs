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

impl Family {
    /// The family's subject, and the question that its mechanisms answer.
    pub const fn heading(self) -> (&'static str, &'static str) {
        match self {
            Family::Clocks => ("Logical clocks", "What happened first?"),
            Family::Snapshot => ("Snapshots", "What is the state of it all?"),
            Family::Consensus => ("Consensus", "Can we agree?"),
            Family::Mutex => ("Mutual exclusion", "Who goes first?"),
            Family::Commit => ("Atomic commit", "All or nothing?"),
            Family::Replication => ("Replication", "Which copy is right?"),
            Family::Routing => ("Routing", "Where is the data?"),
            Family::Failure => ("Failure detection", "Who is alive?"),
            Family::TimeSync => ("Clock synchronization", "What time is it?"),
            Family::Rpc => ("Remote calls", "Did my call run?"),
            Family::Kerberos => ("Authentication", "Who are you?"),
            Family::Gossip => ("Gossip", "Has everyone heard?"),
            Family::Database => ("The whole database", "Does it hold up?"),
        }
    }
}
