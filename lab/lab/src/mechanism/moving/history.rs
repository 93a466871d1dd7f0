//! The revisions of a store, in forms that both clusters can be compared in.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use synod_machine::Fingerprint;
use synod_storage::kv::MemorySnapshot;
use synod_storage::mvcc::{
    Event, EventKind, HistoryLimits, KeyChange, KeyRange, KeyValue, RangeRequest, Revision, StoreError, View,
};

pub const IN_MEMORY: &str = "a store in memory can be read";

pub type StoreView = Arc<View<MemorySnapshot>>;

/// A revision: its changes, and the store after them. A list of these is indexed by revision.
#[derive(Clone)]
pub struct Version {
    pub changes: Vec<KeyChange>,
    pub view: StoreView,
}

impl Version {
    pub fn newest(view: &StoreView) -> Version {
        let page = view.history(&KeyRange::all(), view.revision(), false, HistoryLimits::default());
        let change = |(Event { kind, kv, .. }, sub_revision)| KeyChange {
            kv,
            sub_revision,
            deleted: kind == EventKind::Delete,
        };
        let changes = page.expect(IN_MEMORY).events.into_iter().zip(0..).map(change).collect();
        Version { changes, view: view.clone() }
    }
}

pub fn keys(view: &StoreView, range: KeyRange) -> Vec<KeyValue> {
    view.range(&RangeRequest { range, ..RangeRequest::default() }).expect(IN_MEMORY).kvs
}

/// The changes that compaction has left, in their order.
pub fn retained(view: &StoreView) -> Vec<KeyChange> {
    let mut changes = Vec::new();
    let visited = view.changes(|change| {
        changes.push(change);
        Ok::<_, StoreError>(())
    });
    visited.expect(IN_MEMORY);
    changes.sort_by_cached_key(|it| (it.kv.mod_revision, it.sub_revision, it.kv.key.clone()));
    changes
}

/// Stands for etcd's hash of the history up to a revision.
pub fn hash(view: &StoreView, revision: Revision) -> u32 {
    let mut hasher = Fingerprint::default();
    retained(view).iter().filter(|it| it.kv.mod_revision <= revision).for_each(|it| it.kv.hash(&mut hasher));
    hasher.finish() as u32
}
