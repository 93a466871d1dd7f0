//! The store as readers see it: its revisions and size, and a shared view.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use synod_database::maintenance::Usage;
use synod_database::shard_map::SpanSet;
use synod_storage::kv::{CountCache, FjallViews, KvError};
use synod_storage::mvcc::{Revision, StoreError, View};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::shards::{HeldView, Shards};
use crate::metrics::Metrics;

/// Snapshots that are sent at once.
const SNAPSHOTS_MAX: usize = 2;
/// How often an outdated view is dropped.
const DROP_VIEW_EVERY: Duration = Duration::from_secs(1);

/// What the apply thread has published of the store.
pub struct PublishedStore {
    pub views: FjallViews,
    /// A permit for each snapshot that is being sent: it keeps what its view shows.
    pub snapshots: Arc<Semaphore>,
    /// One permit.
    pub defragmentation: Arc<Semaphore>,
    /// Counts calls of [`PublishedStore::publish`].
    published: AtomicU64,
    revision: AtomicI64,
    compacted: AtomicI64,
    size_bytes: AtomicU64,
    /// The newest view, with the value of `published` before it was taken.
    view: Arc<RwLock<Option<(u64, HeldView)>>>,
    /// Counts at old revisions, which all views with these held keys share. A count is derived from
    /// that of a wider range, whose other keys may be gone after a move.
    count_cache: RwLock<(Option<Arc<SpanSet>>, Arc<CountCache>)>,
    view_dropped_at: Mutex<Option<Instant>>,
}

impl PublishedStore {
    pub fn new(views: FjallViews) -> PublishedStore {
        PublishedStore {
            views,
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
            defragmentation: Arc::new(Semaphore::new(1)),
            published: AtomicU64::new(0),
            revision: AtomicI64::new(0),
            compacted: AtomicI64::new(0),
            size_bytes: AtomicU64::new(0),
            view: Arc::default(),
            count_cache: RwLock::default(),
            view_dropped_at: Mutex::default(),
        }
    }

    /// A view that shows all that was published.
    ///
    /// It is taken on demand, and shared until more is published. A view itself is cheap, but the
    /// engine copies what it shows before changing it; without readers there is nothing to copy.
    ///
    /// # Errors
    /// When the engine cannot be read.
    pub fn held_view(&self, shards: &Shards) -> Result<HeldView, StoreError> {
        let published = self.published.load(Ordering::Acquire);
        let is_new = |newest: &&(u64, HeldView)| newest.0 >= published;
        if let Some((_, view)) =
            self.view.read().unwrap_or_else(PoisonError::into_inner).as_ref().filter(is_new)
        {
            return Ok(view.clone());
        }
        let mut newest = self.view.write().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, view)) = newest.as_ref().filter(is_new) {
            return Ok(view.clone());
        }
        let mut counts = self.count_cache.write().unwrap_or_else(PoisonError::into_inner);
        let view = View::of(self.views.snapshot())?.with_count_cache(Arc::clone(&counts.1));
        let mut view = shards.with_held_keys(view)?;
        if view.held != counts.0 {
            *counts = (view.held.clone(), Arc::default());
            view.view = Arc::new(View::clone(&view.view).with_count_cache(Arc::clone(&counts.1)));
        }
        *newest = Some((published, view.clone()));
        Ok(view)
    }

    /// Publishes the store's state: reads that begin from now on see it.
    pub fn publish(&self, revision: Revision, compacted: Revision) {
        let before = self.revision.swap(revision, Ordering::Relaxed);
        assert!(revision >= before, "expected a store at revision {before} or later, found {revision}");
        self.compacted.store(compacted, Ordering::Relaxed);
        self.published.fetch_add(1, Ordering::Release);
    }

    pub fn revision(&self) -> Revision {
        self.revision.load(Ordering::Relaxed)
    }

    /// The oldest revision that can be read.
    pub fn compacted(&self) -> Revision {
        self.compacted.load(Ordering::Relaxed)
    }

    /// The size of the store that the quota counts. The engine's own size is in `views`.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes.load(Ordering::Relaxed)
    }

    pub fn usage(&self) -> Usage {
        Usage::new(self.size_bytes(), self.revision(), self.compacted())
    }

    pub fn set_size_bytes(&self, bytes: u64) {
        self.size_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The work of a defragmentation, for a thread of its own.
    pub fn defragmentation_with(
        &self,
        permit: OwnedSemaphorePermit,
        metrics: Arc<Metrics>,
    ) -> impl FnOnce() -> Result<(), KvError> + use<> {
        let (views, view) = (self.views.clone(), Arc::clone(&self.view));
        move || {
            let began = Instant::now();
            metrics.defragmenting.set(1);
            let result = views.defragment();
            drop_view(&view);
            metrics.defragmenting.set(0);
            metrics.defrag_seconds.observe(began.elapsed().as_secs_f64());
            drop(permit);
            result
        }
    }

    /// Drops the newest view, which keeps the files that the engine has replaced without a write.
    pub fn release_files(&self) {
        drop_view(&self.view);
    }

    /// Drops the newest view if it is outdated, since it keeps memory and files. Does so once per
    /// [`DROP_VIEW_EVERY`]; an error says when it is due again.
    pub fn drop_outdated_view(&self) -> Result<(), Instant> {
        let mut dropped_at = self.view_dropped_at.lock().unwrap_or_else(PoisonError::into_inner);
        let due = dropped_at.map(|at| at + DROP_VIEW_EVERY);
        if let Some(due) = due.filter(|due| *due > Instant::now()) {
            return Err(due);
        }
        *dropped_at = Some(Instant::now());
        let mut newest = self.view.write().unwrap_or_else(PoisonError::into_inner);
        newest.take_if(|newest| newest.0 < self.published.load(Ordering::Acquire));
        Ok(())
    }
}

fn drop_view(view: &RwLock<Option<(u64, HeldView)>>) {
    let taken = view.write().unwrap_or_else(PoisonError::into_inner).take();
    // Removing its files takes time, so the lock is released first.
    drop(taken);
}
