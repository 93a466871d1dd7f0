//! The results of this node's changes, from the members that have applied them.
//!
//! A change has one *part* for each shard that it concerns. A replica keeps the result of each part
//! that it applies for a while. The *origin*, which has proposed the change, applies the same entry
//! with the same map. So it knows the parts, and fetches those that it lacks. If no replica has one
//! any more, the client hears that the outcome is unknown.
//!
//! So `Results` has two sides. For other members' changes, `keep` stores the results and `serve`
//! sends them. For this node's own, `gather` begins to fetch them and `take` receives them. A large
//! result travels in several responses.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{NodeId, Output, RequestId};
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{Operation, Part, Revision, StoreError};

use super::calls::{Calls, Owner};
use crate::codec::{Codec, record, variants};
use crate::node::{Node, Refusal, Reply};
use crate::replica::base::Base;
use crate::replica::batch::Batch;
use crate::replica::state::State;
use crate::shard_map::messages::{Request, Response};

/// Results are kept for this multiple of the configured `patience`, since their origins may lag.
const KEPT_PATIENCES: u32 = 3;
/// The memory of a kept result beside its bytes.
const KEPT_BYTES: usize = 128;

#[derive(Default)]
pub(super) struct Results {
    /// The results that are kept for other members, by their entry and the first key of their
    /// shard.
    kept: BTreeMap<(Index, Bytes), Kept>,
    /// The sum of their [`Kept::memory_bytes`].
    kept_bytes: usize,
    /// This node's changes that wait for results, by their entries.
    awaited: BTreeMap<Index, Awaited>,
}

/// The result of one part of another member's change.
struct Kept {
    encoded: Bytes,
    /// When it is dropped.
    until: Duration,
}

impl Kept {
    fn memory_bytes(&self) -> usize {
        self.encoded.len() + KEPT_BYTES
    }
}

/// A change of this node's that was applied, and lacks results.
struct Awaited {
    id: RequestId,
    revision: Revision,
    operation: Operation,
    /// The results so far, by the first keys of their shards.
    known: BTreeMap<Bytes, Part>,
    /// The parts to fetch. They stay here when they have come, because calls name them by their
    /// places.
    lacked: Vec<Lacked>,
    /// When the client hears that the outcome is unknown. Each response with data moves this time
    /// on.
    deadline: Duration,
}

/// A part whose result is fetched from other members.
struct Lacked {
    /// The first key of its shard.
    start: Bytes,
    /// The members that held the shard at the entry.
    members: Vec<NodeId>,
    /// The bytes of the encoded result that have arrived so far.
    received: Vec<u8>,
    /// Whether all members have failed. They are asked again at the next tick.
    has_failed: bool,
}

/// The result of a part, as it is sent.
enum PartResult {
    Done(Part),
    KeyNotFound,
    LeaseNotFound(i64),
    Compacted {
        requested: Revision,
        compacted: Revision,
    },
    FutureRevision {
        requested: Revision,
        current: Revision,
    },
    /// An error that the API refuses before it proposes.
    Other,
}

record!(Part { path, results });
variants!(PartResult {
    0 => Done(part),
    1 => KeyNotFound,
    2 => LeaseNotFound(lease),
    3 => Compacted { requested, compacted },
    4 => FutureRevision { requested, current },
    5 => Other,
});

impl PartResult {
    fn of(error: &StoreError) -> PartResult {
        match *error {
            StoreError::KeyNotFound => PartResult::KeyNotFound,
            StoreError::LeaseNotFound(lease) => PartResult::LeaseNotFound(lease),
            StoreError::Compacted { requested, compacted } => PartResult::Compacted { requested, compacted },
            StoreError::FutureRevision { requested, current } => {
                PartResult::FutureRevision { requested, current }
            }
            _ => PartResult::Other,
        }
    }

    /// The part or the store's error; `None` for an error that has no form here.
    fn into_result(self) -> Option<Result<Part, StoreError>> {
        Some(match self {
            PartResult::Done(part) => Ok(part),
            PartResult::KeyNotFound => Err(StoreError::KeyNotFound),
            PartResult::LeaseNotFound(lease) => Err(StoreError::LeaseNotFound(lease)),
            PartResult::Compacted { requested, compacted } => {
                Err(StoreError::Compacted { requested, compacted })
            }
            PartResult::FutureRevision { requested, current } => {
                Err(StoreError::FutureRevision { requested, current })
            }
            PartResult::Other => return None,
        })
    }
}

