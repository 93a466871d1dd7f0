//! The jobs that a node gives to its replica, and their outcomes.

use bytes::Bytes;
use synod_machine::{NodeId, Ticket};
use synod_protocols::merkle::Digest;

use crate::api::Refusal;
use crate::merging::Edit;
use crate::messages::{Ask, Entry, Piece, Scan};
use crate::record::Change;

#[derive(Clone, Hash)]
pub enum Job {
    /// The first job, with the number from which this life's actors are derived.
    Begin {
        life: u64,
    },
    Write {
        request: u64,
        task: Task,
    },
    Read {
        reader: Reader,
        key: Bytes,
    },
    Merge(Vec<Entry>),
    /// Summarizes all partitions. `view` comes back, to show whether the roster changed meanwhile.
    Survey {
        view: Digest,
    },
    /// Lists the digests of a partition's leaves, for a step of the round with `peer`.
    Leaves {
        peer: NodeId,
        number: u64,
        partition: usize,
    },
    /// Reads about `bytes` of records from these leaves, beginning after the engine's key `after`.
    Page {
        peer: NodeId,
        number: u64,
        leaves: Vec<usize>,
        after: Option<Bytes>,
        bytes: usize,
    },
    /// Answers a step of the round of `peer`.
    Compare {
        peer: NodeId,
        number: u64,
        view: Digest,
        ask: Ask,
    },
    /// Removes a batch of a partition's records, unless it has changed since `version`.
    Drop {
        partition: usize,
        version: u64,
    },
    /// Syncs the engine, which then has all records of the log before this ticket.
    Persist(Ticket),
    /// Reads a piece of a listing for `node`. `settled` comes back with it.
    Scan {
        node: NodeId,
        request: u64,
        scan: Scan,
        settled: Vec<bool>,
    },
}

/// What the coordinator of a write has to do.
#[derive(Clone, Hash)]
pub enum Task {
    Change(Change),
    Edit(Edit),
}

impl Task {
    pub fn key(&self) -> &Bytes {
        let (Task::Change(Change { key, .. }) | Task::Edit(Edit { key, .. })) = self;
        key
    }

    pub fn bytes(&self) -> usize {
        match self {
            Task::Change(change) => change.bytes(),
            Task::Edit(edit) => edit.bytes(),
        }
    }
}

/// The request for which a record is read.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Reader {
    pub node: NodeId,
    pub request: u64,
    /// Whether this node was a settled owner when the read took its place among the jobs.
    pub is_settled: bool,
}

/// The outcomes of consecutive jobs. They come together so that they share messages and syncs.
#[derive(Clone, Default, Hash)]
pub struct Done {
    pub(crate) jobs: usize,
    pub(crate) outcomes: Vec<Outcome>,
}

#[derive(Clone, Hash)]
pub enum Outcome {
    Written {
        request: u64,
        entry: Entry,
        context: Option<Bytes>,
    },
    Refused {
        request: u64,
        refusal: Refusal,
    },
    Read {
        reader: Reader,
        record: Bytes,
    },
    Surveyed {
        view: Digest,
        partitions: Vec<Summary>,
    },
    Leaves {
        peer: NodeId,
        number: u64,
        partition: usize,
        digests: Vec<Digest>,
    },
    /// `last` is the engine's key of the last record, if more may follow.
    Page {
        peer: NodeId,
        number: u64,
        records: Vec<(Entry, Digest)>,
        last: Option<Bytes>,
    },
    Compared {
        peer: NodeId,
        number: u64,
        view: Digest,
        differing: Vec<u16>,
    },
    Persisted(Ticket),
    Scanned {
        node: NodeId,
        request: u64,
        piece: Piece,
    },
}

/// What a replica holds of a partition.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Summary {
    pub digest: Digest,
    pub keys: u64,
    /// Rises whenever a record is added or changed, but not when one is dropped.
    pub version: u64,
}
