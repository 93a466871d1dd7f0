//! The titles of mechanisms and the questions of families, for headings.

use super::{About, Family};

/// The titles that differ from the name with a capital letter and spaces.
const TITLES: &[(&str, &str)] = &[
    ("flp", "FLP impossibility"),
    ("ben-or", "Ben-Or"),
    ("clocks", "Lamport and vector clocks"),
    ("differential-clock", "Differential vector clock"),
    ("chandy-lamport", "Chandy–Lamport"),
    ("lai-yang", "Lai–Yang"),
    ("multi-paxos", "Multi-Paxos"),
    ("central", "Central coordinator"),
    ("lamport-mutex", "Lamport's mutex"),
    ("ricart-agrawala", "Ricart–Agrawala"),
    ("two-phase-commit", "Two-phase commit"),
    ("three-phase-commit", "Three-phase commit"),
    ("paxos-commit", "Paxos Commit"),
    ("primary-backup", "Primary-backup"),
    ("chain", "Chain replication"),
    ("consistency", "Consistency models"),
    ("cap", "CAP and PACELC"),
    ("quorum", "Quorums"),
    ("heartbeat", "Heartbeats"),
    ("swim", "SWIM"),
    ("cristian", "Cristian's algorithm"),
    ("berkeley", "Berkeley algorithm"),
    ("ntp", "NTP"),
    ("rpc", "Remote procedure call"),
    ("lrpc", "Lightweight RPC"),
    ("rumor", "Rumors and anti-entropy"),
    ("database", "The Synod database"),
];

impl About {
    /// The name as a heading, such as `Two-phase commit`.
    pub fn title(&self) -> String {
        if let Some((_, title)) = TITLES.iter().find(|(name, _)| *name == self.name) {
            return (*title).to_owned();
        }
        let mut letters = self.name.chars().map(|letter| if letter == '-' { ' ' } else { letter });
        letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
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
