//! The store as readers see it: its revisions, its size and its disk, and a shared view.

use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Instant;

use synod_database::maintenance::Usage;
use synod_database::shard_map::SpanSet;
use synod_datadir::free_space::Reserve;
use synod_storage::kv::{CountCache, FjallViews, KvError};
use synod_storage::mvcc::{Revision, StoreError, View};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::shards::{HeldView, Shards};
use super::space::Space;
use crate::metrics::Metrics;

/// The bit of `size_bytes` that stands for [`Usage::is_counting`], so that one load reads both.
const IS_COUNTING: u64 = 1 << 63;

/// The most snapshots that are sent to clients at once.
const SNAPSHOTS_MAX: usize = 2;

/// What the apply thread has published of the store.
pub struct PublishedStore {
    pub views: FjallViews,
    pub space: Arc<Space>,
    /// A permit for each snapshot that is being sent. They are few, because each keeps the files of
    /// its view from being removed.
    pub snapshots: Arc<Semaphore>,
    /// It has one permit, so that defragmentations run one at a time.
    pub defragmentation: Arc<Semaphore>,
    /// Counts calls of [`PublishedStore::publish`].
    published: AtomicU64,
    revision: AtomicI64,
    compacted: AtomicI64,
    size_bytes: AtomicU64,
    view: Arc<RwLock<Option<NewestView>>>,
    count_cache: RwLock<SharedCounts>,
}

/// The view that readers share until more is published.
struct NewestView {
    /// The value of [`PublishedStore::published`] before the view was taken.
    published: u64,
    view: HeldView,
}

/// The cached numbers of keys in ranges at old revisions. Only views with the same `held` keys may
/// share them: a count is derived from that of a wider range, whose other keys may be gone after a
/// shard has moved.
#[derive(Default)]
struct SharedCounts {
    held: Option<Arc<SpanSet>>,
    cache: Arc<CountCache>,
}

impl PublishedStore {
    pub fn new(views: FjallViews) -> PublishedStore {
        PublishedStore {
            views,
            space: Arc::default(),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS_MAX)),
            defragmentation: Arc::new(Semaphore::new(1)),
            published: AtomicU64::new(0),
            revision: AtomicI64::new(0),
            compacted: AtomicI64::new(0),
            size_bytes: AtomicU64::new(0),
            view: Arc::default(),
            count_cache: RwLock::default(),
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
        if let Some(newest) = &*self.view.read().unwrap_or_else(PoisonError::into_inner)
            && newest.published >= published
        {
            return Ok(newest.view.clone());
        }

        // Another reader may have taken a view between the two locks.
        let mut newest = self.view.write().unwrap_or_else(PoisonError::into_inner);
        if let Some(newest) = &*newest
            && newest.published >= published
        {
            return Ok(newest.view.clone());
        }

        let mut counts = self.count_cache.write().unwrap_or_else(PoisonError::into_inner);
        let view = View::of(self.views.snapshot())?.with_count_cache(Arc::clone(&counts.cache));
        let mut view = shards.with_held_keys(view)?;
        // The held keys can only be read from the view, so it may have got the wrong cache.
        if view.held != counts.held {
            *counts = SharedCounts { held: view.held.clone(), cache: Arc::default() };
            view.view = Arc::new(View::clone(&view.view).with_count_cache(Arc::clone(&counts.cache)));
        }
        *newest = Some(NewestView { published, view: view.clone() });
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
        self.size_bytes.load(Ordering::Relaxed) & !IS_COUNTING
    }

    pub fn usage(&self) -> Usage {
        let size = self.size_bytes.load(Ordering::Relaxed);
        let mut usage = Usage::new(size & !IS_COUNTING, self.revision(), self.compacted());
        usage.disk = *self.space.disk.borrow();
        usage.is_counting = size & IS_COUNTING != 0;
        usage
    }

    pub fn set_size(&self, usage: Usage) {
        let flag = if usage.is_counting { IS_COUNTING } else { 0 };
        self.size_bytes.store(usage.bytes | flag, Ordering::Relaxed);
    }

    /// The work of a defragmentation, for a thread of its own.
    pub fn defragmentation_with(
        &self,
        permit: OwnedSemaphorePermit,
        metrics: Arc<Metrics>,
        data_dir: &Path,
    ) -> impl FnOnce() -> Result<(), KvError> + use<> {
        let views = self.views.clone();
        let view = Arc::clone(&self.view);
        let space = Arc::clone(&self.space);
        let data_dir = data_dir.to_owned();
        move || {
            let began = Instant::now();
            metrics.defragmenting.set(1);
            // The merge needs room. The shared view would keep the old files, so it is dropped
            // before the merge, and again in case a reader has taken one meanwhile.
            Reserve::of(&data_dir).release();
            drop_view(&view);
            let result = views.defragment();
            drop_view(&view);
            // Scripts disarm the alarm NOSPACE next, so the new room must be known at once.
            space.measure_files(&data_dir, &views);
            space.measure_disk(&data_dir, &views);
            metrics.defragmenting.set(0);
            metrics.defrag_seconds.observe(began.elapsed().as_secs_f64());
            drop(permit);
            result
        }
    }

    /// Drops the shared view, which keeps old memtables and the files that the engine has replaced.
    pub fn release_files(&self) {
        drop_view(&self.view);
    }
}

fn drop_view(view: &RwLock<Option<NewestView>>) {
    let taken = view.write().unwrap_or_else(PoisonError::into_inner).take();
    // Removing its files takes time, so the lock is released first.
    drop(taken);
}
