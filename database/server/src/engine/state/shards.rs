//! The state of a member's part in a divided keyspace.
//!
//! The replica decides everything about shards ([`synod_database::shard_map`]). The apply thread
//! publishes its state here, as it does with alarms.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use synod_database::held_keys_of;
use synod_database::shard_map::{AutoMode, CopyProgress, Reason, ShardLoad, ShardMap, SpanSet};
use synod_datadir::StoreView;
use synod_machine::NodeId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{KeyRange, RangeRequest, Revision, StoreError};
use tokio::sync::watch;

use super::questions::Questions;
use crate::proto::summary::Outlook;

/// The time over which the rate of a shard's changes is averaged.
const RATE_PERIOD: Duration = Duration::from_secs(10);

/// Why copies are suspended.
pub(crate) const LACKS_ROOM: &str = "the store is too close to its quota, or the disk is full; move the shard \
    to another member, or make room: raise --quota-backend-bytes, compact history, or free disk space";

/// The published state of the shards.
#[derive(Default)]
pub struct Shards {
    pub zone: String,
    /// Set before the store applies anything that may divide the keyspace. So if it is still unset
    /// after a view was taken, that view holds all keys.
    may_be_divided: AtomicBool,
    pub state: watch::Sender<Arc<ShardsState>>,
    /// The number of reads of more than single keys that the replica is gathering from its peers.
    pub large_reads: AtomicUsize,
    pub past_revisions: PastRevisions,
    pub questions: Questions,
}

/// A replica's state of the shards. `map` and `auto` are always up to date, while the other fields
/// are refreshed from time to time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardsState {
    pub map: Arc<ShardMap>,
    /// The members from which this one has heard lately; empty while the keyspace is whole.
    pub in_touch: BTreeSet<NodeId>,
    /// The copies that this member has begun.
    pub copies: Vec<CopyProgress>,
    /// Whether they wait, because the store is nearly full.
    pub lacks_room: bool,
    /// The mode of the planner.
    pub auto: AutoMode,
    /// The bytes of each shard in this store, once they are counted.
    pub bytes: Option<Vec<u64>>,
    pub outlook: Arc<ShardsOutlook>,
}

/// A replica's view of the other replicas and of the planner. A shard is named by its *rank*, its
/// position in the map.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardsOutlook {
    /// The load of each shard; `None` if no healthy replica has reported it since the last plan.
    pub loads: Vec<Option<ShardLoad>>,
    /// The shards that no member in touch holds.
    pub lost: BTreeSet<usize>,
    /// The planner's next step, with the time until it is due. Only the leader has one.
    pub next_step: Option<(Reason, Duration)>,
    /// The rest, as `synod status` gets it.
    pub summary: Outlook,
}

impl Shards {
    pub fn new(zone: String) -> Shards {
        Shards { zone, ..Shards::default() }
    }

    pub fn state(&self) -> Arc<ShardsState> {
        Arc::clone(&self.state.borrow())
    }

    /// Call this with `true` before a job that may divide the keyspace.
    pub fn set_may_be_divided(&self, may_be_divided: bool) {
        self.may_be_divided.store(may_be_divided, Ordering::Release);
    }

    /// Adds the held keys to a view that was just taken.
    pub fn with_held_keys(&self, view: StoreView) -> Result<HeldView, StoreError> {
        let held = if self.may_be_divided.load(Ordering::Acquire) { held_keys_of(&view)? } else { None };
        Ok(HeldView { view: Arc::new(view), held: held.map(Arc::new) })
    }

    /// Whether the replica is gathering a large read. Even a small answer of another member can
    /// then cause much work, because it may let that read go on.
    pub fn has_large_reads(&self) -> bool {
        self.large_reads.load(Ordering::Relaxed) > 0
    }
}

/// A view of the store, with the keys that this member held in it. Only those may be read there.
#[derive(Clone)]
pub struct HeldView {
    pub view: Arc<StoreView>,
    /// `None` while the keyspace is whole.
    pub held: Option<Arc<SpanSet>>,
}

impl HeldView {
    pub fn holds(&self, range: &KeyRange) -> bool {
        self.held.as_ref().is_none_or(|held| held.covers(&range.span()))
    }

    pub fn holds_span(&self, span: &Span) -> bool {
        self.held.as_ref().is_none_or(|held| held.covers(span))
    }

    /// The held keys, in order.
    pub fn ranges(&self) -> Vec<KeyRange> {
        match &self.held {
            None => vec![KeyRange::all()],
            Some(held) => held.spans().iter().cloned().map(KeyRange::from).collect(),
        }
    }

    /// The number of held keys. Keys that are being copied or cleared away do not count.
    pub fn count_keys(&self) -> Result<i64, StoreError> {
        let count = |range| self.view.range(&RangeRequest { range, count_only: true, ..Default::default() });
        self.ranges().into_iter().map(|range| Ok(count(range)?.count)).sum()
    }
}

/// The store's revisions during the last [`RATE_PERIOD`], the oldest first. The list of shards
/// derives the rate of changes from them.
#[derive(Default)]
pub struct PastRevisions(Mutex<VecDeque<(Instant, Revision)>>);

impl PastRevisions {
    /// Call this a few times a second.
    pub fn note(&self, now: Instant, revision: Revision) {
        let mut past = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        past.retain(|(at, _)| now - *at < RATE_PERIOD);
        past.push_back((now, revision));
    }

    pub fn oldest(&self) -> Option<(Instant, Revision)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).front().copied()
    }
}
