//! Applies an operation on a divided keyspace: the parts that concern the held shards.
//!
//! Every member applies every entry, and takes a revision for it even if it holds none of its keys.
//! The *origin*, which has proposed the operation, answers the client, with results from other
//! members if need be (`results.rs`).
//!
//! Some operations need a *decision* first, because a replica cannot check their conditions or
//! permissions from its own keys. Such an entry has no effect while it is *bare*. Its origin reads
//! the keys, and proposes it again with the decision (`decided.rs` at the root of the crate). The
//! *path* of a decision says which branches of a transaction run.
//!
//! A *span* is a range of keys, and a *part* is the result of an operation within one span. The
//! *rank* of a shard is its position in the map.

use std::collections::BTreeSet;

use synod_machine::RequestId;
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{Decision, FirstOutcome, Operation, Part, StoreError};

use super::Sharding;
use crate::ShardFlaw;
use crate::auth::{AuthError, Caller};
use crate::change::{Change, Envelope};
use crate::decided::Decided;
use crate::node::Reply;
use crate::replica::base::Base;
use crate::replica::batch::Batch;
use crate::replica::failure::Damaged;
use crate::replica::state::State;
use crate::session::INTERNAL;
use crate::shard_map::{NO_KEYS, ShardMap};

/// An operation in the log, with what its envelope says about it.
#[derive(Clone, Copy)]
struct Proposal<'e> {
    envelope: &'e Envelope,
    caller: &'e Caller,
    operation: &'e Operation,
    /// `None` if the entry has no decision.
    decided: Option<&'e Decided>,
    /// Its sequence number, if this node has proposed it since its start.
    own_sequence: Option<u64>,
}

impl<'e> Proposal<'e> {
    /// `None` if the envelope has no operation.
    fn of<K: Kv>(state: &State<K>, envelope: &'e Envelope) -> Option<Self> {
        let operation = envelope.change.operation()?;
        let (caller, decided) = match &envelope.change {
            Change::Decided(caller, decided) => (caller, Some(&**decided)),
            Change::Guarded(caller, _) => (caller, None),
            _ if envelope.origin == INTERNAL => (&Caller::Member, None),
            _ => (&Caller::Nobody, None),
        };
        let is_own = envelope.origin == state.config.me && envelope.boot == state.boot;
        let own_sequence = is_own.then_some(envelope.sequence);
        Some(Proposal { envelope, caller, operation, decided, own_sequence })
    }

    fn is_repetition<K: Kv>(&self, state: &State<K>) -> bool {
        let counts_again = self.decided.is_some() && state.has(ShardFlaw::LastDecisionCounts);
        !state.sessions.is_new(self.envelope) && !counts_again
    }

    /// Checks that the caller may do the operation. This ignores the keys of leases.
    fn check_permission<K: Kv>(&self, state: &State<K>) -> Result<(), AuthError> {
        if self.decided.is_some() && state.has(ShardFlaw::DecisionKeepsPermission) {
            return Ok(());
        }
        state.permits(self.caller, self.operation, &|_| Vec::new())
    }

    /// Checks the permission for the keys of leases, which is part of the decision.
    fn check_lease_permission(&self) -> Result<(), AuthError> {
        let is_denied = self.decided.is_some_and(|decided| decided.may_use_leases == Some(false));
        if is_denied { Err(AuthError::Denied) } else { Ok(()) }
    }

    /// Records that the operation is refused, and tells its client if that waits at this node.
    fn deny<K: Kv>(&self, state: &mut State<K>, error: AuthError, batch: &mut Batch) {
        state.sessions.record(self.envelope);
        state.tally.count(self.operation, None, 0);
        if matches!(self.operation, Operation::Txn(_)) {
            batch.denied.push(self.envelope.name());
        }
        if let Some(sequence) = self.own_sequence {
            batch.replies.push((RequestId(sequence), Reply::Denied(error)));
        }
    }
}

/// This member's share of an operation.
struct Share {
    /// The keys to which it applies the operation.
    spans: Vec<Span>,
    /// The ranks of the shards whose results only other members have.
    lacked: Vec<usize>,
}

