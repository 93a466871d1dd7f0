//! What operators have decided about members and shards. It is replicated with the map, so it
//! outlasts elections and restarts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{StoreError, View};

use super::{Plan, ShardMap};
use crate::codec::{decode_stored, record};

/// The name of the [`Intents`] among the store's metadata; missing until there are some.
pub(crate) const META_INTENTS: &[u8] = b"intents";
/// The longest absence that can be announced, in seconds.
pub const AWAY_SECONDS_MAX: u64 = 7 * 24 * 3_600;

/// The decisions of operators, which the planner respects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Intents {
    /// The members that give up their shards, and get no others.
    pub leaving: BTreeSet<NodeId>,
    /// The members whose absence is announced, so that they are not replaced, each with the seconds
    /// that are left. The leader counts these down in the log, so they depend on no wall clock.
    pub away: BTreeMap<NodeId, u64>,
    /// The first keys of the shards that are not merged with the ones before them.
    pub boundaries: BTreeSet<Bytes>,
    /// The first keys of the shards that stay as and where they are, except for a repair.
    pub pinned: BTreeSet<Bytes>,
    /// The entry at which seconds of `away` were last set. A leader of an earlier version counts
    /// the time from it (`ShardChange::Elapse`).
    pub(crate) counted: Index,
    /// The entry that has set each absence last. It is not stored, and only lets the planner notice
    /// that an absence was renewed with the same number of seconds.
    pub(crate) announced: BTreeMap<NodeId, Index>,
}

/// What one entry removes from the [`Intents`] and adds to them, with a plan if it needs one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct IntentChange {
    /// A plan for a divided keyspace, which takes effect in the same entry. If it is refused, so is
    /// the rest.
    pub plan: Option<Plan>,
    /// The intents that end.
    pub removed: Intents,
    /// The intents that then begin.
    pub added: Intents,
}

record!(Intents { leaving, away, boundaries, pinned, counted, announced as skipped });
record!(IntentChange { plan, removed, added });

impl Intents {
    /// The intents as of a view.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn of<S: Reader>(view: &View<S>) -> Result<Intents, StoreError> {
        Ok(decode_stored(view.meta(META_INTENTS)?, "intents")?.unwrap_or_default())
    }

    /// Applies the change of the entry at `index`.
    pub(crate) fn change(&mut self, index: Index, IntentChange { removed, added, .. }: IntentChange) {
        self.leaving = &(&self.leaving - &removed.leaving) | &added.leaving;
        self.boundaries = &(&self.boundaries - &removed.boundaries) | &added.boundaries;
        self.pinned = &(&self.pinned - &removed.pinned) | &added.pinned;
        self.away.retain(|member, _| !removed.away.contains_key(member));
        for (member, seconds) in added.away {
            self.away.insert(member, seconds.min(AWAY_SECONDS_MAX));
            self.announced.insert(member, index);
            self.counted = index;
        }
    }

    /// Takes off the seconds that have passed since the entry `after`, unless that is done already.
    pub(crate) fn elapse(&mut self, index: Index, after: Index, seconds: u64) {
        if after == self.counted {
            for left in self.away.values_mut() {
                *left = left.saturating_sub(seconds);
            }
            self.counted = index;
        }
    }

    /// The keys of the pinned shards.
    pub(crate) fn pinned_spans(&self, map: &ShardMap) -> Vec<Span> {
        self.pinned.iter().map(|start| map.span(map.rank(start))).collect()
    }

    /// Pins the parts into which a change of the map has split pinned shards, except those that go
    /// to other members than the first part. `pinned` has the keys of the pinned shards before that
    /// change.
    pub(crate) fn follow_splits(&mut self, pinned: &[Span], map: &ShardMap) {
        for span in pinned {
            if let [first, others @ ..] = &map.shards[map.ranks(span)]
                && self.pinned.contains(&span.start)
            {
                let parts = others.iter().filter(|part| part.target == first.target);
                self.pinned.extend(parts.map(|part| part.start.clone()));
            }
        }
    }

    /// Forgets the members, shards and absences that have ended.
    pub(crate) fn prune(&mut self, map: &ShardMap, members: &BTreeSet<NodeId>) {
        let is_start = |key: &Bytes| map.shards[map.rank(key)].start == key;
        self.boundaries.retain(is_start);
        self.pinned.retain(is_start);
        self.leaving.retain(|member| members.contains(member));
        self.away.retain(|member, left| members.contains(member) && *left > 0);
        self.announced.retain(|member, _| self.away.contains_key(member));
    }
}
