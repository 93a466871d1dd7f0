//! Reads of keys that other members hold, for clients and for decisions.
//!
//! A read takes the last entry that this member has applied, and reads all its ranges at the
//! revision of that entry, each by a [`Scan`]. The replicas answer once they have applied it too.
//! If they have compacted that revision by then, the read begins again with a later one.
//!
//! A read *waits* until the end of the job that has added it. Then it begins, and is *open* under a
//! new number until all its scans are done. A read that begins again goes back to waiting, so late
//! responses for its old number are ignored. A scan has one *part* for each shard that it touches,
//! and a shard's *rank* is its position in the map.
//!
//! A read for a decision answers no client. It gives the node the result of an operation's
//! conditions, with which the node proposes the operation again (`decided.rs` at the root of the
//! crate).

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Output, RequestId};
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{
    Decision, KeyRange, KeyValue, LeaseId, Operation, Outcome, RangeRequest, RangeResponse, Revision, Step,
    StoreError,
};

use super::calls::{Calls, Owner};
use super::scan::{PartRequest, Scan};
use crate::auth::{Access, AuthState, Caller};
use crate::decided::{Decided, leases_of};
use crate::node::{Applied, Done, Node, Refusal, Reply};
use crate::replica::base::Base;
use crate::replica::failure::expect_engine;
use crate::replica::state::State;
use crate::shard_map::ShardError;
use crate::shard_map::messages::Response;
use crate::{Answer, Consistency, Query};

/// The most reads that wait for other members.
const READS_MAX: usize = 50_000;

#[derive(Default)]
pub(super) struct Reads {
    /// The number of the newest open read.
    last_number: u64,
    /// The reads that have begun, by their numbers.
    open: BTreeMap<u64, Read>,
    /// The numbers of the open reads for decisions, by the sequence numbers of their proposals.
    decisions: BTreeMap<u64, u64>,
    /// Reads that begin at the end of the job, when the applied entries can be read.
    waiting: Vec<Read>,
}

struct Read {
    /// The client's request. For a decision this is the sequence number of the proposal, which is
    /// the id of the request that has made it. So no other kind of read has an id that equals such
    /// a sequence number.
    id: RequestId,
    purpose: Purpose,
    is_serializable: bool,
    /// The entry that the replicas have to apply first. It is set when the read begins.
    index: Index,
    /// The revision after that entry.
    revision: Revision,
    scans: Vec<Scan>,
    /// The compacted revision of a replica that no longer has the read's revision. The read begins
    /// again once this member has got there.
    compacted_at_replica: Option<Revision>,
    /// When the read fails. Each page that arrives moves this time on.
    deadline: Duration,
}

/// What a read is for.
enum Purpose {
    Range(RangeRequest),
    /// The first keys of a span, as the request wants them.
    Page(Span, RangeRequest),
    /// The keys of a lease. With a [`Need`], only those that its caller may lack the access to; see
    /// [`Job::DoubtfulLeaseKeys`](crate::node::Job::DoubtfulLeaseKeys).
    LeaseKeys(LeaseId, Option<Need>),
    /// A transaction that only reads: first its conditions, then the ranges on its path. The
    /// decision is `None` until the conditions have been read.
    Txn(Operation, Option<Decision>),
    /// The decision about a proposal of this node.
    Decision {
        caller: Caller,
        operation: Operation,
        /// Whether the keys of the operation's leases are read too, to check that the caller may
        /// write them. It is set when the read begins.
        checks_leases: bool,
    },
}

/// The access to the keys of a lease that a caller needs.
struct Need {
    caller: Caller,
    access: Access,
}

/// The result of a scan.
struct Found {
    /// The lease whose keys were read; `None` for a range of the request.
    lease: Option<LeaseId>,
    range: KeyRange,
    keys: RangeResponse,
}

impl Reads {
    /// Begins to answer a query that needs keys of other members.
    pub fn gather<K: Kv>(
        &mut self,
        state: &mut State<K>,
        id: RequestId,
        query: Query,
        consistency: Consistency,
        out: &mut Output<Node>,
    ) {
        if self.open.len() >= READS_MAX {
            return out.reply(id, Reply::Refused(Refusal::Overloaded));
        }
        state.tally.passed_on += 1;
        let purpose = match query {
            Query::Range(request) => Purpose::Range(request),
            Query::Txn(txn) => Purpose::Txn(Operation::Txn(txn), None),
            Query::LeaseKeys(lease) => Purpose::LeaseKeys(lease, None),
            query => unreachable!("expected a query about keys, found {query:?}"),
        };
        self.add(state, id, purpose, consistency);
    }