/// The reply for a change whose result cannot be had. A timeout leaves its outcome open.
const UNKNOWN_OUTCOME: Reply = Reply::Refused(Refusal::TimedOut { leader_known: true });

impl Results {
    /// Keeps the results of another member's change, one for each of the `spans`. If the store has
    /// refused the change, each gets that error.
    pub fn keep<K: Kv>(
        &mut self,
        state: &State<K>,
        entry: Index,
        spans: Vec<Span>,
        parts: Result<Vec<Part>, StoreError>,
    ) {
        let encoded: Vec<Bytes> = match parts {
            Ok(parts) => parts.into_iter().map(|part| PartResult::Done(part).to_bytes()).collect(),
            Err(error) => vec![PartResult::of(&error).to_bytes(); spans.len()],
        };
        let config = &state.config.sharding;
        self.drop_oldest_while(|results, _| results.kept_bytes > config.results_bytes_max);
        let until = state.now + config.patience * KEPT_PATIENCES;
        for (span, encoded) in spans.into_iter().zip(encoded) {
            let kept = Kept { encoded, until };
            self.kept_bytes += kept.memory_bytes();
            if let Some(replaced) = self.kept.insert((entry, span.start), kept) {
                self.kept_bytes -= replaced.memory_bytes();
            }
        }
    }

    /// Answers a request for the result in the shard that begins at `start`, with its bytes from
    /// `offset` on.
    pub fn serve(&self, entry: Index, start: Bytes, offset: u64, bytes_max: usize) -> Response {
        let Some(Kept { encoded: kept, .. }) = self.kept.get(&(entry, start)) else {
            return Response::Lacking;
        };
        let from = usize::try_from(offset).unwrap_or(usize::MAX).min(kept.len());
        let to = kept.len().min(from + bytes_max);
        Response::Result { bytes: kept.slice(from..to), is_last: to == kept.len() }
    }