impl Share {
    /// The share of an operation on the shards with these `ranks`. `is_own` says whether a client
    /// of this node waits for it.
    fn of<K: Kv>(state: &State<K>, operation: &Operation, ranks: BTreeSet<usize>, is_own: bool) -> Share {
        let is_held = |rank: &usize| state.holdings.held().covers(&state.map.span(*rank));
        let (held, mut lacked): (Vec<usize>, Vec<usize>) = ranks.into_iter().partition(is_held);
        if !has_results(operation) || state.has(ShardFlaw::ResultTooEarly) {
            lacked.clear();
        }

        let mut spans: Vec<Span> = held.iter().map(|rank| state.map.span(*rank)).collect();
        // The keys of a lease may be in any shard.
        if matches!(operation, Operation::LeaseRevoke { .. }) {
            spans = state.holdings.held().spans().to_vec();
        } else if is_own && spans.is_empty() && lacked.is_empty() {
            // The reply needs at least one part, for the path or for the store's refusal. A span
            // without keys gives such a part.
            spans.push(NO_KEYS);
        }
        Share { spans, lacked }
    }
}

impl Sharding {
    /// Whether each member applies only its own part of a change, by [`Sharding::apply`].
    pub fn applies_in_parts<K: Kv>(state: &State<K>, change: &Change) -> bool {
        // A compaction and a new lease belong to the state that all members share.
        let is_on_keys = |operation: &Operation| {
            !matches!(operation, Operation::Compact { .. } | Operation::LeaseGrant { .. })
        };
        state.map.is_divided() && change.operation().is_some_and(is_on_keys)
    }

    /// Applies an envelope of `size` bytes with an operation on keys. The operation takes a
    /// revision, unless it is a repetition, is denied, or lacks a current decision. This node's
    /// client is answered now or later.
    pub fn apply<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        index: Index,
        size: usize,
        envelope: Envelope,
        batch: &mut Batch,
    ) -> Result<(), Damaged> {
        let Some(proposal) = Proposal::of(&base.state, &envelope) else { return Ok(()) };
        if proposal.is_repetition(&base.state) {
            return Ok(());
        }
        let Proposal { caller, operation, decided, own_sequence, .. } = proposal;
        let permitted = proposal.check_permission(&base.state);
        if permitted.is_ok() {
            base.state.lease_spans.note(operation);
        }

        // The shortcut for another member's operation, if nobody needs a result from this member.
        if permitted.is_ok()
            && own_sequence.is_none()
            && decided.is_none()
            && !base.state.needs_lease_check(caller, operation)
            && let Some(spans) = spans_without_results(&base.state, operation)
        {
            if spans.is_empty() {
                base.persistence.discount_foreign_entry(&base.state.config, index.0, size);
            }
            let _ = self.apply_parts(base, index, operation, None, spans, batch)?;
            base.state.sessions.record(&envelope);
            return Ok(());
        }

        // Without a current decision the entry has no effect, and its origin proposes it again.
        let decision = decided.map(|decided| &decided.decision);
        let ranks = ranks_of(&base.state.map, operation, decision);
        let lacks_decision = match decided {
            Some(decided) => decided.is_outdated,
            None => needs_decision(&base.state, caller, operation, &ranks),
        };
        if permitted.is_ok() && lacks_decision {
            if let Some(sequence) = own_sequence {
                self.reads.begin_decision(&base.state, sequence, caller.clone(), operation.clone());
            }
            return Ok(());
        }

        // This entry settles the proposal, so the origin need not propose it again. That is so even
        // if the entry meets damage below, because it is then applied again after the repair.
        if let Some(sequence) = own_sequence {
            batch.applied.sequences.push(sequence);
            self.reads.end_decision(sequence);
        }
        if let Err(error) = permitted.and(proposal.check_lease_permission()) {
            proposal.deny(&mut base.state, error, batch);
            return Ok(());
        }

        let Share { spans, lacked } = Share::of(&base.state, operation, ranks, own_sequence.is_some());
        let parts = self.apply_parts(base, index, operation, decision, &spans, batch)?;
        base.state.sessions.record(&envelope);
        match own_sequence {
            Some(sequence) => {
                let known = parts.map(|parts| spans.into_iter().zip(parts).collect());
                self.results.gather(base, &mut self.calls, index, sequence, operation, known, &lacked, batch);
            }
            None if has_results(operation) && envelope.origin != INTERNAL => {
                self.results.keep(&base.state, index, spans, parts)
            }
            None => {}
        }
        Ok(())
    }

    /// Applies an operation to some spans, and returns one part for each. The inner error is the
    /// store's refusal, which takes a revision too.
    fn apply_parts<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        index: Index,
        operation: &Operation,
        decision: Option<&Decision>,
        spans: &[Span],
        batch: &mut Batch,
    ) -> Result<Result<Vec<Part>, StoreError>, Damaged> {
        let state = &mut base.state;
        // This known bug applies old entries again. They get the store's next index, not their own.
        let is_repeated = state.config.flaws.apply_again_after_restart;
        let index = index.0.max(state.store.applied_index() + u64::from(is_repeated));
        let before = state.store.revision();
        let applied = state.with_first_outcome(|store| {
            store.apply_parts(index, operation, decision, spans, batch.events())
        })?;
        // Members that apply different parts agree on the revisions only because of this.
        let after = state.store.revision();
        assert!(after == before + 1, "expected the revision after {before} for entry {index}, found {after}");

        // The outcome is recorded for a *replay*: after a crash, a damaged store may have to apply
        // the entry again, and must then do what it did the first time.
        match applied.parts.as_deref() {
            // Without a part, this member does not know the path of a transaction. But a replay may
            // find it with more keys, and then needs the path. So the outcome counts as unknown.
            // Other operations have no branches, and their path is always empty.
            Ok([]) if matches!(operation, Operation::Txn(_)) => state.note_outcome(FirstOutcome::Unknown),
            Ok([]) => state.note_outcome(FirstOutcome::of_path(&[])),
            Ok([part, ..]) => state.note_outcome(FirstOutcome::of_path(&part.path)),
            Err(error) if error.is_fatal() => state.note_outcome(FirstOutcome::Unknown),
            Err(_) => state.note_outcome(FirstOutcome::Unchanged),
        }

        self.watches.note_changes(base, operation, decision);
        if let (Operation::LeaseRevoke { id }, Ok(_)) = (operation, &applied.parts) {
            batch.applied.leases.push((*id, None));
            base.state.lease_spans.note_end(*id);
        }
        if !spans.is_empty() {
            base.state.tally.count_parts(operation, applied.parts.as_deref().ok());
        }
        base.state.compacting |= applied.later.is_some();
        batch.add_revision(applied.revision, applied.events, applied.later);
        Ok(applied.parts)
    }
}

