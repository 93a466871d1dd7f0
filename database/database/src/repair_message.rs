//! The messages with which a member whose store or log is damaged asks the others for what it has
//! lost.

use std::fmt::{self, Debug, Formatter};

use bytes::Bytes;
use synod_raft::{Configuration, Index};

use crate::codec::{record, variants};
use crate::remnant::MissingEntries;

/// A message between replicas about a repair. It may be lost, repeated and delayed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RepairMessage(pub(crate) Repair);

/// A response names its question by a hash. A question means the same in every life of its sender,
/// so a late response to an equal one is right, too.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Repair {
    Question(Bytes),
    Response(u64, Response),
    /// This one and the next are between nodes.
    EntriesWanted(MissingEntries),
    /// The entries have the form of an append to the log.
    Entries(MissingEntries, Bytes),
    /// From a node to its own replica: the members as of the commit index.
    Members(Configuration),
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Response {
    Found(Bytes),
    /// The sender has not applied that much yet.
    Later,
    /// The sender does not have it, or cannot read it.
    Lacking(Standing),
    /// No sender: the node has no link to that member, or it runs an older version.
    Unreachable,
}

/// What a member that cannot help says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Standing {
    pub applied: Index,
    /// Whether it knows of no damage of its own.
    pub is_sound: bool,
    /// The last entry that depends on a value which it has asked everybody for in vain; 0 for none.
    pub stuck_at: Index,
}

record!(RepairMessage { 0 });
record!(Standing { applied, is_sound, stuck_at });
variants!(Repair {
    0 => Question(question),
    1 => Response(question, response),
    2 => EntriesWanted(missing),
    3 => Entries(missing, entries),
    4 => Members(configuration),
});
variants!(Response { 0 => Found(answer), 1 => Later, 2 => Lacking(standing), 3 => Unreachable });

impl RepairMessage {
    /// The response that stands for a question which cannot be sent; `None` for a response.
    pub(crate) fn bounce(&self) -> Option<RepairMessage> {
        let Repair::Question(question) = &self.0 else { return None };
        Some(RepairMessage(Repair::Response(name_of(question), Response::Unreachable)))
    }
}

pub(crate) fn name_of(question: &Bytes) -> u64 {
    use std::hash::Hasher as _;
    let mut hasher = synod_machine::Fingerprint::default();
    hasher.write(question);
    hasher.finish()
}

impl Debug for RepairMessage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Repair::Question(_) => f.write_str("repair: question"),
            Repair::Members(_) => f.write_str("repair: members"),
            Repair::EntriesWanted(_) => f.write_str("repair: entries?"),
            Repair::Entries(_, entries) => write!(f, "repair: {} bytes of entries", entries.len()),
            Repair::Response(_, Response::Found(answer)) => write!(f, "repair: {} bytes", answer.len()),
            Repair::Response(_, Response::Later) => f.write_str("repair: ask later"),
            Repair::Response(_, Response::Lacking(_)) => f.write_str("repair: not here"),
            Repair::Response(_, Response::Unreachable) => f.write_str("repair: unreachable"),
        }
    }
}
