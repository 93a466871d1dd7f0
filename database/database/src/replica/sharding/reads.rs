//! Reads of keys that other members hold, for clients and for decisions.
//!
//! A read takes the last entry that this member has applied, and reads all its ranges at the
//! revision of that entry. The replicas answer once they have applied it too. If they have
//! compacted that revision by then, the read begins again with a later one.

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
use super::scan::Scan;
use crate::auth::{AuthState, Caller};
use crate::decided::{Decided, leases_of};
use crate::node::{Applied, Done, Node, Refusal, Reply};
use crate::replica::base::Base;
use crate::replica::state::{State, expect_engine};
use crate::shard_map::ShardError;
use crate::shard_messages::Response;
use crate::{Answer, Consistency, Query};

/// The most reads that wait for other members.
const READS_MAX: usize = 50_000;

#[derive(Default)]
pub(in crate::replica) struct Reads {
    last: u64,
    open: BTreeMap<u64, Read>,
    /// The open decisions, by the sequence numbers of their proposals.
    decisions: BTreeMap<u64, u64>,
    /// Reads that begin at the end of the job, when the applied entries can be read.
    waiting: Vec<Read>,
}

struct Read {
    /// The client's request. For a decision this is the sequence number of the proposal.
    id: RequestId,
    purpose: Purpose,
    is_serializable: bool,
    index: Index,
    revision: Revision,
    scans: Vec<Scan>,
    /// A replica has compacted up to here. The read begins again once this member has got there.
    outrun: Option<Revision>,
    deadline: Duration,
}

