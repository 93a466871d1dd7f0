//! The oracle's rules for a divided keyspace.
//!
//! Every put, deletion, transaction and revocation takes one revision. An operation that some
//! replica cannot evaluate has no effect until it comes with a decision that the leader has found
//! current. The oracle does not believe that decision: it has all keys, so it evaluates the
//! conditions and the permissions itself.

use synod_database::auth::Caller;
use synod_database::change::{Change, Envelope};
use synod_database::decided::Decided;
use synod_database::node::Reply;
use synod_database::shard_map::ShardMap;
use synod_machine::{NodeId, RequestId};
use synod_sim::Violation;
use synod_storage::kv::Span;
use synod_storage::mvcc::{Decision, Events, KeyRange, Operation, RangeRequest, RequestOp, TxnRequest};

use super::{Fact, IN_MEMORY, INTERNAL, Oracle, declined};
use crate::mechanism::database::model;
use crate::mechanism::database::properties::{DECISIONS, UNIQUE_REVISIONS};

impl Oracle {
    /// Applies an operation that takes a revision.
    pub(super) fn take_divided(
        &mut self,
        node: NodeId,
        envelope: &Envelope,
        operation: &Operation,
    ) -> Result<Option<Fact>, Violation> {
        let (caller, decided) = match &envelope.change {
            Change::Decided(caller, decided) => (caller, Some(decided)),
            Change::Guarded(caller, _) => (caller, None),
            _ if envelope.origin == INTERNAL => (&Caller::Member, None),
            _ => (&Caller::Nobody, None),
        };
        // A caller who is denied whatever keys the leases have needs no decision.
        let may_be_permitted =
            self.permissions.newest().check_change(caller, operation, &|_| Vec::new()).is_ok();
        let is_open = decided.map_or_else(|| self.needs_decision(caller, operation), |it| it.is_outdated);
        if (may_be_permitted && is_open) || !self.admit(envelope) {
            self.store.skip(self.applied);
            return Ok(None);
        }
        let id = RequestId(envelope.sequence);
        if envelope.origin != INTERNAL && self.declined.contains(&id) {
            return Err(declined(node, id));
        }
        let permitted = self.permit(caller, operation);
        if let Some(decided) = decided.filter(|_| may_be_permitted) {
            self.check_decision(envelope.origin, decided, permitted.is_ok())?;
        }
        if let Err(error) = permitted {
            self.store.skip(self.applied);
            self.answers.insert(id, Reply::Denied(error));
            return Ok(None);
        }
        self.apply_divided(node, envelope, operation)
    }

    fn apply_divided(
        &mut self,
        node: NodeId,
        envelope: &Envelope,
        operation: &Operation,
    ) -> Result<Option<Fact>, Violation> {
        let revision = self.store.revision() + 1;
        let done = self.store.apply_parts(self.applied, operation, None, &[Span::ALL], Events::Collect);
        let mut done = done.expect(IN_MEMORY);
        if let Some(range) = done.later.take() {
            done.events = self.carry_out(&range, done.revision);
        }
        if done.revision != revision || done.events.iter().any(|event| event.kv.mod_revision != revision) {
            let sentence = format!("an operation that was due revision {revision} has led to {done:?}");
            return Err(Violation::new(UNIQUE_REVISIONS, [node], sentence));
        }
        let changed = (!done.events.is_empty()).then(|| model::number(revision));
        self.history.changes.extend(done.events.iter().map(model::change));
        self.events.extend(done.events);
        let is_by_client = envelope.origin != INTERNAL;
        let fact = match operation {
            Operation::LeaseRevoke { id } if done.parts.is_ok() => {
                Some(Fact::Ended { lease: *id, revision: changed, revoked: is_by_client })
            }
            _ => changed.filter(|_| model::operation(operation).is_none()).map(Fact::BeyondModel),
        };
        if is_by_client {
            let outcome = done.parts.map(|mut parts| {
                let part = parts.pop().expect("each span has a part");
                operation.outcome(revision, &part.path, vec![part.results])
            });
            self.answers.insert(RequestId(envelope.sequence), Reply::Applied { revision, outcome });
        }
        Ok(fact)
    }

    /// Whether the course of an operation depends on keys that some of its replicas may lack.
    fn needs_decision(&self, caller: &Caller, operation: &Operation) -> bool {
        let mut reach = Reach::default();
        match operation {
            Operation::Put(put) => reach.uses_lease = put.lease != 0,
            Operation::Txn(txn) => reach.add(txn),
            Operation::LeaseRevoke { .. } => reach.uses_lease = true,
            _ => {}
        }
        (reach.uses_lease && !self.permissions.newest().may_do_everything(caller))
            || (reach.has_conditions && self.shard_map().is_some_and(|map| reach.has_several_shards(map)))
    }

    /// Checks a decision that takes effect against the store before its entry.
    fn check_decision(&self, origin: NodeId, decided: &Decided, is_permitted: bool) -> Result<(), Violation> {
        let view = self.store.view();
        let read = |request: RangeRequest| (view.range(&request).expect(IN_MEMORY).kvs, request.range);
        let found: Vec<_> = decided.operation.conditions().into_iter().map(read).collect();
        let keys_of = |range: &KeyRange| found.iter().find(|it| it.1 == *range).map_or(&[][..], |it| &it.0);
        let expected = (Decision::of(&decided.operation, keys_of), is_permitted);
        let given = (decided.decision.clone(), decided.may_use_leases != Some(false));
        if given == expected {
            return Ok(());
        }
        let sentence = format!(
            "entry {} has the decision and permission {given:?}, made after entry {}, and one store finds {expected:?}",
            self.applied, decided.read_at.0
        );
        Err(Violation::new(DECISIONS, [origin], sentence))
    }
}

/// The keys, conditions and leases of an operation, on all its branches.
#[derive(Default)]
struct Reach {
    spans: Vec<Span>,
    has_conditions: bool,
    uses_lease: bool,
}

impl Reach {
    fn add(&mut self, txn: &TxnRequest) {
        self.has_conditions |= !txn.compare.is_empty();
        self.spans.extend(txn.compare.iter().map(|compare| compare.range.span()));
        for part in txn.success.iter().chain(&txn.failure) {
            match part {
                RequestOp::Range(request) => self.spans.push(request.range.span()),
                RequestOp::Delete(request) => self.spans.push(request.range.span()),
                RequestOp::Put(put) => {
                    self.has_conditions |= put.ignore_value || put.ignore_lease;
                    self.uses_lease |= put.lease != 0;
                    self.spans.push(KeyRange::key(put.key.clone()).span());
                }
                RequestOp::Txn(nested) => self.add(nested),
            }
        }
    }

    fn has_several_shards(&self, map: &ShardMap) -> bool {
        map.iter().filter(|(shard, _)| self.spans.iter().any(|span| span.overlaps(shard))).count() > 1
    }
}
