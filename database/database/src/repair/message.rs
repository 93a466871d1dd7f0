//! The messages with which a member whose store or log is damaged asks the others for what it has
//! lost.

use std::fmt::{self, Debug, Formatter};

use bytes::Bytes;
use synod_raft::{Configuration, Index, SnapshotMeta};

use crate::Level;
use crate::codec::{record, variants};
use crate::repair::remnant::MissingEntries;

/// A message between members about a repair. It may be lost, repeated and delayed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RepairMessage(pub(crate) Repair);

/// The content of a [`RepairMessage`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Repair {
    /// A damaged store's question about its lost data, as the store has encoded it.
    Question(Bytes),
    /// The response to the question with this hash ([`name_of`]). A question means the same in
    /// every life of its sender, so a late response to an equal one is right, too.
    Response(u64, Response),
    /// A node asks the nodes of its peers for entries that its log has lost.
    EntriesWanted(MissingEntries),
    /// The response to that request, with entries in the form of an append to the log.
    Entries(MissingEntries, Bytes),
    /// From a node to its own replica: the members as of the commit index.
    Members(Configuration),
    /// A request for a chunk of the snapshot that is to replace a damaged store
    /// (`replica/damage/replacement.rs`).
    ChunkWanted(ChunkRequest),
    /// The response to that request; `None` if the sender cannot give the chunk.
    Chunk(ChunkRequest, Option<StoreChunk>),
}

/// Names a chunk of a sound member's snapshot.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct ChunkRequest {
    /// The last entry of the snapshot; `None` for the first chunk.
    pub snapshot: Option<Index>,
    /// The last entry that the damaged member had applied when the transfer began.
    pub applied: Index,
    /// Where the chunk begins; empty for the first one.
    pub cursor: Bytes,
}

/// A chunk of a sound member's snapshot.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct StoreChunk {
    /// The last entry of the snapshot.
    pub point: SnapshotMeta,
    pub data: Bytes,
    /// The cursor of the next chunk; `None` in the last one.
    pub next: Option<Bytes>,
}

/// A member's response to a [`Repair::Question`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Response {
    /// The answer, which the asking store decodes.
    Found(Bytes),
    /// The sender has not yet applied the entries that the question is about.
    Later,
    /// The sender does not have the data, or cannot read it.
    Lacking(Standing),
    /// The member counts as silent: the node has no link to it, it runs an older version, or it has
    /// lost its data.
    Unreachable,
}

/// What a member that cannot help says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Standing {
    /// The last entry that it has applied.
    pub applied: Index,
    /// Whether it knows of no damage of its own.
    pub is_sound: bool,
    /// The last entry at which it was stuck, because the entry depends on a value for which it had
    /// asked all members in vain; 0 for none.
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
    /// The negative response that a node gives its own replica if it cannot send this request.
    /// `None` for a message that needs no such response.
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

/// The hash by which a response names its question.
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