enum Purpose {
    Range(RangeRequest),
    /// The first keys of a span, as the request wants them.
    Page(Span, RangeRequest),
    /// With a caller, see [`Job::DoubtfulLeaseKeys`](crate::node::Job::DoubtfulLeaseKeys).
    LeaseKeys(LeaseId, Option<(Caller, bool)>),
    /// A transaction that only reads: first its conditions, then the ranges on its path.
    Txn(Operation, Option<Decision>),
    Decision {
        caller: Caller,
        operation: Operation,
        checks_leases: bool,
    },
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
        need: (Caller, bool),
        out: &mut Output<Node>,
    ) {
        if self.open.len() >= READS_MAX {
            return out.reply(id, Reply::Refused(Refusal::Overloaded));
        }
        self.add(state, id, Purpose::LeaseKeys(lease, Some(need)), Consistency::Linearizable);
    }

    /// Begins to decide about a proposal of this node, in place of an earlier attempt.
    pub(super) fn begin_decision<K: Kv>(
        &mut self,
        state: &State<K>,
        sequence: u64,
        caller: Caller,
        operation: Operation,
    ) {
        if !self.decisions.contains_key(&sequence) && !self.waiting.iter().any(|read| read.id.0 == sequence) {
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
        let (index, revision, deadline) = (Index(0), 0, state.patience_ends());
        let is_serializable = consistency == Consistency::Serializable;
        let read =
            Read { id, purpose, is_serializable, index, revision, scans: Vec::new(), outrun: None, deadline };
        self.waiting.push(read);
    }

    /// Begins the waiting reads at the last applied entry.
    pub(super) fn begin<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, out: &mut Output<Node>) {
        for mut read in std::mem::take(&mut self.waiting) {
            (read.index, read.revision) = read_point(base, read.is_serializable);
            read.outrun = None;
            let (ranges, leases) = match &mut read.purpose {
                Purpose::Range(request) | Purpose::Page(_, request) => (vec![request.clone()], Vec::new()),
                Purpose::LeaseKeys(lease, _) => (Vec::new(), vec![*lease]),
                Purpose::Txn(operation, decision) => {
                    *decision = None;
                    (operation.conditions(), Vec::new())
                }
                Purpose::Decision { caller, operation, checks_leases } => {
                    *checks_leases = base.state.needs_lease_check(caller, operation);
                    (
                        operation.conditions(),
                        leases_of(operation).into_iter().filter(|_| *checks_leases).collect(),
                    )
                }
            };
            self.scan(base, calls, read, ranges, leases, out);
        }
    }

    fn scan<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        mut read: Read,
        ranges: Vec<RangeRequest>,
        leases: Vec<LeaseId>,
        out: &mut Output<Node>,
    ) {
        let (current, compacted) = (read.revision, base.state.store.compacted());
        for requested in ranges.iter().map(|request| request.revision).filter(|revision| *revision > 0) {
            if requested > current {
                return reply(&read, Err(StoreError::FutureRevision { requested, current }), out);
            } else if requested < compacted {
                return reply(&read, Err(StoreError::Compacted { requested, compacted }), out);
            }
        }
        let need = match &read.purpose {
            Purpose::Decision { caller, .. } => Some((caller, true)),
            Purpose::LeaseKeys(_, Some((caller, writes))) => Some((caller, *writes)),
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
        self.last += 1;
        let number = self.last;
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
        let (index, mut requests) = (read.index, Vec::new());
        let can_narrow = |rank| base.reports.are_sources_current(&base.state, rank);
        for (scan, progress) in read.scans.iter_mut().enumerate() {
            let due = progress.requests(read.revision, &base.state.map, can_narrow);
            requests.extend(due.into_iter().map(|it| (scan, it)));
        }
        if read.scans.iter().all(Scan::is_done)
            && let Some(read) = self.close(number)
        {
            self.conclude(base, calls, read, out);
        }
        for (scan, (part, rank, request)) in requests {
            calls.call_replicas(base, Owner::Read { read: number, scan, part }, rank, index, request);
        }
    }

    fn close(&mut self, number: u64) -> Option<Read> {
        let read = self.open.remove(&number)?;
        self.decisions.remove(&read.id.0);
        Some(read)
    }

    pub(super) fn take_page<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        number: u64,
        at: (usize, usize),
        response: Option<Response>,
        out: &mut Output<Node>,
    ) {
        let deadline = base.state.patience_ends();
        let Some(read) = self.open.get_mut(&number) else { return };
        let scan = &mut read.scans[at.0];
        match response {
            Some(Response::Page(page)) => {
                scan.take(at.1, Some(page));
                read.deadline = deadline;
                self.advance(base, calls, number, out);
            }
            Some(Response::Narrowed { page, last }) => {
                scan.take_narrowed(at.1, page, last);
                read.deadline = deadline;
                self.advance(base, calls, number, out);
            }
            Some(Response::Compacted(compacted)) if scan.request.revision > 0 => {
                let error = StoreError::Compacted { requested: scan.request.revision, compacted };
                self.close(number).inspect(|read| reply(read, Err(error), out));
            }
            Some(Response::Compacted(compacted)) => read.outrun = Some(compacted),
            _ => scan.take(at.1, None),
        }
    }

    fn conclude<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        calls: &mut Calls,
        mut read: Read,
        out: &mut Output<Node>,
    ) {
        let scans = std::mem::take(&mut read.scans).into_iter();
        let mut found: Vec<_> =
            scans.map(|scan| (scan.lease, scan.request.range.clone(), scan.into_result())).collect();
        for (lease, _, keys) in found.iter().filter(|(_, range, _)| range.span() == KeyRange::all().span()) {
            lease.iter().for_each(|id| {
                base.state.lease_spans.learn(*id, read.index, keys.kvs.iter().map(|kv| &kv.key))
            });
        }
        let decide = |operation: &Operation| {
            let of = |range: &KeyRange| found.iter().find(|it| it.0.is_none() && it.1 == *range);
            Decision::of(operation, |range| of(range).map_or(&[], |it| &it.2.kvs))
        };
        let answer = match &mut read.purpose {
            Purpose::Range(request) => {
                let RangeResponse { kvs, count, .. } = found.swap_remove(0).2;
                Ok(Answer::Range(request.answer_from(kvs, count)))
            }
            Purpose::Page(..) => Ok(Answer::Range(found.swap_remove(0).2)),
            Purpose::LeaseKeys(..) => {
                Ok(Answer::LeaseKeys(found.into_iter().flat_map(|it| it.2.kvs).map(|kv| kv.key).collect()))
            }
            Purpose::Txn(operation, Some(decision)) => {
                let results = vec![found.into_iter().map(|it| it.2).collect()];
                match operation.outcome(read.revision, &decision.path, results) {
                    Outcome::Txn(response) => Ok(Answer::Txn(response)),
                    outcome => unreachable!("expected the outcome of a transaction, found {outcome:?}"),
                }
            }
            Purpose::Txn(operation, open) => {
                let path = &open.insert(decide(operation)).path;
                let range = |step| if let Step::Range(request) = step { Some(request.clone()) } else { None };
                match operation.steps(Some(path)).into_iter().map(range).collect() {
                    Some(ranges) => return self.scan(base, calls, read, ranges, Vec::new(), out),
                    None => Err(StoreError::WriteInReadOnlyTxn),
                }
            }
            Purpose::Decision { caller, operation, checks_leases } => {
                let mut decided = Decided {
                    read_at: read.index,
                    keys: found.iter().filter(|it| it.0.is_none()).map(|it| it.1.clone()).collect(),
                    leases: found
                        .iter()
                        .flat_map(|it| &it.2.kvs)
                        .map(|kv| kv.lease)
                        .filter(|id| *id != 0)
                        .collect(),
                    may_use_leases: None,
                    is_outdated: false,
                    decision: decide(operation),
                    operation: operation.clone(),
                };
                if *checks_leases {
                    let attached = found.iter().filter(|it| it.0.is_some()).flat_map(|it| &it.2.kvs);
                    let forbidden = first_forbidden(&base.state.auth, caller, attached);
                    decided.may_use_leases = Some(forbidden.is_none());
                    decided.keys.extend(forbidden);
                }
                let (sequence, caller) = (read.id.0, caller.clone());
                base.state.tally.decisions += 1;
                return out.done(Done::Decided { sequence, caller, decided: Box::new(decided) });
            }
        };
        reply(&read, answer, out);
    }

    pub(super) fn tick<K: Kv>(&mut self, base: &mut Base<K>, calls: &mut Calls, out: &mut Output<Node>) {
        for number in self.open.keys().copied().collect::<Vec<_>>() {
            let Some(read) = self.open.get_mut(&number) else { continue };
            let map = &base.state.map;
            let replicas = read
                .scans
                .iter()
                .flat_map(|scan| scan.open_ranks(map))
                .flat_map(|it| &map.shards[it].replicas);
            let is_late = base.reports.is_overdue(&base.state, read.deadline, replicas);
            let has_caught_up = read.outrun.is_some_and(|compacted| compacted <= base.state.store.revision());
            let fits_map = read.scans.iter_mut().all(|scan| scan.retry(&base.state.map));
            let lacks_leader = read.is_serializable && base.state.leader.is_none();
            let index = read.index;
            let is_too_new = lacks_leader && read_point(base, true).0 < index;
            if !is_late && !has_caught_up && fits_map && !is_too_new {
                self.advance(base, calls, number, out);
            } else if let Some(read) = self.close(number) {
                if is_late { give_up(&base.state, &read, out) } else { self.waiting.push(read) }
            }
        }
    }
}

