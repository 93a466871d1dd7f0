//! Where the keys of each lease can be, in a divided keyspace.
//!
//! Every member sees every put, so it can keep a few spans around the keys of a lease. A request
//! about these keys then needs only the shards of those spans. The spans are in memory. For a lease
//! that is older than the process, or than the last snapshot that it has installed, the first
//! request reads all shards.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_raft::Index;
use synod_storage::kv::{Span, successor};
use synod_storage::mvcc::{LeaseId, Operation, PutRequest, Step};

use crate::shard_map::SpanSet;

/// With more spans of one lease, the two nearest become one.
const SPANS_MAX: usize = 4;
/// A longer key stands for all keys with these first bytes.
const BOUND_BYTES_MAX: usize = 256;

#[derive(Default)]
pub(in crate::replica) struct LeaseSpans(BTreeMap<LeaseId, Known>);

/// What is known about the keys of one lease.
struct Known {
    /// Spans around the keys that were noted. They may have other keys too.
    keys: SpanSet,
    /// `None` if `keys` has all keys of the lease. Otherwise only the puts after this entry were
    /// noted.
    since: Option<Index>,
}

impl Known {
    fn add(&mut self, key: &[u8]) {
        if self.keys.contains(key) {
            return;
        }
        let own = match key.get(..BOUND_BYTES_MAX) {
            Some(prefix) => Span::prefix(Bytes::copy_from_slice(prefix)),
            None => Span { start: Bytes::copy_from_slice(key), end: Some(successor(key)) },
        };
        self.keys = self.keys.with(&SpanSet::from_iter([own]));
        if self.keys.spans().len() > SPANS_MAX {
            self.join_nearest();
        }
    }

    /// Joins the two neighbouring spans whose starts have the longest common prefix.
    fn join_nearest(&mut self) {
        let common_bytes = |pair: &&[Span]| {
            let bytes = pair[0].start.iter().zip(&pair[1].start);
            bytes.take_while(|(one, other)| one == other).count()
        };
        if let Some([one, next]) = self.keys.spans().windows(2).max_by_key(common_bytes) {
            let both = Span { start: one.start.clone(), end: next.end.clone() };
            self.keys = self.keys.with(&SpanSet::from_iter([both]));
        }
    }
}

impl LeaseSpans {
    pub fn note_grant(&mut self, lease: LeaseId) {
        self.0.insert(lease, Known { keys: SpanSet::default(), since: None });
    }

    pub fn note_end(&mut self, lease: LeaseId) {
        self.0.remove(&lease);
    }

    /// Notes the keys that an operation may attach, on any of its branches.
    pub fn note(&mut self, operation: &Operation) {
        match operation {
            Operation::Put(put) => self.note_put(put),
            Operation::Txn(_) if !self.0.is_empty() => {
                for step in operation.steps(None) {
                    if let Step::Put(put) = step {
                        self.note_put(put);
                    }
                }
            }
            _ => {}
        }
    }

    fn note_put(&mut self, put: &PutRequest) {
        if let Some(known) = self.0.get_mut(&put.lease) {
            known.add(&put.key);
        }
    }

    /// The spans that have all keys of an existing lease; `None` if they are not known. In that
    /// case the puts after the entry `applied` are noted from now on, so that [`LeaseSpans::learn`]
    /// can complete the spans.
    pub fn spans(&mut self, lease: LeaseId, applied: Index) -> Option<&SpanSet> {
        let known = self.0.entry(lease).or_insert(Known { keys: SpanSet::default(), since: Some(applied) });
        known.since.is_none().then_some(&known.keys)
    }

    /// Completes the spans of a lease with all keys that it had at the entry `read_at`. A read from
    /// before the noting began is ignored, because puts between the two would be missing.
    pub fn learn<'k>(&mut self, lease: LeaseId, read_at: Index, keys: impl Iterator<Item = &'k Bytes>) {
        if let Some(known) = self.0.get_mut(&lease)
            && known.since.is_some_and(|since| since <= read_at)
        {
            known.since = None;
            for key in keys {
                known.add(key);
            }
        }
    }
}
