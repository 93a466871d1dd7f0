//! Facts about revisions that are known before the search.

use std::collections::BTreeMap;

use crate::history::OperationId;

use super::request::{Answer, Blob, Pair, Reply, Request};
use super::store::Store;

/// Facts about revisions. The documentation of the parent module says why they may reject a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    at: BTreeMap<u64, Facts>,
    /// Revisions above this one may be skipped.
    pub(super) skips_after: Option<u64>,
    /// Every change up to this revision is among the facts.
    pub(crate) complete_until: u64,
}

/// Facts about one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Facts {
    /// The operation whose response proves that it made this change.
    taken_by: Option<OperationId>,
    /// The values that the change left at keys; `None`: it deleted the key.
    changed: BTreeMap<Blob, Option<Blob>>,
    /// The versions that the change gave to keys.
    versions: BTreeMap<Blob, u64>,
}

impl Evidence {
    /// Adds the facts of a response.
    pub fn add_answer(&mut self, id: OperationId, request: &Request, answer: &Answer) {
        if certainly_changed(request, &answer.reply) {
            self.at.entry(answer.revision).or_default().taken_by.get_or_insert(id);
        }
        self.add_reply(&answer.reply);
    }

    /// Adds that the change at `revision` left `value` at `key`, or deleted the key.
    pub fn add_change(&mut self, revision: u64, key: Blob, value: Option<Blob>) {
        self.at.entry(revision).or_default().changed.entry(key).or_insert(value);
    }

    /// Drops facts below `revision`, for a long run in which no possible state is below it any
    /// more.
    pub fn forget_below(&mut self, revision: u64) {
        self.at = self.at.split_off(&revision);
    }

    /// Whether a response proves which operation made the change at `revision`. Then no operation
    /// without a response made it.
    pub(super) fn is_taken(&self, revision: u64) -> bool {
        self.at.get(&revision).is_some_and(|facts| facts.taken_by.is_some())
    }

    /// Whether some fact shows a change at `revision`.
    pub(super) fn has_change_at(&self, revision: u64) -> bool {
        self.at.contains_key(&revision)
    }

    /// The first revision above `revision` at which some fact shows a change.
    pub(super) fn next_change(&self, revision: u64) -> Option<u64> {
        self.at.range(revision.saturating_add(1)..).next().map(|(next, _)| *next)
    }

    /// Whether the change that made `store` gave its keys the versions that the facts show.
    pub(super) fn allows_versions(&self, store: &Store) -> bool {
        let Some(facts) = self.at.get(&store.revision) else { return true };
        facts.versions.iter().all(|(key, version)| {
            store.get(key).is_some_and(|pair| (pair.mod_revision, pair.version) == (store.revision, *version))
        })
    }

    /// Whether the change that made `store` is the one that the facts show.
    pub(super) fn allows(&self, store: &Store) -> bool {
        let Some(facts) = self.at.get(&store.revision) else { return true };
        facts.changed.iter().all(|(key, value)| match (store.get(key), value) {
            (None, None) => true,
            (Some(pair), Some(value)) => pair.mod_revision == store.revision && pair.value == *value,
            _ => false,
        })
    }

    fn add_reply(&mut self, reply: &Reply) {
        match reply {
            Reply::Range { pairs, .. } | Reply::Delete { previous: pairs, .. } => {
                pairs.iter().for_each(|pair| self.add_pair(pair));
            }
            Reply::Put { previous } => previous.iter().for_each(|pair| self.add_pair(pair)),
            Reply::Txn { replies, .. } => replies.iter().for_each(|reply| self.add_reply(reply)),
            Reply::Revoke => {}
        }
    }

    fn add_pair(&mut self, pair: &Pair) {
        self.add_change(pair.mod_revision, pair.key.clone(), Some(pair.value.clone()));
        for (revision, version) in [(pair.mod_revision, pair.version), (pair.create_revision, 1)] {
            if revision.max(version) != Pair::UNRECORDED {
                self.at.entry(revision).or_default().versions.entry(pair.key.clone()).or_insert(version);
            }
        }
    }
}

/// Whether the reply proves a change. A revocation may have found no key.
pub(super) fn certainly_changed(request: &Request, reply: &Reply) -> bool {
    match (request, reply) {
        (Request::Put { .. }, Reply::Put { .. }) => true,
        (Request::Delete { .. }, Reply::Delete { deleted, .. }) => *deleted > 0,
        (Request::Txn { success, failure, .. }, Reply::Txn { succeeded, replies }) => {
            let branch = if *succeeded { success } else { failure };
            branch.iter().zip(replies).any(|(request, reply)| certainly_changed(request, reply))
        }
        _ => false,
    }
}
