//! The shard map: which members hold which ranges of keys.
//!
//! The map is replicated state, like the list of members. An operator's [`Plan`] sets the
//! boundaries of the shards and the members that shall hold each. These members copy what they
//! lack, and say so in their [`Report`]s. From the reports the leader computes a [`Settlement`],
//! which adds replicas, removes replicas, or lets the members truncate their logs.
//!
//! The leader also makes plans of its own, as far as the [`AutoMode`] and the operators'
//! [`Intents`] allow (`planner/`).
//!
//! Until a plan leaves some member without some shard, the keyspace is *whole*: every member holds
//! every key, and the shards name no members. From then on it is *divided*, for good.

mod abandonment;
mod comparison;
mod division;
mod intents;
mod invariants;
#[doc(hidden)]
pub mod layout;
mod members;
pub(crate) mod messages;
pub mod placement;
mod plan;
pub(crate) mod planner;
#[doc(hidden)]
pub mod rebalance;
mod settlement;
mod spans;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use synod_machine::NodeId;
use synod_raft::Index;
use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{Operation, StoreError, View};

use crate::codec::{decode_stored, record, variants};

pub use abandonment::Abandonment;
pub(crate) use abandonment::{Abandoned, META_ABANDONED};
pub(crate) use comparison::META_COMPARISON;
pub use comparison::ShardComparison;
pub use division::{Division, KeySample};
pub(crate) use intents::META_INTENTS;
pub use intents::{AWAY_SECONDS_MAX, IntentChange, Intents};
pub(crate) use invariants::Positions;
pub use plan::Plan;
pub(crate) use planner::META_AUTO;
#[doc(hidden)]
pub use planner::{Assessment, Remedy};
pub use planner::{AutoMode, Obstacle, Obstacles, PlannerConfig, Reason, ShardLoad, Step};
pub(crate) use settlement::Holders;
pub use settlement::{CopyProgress, Report, Settlement};
pub(crate) use spans::NO_KEYS;
pub use spans::SpanSet;
pub use synod_storage::mvcc::KEY_BYTES_MAX;

/// The largest number of shards.
pub const SHARDS_MAX: usize = 4_096;
/// The number of replicas of a shard, unless a plan says otherwise.
pub const COPIES_DEFAULT: u32 = 3;
/// The name of the map among the store's metadata; missing until the first plan.
pub(crate) const META_SHARDS: &[u8] = b"shards";

/// A range of keys, from `start` up to the start of the next shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Shard {
    /// The first key; empty for the first shard.
    pub start: Bytes,
    /// The members that hold it. One that was away for long may have to catch up first.
    pub replicas: BTreeSet<NodeId>,
    /// The members that shall hold it.
    pub target: BTreeSet<NodeId>,
    /// The replicas that are known to have on disk all that has left the log. One that is silent or
    /// corrupt leaves this set, because its disk may be gone.
    pub complete: BTreeSet<NodeId>,
}

impl Shard {
    /// Whether a member has to copy the shard however full it is, because the deletions that make
    /// room may depend on that. This is so if the member is a replica, which has to catch up, or if
    /// half of the replicas or more are out of touch. In the second case the shard takes no changes
    /// until it has a new replica.
    pub fn needs_copy_at(&self, member: NodeId, is_in_touch: impl Fn(NodeId) -> bool) -> bool {
        let in_touch = self.replicas.iter().filter(|replica| is_in_touch(**replica)).count();
        self.replicas.contains(&member) || in_touch <= self.replicas.len() / 2
    }

    /// Whether a member holds it or shall hold it.
    pub fn names(&self, member: NodeId) -> bool {
        self.replicas.contains(&member) || self.target.contains(&member)
    }
}

/// The state of a replica as another member sees it, from the best to the worst. Routing, the pace
/// of writers, repairs and the status all go by it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Condition {
    /// It is in touch, holds the shard, and is not behind.
    #[default]
    Sound,
    /// It lacks entries that are more than a second old, or a long job keeps it busy.
    Behind,
    /// It has yet to copy the shard.
    Lacking,
    /// It has the alarm CORRUPT.
    Corrupt,
    /// It is out of touch.
    Absent,
}

/// The shards of the keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct ShardMap {
    /// The entry that changed it last.
    pub version: Index,
    /// The entry that last changed boundaries or targets.
    pub planned: Index,
    /// The entry that divided the keyspace, if there is one.
    pub divided: Option<Index>,
    /// The *truncation point*. Most replicas of each shard have the entries up to this one in their
    /// stores. No member removes later entries from its log.
    pub truncation: Index,
    /// The number of replicas that a shard shall have.
    pub copies: u32,
    /// The zones of the members, as of the last plan.
    pub zones: BTreeMap<NodeId, String>,
    /// The shards in the order of their keys; at least one.
    pub shards: Vec<Shard>,
}

/// A change of the map.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ShardChange {
    /// An operator's change.
    Plan(Plan),
    /// The leader's change.
    Settle(Settlement),
    /// An operator's choice of what the planner may do. It leaves the map as it is.
    Auto(AutoMode),
    /// An operator gives up a lost shard.
    Abandon(Abandonment),
    /// An operator changes the [`Intents`], perhaps together with the map. The leader counts the
    /// announced absences down in the same way.
    Intend(Box<IntentChange>),
    /// Takes these seconds, which have passed since this entry, off all announced absences. Only a
    /// leader of an earlier version proposes it.
    Elapse(Index, u64),
}

