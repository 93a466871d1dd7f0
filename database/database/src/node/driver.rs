//! The timers, events and writes that a node hands to its driver.

use synod_machine::NodeId;
use synod_raft as raft;

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Timer {
    /// A timer of consensus.
    Raft(raft::Timer),
    /// The oldest pending request times out.
    Request,
    /// Unanswered requests are sent to the leader again.
    Resend,
    /// The next lease expires.
    Lease,
    /// The replica of a divided keyspace gets its next tick.
    ShardTick,
    /// The repair of the store takes its next step.
    Repair,
    /// A member whose log is damaged asks its peers for the missing entries.
    RepairLog,
}

/// An event for the driver.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Event {
    /// The role, the term or the leader has changed.
    Role {
        /// The role that this node has from now on.
        role: raft::Role,
        /// The newest known term.
        term: raft::Term,
        /// The leader of that term, if it is known.
        leader: Option<NodeId>,
    },
    /// The newest configuration in the log. It takes effect before it is committed.
    Configured(raft::Configuration),
}

/// A record of the log on disk.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Write {
    /// A vote, entries or a position of the log.
    Raft(raft::Write),
    /// The start of a node. The number distinguishes its session from earlier ones.
    Boot {
        /// The number of this start, from 1.
        number: u64,
    },
}

impl Write {
    /// The write of Raft, if it is one.
    pub(crate) fn of_raft(&self) -> Option<&raft::Write> {
        if let Write::Raft(write) = self { Some(write) } else { None }
    }
}
