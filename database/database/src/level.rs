//! Format levels: which formats a program reads, and when a running cluster begins to write new
//! ones.
//!
//! # Problem
//! Members are upgraded one by one, so for a while programs of two versions work together, and an
//! operator may want to return to the old one. All members must be able to read what one writes
//! into the log.
//!
//! # Rules
//! A *format level* is a number. It rises by one whenever entries, messages or records of the store
//! get something that earlier programs do not know. A program reads every level up to its own,
//! [`Level::NEWEST`].
//!
//! 1. The first byte of an entry's envelope is the level that is needed to read it.
//! 2. When a connection is established, a member requests the level that its peer reads
//!    ([`MemberMessage::Reads`](crate::MemberMessage::Reads)). A peer that does not answer is taken
//!    to read only [`Level::FIRST`]. The answer may be lost, so the request is repeated at growing
//!    intervals.
//! 3. A leader accepts a change into its log only if the cluster has reached its level, or if every
//!    member has reported that it reads it. Until then, the proposer behaves like a program of the
//!    level before. Some changes do not wait for a member that is disconnected, because a lost
//!    member never answers, and must be removable. Changes of the members, and those of
//!    [`Level::PLANNER`], never wait for it. A login with a ticket, and the levels from
//!    [`Level::TIMES`] on, wait for it only if it was last known to be older.
//! 4. The first such entry raises the cluster's level. The level is in every replica's store and in
//!    its snapshots. Before that, any member can return to an older program. After it, an older
//!    program refuses the store at its start. Some entries do not raise the level, because they
//!    leave nothing in the store that an older program must read: a further learner, a login with a
//!    ticket, the entries of [`Level::TIMES`], and those from [`Level::INTENTS`] on.
//! 5. A program that finds an entry, a snapshot or a store of a higher level than its own stops
//!    with a message that explains this. Nothing is lost: the newer program can continue.
//!
//! # Adding a new kind of change
//! Add the level here, return it in [`Change::level`](crate::change::Change::level), and define
//! what happens until the cluster reaches that level. Nothing else has to be queried or configured.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use synod_machine::{Mono, NodeId};

/// A format level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u8);

impl Level {
    /// Keys, leases, and what members publish.
    pub const FIRST: Level = Level(1);
    /// Alarms, and the comparison of replicas.
    pub const ALARMS: Level = Level(2);
    /// Users and roles.
    pub const AUTH: Level = Level(3);
    /// Changes of the cluster's members.
    pub const MEMBERS: Level = Level(4);
    /// The remaining time of leases.
    pub const LEASE_CHECKPOINTS: Level = Level(5);
    /// Changes of members and alarms that name their callers.
    pub const CALLERS: Level = Level(6);
    /// Members without a vote that answer clients.
    pub const OBSERVERS: Level = Level(7);
    /// A keyspace that is divided into shards.
    pub const SHARDS: Level = Level(8);
    /// Probes between the members' failure detectors. No store has this level.
    pub const PROBES: Level = Level(9);
    /// The addition of a learner beside another one. It shares its number with `PROBES`.
    pub(crate) const LEARNERS: Level = Level::PROBES;
    /// Logins with Kerberos tickets. No store has this level.
    pub const TICKETS: Level = Level(10);
    /// The mode of the planner, and shards that are given up.
    pub const PLANNER: Level = Level(11);
    /// The messages with which members repair each other's stores. No store has this level.
    pub const REPAIR: Level = Level(12);
    /// A cluster that follows another one, or has done so.
    pub const MOVE: Level = Level(13);
    /// The times of revisions, and the records of continuous backups. No store has this level.
    pub const TIMES: Level = Level(14);
    /// A cluster that a standby has fenced.
    pub const FENCES: Level = Level(15);
    /// The intents of operators about members and shards. No store has this level.
    pub const INTENTS: Level = Level(16);
    /// The messages with which a damaged member fetches a sound store. No store has this level.
    pub(crate) const REPLACEMENTS: Level = Level(17);
    /// The witnesses of standbys, and further steps of a move. It shares its number with
    /// `REPLACEMENTS`.
    pub(crate) const WITNESSES: Level = Level::REPLACEMENTS;
    /// The highest that this program reads.
    pub const NEWEST: Level = Level::REPLACEMENTS;

