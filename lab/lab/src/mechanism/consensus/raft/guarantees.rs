//! The properties of Raft, which the database has too.

use crate::entry::properties;

const FIGURE_2: &str = "Ongaro and Ousterhout 2014, figure 2";
const FIGURE_3: &str = "Ongaro and Ousterhout 2014, figure 3";
const SECTION_5_1: &str = "Ongaro and Ousterhout 2014, section 5.1";

properties! {
    /// At most one leader is elected in a term.
    pub const ELECTION_SAFETY = new("election safety", FIGURE_3);
    /// A leader never overwrites or deletes entries of its log.
    pub const LEADER_APPEND_ONLY = new("leader append-only", FIGURE_3);
    /// Logs with an entry of the same index and term are identical up to it.
    pub const LOG_MATCHING = new("log matching", FIGURE_3);
    /// A committed entry is in the log of every later leader.
    pub const LEADER_COMPLETENESS = new("leader completeness", FIGURE_3);
    /// No two nodes apply different entries at one index.
    pub const STATE_MACHINE_SAFETY = new("state machine safety", FIGURE_3);
    /// A committed entry is on the disks of a majority.
    pub const DURABILITY = new("durability", SECTION_5_1);
    /// A durable vote is neither forgotten nor changed.
    pub const DURABLE_VOTES = new("durability of votes", FIGURE_2);
    /// A durable entry survives a crash.
    pub const DURABLE_ENTRIES = new("durability of entries", FIGURE_2);
    /// A node's commit index never falls.
    pub const MONOTONE_COMMIT = new("monotone commit", FIGURE_2);
    /// A node's term never falls.
    pub const MONOTONE_TERM = new("monotone term", FIGURE_2);
    /// All assertions inside a node hold.
    pub const NO_PANIC = new("no panic", "the assertions of the machine");
}