/// The entry and the revision at which a read is done. Without a leader, a replica may never
/// learn that this member's last entries are committed. Then a serializable read takes a point
/// that some replica of each shard has reached.
fn read_point<K: Kv>(base: &Base<K>, is_serializable: bool) -> (Index, Revision) {
    let own = (base.state.point.index, base.state.store.revision());
    if !is_serializable || base.state.leader.is_some() {
        return own;
    }
    let furthest = |rank| {
        let reports =
            base.reports.sources(&base.state, rank).into_iter().filter_map(|member| base.reports.of(member));
        reports.map(|report| (report.applied, report.revision)).max()
    };
    (0..base.state.map.shards.len()).filter_map(furthest).fold(own, Ord::min)
}

/// The scans for the keys of a lease. Those for a caller leave out the keys that it may write, or
/// with `false` those that it may read.
fn lease_scans<K: Kv>(state: &mut State<K>, lease: LeaseId, need: Option<(&Caller, bool)>) -> Vec<Scan> {
    if !expect_engine(state.store.has_lease(lease)) {
        return Vec::new();
    }
    let scan = |range| Scan::new(RangeRequest { range, ..RangeRequest::default() }, Some(lease), &state.map);
    let Some(keys) = state.lease_spans.spans(lease, state.point.index) else {
        return vec![scan(KeyRange::all())];
    };
    let is_permitted = |range: &KeyRange| {
        need.is_some_and(|(caller, writes)| {
            let rights = state.auth.rights(caller);
            rights.and_then(|it| if writes { it.write(range) } else { it.read(range) }).is_ok()
        })
    };
    keys.spans().iter().cloned().map(KeyRange::from).filter(|range| !is_permitted(range)).map(scan).collect()
}

/// The first of these keys that a caller may not write. If the users have changed since the
/// read began, the leader finds the decision outdated.
fn first_forbidden<'k>(
    auth: &AuthState,
    caller: &Caller,
    kvs: impl Iterator<Item = &'k KeyValue>,
) -> Option<KeyRange> {
    let rights = auth.rights(caller).ok()?;
    kvs.map(|kv| KeyRange::key(kv.key.clone())).find(|key| rights.write(key).is_err())
}

fn give_up<K: Kv>(state: &State<K>, read: &Read, out: &mut Output<Node>) {
    out.reply(read.id, Reply::ShardError(ShardError::Unreachable));
    if matches!(read.purpose, Purpose::Decision { .. }) {
        let applied = Applied { index: state.point.index, sequences: vec![read.id.0], ..Applied::default() };
        out.done(Done::Applied(applied));
    }
}

fn reply(read: &Read, answer: Result<Answer, StoreError>, out: &mut Output<Node>) {
    out.reply(read.id, Reply::Read { revision: read.revision, answer });
}
