//! The properties of Raft, which the database has too.

use crate::entry::Property;

const FIGURE_2: &str = "Ongaro and Ousterhout 2014, figure 2";
const FIGURE_3: &str = "Ongaro and Ousterhout 2014, figure 3";
const SECTION_5_1: &str = "Ongaro and Ousterhout 2014, section 5.1";

pub const ELECTION_SAFETY: Property =
    Property::new("election safety", "At most one leader is elected in a term.", FIGURE_3);
pub const LEADER_APPEND_ONLY: Property =
    Property::new("leader append-only", "A leader never overwrites or deletes entries of its log.", FIGURE_3);
pub const LOG_MATCHING: Property = Property::new(
    "log matching",
    "Logs with an entry of the same index and term are identical up to it.",
    FIGURE_3,
);
pub const LEADER_COMPLETENESS: Property =
    Property::new("leader completeness", "A committed entry is in the log of every later leader.", FIGURE_3);
pub const STATE_MACHINE_SAFETY: Property =
    Property::new("state machine safety", "No two nodes apply different entries at one index.", FIGURE_3);
pub const DURABILITY: Property =
    Property::new("durability", "A committed entry is on the disks of a majority.", SECTION_5_1);
pub const DURABLE_VOTES: Property =
    Property::new("durability of votes", "A durable vote is neither forgotten nor changed.", FIGURE_2);
pub const DURABLE_ENTRIES: Property =
    Property::new("durability of entries", "A durable entry survives a crash.", FIGURE_2);
pub const MONOTONE_COMMIT: Property =
    Property::new("monotone commit", "A node's commit index never falls.", FIGURE_2);
pub const MONOTONE_TERM: Property = Property::new("monotone term", "A node's term never falls.", FIGURE_2);
pub const NO_PANIC: Property =
    Property::new("no panic", "All assertions inside a node hold.", "the assertions of the machine");