    /// Begins to read about one page of a span's first keys.
    pub fn gather_page<K: Kv>(
        &mut self,
        state: &State<K>,
        id: RequestId,
        span: Span,
        request: RangeRequest,
        consistency: Consistency,
        out: &mut Output<Node>,
    ) {
        if self.open.len() >= READS_MAX {
            return out.reply(id, Reply::Refused(Refusal::Overloaded));
        }
        self.add(state, id, Purpose::Page(span, request), consistency);
    }

    /// Begins to read the keys of a lease that a caller may not be allowed to write, or to read.
    pub fn gather_doubtful_keys<K: Kv>(
        &mut self,
        state: &State<K>,
        id: RequestId,
        lease: LeaseId,
        caller: Caller,
        writes: bool,
        out: &mut Output<Node>,
    ) {
        if self.open.len() >= READS_MAX {
            return out.reply(id, Reply::Refused(Refusal::Overloaded));
        }
        let need = Need { caller, access: if writes { Access::Write } else { Access::Read } };
        self.add(state, id, Purpose::LeaseKeys(lease, Some(need)), Consistency::Linearizable);
    }

    /// Begins to decide about a proposal of this node, unless an attempt is under way.
    pub(super) fn begin_decision<K: Kv>(
        &mut self,
        state: &State<K>,
        sequence: u64,
        caller: Caller,
        operation: Operation,
    ) {
        let is_under_way =
            self.decisions.contains_key(&sequence) || self.waiting.iter().any(|read| read.id.0 == sequence);
        if !is_under_way {
            let purpose = Purpose::Decision { caller, operation, checks_leases: false };
            self.add(state, RequestId(sequence), purpose, Consistency::Linearizable);
        }
    }

    /// Gives up the decision about a proposal that has been applied.
    pub(super) fn end_decision(&mut self, sequence: u64) {
        self.waiting.retain(|read| read.id.0 != sequence);
        if let Some(number) = self.decisions.remove(&sequence) {
            self.open.remove(&number);
        }
    }

    fn add<K: Kv>(&mut self, state: &State<K>, id: RequestId, purpose: Purpose, consistency: Consistency) {
        self.waiting.push(Read {
            id,
            purpose,
            is_serializable: consistency == Consistency::Serializable,
            index: Index(0),
            revision: 0,
            scans: Vec::new(),
            compacted_at_replica: None,
            deadline: state.patience_ends(),
        });
    }

