//! Applies an operation on a divided keyspace: the parts that concern the held shards.

use std::collections::BTreeSet;

use synod_raft::Index;
use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{Decision, Events, Operation, Part, StoreError};

use super::ShardFlaw;
use crate::auth::{AuthChange, AuthError, Caller};
use crate::decided::leases_of;
use crate::proposal::{Change, Envelope};
use crate::replica::{Batch, RevisionEvents, expect_engine};
use crate::routing::NO_KEYS;
use crate::session::INTERNAL;
use crate::{Replica, Reply};

/// This number of entries of other shards counts as one towards the next persist. The log cannot
/// drop them before it, so they have to count.
const FOREIGN_ENTRIES_PER_OWN: u64 = 4;

impl<K: Kv> Replica<K> {
    /// Whether an envelope takes a revision in a divided keyspace, unless it is refused.
    pub(in crate::replica) fn is_divisible(&self, envelope: &Envelope) -> bool {
        let is_shared = |operation: &Operation| {
            matches!(operation, Operation::Compact { .. } | Operation::LeaseGrant { .. })
        };
        self.is_divided() && envelope.change.operation().is_some_and(|operation| !is_shared(operation))
    }

    /// Applies such an envelope of `size` bytes, and answers this node's client now or later.
    pub(in crate::replica) fn apply_divided(
        &mut self,
        index: Index,
        size: usize,
        envelope: Envelope,
        batch: &mut Batch,
    ) {
        let (caller, decided) = match &envelope.change {
            Change::Auth(caller, AuthChange::Decided(decided)) => (caller, Some(decided)),
            Change::Guarded(caller, _) => (caller, None),
            _ if envelope.origin == INTERNAL => (&Caller::Member, None),
            _ => (&Caller::Nobody, None),
        };
        let counts_again = decided.is_some() && self.sharding.has(ShardFlaw::LastDecisionCounts);
        let Some(operation) = envelope.change.operation() else { return };
        if !self.sessions.is_new(&envelope) && !counts_again {
            return;
        }
        let own =
            ((envelope.origin, envelope.boot) == (self.config.me, self.boot)).then_some(envelope.sequence);
        let keeps_permission = decided.is_some() && self.sharding.has(ShardFlaw::DecisionKeepsPermission);
        // The keys of leases are left to the decision.
        let permitted =
            if keeps_permission { Ok(()) } else { self.check_with(caller, operation, &|_| Vec::new()) };
        if permitted.is_ok()
            && own.is_none()
            && decided.is_none()
            && !self.needs_lease_check(caller, operation)
            && let Some(spans) = self.spans_without_results(operation)
        {
            self.sessions.admit(&envelope);
            if spans.is_empty() {
                self.discount_foreign_entry(index, size);
            }
            return drop(self.apply_parts(index, operation, None, spans, batch));
        }
        let ranks = self.ranks_of(operation, decided.map(|decided| &decided.decision));
        let is_open =
            decided.map_or_else(|| self.needs_decision(caller, operation, &ranks), |it| it.is_outdated);
        if permitted.is_ok() && is_open {
            if let Some(sequence) = own {
                self.begin_decision(sequence, caller.clone(), operation.clone());
            }
            return;
        }
        self.sessions.admit(&envelope);
        if let Some(sequence) = own {
            batch.applied.sequences.push(sequence);
            self.end_decision(sequence);
        }
        let is_denied = decided.is_some_and(|decided| decided.may_use_leases == Some(false));
        if let Err(error) = permitted.and(if is_denied { Err(AuthError::Denied) } else { Ok(()) }) {
            self.tally.count(operation, None, 0);
            batch.denied.extend(matches!(operation, Operation::Txn(_)).then(|| envelope.name()));
            return batch
                .replies
                .extend(own.map(|sequence| (synod_machine::RequestId(sequence), Reply::Denied(error))));
        }
        let decision = decided.map(|decided| &decided.decision);
        let (held, mut lacked): (Vec<usize>, Vec<usize>) =
            ranks.into_iter().partition(|rank| self.held_keys().covers(&self.sharding.map.span(*rank)));
        let has_results = has_results(operation);
        if !has_results || self.sharding.has(ShardFlaw::ResultTooEarly) {
            lacked.clear();
        }
        let mut spans: Vec<Span> = held.iter().map(|rank| self.sharding.map.span(*rank)).collect();
        let is_revocation = matches!(operation, Operation::LeaseRevoke { .. });
        if is_revocation {
            spans = self.held_keys().spans().to_vec();
        } else if own.is_some() && spans.is_empty() && lacked.is_empty() {
            // This part is the course of the operation, without any results.
            spans.push(NO_KEYS);
        }
        let parts = self.apply_parts(index, operation, decision, &spans, batch);
        match own {
            Some(sequence) => {
                let known = parts.map(|parts| spans.into_iter().zip(parts).collect());
                self.await_results(index, sequence, operation, known, &lacked, batch);
            }
            None if has_results && envelope.origin != INTERNAL => self.keep_results(index, spans, parts),
            None => {}
        }
    }

