//! Applies the parts of an operation that concern some spans of a divided keyspace.
//!
//! Stores that hold different spans must give a change the same *position*: the same revision and
//! sub-revision. So an operation takes a revision whether or not it changes a key here, and the
//! sub-revision of a change is the number of its *step*, that is, of its read, put or deletion
//! within the operation (`steps.rs`). All keys of one deletion share that position, as those of a
//! large deletion do in any store (`range_tombstones.rs`). The position thus depends neither on the
//! spans nor on the keys of other stores.
//!
//! All stores must also run the same steps. These follow from the operation's *decision*, which has
//! the *path* through a transaction's branches. A store is given the decision, or makes it from its
//! own keys.
//!
//! A damaged store may apply an entry again after a crash. It is then told what the entry did the
//! first time, and follows that instead of its incomplete keys (`first_outcome.rs`).

use super::{
    Decision, DeleteRequest, Event, Events, KeyRange, Operation, RangeRequest, RangeResponse, Revision, Step,
    Store, StoreError,
    check::{TXN_NESTING_MAX, check_key, check_txn},
    damage_record::skipped,
    execute::{Execution, check_lease, compare_holds, fetch_compared},
    recent_events::RecentEvents,
    state::Window,
    store::TakenBack,
    versions::newest_without_value,
};
use crate::kv::{Kv, Span};

/// The results of an operation within one span.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Part {
    /// As [`Decision::path`].
    pub path: Vec<bool>,
    /// One for each step: the keys that it read or replaced, and how many it counted or deleted.
    /// Empty results at the end may be left out.
    pub results: Vec<RangeResponse>,
}

/// The effects of [`Store::apply_parts`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AppliedParts {
    /// One part for each span, or why the operation was refused.
    pub parts: Result<Vec<Part>, StoreError>,
    /// The revision of the operation.
    pub revision: Revision,
    /// The changes by step and key; empty if not requested.
    pub events: Vec<Event>,
    /// The range of a large deletion, whose events come later. Then `events` is not complete. See
    /// [`Applied::later`](super::Applied::later).
    pub later: Option<KeyRange>,
}

impl<K: Kv> Store<K> {
    /// Applies a put, a deletion, a transaction or a revocation to the keys of `spans`, which
    /// ascend and do not overlap. It takes one revision in any case. Without a `decision`, the
    /// store must hold all keys of the operation's conditions, or `spans` must be empty.
    ///
    /// # Errors
    /// A fatal one of the engine. A refusal is in [`AppliedParts::parts`].
    ///
    /// # Panics
    /// As [`Store::apply`].
    pub fn apply_parts(
        &mut self,
        index: u64,
        operation: &Operation,
        decision: Option<&Decision>,
        spans: &[Span],
        events: Events,
    ) -> Result<AppliedParts, StoreError> {
        let before = self.begin_operation(index, operation);
        let revision = self.state.revision + 1;
        let mut applied = AppliedParts { parts: Ok(Vec::new()), revision, events: Vec::new(), later: None };

        // Events that the caller does not want may still be collected, to be kept in memory.
        let requested = events;
        let keeps_events = self.keeps_recent_events(operation, revision, requested);
        let events = if keeps_events { Events::Collect } else { requested };

        let mut sub_revisions = Vec::new();
        // An operation that changed no key the first time is not run again.
        let is_revocation = matches!(operation, Operation::LeaseRevoke { .. });
        let is_skipped = self.overlay.must_change_nothing() && !is_revocation;
        applied.parts = match (operation, spans) {
            (Operation::LeaseRevoke { id }, _) => {
                let is_held = |key: &[u8]| spans.iter().any(|span| span.contains(key));
                let revoked =
                    self.run_alone(events, &mut applied, |execution| execution.revoke(*id, is_held));
                revoked.map(|()| vec![Part::default(); spans.len()])
            }
            (_, []) => Ok(Vec::new()),
            _ if is_skipped => Err(skipped()),
            // A shortcut for a plain put, which needs no decision and has no result.
            (Operation::Put(put), [span]) if put.is_blind() && span.contains(&put.key) => {
                let done = self.run_alone(events, &mut applied, |execution| execution.put(put));
                done.map(|()| vec![Part::default()])
            }
            _ => self.run_parts(operation, decision, spans, events, &mut applied, &mut sub_revisions),
        };

        // A fatal error, such as damage, undoes the operation. If it must be repeated after a
        // repair, this call fails, and no revision is taken. Otherwise it counts as refused. The
        // error of a skipped operation looks fatal too, but nothing has to be undone.
        if !is_skipped
            && let Err(error) = &applied.parts
            && error.is_fatal()
        {
            let taken_back = self.take_back(before, error);
            if matches!(taken_back, TakenBack::NotApplied) {
                return Err(error.clone());
            }
            applied.events = Vec::new();
            applied.later = None;
        }
        self.state.revision = revision;
        // The *concessions* are what the operation has done without some damaged data. If they have
        // left its answer incomplete, an error replaces that.
        if let Some(error) = self.settle_concessions(revision, &mut applied.events) {
            applied.parts = Err(error);
        }

        let has_all_events = applied.later.is_none();
        if keeps_events && has_all_events {
            // Only `run_parts` lists sub-revisions. The other operations have the single step 0.
            let sub_revisions = sub_revisions.into_iter().chain(std::iter::repeat(0));
            self.overlay.recent.add(revision, sub_revisions.zip(&applied.events));
        } else {
            self.overlay.recent = RecentEvents::default();
        }
        if requested == Events::Skip {
            applied.events.clear();
        }
        Ok(applied)
    }