/// The spans to which another member's operation is applied, if it concerns one shard and this
/// member has no results to keep; otherwise `None`. The list is empty if this member does not hold
/// the shard. In a large cluster most entries are of this kind.
fn spans_without_results<K: Kv>(
    State { map, holdings, .. }: &State<K>,
    operation: &Operation,
) -> Option<&'static [Span]> {
    static ALL: [Span; 1] = [Span::ALL];
    let is_held = match operation {
        Operation::Put(put) => holdings.held().contains(&put.key),
        _ => holdings.held().contains(&map.shards[map.only_rank(operation)?].start),
    };
    if !is_held {
        Some(&[])
    } else if has_results(operation) {
        None
    } else {
        // This member may hold only some shards, but the operation has no keys outside the held
        // one. So the constant span of all keys has the same effect as that shard's span.
        Some(&ALL)
    }
}

/// The ranks of the shards that an operation concerns. With a decision, only the steps on its path
/// count. Without one, all branches and conditions do.
fn ranks_of(map: &ShardMap, operation: &Operation, decision: Option<&Decision>) -> BTreeSet<usize> {
    if let Some(rank) = map.only_rank(operation) {
        return [rank].into();
    }
    let steps = operation.steps(decision.map(|decision| &decision.path[..]));
    let conditions = if decision.is_none() { operation.conditions() } else { Vec::new() };
    let spans = steps.iter().map(|step| step.span()).chain(conditions.iter().map(|read| read.range.span()));
    spans.flat_map(|span| map.ranks(&span)).collect()
}

/// Whether some replica could not apply a bare operation from its own keys.
fn needs_decision<K: Kv>(
    state: &State<K>,
    caller: &Caller,
    operation: &Operation,
    ranks: &BTreeSet<usize>,
) -> bool {
    (ranks.len() > 1 && !operation.conditions().is_empty()) || state.needs_lease_check(caller, operation)
}

/// Whether the answer to an operation depends on keys.
fn has_results(operation: &Operation) -> bool {
    match operation {
        Operation::Put(put) => !put.is_blind(),
        Operation::LeaseRevoke { .. } => false,
        _ => true,
    }
}
