//! What nodes send to each other, and what they write to their logs.
//!
//! Nodes of different versions work together, so variants are only appended. A node that cannot
//! decode an item loses its whole message, so it gets none that is newer than its [`MARK`].

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_protocols::failure::swim;
use synod_protocols::merkle::Digest;

use crate::api::{Kind, Reply};
use crate::merging::Edit;
use crate::record::Change;
use crate::roster::Roster;

/// What an item costs in a queue beside its keys and values.
pub const OVERHEAD_BYTES: usize = 128;
/// The low bits of the life of a node that knows [`Item::ForwardEdit`] and [`Item::Scan`]. Those of
/// earlier versions are random, and they have no other place in which to say what they know.
pub const MARK: u64 = 0x5e_ed02;
pub const MARK_MASK: u64 = 0xff_ffff;

/// A message between nodes.
#[derive(Clone, Hash, Serialize, Deserialize)]
pub struct Message {
    /// The number that the sender drew at its start.
    pub(crate) life: u64,
    /// The digest of the sender's roster.
    pub(crate) view: Digest,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub enum Body {
    Roster(Roster),
    Swim(swim::Message),
    Items(Vec<Item>),
    /// A step of a round, meant for one life of the receiver.
    Ask {
        number: u64,
        life: u64,
        ask: Ask,
    },
    /// The indices of the digests that differ, if the question had any.
    Answer {
        number: u64,
        differing: Vec<u16>,
    },
}

/// A part of a client's request. `request` is its number at the node that coordinates it.
#[derive(Clone, Hash, Serialize, Deserialize)]
pub enum Item {
    /// A read repair has no number, and is not confirmed.
    Store {
        request: Option<u64>,
        entry: Entry,
    },
    Stored {
        request: u64,
        is_settled: bool,
    },
    Fetch {
        request: u64,
        key: Bytes,
    },
    Fetched {
        request: u64,
        record: Bytes,
        is_settled: bool,
    },
    /// Asks one life of an owner to coordinate a write.
    Forward {
        request: u64,
        life: u64,
        change: Change,
        quorum: u8,
    },
    Forwarded {
        request: u64,
        reply: Reply,
    },
    /// The same as `Forward`, for a counter or a set.
    ForwardEdit {
        request: u64,
        life: u64,
        edit: Edit,
        quorum: u8,
    },
    Scan {
        request: u64,
        scan: Scan,
    },
    Scanned {
        request: u64,
        piece: Piece,
    },
}

/// Asks for the keys that follow `after` in the order of their slots.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Scan {
    pub kind: Kind,
    pub prefix: Bytes,
    pub after: Bytes,
    pub limit: u16,
}

/// What a replica has found for a [`Scan`].
#[derive(Clone, Hash, Serialize, Deserialize)]
pub struct Piece {
    /// The records without their values, also those of deleted keys.
    pub outlines: Vec<Entry>,
    /// The last key that it has looked at, if more may follow.
    pub last: Option<Bytes>,
    /// For each partition, whether the node was a settled owner.
    pub settled: Vec<bool>,
}

impl Item {
    pub fn bytes(&self) -> usize {
        match self {
            Item::Store { entry, .. } => entry.bytes(),
            Item::Fetch { key: bytes, .. }
            | Item::Fetched { record: bytes, .. }
            | Item::Forwarded { reply: Reply::Written { context: Some(bytes), .. }, .. } => {
                OVERHEAD_BYTES + bytes.len()
            }
            Item::Forward { change, .. } => OVERHEAD_BYTES + change.bytes(),
            Item::ForwardEdit { edit, .. } => OVERHEAD_BYTES + edit.bytes(),
            Item::Scan { scan, .. } => OVERHEAD_BYTES + scan.prefix.len() + scan.after.len(),
            Item::Scanned { piece, .. } => {
                OVERHEAD_BYTES + piece.settled.len() + piece.outlines.iter().map(Entry::bytes).sum::<usize>()
            }
            Item::Stored { .. } | Item::Forwarded { .. } => OVERHEAD_BYTES,
        }
    }
}

/// The steps of a round, from the top of the hash tree down. A digest of zero stands for nothing to
/// offer, and never differs.
#[derive(Clone, Hash, Serialize, Deserialize)]
pub enum Ask {
    Partitions(Vec<Digest>),
    Leaves {
        partition: u16,
        digests: Vec<Digest>,
    },
    Keys(Vec<(Bytes, Digest)>),
    Records(Vec<Entry>),
    /// The receiver has all that the sender held for it when the round began.
    Finished,
}

impl Ask {
    pub fn bytes(&self) -> usize {
        match self {
            Ask::Partitions(digests) | Ask::Leaves { digests, .. } => size_of_val(&digests[..]),
            Ask::Keys(keys) => keys.iter().map(|(key, _)| OVERHEAD_BYTES + key.len()).sum(),
            Ask::Records(entries) => entries.iter().map(Entry::bytes).sum(),
            Ask::Finished => 0,
        }
    }
}

/// A key with its encoded record.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Entry {
    pub key: Bytes,
    pub record: Bytes,
}

impl Entry {
    pub fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.key.len() + self.record.len()
    }
}

/// A write of the log.
#[derive(Clone, Hash, Serialize, Deserialize)]
pub enum Write {
    /// Everything that is not in the engine. The last one counts.
    State {
        roster: Roster,
        settled: Vec<bool>,
        swim: Option<swim::Write>,
    },
    Records(Vec<Entry>),
}

/// Divides items into batches, each of which ends as soon as it has `batch_bytes`.
pub fn batches<T>(
    mut items: Vec<T>,
    batch_bytes: usize,
    bytes: fn(&T) -> usize,
) -> impl Iterator<Item = Vec<T>> {
    std::iter::from_fn(move || {
        let mut sum = 0;
        let last = items.iter().position(|item| {
            sum += bytes(item);
            sum >= batch_bytes
        });
        let rest = items.split_off(last.map_or(items.len(), |last| last + 1));
        Some(std::mem::replace(&mut items, rest)).filter(|batch| !batch.is_empty())
    })
}