    fn apply_parts(
        &mut self,
        index: Index,
        operation: &Operation,
        decision: Option<&Decision>,
        spans: &[Span],
        batch: &mut Batch,
    ) -> Result<Vec<Part>, StoreError> {
        let events = if batch.is_watched { Events::Collect } else { Events::Skip };
        let index =
            index.0.max(self.store.applied_index() + u64::from(self.config.flaws.apply_again_after_restart));
        let applied = expect_engine(self.store.apply_parts(index, operation, decision, spans, events));
        self.note_changes(operation, decision);
        if let (Operation::LeaseRevoke { id }, Ok(_)) = (operation, &applied.parts) {
            batch.applied.leases.push((*id, None));
        }
        if !spans.is_empty() {
            self.tally.count_parts(operation, applied.parts.as_deref().ok());
        }
        self.compacting |= applied.later.is_some();
        match applied.later {
            Some(range) if batch.is_watched => {
                batch.revisions.push((applied.revision, RevisionEvents::Later(range)))
            }
            None if !applied.events.is_empty() => {
                batch.revisions.push((applied.revision, RevisionEvents::Now(applied.events)))
            }
            _ => {}
        }
        applied.parts
    }

    /// Counts an entry of other shards only in part towards the next persist. Each persist writes a
    /// table, and small tables cost more to write and to merge.
    fn discount_foreign_entry(&mut self, index: Index, size: usize) {
        let unpersisted = &mut self.unpersisted;
        if !index.0.is_multiple_of(FOREIGN_ENTRIES_PER_OWN)
            && unpersisted.entries < self.config.persist_entries
        {
            unpersisted.entries -= 1;
        }
        unpersisted.bytes -= size - size / FOREIGN_ENTRIES_PER_OWN as usize;
    }

    /// The spans to which another member's operation is applied, if it concerns one shard and this
    /// member has no results to keep. In a large cluster most entries are of this kind.
    fn spans_without_results(&self, operation: &Operation) -> Option<&'static [Span]> {
        static ALL: [Span; 1] = [Span::ALL];
        let is_held = match operation {
            Operation::Put(put) => self.held_keys().contains(&put.key),
            _ => self
                .held_keys()
                .contains(&self.sharding.map.shards[self.sharding.map.only_rank(operation)?].start),
        };
        if is_held { (!has_results(operation)).then_some(&ALL) } else { Some(&[]) }
    }

    /// The shards that an operation concerns: on the path of its decision, or in any way.
    fn ranks_of(&self, operation: &Operation, decision: Option<&Decision>) -> BTreeSet<usize> {
        if let Some(rank) = self.sharding.map.only_rank(operation) {
            return [rank].into();
        }
        let steps = operation.steps(decision.map(|decision| &decision.path[..]));
        let conditions = if decision.is_none() { operation.conditions() } else { Vec::new() };
        let spans =
            steps.iter().map(|step| step.span()).chain(conditions.iter().map(|read| read.range.span()));
        spans.flat_map(|span| self.sharding.map.ranks(&span)).collect()
    }

    /// Whether some replica could not apply a bare operation from its own keys.
    fn needs_decision(&self, caller: &Caller, operation: &Operation, ranks: &BTreeSet<usize>) -> bool {
        (ranks.len() > 1 && !operation.conditions().is_empty()) || self.needs_lease_check(caller, operation)
    }

    /// Whether an operation needs the permission to write the keys of its leases.
    pub(super) fn needs_lease_check(&self, caller: &Caller, operation: &Operation) -> bool {
        self.auth.rights(caller).is_ok_and(|rights| rights.all().is_err()) && !leases_of(operation).is_empty()
    }
}

/// Whether the answer to an operation depends on keys.
fn has_results(operation: &Operation) -> bool {
    match operation {
        Operation::Put(put) => !put.is_blind(),
        Operation::LeaseRevoke { .. } => false,
        _ => true,
    }
}
