//! The properties of the database, and the names by which violations refer to them.

use crate::entry::Property;
use crate::mechanism::consensus::raft::properties as raft;

/// Defines a constant with the name of each property, and the list of all after the shared ones.
macro_rules! properties {
    ([$($shared:expr),*] $($constant:ident $name:literal: $sentence:literal, $source:literal;)*) => {
        $(pub const $constant: &str = $name;)*
        pub const PROPERTIES: &[Property] = &[$($shared,)* $(Property::new($constant, $sentence, $source)),*];
    };
}

properties! {
    [raft::ELECTION_SAFETY, raft::LOG_MATCHING, raft::LEADER_COMPLETENESS, raft::STATE_MACHINE_SAFETY,
     raft::DURABILITY, raft::DURABLE_VOTES, raft::DURABLE_ENTRIES, raft::MONOTONE_COMMIT,
     raft::MONOTONE_TERM, raft::NO_PANIC]
    LINEARIZABILITY "linearizability":
        "The answers are those of a single copy that executes each operation between its request and its answer.",
        "Herlihy and Wing 1990";
    NO_LOST_WRITE "acknowledged writes are never lost":
        "Every acknowledged write is in the store, and no refused write is.",
        "etcd API guarantees, durability";
    NO_EFFECT "refused requests have no effect":
        "A refused request changes nothing.",
        "etcd API guarantees, atomicity";
    AUTHORIZATION "users do only what they may":
        "A change is made, and a read is answered, exactly if the permissions at that index of the log allow it.",
        "etcd API guarantees, role-based access control";
    FITTING_ANSWERS "answers fit their questions":
        "An answer has the kind of its request.",
        "etcd API";
    DENSE_REVISIONS "revisions are dense and increasing":
        "Each change has the next revision; old revisions do not change.",
        "etcd data model";
    PROGRESS "a node's state does not go back":
        "After a restart, a node serves every entry that it had served before and had in its log.",
        "etcd API guarantees";
    ADMISSION "only members that have lost data are refused":
        "Peers admit every member that has all its data, however often it has crashed.",
        "the lives of members";
    WATCHES "watchers see every event once, in order, without a gap":
        "This also holds across crashes of their node and installed snapshots.",
        "etcd API guarantees, watch";
    LEASES "leases never expire early":
        "A lease lasts its time to live, less the drift of clocks. Its keys are deleted when it ends.",
        "etcd API guarantees, lease";
    EQUAL_REPLICAS "replicas are equal at equal applied index":
        "This also holds after restarts and installed snapshots.",
        "state machine replication (Schneider 1990)";
    LOG_INTEGRITY "log integrity":
        "Log records read back as they were written, or the log is refused.",
        "the format of the write-ahead log";
    WIRE "messages survive the wire":
        "Messages read back as they were sent.",
        "the format of the wire";
    LIVENESS "liveness":
        "When the faults are over, everything works again within a minute.",
        "Raft, section 5.4.3";
}
