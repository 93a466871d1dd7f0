//! What nodes send to each other, and what they write to their logs.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_protocols::failure::swim;
use synod_protocols::merkle::Digest;

use crate::api::Reply;
use crate::record::Change;
use crate::roster::Roster;

/// What an item costs in a queue beside its keys and values.
pub const OVERHEAD_BYTES: usize = 128;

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