    /// Begins the waiting reads at the last applied entry.
    pub(super) fn begin<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, out: &mut Output<Node>) {
        for mut read in std::mem::take(&mut self.waiting) {
            let point = read_point(base, read.is_serializable);
            read.index = point.index;
            read.revision = point.revision;
            read.compacted_at_replica = None;
            let (ranges, leases) = match &mut read.purpose {
                Purpose::Range(request) | Purpose::Page(_, request) => (vec![request.clone()], Vec::new()),
                Purpose::LeaseKeys(lease, _) => (Vec::new(), vec![*lease]),
                Purpose::Txn(operation, decision) => {
                    *decision = None;
                    (operation.conditions(), Vec::new())
                }
                Purpose::Decision { caller, operation, checks_leases } => {
                    *checks_leases = base.state.needs_lease_check(caller, operation);
                    let leases =
                        if *checks_leases { Vec::from_iter(leases_of(operation)) } else { Vec::new() };
                    (operation.conditions(), leases)
                }
            };
            self.scan(base, calls, read, ranges, leases, out);
        }
    }

    /// Opens a read with scans of these ranges, and of the keys of these leases. A range that names
    /// a future or a compacted revision ends the read with that error.
    fn scan<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        mut read: Read,
        ranges: Vec<RangeRequest>,
        leases: Vec<LeaseId>,
        out: &mut Output<Node>,
    ) {
        let current = read.revision;
        let compacted = base.state.store.compacted();
        for requested in ranges.iter().map(|request| request.revision).filter(|revision| *revision > 0) {
            if requested > current {
                return reply(&read, Err(StoreError::FutureRevision { requested, current }), out);
            } else if requested < compacted {
                return reply(&read, Err(StoreError::Compacted { requested, compacted }), out);
            }
        }

        let need = match &read.purpose {
            Purpose::Decision { caller, .. } => Some((caller, Access::Write)),
            Purpose::LeaseKeys(_, Some(Need { caller, access })) => Some((caller, *access)),
            _ => None,
        };
        let of_leases: Vec<Scan> =
            leases.into_iter().flat_map(|id| lease_scans(&mut base.state, id, need)).collect();
        let map = &base.state.map;
        let scan = |request| match &read.purpose {
            Purpose::Page(span, _) => Scan::page(span, request, base.state.config.sharding.page_bytes, map),
            _ => Scan::new(request, None, map),
        };
        read.scans = ranges.into_iter().map(scan).collect();
        read.scans.extend(of_leases);

        self.last_number += 1;
        let number = self.last_number;
        if matches!(read.purpose, Purpose::Decision { .. }) {
            let other = self.decisions.insert(read.id.0, number);
            assert!(
                other.is_none(),
                "expected one decision about proposal {} at a time, found two",
                read.id.0
            );
        }
        self.open.insert(number, read);
        self.advance(base, calls, number, out);
    }

    /// Requests the next pages of a read, or concludes it.
    fn advance<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, number: u64, out: &mut Output<Node>) {
        let Some(read) = self.open.get_mut(&number) else { return };
        let index = read.index;
        let mut requests = Vec::new();
        // A replica *narrows* a page by leaving out the keys that the request's filters, order and
        // limit rule out. Older programs do not know that kind of request.
        let can_narrow = |rank| base.reports.do_sources_know_all_requests(&base.state, rank);
        for (position, scan) in read.scans.iter_mut().enumerate() {
            let due = scan.requests(read.revision, &base.state.map, can_narrow);
            requests.extend(due.into_iter().map(|request| (position, request)));
        }
        if read.scans.iter().all(Scan::is_done)
            && let Some(read) = self.close(number)
        {
            self.conclude(base, calls, read, out);
        }
        for (scan, PartRequest { part, rank, request }) in requests {
            calls.call_replicas(base, Owner::Read { read: number, scan, part }, rank, index, request);
        }
    }

    fn close(&mut self, number: u64) -> Option<Read> {
        let read = self.open.remove(&number)?;
        self.decisions.remove(&read.id.0);
        Some(read)
    }

    /// Takes the response for one part of a scan of the read with this `number`.
    pub(super) fn take_page<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        number: u64,
        scan: usize,
        part: usize,
        response: Option<Response>,
        out: &mut Output<Node>,
    ) {
        let deadline = base.state.patience_ends();
        let Some(read) = self.open.get_mut(&number) else { return };
        let scan = &mut read.scans[scan];
        match response {
            Some(Response::Page(page)) => {
                scan.take(part, Some(page));
                read.deadline = deadline;
                self.advance(base, calls, number, out);
            }
            Some(Response::Narrowed { page, last }) => {
                scan.take_narrowed(part, page, last);
                read.deadline = deadline;
                self.advance(base, calls, number, out);
            }
            // The client has named this revision, so no later one can stand in for it.
            Some(Response::Compacted(compacted)) if scan.request.revision > 0 => {
                let error = StoreError::Compacted { requested: scan.request.revision, compacted };
                if let Some(read) = self.close(number) {
                    reply(&read, Err(error), out);
                }
            }
            Some(Response::Compacted(compacted)) => read.compacted_at_replica = Some(compacted),
            // The part has failed, and the next tick asks for it again.
            _ => scan.take(part, None),
        }
    }

    /// Answers a read whose scans are done, or begins its next scans.
    fn conclude<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        mut read: Read,
        out: &mut Output<Node>,
    ) {
        let mut found: Vec<Found> = std::mem::take(&mut read.scans).into_iter().map(Found::of).collect();
        learn_lease_spans(&mut base.state, read.index, &found);

        let answer = match &mut read.purpose {
            Purpose::Range(request) => {
                let RangeResponse { kvs, count, .. } = found.swap_remove(0).keys;
                Ok(Answer::Range(request.answer_from(kvs, count)))
            }
            Purpose::Page(..) => Ok(Answer::Range(found.swap_remove(0).keys)),
            Purpose::LeaseKeys(..) => {
                let kvs = found.into_iter().flat_map(|scan| scan.keys.kvs);
                Ok(Answer::LeaseKeys(kvs.map(|kv| kv.key).collect()))
            }
            Purpose::Txn(operation, Some(decision)) => {
                let results = vec![found.into_iter().map(|scan| scan.keys).collect()];
                match operation.outcome(read.revision, &decision.path, results) {
                    Outcome::Txn(response) => Ok(Answer::Txn(response)),
                    outcome => unreachable!("expected the outcome of a transaction, found {outcome:?}"),
                }
            }
            // The conditions have been read. The ranges on the resulting path follow, at the same
            // revision.
            Purpose::Txn(operation, decision) => {
                let decision = decision.insert(decide(operation, &found));
                match ranges_on_path(operation, decision) {
                    Some(ranges) => return self.scan(base, calls, read, ranges, Vec::new(), out),
                    None => Err(StoreError::WriteInReadOnlyTxn),
                }
            }
            Purpose::Decision { caller, operation, checks_leases } => {
                let mut decided = decided_from(operation, read.index, &found);
                if *checks_leases {
                    check_leases(&mut decided, &base.state.auth, caller, &found);
                }
                base.state.tally.decisions += 1;
                out.done(Done::Decided {
                    sequence: read.id.0,
                    caller: caller.clone(),
                    decided: Box::new(decided),
                });
                return;
            }
        };
        reply(&read, answer, out);
    }

    /// Gives up the reads that are late, restarts those that cannot be finished as they are, and
    /// repeats the failed requests of the others.
    pub(super) fn tick<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, out: &mut Output<Node>) {
        for number in self.open.keys().copied().collect::<Vec<_>>() {
            let Some(read) = self.open.get_mut(&number) else { continue };
            let map = &base.state.map;
            let open_ranks = read.scans.iter().flat_map(|scan| scan.open_ranks(map));
            let replicas = open_ranks.flat_map(|rank| &map.shards[rank].replicas);
            let is_late = base.reports.is_overdue(&base.state, read.deadline, replicas);
            let has_caught_up =
                read.compacted_at_replica.is_some_and(|compacted| compacted <= base.state.store.revision());
            // `retry` makes the failed parts ready again, and returns `false` if one of them lies
            // in several shards by now.
            let fits_map = read.scans.iter_mut().all(|scan| scan.retry(&base.state.map));
            let lacks_leader = read.is_serializable && base.state.leader.is_none();
            // Without a leader, the replicas may never apply the entry at which the read has begun.
            let is_too_new = lacks_leader && read_point(base, read.is_serializable).index < read.index;
            let must_restart = has_caught_up || !fits_map || is_too_new;
            if !is_late && !must_restart {
                self.advance(base, calls, number, out);
            } else if let Some(read) = self.close(number) {
                if is_late { give_up(&base.state, &read, out) } else { self.waiting.push(read) }
            }
        }
    }
}

