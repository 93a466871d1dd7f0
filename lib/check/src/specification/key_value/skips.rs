//! The steps of a store whose revisions skip numbers, as those of a divided keyspace do.
//!
//! # The rules
//! 1. A change has a higher revision than every operation before it. So no revision is used twice.
//! 2. An operation that changes nothing has at least the revision of every operation before it.
//! 3. No operation passes a revision at which the [`Evidence`](super::Evidence) shows a change.
//!
//! A change without a response takes the next revision that the evidence shows, if it fits there.
//! Otherwise no response shows its revision, and it takes the lowest free one, which leaves the
//! most room for later operations. If the store's own history is known, no revision is free.
//!
//! # Left out
//! A transaction may compare a revision that no response shows, and that a change without a
//! response has made. It is compared with that lowest revision, which may be below the true one.

use super::{Answer, KeyValue, Reply, Request, Store};

impl KeyValue {
    /// Lets the store skip revisions above `revision`; up to there they rise by one. With 0 it may
    /// skip from the beginning. Responses must still have their revisions in order, and no two
    /// changes may share one.
    #[must_use]
    pub fn with_skips_after(mut self, revision: u64) -> Self {
        self.evidence.skips_after = Some(revision);
        self
    }

    /// Whether the revision after this one may be skipped.
    pub(super) fn skips_after(&self, revision: u64) -> bool {
        self.evidence.skips_after.is_some_and(|dense_until| revision >= dense_until)
    }

    /// Whether an operation that changes nothing may raise the store's revision to this one.
    pub(super) fn may_be_skipped(&self, revision: u64) -> bool {
        self.skips_after(revision.saturating_sub(1)) && !self.evidence.has_change_at(revision)
    }

    /// Executes a request, at the revision of its response if the store can skip to it.
    pub(super) fn execute(&self, state: &Store, input: &Request, revision: u64) -> (Store, Reply) {
        if !self.skips_after(state.revision) || revision <= state.revision {
            return state.execute(input);
        }
        let (mut after, reply) = state.execute_at(input, revision);
        if self.may_be_skipped(revision) {
            after.revision = revision;
        }
        (after, reply)
    }

    pub(super) fn step_with_skips(
        &self,
        state: &Store,
        input: &Request,
        output: Option<&Answer>,
    ) -> Option<Store> {
        let next = self.evidence.next_change(state.revision);
        let Some(answer) = output else { return self.step_unanswered(state, input, next) };
        if answer.revision < state.revision || next.is_some_and(|next| next < answer.revision) {
            return None;
        }
        let (after, reply) = self.execute(state, input, answer.revision);
        let is_right = answer.revision == after.revision && answer.reply.agrees_with(&reply);
        (is_right && (after.revision == state.revision || self.fits_evidence(&after))).then_some(after)
    }

    fn step_unanswered(&self, state: &Store, input: &Request, next: Option<u64>) -> Option<Store> {
        let (lowest, _) = state.execute(input);
        if lowest.revision == state.revision {
            return Some(lowest);
        }
        let shown = next.filter(|next| !self.evidence.is_taken(*next));
        let shown = shown.map(|next| state.execute_at(input, next).0);
        let is_free = next != Some(lowest.revision) && lowest.revision > self.evidence.complete_until;
        shown.filter(|after| self.fits_evidence(after)).or(is_free.then_some(lowest))
    }

    fn fits_evidence(&self, after: &Store) -> bool {
        self.evidence.allows(after) && self.evidence.allows_versions(after)
    }
}