    /// Answers a change of this node's once the results of the shards with the ranks in `lacked`
    /// have come. `known` has the parts that this member has applied itself, or its store's
    /// refusal. `sequence` is the id of the client's request.
    pub fn gather<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        entry: Index,
        sequence: u64,
        operation: &Operation,
        known: Result<Vec<(Span, Part)>, StoreError>,
        lacked: &[usize],
        batch: &mut Batch,
    ) {
        let id = RequestId(sequence);
        let revision = base.state.store.revision();
        let known = match known {
            Ok(known) => known.into_iter().map(|(span, part)| (span.start, part)).collect(),
            Err(error) => return batch.replies.push((id, Reply::Applied { revision, outcome: Err(error) })),
        };
        if lacked.is_empty() {
            return batch.replies.push((id, reply(operation, revision, known)));
        }

        base.state.tally.passed_on += 1;
        let lacked_part = |rank: &usize| {
            let shard = &base.state.map.shards[*rank];
            // The most promising members come first, and the shard's other replicas follow.
            let mut members = base.reports.sources(&base.state, *rank);
            let other_replicas: Vec<NodeId> =
                shard.replicas.iter().copied().filter(|id| !members.contains(id)).collect();
            members.extend(other_replicas);
            Lacked { start: shard.start.clone(), members, received: Vec::new(), has_failed: false }
        };
        let lacked: Vec<Lacked> = lacked.iter().map(lacked_part).collect();
        let deadline = base.state.patience_ends();
        let parts = lacked.len();
        let awaited = Awaited { id, revision, operation: operation.clone(), known, lacked, deadline };
        self.awaited.insert(entry, awaited);
        for part in 0..parts {
            self.fetch(base, calls, entry, part);
        }
    }

    /// Asks for the rest of the result at the place `part` among the lacked ones of an entry.
    fn fetch<K: Kv>(&self, base: &Base<K>, calls: &mut Calls, entry: Index, part: usize) {
        let Some(awaited) = self.awaited.get(&entry) else { return };
        let Lacked { start, members, received, .. } = &awaited.lacked[part];
        let request = Request::Result { entry, start: start.clone(), offset: received.len() as u64 };
        let members =
            members.iter().copied().filter(|member| base.reports.is_in_touch(&base.state, *member)).collect();
        calls.call(&base.state, Owner::Result { entry, part }, members, entry, request);
    }

    /// Takes the response to such a request, and answers the client once all results are there.
    pub fn take<K: Kv>(
        &mut self,
        base: &Base<K>,
        calls: &mut Calls,
        entry: Index,
        part: usize,
        response: Option<Response>,
        out: &mut Output<Node>,
    ) {
        let deadline = base.state.patience_ends();
        let Some(awaited) = self.awaited.get_mut(&entry) else { return };
        let lacked = &mut awaited.lacked[part];
        let Some(Response::Result { bytes, is_last }) = response else {
            lacked.has_failed = true;
            return;
        };
        lacked.received.extend_from_slice(&bytes);
        awaited.deadline = deadline;
        if !is_last {
            return self.fetch(base, calls, entry, part);
        }

        let received = Bytes::from(std::mem::take(&mut lacked.received));
        let answer = match PartResult::from_bytes(received).and_then(PartResult::into_result) {
            Some(Ok(part)) => {
                awaited.known.insert(lacked.start.clone(), part);
                if awaited.lacked.iter().any(|lacked| !awaited.known.contains_key(&lacked.start)) {
                    return;
                }
                reply(&awaited.operation, awaited.revision, std::mem::take(&mut awaited.known))
            }
            Some(Err(error)) => Reply::Applied { revision: awaited.revision, outcome: Err(error) },
            None => UNKNOWN_OUTCOME,
        };
        out.reply(awaited.id, answer);
        self.awaited.remove(&entry);
    }

    /// Drops old results, gives up the changes that are overdue, and repeats the failed requests.
    pub fn tick<K: Kv>(&mut self, base: &Base<K>, calls: &mut Calls, out: &mut Output<Node>) {
        let now = base.state.now;
        self.drop_oldest_while(|_, until| until < now);

        let is_overdue = |_: &Index, awaited: &mut Awaited| {
            let lacked = awaited.lacked.iter().filter(|lacked| !awaited.known.contains_key(&lacked.start));
            base.reports.is_overdue(&base.state, awaited.deadline, lacked.flat_map(|lacked| &lacked.members))
        };
        for (_, awaited) in self.awaited.extract_if(.., is_overdue) {
            out.reply(awaited.id, UNKNOWN_OUTCOME);
        }

        let mut failed = Vec::new();
        for (entry, awaited) in &mut self.awaited {
            for (part, lacked) in awaited.lacked.iter_mut().enumerate() {
                if lacked.has_failed {
                    lacked.has_failed = false;
                    failed.push((*entry, part));
                }
            }
        }
        for (entry, part) in failed {
            self.fetch(base, calls, entry, part);
        }
    }

    /// Drops the oldest result for as long as it `is_due`, given the time until which it is kept.
    fn drop_oldest_while(&mut self, is_due: impl Fn(&Results, Duration) -> bool) {
        while self.kept.first_key_value().is_some_and(|(_, oldest)| is_due(self, oldest.until))
            && let Some((_, oldest)) = self.kept.pop_first()
        {
            self.kept_bytes -= oldest.memory_bytes();
        }
        let bytes = self.kept_bytes;
        assert!(
            self.kept.is_empty() == (bytes == 0),
            "expected the bytes of {} results, found {bytes}",
            self.kept.len()
        );
    }
}

/// The client's reply from all parts, in the order of their keys. Every part has the same *path*,
/// which says for each transaction whether its comparisons have held.
fn reply(operation: &Operation, revision: Revision, parts: BTreeMap<Bytes, Part>) -> Reply {
    let path = parts.values().next().map(|part| part.path.clone()).unwrap_or_default();
    let results = parts.into_values().map(|part| part.results).collect();
    Reply::Applied { revision, outcome: Ok(operation.outcome(revision, &path, results)) }
}