/// Why a request about shards, or about keys of a divided keyspace, has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ShardError {
    /// The change was not proposed.
    #[error("{in_touch} of {replicas} replicas of this key's shard are in touch, and changes need {}", replicas / 2 + 1)]
    TooFewReplicas {
        /// The replicas from which this member has heard lately.
        in_touch: u8,
        /// The number of replicas that the shard has, in touch or not.
        replicas: u8,
    },
    /// The keys cannot be read. A change that fails in this way may still take effect.
    #[error("no replica of this key's shard answers; `synod shard list` shows which members hold it")]
    Unreachable,
    /// Another plan came first.
    #[error("the shards have been changed meanwhile; look at `synod shard list` and try again")]
    MapChanged,
    /// The starts of a plan's shards are invalid.
    #[error("expected 1 to {SHARDS_MAX} shards whose first keys ascend from the empty key")]
    BadBoundaries,
    /// A plan names a member that does not exist.
    #[error("expected shards at members of this cluster, found one at {:x}", .0.0)]
    UnknownMember(NodeId),
    /// A plan merges shards that different members hold.
    #[error("only shards that the same members hold can be merged; move them there first")]
    DifferentReplicas,
    /// A member cannot be removed.
    #[error(
        "no other member is known to have all keys of shard {shard} and to be running; start its other replicas, or move it with `synod shard move` first"
    )]
    OnlyReplica {
        /// The number of the shard, from 1.
        shard: u16,
    },
    /// A request about this member's own store names keys that it lacks.
    #[error("this member does not hold all of these keys; `synod shard list` shows which members do")]
    NotHeld,
    /// A read from several members took too long for the compactions.
    #[error("history was compacted while the keys were read from other members; try again")]
    Outrun,
    /// The first plan needs the consent of all members.
    #[error("member {:x} is down, or runs an older version of the program, which has no shards; start or upgrade it first", .0.0)]
    OutdatedMember(NodeId),
    /// A shard cannot be given up.
    #[error(
        "expected a shard of a divided keyspace whose replicas are all lost, and members to take their place"
    )]
    NotLost,
}

record!(Shard { start, replicas, target, complete });
record!(ShardMap { version, planned, divided, truncation, copies, zones, shards });
variants!(ShardChange {
    0 => Plan(plan),
    1 => Settle(settlement),
    2 => Auto(mode),
    3 => Abandon(order),
    4 => Intend(change),
    5 => Elapse(after, seconds),
});

impl Default for ShardMap {
    fn default() -> Self {
        ShardMap {
            version: Index(0),
            planned: Index(0),
            divided: None,
            truncation: Index(0),
            copies: COPIES_DEFAULT,
            zones: BTreeMap::new(),
            shards: vec![Shard::default()],
        }
    }
}

impl ShardMap {
    /// The map as of a view.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn of<S: Reader>(view: &View<S>) -> Result<ShardMap, StoreError> {
        Ok(decode_stored(view.meta(META_SHARDS)?, "shards")?.unwrap_or_default())
    }

    /// Whether some member may lack some shard.
    pub fn is_divided(&self) -> bool {
        self.divided.is_some()
    }

    /// The rank of a key's shard: its place in [`ShardMap::shards`].
    pub fn rank(&self, key: &[u8]) -> usize {
        self.shards.partition_point(|shard| shard.start[..] <= *key).saturating_sub(1)
    }

    /// The ranks of the shards that have keys of a span.
    pub fn ranks(&self, span: &Span) -> Range<usize> {
        let is_before_end = |shard: &Shard| span.end.as_ref().is_none_or(|end| shard.start < *end);
        if span.is_empty() {
            0..0
        } else {
            self.rank(&span.start)..self.shards.partition_point(is_before_end)
        }
    }

    /// The rank of an operation's shard, if it names only single keys and all are in one shard.
    /// Most operations do.
    pub fn only_rank(&self, operation: &Operation) -> Option<usize> {
        let mut only = None;
        let is_within = operation.all_keys(&mut |key| {
            let rank = self.rank(key);
            // The first key sets the rank, and all others must have it too.
            *only.get_or_insert(rank) == rank
        });
        if is_within { only } else { None }
    }

    /// The keys of a shard.
    pub fn span(&self, rank: usize) -> Span {
        let end = self.shards.get(rank + 1).map(|next| next.start.clone());
        Span { start: self.shards[rank].start.clone(), end }
    }

    /// The shards, each with its keys.
    pub fn iter(&self) -> impl Iterator<Item = (Span, &Shard)> {
        self.shards.iter().enumerate().map(|(rank, shard)| (self.span(rank), shard))
    }

    /// Applies the change of the entry at `index`. `members` are all members of the cluster.
    ///
    /// # Errors
    /// When the change does not fit this map. Then it has no effect.
    pub fn change(
        &mut self,
        index: Index,
        change: ShardChange,
        members: &BTreeSet<NodeId>,
    ) -> Result<(), ShardError> {
        match change {
            ShardChange::Plan(plan) => self.plan(index, plan, members)?,
            ShardChange::Settle(settlement) => self.settle(settlement)?,
            // A division needs the consent of all members, which only a plain plan has.
            ShardChange::Intend(change) if change.plan.is_some() && !self.is_divided() => {
                return Err(ShardError::MapChanged);
            }
            ShardChange::Intend(change) => {
                if let Some(plan) = change.plan {
                    self.plan(index, plan, members)?;
                }
            }
            ShardChange::Auto(_) | ShardChange::Elapse(..) => {}
            ShardChange::Abandon(order) => self.abandon(index, order, members)?,
        }
        self.version = index;
        Ok(())
    }
}