    /// Whether the events of an operation are kept in memory, because watches at other members have
    /// lately asked for previous versions (`recent_events.rs`).
    fn keeps_recent_events(&self, operation: &Operation, revision: Revision, requested: Events) -> bool {
        if !self.overlay.recent.is_wanted(revision) || self.is_damaged() {
            return false;
        }
        if requested == Events::Collect {
            return true;
        }
        // For a range or a lease they are not collected for that alone: the previous values may be
        // many, and of keys that nobody watches.
        let names_only_single_keys = operation.all_keys(&mut |_| true);
        names_only_single_keys && !matches!(operation, Operation::LeaseRevoke { .. })
    }

    /// Runs an operation that has one step, and whose result is not needed.
    fn run_alone<T>(
        &mut self,
        events: Events,
        applied: &mut AppliedParts,
        run: impl FnOnce(&mut Execution<'_, K>) -> Result<T, StoreError>,
    ) -> Result<(), StoreError> {
        let mut execution = Execution::new(&mut self.overlay, self.state, events == Events::Collect);
        execution.begin_step(0);
        run(&mut execution)?;
        let executed = execution.finish();
        applied.events = executed.events;
        self.end_execution(&executed.created_or_deleted)
    }

    /// Runs the steps of an operation in each span. `sub_revisions` gets one for each event.
    fn run_parts(
        &mut self,
        operation: &Operation,
        decision: Option<&Decision>,
        spans: &[Span],
        events: Events,
        applied: &mut AppliedParts,
        sub_revisions: &mut Vec<u32>,
    ) -> Result<Vec<Part>, StoreError> {
        if let Operation::Txn(txn) = operation {
            check_txn(txn, usize::MAX, TXN_NESTING_MAX)?;
            if decision.is_none() {
                fetch_compared(&mut self.overlay, txn, events == Events::Collect);
            }
        }

        let decision = match decision {
            Some(given) => given.clone(),
            None => self.decide(operation)?,
        };
        let steps = operation.steps(Some(&decision.path));
        self.check_steps(operation, &steps, &decision)?;

        let mut parts = vec![Part { path: decision.path, results: Vec::new() }; spans.len()];
        let mut spans: Vec<(&Span, &mut Part)> = spans.iter().zip(&mut parts).collect();
        // A span with many keys to delete gets a range tombstone, and leaves the list of spans.
        if let Operation::Delete(delete) = operation {
            for (span, part) in std::mem::take(&mut spans) {
                let request = within(delete, span);
                if self.needs_range_tombstone(&request)? {
                    let count = self.add_range_tombstone(request.range.span())?;
                    part.results.push(RangeResponse { count, ..RangeResponse::default() });
                    applied.later = Some(delete.range.clone());
                } else {
                    spans.push((span, part));
                }
            }
        }

        let mut execution = Execution::new(&mut self.overlay, self.state, events == Events::Collect);
        for (number, step) in (0..).zip(steps) {
            execution.begin_step(number);
            for (span, part) in &mut spans {
                part.results.push(run_step(&mut execution, step, span)?);
            }
            sub_revisions.resize(execution.event_count(), number);
        }
        let executed = execution.finish();
        self.end_execution(&executed.created_or_deleted)?;
        applied.events = executed.events;
        Ok(parts)
    }

    /// Makes the decision from this store's keys, unless it is told the path of the first time. Its
    /// reads never take a lost key for absent.
    fn decide(&mut self, operation: &Operation) -> Result<Decision, StoreError> {
        if let Operation::Txn(txn) = operation
            && let Some(path) = self.overlay.first_path(txn)?
        {
            return Ok(Decision { path, missing: Vec::new() });
        }
        self.overlay.without_guesses(|overlay| {
            let live = overlay.live();
            let exists = |key: &bytes::Bytes| Ok(newest_without_value(&live, key)?.is_some());
            Decision::by(operation, &|compare| compare_holds(&live, compare), &exists)
        })
    }

    /// Makes etcd's checks in etcd's order. They need no keys, so all stores refuse alike.
    fn check_steps(
        &self,
        operation: &Operation,
        steps: &[Step],
        decision: &Decision,
    ) -> Result<(), StoreError> {
        for step in steps {
            let Step::Put(put) = step else { continue };
            check_key(&put.key)?;
            let lease = check_lease(&self.overlay.live(), put);
            let key = if decision.missing.contains(&put.key) { Err(StoreError::KeyNotFound) } else { Ok(()) };
            // A put on its own reports a missing lease first, and one in a transaction a missing
            // key.
            if matches!(operation, Operation::Put(_)) { lease.and(key)? } else { key.and(lease)? }
        }

        for step in steps {
            if let Step::Range(request) = step {
                Window::of(&self.state).resolve(request.revision)?;
            }
        }

        // An earlier step may delete a key whose value or lease a put keeps. An undivided store
        // finds that out while it runs the steps. Here the stores without that key must refuse too.
        for (place, step) in steps.iter().enumerate() {
            let Some(key) = step.needed_key() else { continue };
            let deletes_key =
                |earlier: &Step| matches!(earlier, Step::Delete(delete) if delete.range.contains(key));
            if steps[..place].iter().any(deletes_key) {
                return Err(StoreError::KeyNotFound);
            }
        }
        Ok(())
    }
}

/// The part of a deletion that lies in `span`.
fn within(delete: &DeleteRequest, span: &Span) -> DeleteRequest {
    DeleteRequest { range: delete.range.within(span), prev_kv: delete.prev_kv }
}

/// Runs the part of a step that lies in `span`, and returns its entry for [`Part::results`].
fn run_step<K: Kv>(
    execution: &mut Execution<'_, K>,
    step: Step,
    span: &Span,
) -> Result<RangeResponse, StoreError> {
    Ok(match step {
        Step::Put(put) if span.contains(&put.key) => {
            let kvs = execution.put(put)?.prev_kv.into_iter().collect();
            RangeResponse { kvs, ..RangeResponse::default() }
        }
        Step::Put(_) => RangeResponse::default(),
        _ if step.span().intersection(span).is_empty() => RangeResponse::default(),
        Step::Delete(delete) => {
            let response = execution.delete(&within(delete, span))?;
            RangeResponse { kvs: response.prev_kvs, count: response.deleted, more: false }
        }
        Step::Range(request) => {
            execution.range(&RangeRequest { range: request.range.within(span), ..request.for_part() })?
        }
    })
}
