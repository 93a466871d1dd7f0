//! A member's part in a divided keyspace.
//!
//! The replica decides everything about shards ([`synod_database::shard_map`]). The apply thread
//! publishes its state here, as it does with alarms.
//!
//! - [`gather`]: reads of keys that this member's view lacks;
//! - [`service`]: the list of shards, and plans;
//! - [`sums`]: hashes over several members;
//! - [`reporter`]: the published state, log lines and metrics.

mod backup;
mod gather;
mod reporter;
mod service;
mod sums;

pub(super) use backup::Pages;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use synod_database::held_keys_of;
use synod_database::shard_map::{CopyProgress, ShardMap, SpanSet};
use synod_datadir::StoreView;
use synod_machine::NodeId;
use synod_storage::kv::Span;
use synod_storage::mvcc::{KeyRange, RangeRequest, StoreError};
use tokio::sync::watch;

pub use self::gather::GatheredRange;
pub use self::reporter::Reporter;
use self::service::PastRevisions;
use self::sums::Questions;
pub use self::sums::answer_questions;

/// The published state of the shards.
#[derive(Default)]
pub struct Shards {
    zone: String,
    /// Set before a division of the keyspace can reach a view.
    may_be_divided: AtomicBool,
    pub state: watch::Sender<Arc<ShardsState>>,
    /// The reads of more than single keys that the replica gathers now.
    large_reads: AtomicUsize,
    pub past_revisions: PastRevisions,
    pub questions: Questions,
}

/// A replica's state of the shards. Only the map is always up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardsState {
    pub map: Arc<ShardMap>,
    /// The members from which this one has heard lately; empty while the keyspace is whole.
    pub in_touch: BTreeSet<NodeId>,
    /// The copies that this member has begun.
    pub copies: Vec<CopyProgress>,
    /// Whether they wait, because the store is nearly full.
    pub lacks_room: bool,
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

    /// Whether a small job of the replica may go on with a large read.
    pub fn has_large_reads(&self) -> bool {
        self.large_reads.load(Ordering::Relaxed) > 0
    }
}

/// A view of the store, and the keys about which it may be asked.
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