impl Found {
    fn of(scan: Scan) -> Found {
        Found { lease: scan.lease, range: scan.request.range.clone(), keys: scan.into_result() }
    }
}

/// Remembers where the keys of a lease are, if a scan for them has covered all shards.
fn learn_lease_spans<K: Kv>(state: &mut State<K>, read_at: Index, found: &[Found]) {
    for Found { lease, range, keys } in found {
        if let Some(lease) = lease
            && range.span() == KeyRange::all().span()
        {
            state.lease_spans.learn(*lease, read_at, keys.kvs.iter().map(|kv| &kv.key));
        }
    }
}

/// The ranges that a transaction reads on its path; `None` if any step there is no range.
fn ranges_on_path(operation: &Operation, decision: &Decision) -> Option<Vec<RangeRequest>> {
    let path = &decision.path;
    let range = |step| if let Step::Range(request) = step { Some(request.clone()) } else { None };
    operation.steps(Some(path)).into_iter().map(range).collect()
}

/// Adds to a decision whether the caller may write the keys that were `found` for its leases.
fn check_leases(decided: &mut Decided, auth: &AuthState, caller: &Caller, found: &[Found]) {
    let of_leases = found.iter().filter(|scan| scan.lease.is_some());
    let attached = of_leases.flat_map(|scan| &scan.keys.kvs);
    let forbidden = first_forbidden(auth, caller, attached);
    decided.may_use_leases = Some(forbidden.is_none());
    decided.keys.extend(forbidden);
}

