//! The messages with which a member whose store or log is damaged asks the others for what it has
//! lost.

use std::fmt::{self, Debug, Formatter};

use bytes::Bytes;
use synod_raft::{Configuration, Index, SnapshotMeta};

use crate::Level;
use crate::codec::{record, variants};
use crate::repair::remnant::MissingEntries;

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
    /// This one and the next replace a damaged store (`replica/damage/replacement.rs`).
    ChunkWanted(ChunkRequest),
    /// `None` if the sender cannot give it.
    Chunk(ChunkRequest, Option<StoreChunk>),
}

/// Names a chunk of a sound member's snapshot.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct ChunkRequest {
    /// The last entry of the snapshot; `None` for the first chunk.
    pub snapshot: Option<Index>,
    /// The last entry that the damaged member had applied when the transfer began.
    pub applied: Index,
    pub cursor: Bytes,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct StoreChunk {
    pub point: SnapshotMeta,
    pub data: Bytes,
    /// The cursor of the next chunk; `None` in the last one.
    pub next: Option<Bytes>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Response {
    Found(Bytes),
    /// The sender has not applied that much yet.
    Later,
    /// The sender does not have it, or cannot read it.
    Lacking(Standing),
    /// The member counts as silent: the node has no link to it, it runs an older version, or it has
    /// lost its data.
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
record!(ChunkRequest { snapshot, applied, cursor });
record!(StoreChunk { point, data, next });
variants!(Repair {
    0 => Question(question),
    1 => Response(question, response),
    2 => EntriesWanted(missing),
    3 => Entries(missing, entries),
    4 => Members(configuration),
    5 => ChunkWanted(request),
    6 => Chunk(request, chunk),
});
variants!(Response { 0 => Found(answer), 1 => Later, 2 => Lacking(standing), 3 => Unreachable });

impl RepairMessage {
    /// The response that stands for a question which cannot be sent; `None` for a response.
    pub(crate) fn bounce(&self) -> Option<RepairMessage> {
        let response = match &self.0 {
            Repair::Question(question) => Repair::Response(name_of(question), Response::Unreachable),
            Repair::ChunkWanted(request) => Repair::Chunk(request.clone(), None),
            _ => return None,
        };
        Some(RepairMessage(response))
    }

    /// The format level that its receiver has to read.
    pub(crate) fn level(&self) -> Level {
        match self.0 {
            Repair::ChunkWanted(_) | Repair::Chunk(..) => Level::REPLACEMENTS,
            _ => Level::REPAIR,
        }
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
            Repair::ChunkWanted(_) => f.write_str("repair: store?"),
            Repair::Chunk(_, Some(chunk)) => write!(f, "repair: {} bytes of the store", chunk.data.len()),
            Repair::Chunk(_, None) => f.write_str("repair: no store"),
            Repair::EntriesWanted(_) => f.write_str("repair: entries?"),
            Repair::Entries(_, entries) => write!(f, "repair: {} bytes of entries", entries.len()),
            Repair::Response(_, Response::Found(answer)) => write!(f, "repair: {} bytes", answer.len()),
            Repair::Response(_, Response::Later) => f.write_str("repair: ask later"),
            Repair::Response(_, Response::Lacking(_)) => f.write_str("repair: not here"),
            Repair::Response(_, Response::Unreachable) => f.write_str("repair: unreachable"),
        }
    }
}