    /// The level to which an entry of this level raises its cluster; `FIRST` for the exceptions of
    /// rule 4.
    ///
    /// These need no higher level, because older programs read a list with several learners, and
    /// keep the other records in the store without reading them. A higher level would also do harm:
    /// a cluster at [`Level::SHARDS`] or above is treated as one that may be divided.
    pub(crate) fn lasting(self) -> Level {
        let leaves_nothing = matches!(
            self,
            Level::LEARNERS | Level::TICKETS | Level::TIMES | Level::INTENTS | Level::WITNESSES
        );
        if leaves_nothing { Level::FIRST } else { self }
    }
}

impl Default for Level {
    fn default() -> Self {
        Level::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "format level {}", self.0)
    }
}

/// The message for an operator about data of the level `needed`, which is too new for this program.
/// `found` names that data.
pub(crate) fn too_new(found: &str, needed: Level) -> String {
    format!(
        "{found} is of {needed}, and this version of the program reads up to {}: the cluster has been upgraded; start this member with the \
         version that the others have",
        Level::NEWEST
    )
}

/// Stops the member with a message. The driver reports it like that of a panic, but there is no
/// backtrace, because this is not a bug.
pub(crate) fn exit_with(sentence: String) -> ! {
    // WebAssembly does not unwind, so only the panic hook can pass the message on.
    if cfg!(target_family = "wasm") {
        std::panic::panic_any(sentence);
    }
    std::panic::resume_unwind(Box::new(sentence))
}

/// The format levels that a node's peers have said they read.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerLevels {
    /// The last answer of each peer. It stays after a disconnection, until the next connection.
    levels: BTreeMap<NodeId, Level>,
    connected: BTreeSet<NodeId>,
    /// The connected peers that have not answered.
    asked: BTreeMap<NodeId, Question>,
}

/// The last request for a peer's level.
#[derive(Clone, Copy, Debug)]
struct Question {
    asked_at: Mono,
    /// The time after which it is repeated.
    wait: Duration,
}

/// The first wait for a peer's level. It doubles with each request, because a program of the first
/// level never answers.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

impl PeerLevels {
    /// Records that a peer was connected and asked. Its level is forgotten: it may run another
    /// program.
    pub fn connect(&mut self, peer: NodeId, now: Mono) {
        self.levels.remove(&peer);
        self.connected.insert(peer);
        self.asked.insert(peer, Question { asked_at: now, wait: ASK_AGAIN_AFTER });
    }

    /// A peer that is to be asked for its level again now, which counts as asked from then on.
    /// Silent peers are asked too: two followers may exchange no other message until one needs the
    /// other for a repair.
    pub fn next_to_ask(&mut self, now: Mono) -> Option<NodeId> {
        let is_due = |question: &Question| now.since(question.asked_at) >= question.wait;
        let (peer, question) = self.asked.iter_mut().find(|(_, question)| is_due(question))?;
        question.asked_at = now;
        question.wait *= 2;
        Some(*peer)
    }

    /// Records that the connection to a peer is down.
    pub fn disconnect(&mut self, peer: NodeId) {
        self.connected.remove(&peer);
        self.asked.remove(&peer);
    }

    /// Whether a peer is connected.
    pub fn is_connected(&self, peer: NodeId) -> bool {
        self.connected.contains(&peer)
    }

    /// Records the level that a peer reads.
    pub fn set(&mut self, peer: NodeId, level: Level) {
        self.levels.insert(peer, level);
        self.asked.remove(&peer);
    }

    /// Whether a connected peer has not reported the level of this program.
    pub fn has_older(&self) -> bool {
        self.connected.iter().any(|peer| !self.reads(*peer, Level::NEWEST))
    }

    /// Whether a peer has reported that it reads only lower levels.
    pub fn reads_less(&self, peer: NodeId, level: Level) -> bool {
        self.levels.get(&peer).is_some_and(|read| *read < level)
    }

    /// Whether a peer has reported that it reads this level.
    pub fn reads(&self, peer: NodeId, level: Level) -> bool {
        self.levels.get(&peer).copied().unwrap_or_default() >= level
    }
}