/// The path that an operation takes, with the keys that were `found` for its conditions.
fn decide(operation: &Operation, found: &[Found]) -> Decision {
    let scan_of = |range: &KeyRange| found.iter().find(|scan| scan.lease.is_none() && scan.range == *range);
    Decision::of(operation, |range| scan_of(range).map_or(&[], |scan| &scan.keys.kvs))
}

/// An operation with its decision, and with the keys and leases on which that rests.
fn decided_from(operation: &Operation, read_at: Index, found: &[Found]) -> Decided {
    let conditions = found.iter().filter(|scan| scan.lease.is_none());
    let kvs = found.iter().flat_map(|scan| &scan.keys.kvs);
    Decided {
        read_at,
        keys: conditions.map(|scan| scan.range.clone()).collect(),
        leases: kvs.map(|kv| kv.lease).filter(|lease| *lease != 0).collect(),
        may_use_leases: None,
        is_outdated: false,
        decision: decide(operation, found),
        operation: operation.clone(),
    }
}

/// An entry, and the revision after it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ReadPoint {
    index: Index,
    revision: Revision,
}

/// The point at which a read is done. Without a leader, a replica may never learn that this
/// member's last entries are committed. Then a serializable read takes a point that some replica of
/// each shard has reached.
fn read_point<K: Kv>(base: &Base<K>, is_serializable: bool) -> ReadPoint {
    let own = ReadPoint { index: base.state.point.index, revision: base.state.store.revision() };
    if !is_serializable || base.state.leader.is_some() {
        return own;
    }

    let furthest = |rank| {
        let reports =
            base.reports.sources(&base.state, rank).into_iter().filter_map(|member| base.reports.of(member));
        reports.map(|report| ReadPoint { index: report.applied, revision: report.revision }).max()
    };
    // Points are ordered by their indexes. This is the lowest of each shard's furthest point and
    // this member's own.
    (0..base.state.map.shards.len()).filter_map(furthest).fold(own, Ord::min)
}

/// The scans for the keys of a lease. Those for a caller leave out the ranges in which it has the
/// access that it needs.
fn lease_scans<K: Kv>(state: &mut State<K>, lease: LeaseId, need: Option<(&Caller, Access)>) -> Vec<Scan> {
    if !expect_engine(state.store.has_lease(lease)) {
        return Vec::new();
    }
    let scan = |range| Scan::new(RangeRequest { range, ..RangeRequest::default() }, Some(lease), &state.map);
    let Some(keys) = state.lease_spans.spans(lease, state.point.index) else {
        return vec![scan(KeyRange::all())];
    };

    let is_permitted = |range: &KeyRange| {
        let Some((caller, access)) = need else { return false };
        let Ok(rights) = state.auth.rights(caller) else { return false };
        let permission = if access == Access::Write { rights.write(range) } else { rights.read(range) };
        permission.is_ok()
    };
    keys.spans().iter().cloned().map(KeyRange::from).filter(|range| !is_permitted(range)).map(scan).collect()
}

/// The first of these keys that a caller may not write. `auth` has the present users, and not those
/// at the read's entry. That does no harm: if they have changed since the read began, the leader
/// finds the decision outdated.
fn first_forbidden<'k>(
    auth: &AuthState,
    caller: &Caller,
    kvs: impl Iterator<Item = &'k KeyValue>,
) -> Option<KeyRange> {
    let rights = auth.rights(caller).ok()?;
    kvs.map(|kv| KeyRange::key(kv.key.clone())).find(|key| rights.write(key).is_err())
}

/// Tells the client that no replica answers.
fn give_up<K: Kv>(state: &State<K>, read: &Read, out: &mut Output<Node>) {
    out.reply(read.id, Reply::ShardError(ShardError::Unreachable));
    // The proposal is reported as applied, so that the node no longer keeps it pending.
    if matches!(read.purpose, Purpose::Decision { .. }) {
        let applied = Applied { index: state.point.index, sequences: vec![read.id.0], ..Applied::default() };
        out.done(Done::Applied(applied));
    }
}

fn reply(read: &Read, answer: Result<Answer, StoreError>, out: &mut Output<Node>) {
    out.reply(read.id, Reply::Read { revision: read.revision, answer });
}
