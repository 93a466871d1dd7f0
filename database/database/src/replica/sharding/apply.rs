//! Applies an operation on a divided keyspace: the parts that concern the held shards.

use std::collections::BTreeSet;

use synod_machine::RequestId;
use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{Decision, FirstOutcome, Operation, Part, StoreError};

use super::Sharding;
use crate::ShardFlaw;
use crate::auth::{AuthError, Caller};
use crate::change::{Change, Envelope};
use crate::node::Reply;
use crate::replica::base::Base;
use crate::replica::batch::Batch;
use crate::replica::state::{Damaged, State};
use crate::session::INTERNAL;
use crate::shard_map::{NO_KEYS, ShardMap};

impl Sharding {
    /// Applies an envelope of `size` bytes with an operation on keys, which takes a revision unless
    /// it is refused. This node's client is answered now or later.
    pub fn apply<K: Kv>(
        &mut self,
        base: &mut Base<K>,
        index: Index,
        size: usize,
        envelope: Envelope,
        batch: &mut Batch,
    ) -> Result<(), Damaged> {
        let (caller, decided) = match &envelope.change {
            Change::Decided(caller, decided) => (caller, Some(decided)),
            Change::Guarded(caller, _) => (caller, None),
            _ if envelope.origin == INTERNAL => (&Caller::Member, None),
            _ => (&Caller::Nobody, None),
        };
        let counts_again = decided.is_some() && base.state.has(ShardFlaw::LastDecisionCounts);
        let Some(operation) = envelope.change.operation() else { return Ok(()) };
        if !base.state.sessions.is_new(&envelope) && !counts_again {
            return Ok(());
        }

        let own = ((envelope.origin, envelope.boot) == (base.state.config.me, base.state.boot))
            .then_some(envelope.sequence);
        let keeps_permission = decided.is_some() && base.state.has(ShardFlaw::DecisionKeepsPermission);
        // The keys of leases are left to the decision.
        let permitted =
            if keeps_permission { Ok(()) } else { base.state.permits(caller, operation, &|_| Vec::new()) };
        if permitted.is_ok() {
            base.state.lease_spans.note(operation);
        }
        if permitted.is_ok()
            && own.is_none()
            && decided.is_none()
            && !base.state.needs_lease_check(caller, operation)
            && let Some(spans) = spans_without_results(&base.state, operation)
        {
            if spans.is_empty() {
                base.persistence.discount_foreign_entry(&base.state.config, index.0, size);
            }
            self.apply_parts(base, index, operation, None, spans, batch).map(drop)?;
            base.state.sessions.record(&envelope);
            return Ok(());
        }
        let ranks = ranks_of(&base.state.map, operation, decided.map(|decided| &decided.decision));
        let is_open = decided
            .map_or_else(|| needs_decision(&base.state, caller, operation, &ranks), |it| it.is_outdated);
        if permitted.is_ok() && is_open {
            if let Some(sequence) = own {
                self.reads.begin_decision(&base.state, sequence, caller.clone(), operation.clone());
            }
            return Ok(());
        }
        if let Some(sequence) = own {
            batch.applied.sequences.push(sequence);
            self.reads.end_decision(sequence);
        }
        let is_denied = decided.is_some_and(|decided| decided.may_use_leases == Some(false));
        if let Err(error) = permitted.and(if is_denied { Err(AuthError::Denied) } else { Ok(()) }) {
            base.state.sessions.record(&envelope);
            base.state.tally.count(operation, None, 0);
            batch.denied.extend(matches!(operation, Operation::Txn(_)).then(|| envelope.name()));
            batch.replies.extend(own.map(|sequence| (RequestId(sequence), Reply::Denied(error))));
            return Ok(());
        }
        let decision = decided.map(|decided| &decided.decision);
        let (held, mut lacked): (Vec<usize>, Vec<usize>) = ranks
            .into_iter()
            .partition(|rank| base.state.holdings.held().covers(&base.state.map.span(*rank)));
        let has_results = has_results(operation);
        if !has_results || base.state.has(ShardFlaw::ResultTooEarly) {
            lacked.clear();
        }
        let mut spans: Vec<Span> = held.iter().map(|rank| base.state.map.span(*rank)).collect();
        let is_revocation = matches!(operation, Operation::LeaseRevoke { .. });
        if is_revocation {
            spans = base.state.holdings.held().spans().to_vec();
        } else if own.is_some() && spans.is_empty() && lacked.is_empty() {
            // This part is the course of the operation, without any results.
            spans.push(NO_KEYS);
        }
        let parts = self.apply_parts(base, index, operation, decision, &spans, batch)?;
        base.state.sessions.record(&envelope);
        match own {
            Some(sequence) => {
                let known = parts.map(|parts| spans.into_iter().zip(parts).collect());
                self.results.gather(base, &mut self.calls, index, sequence, operation, known, &lacked, batch);
            }
            None if has_results && envelope.origin != INTERNAL => {
                self.results.keep(&base.state, index, spans, parts)
            }
            None => {}
        }
        Ok(())
    }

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
        let is_repeated = state.config.flaws.apply_again_after_restart;
        let index = index.0.max(state.store.applied_index() + u64::from(is_repeated));
        let before = state.store.revision();
        let applied = state.with_first_outcome(|store| {
            store.apply_parts(index, operation, decision, spans, batch.events())
        })?;
        // Members that apply different parts agree on the revisions only because of this.
        let after = state.store.revision();
        assert!(after == before + 1, "expected the revision after {before} for entry {index}, found {after}");
        match applied.parts.as_deref() {
            // A replay may find this member with more keys, and then needs the path.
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
/// member has no results to keep. In a large cluster most entries are of this kind.
fn spans_without_results<K: Kv>(
    State { map, holdings, .. }: &State<K>,
    operation: &Operation,
) -> Option<&'static [Span]> {
    static ALL: [Span; 1] = [Span::ALL];
    let is_held = match operation {
        Operation::Put(put) => holdings.held().contains(&put.key),
        _ => holdings.held().contains(&map.shards[map.only_rank(operation)?].start),
    };
    if is_held { (!has_results(operation)).then_some(&ALL) } else { Some(&[]) }
}

/// The shards that an operation concerns: on the path of its decision, or in any way.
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
