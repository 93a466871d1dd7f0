//! The state that the threads and tasks of a member share.
//!
//! [`Shared`] has the queues of the core, disk and apply threads. Most of its other fields are
//! copies that a thread *publishes*, so that requests can read them without asking that thread.

pub mod alarms;
pub mod backlogs;
pub mod backups;
mod batcher;
pub mod clients;
pub mod combiner;
mod damage;
pub mod freshness;
mod hashes;
pub mod inputs;
mod lag;
mod links;
pub mod members;
pub mod moving;
pub mod questions;
pub mod recovery;
pub mod retries;
pub mod scrubs;
pub mod shards;
mod space;
pub mod store;
mod writers;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use synod_database::auth::auth_version_of;
use synod_database::backup::Record;
use synod_database::node::Job;
use synod_database::raft;
use synod_datadir::lives::LivesFile;
use synod_datadir::outcomes::OutcomesFile;
use synod_datadir::unlisted::UnlistedFile;
use synod_datadir::{StoreView, panic_text};
use synod_machine::{NodeId, RequestId};
use synod_storage::kv::FjallViews;
use synod_storage::mvcc::StoreError;
use tokio::runtime::Handle;
use tokio::sync::watch;

use self::alarms::Alarms;
use self::backlogs::Backlogs;
use self::backups::{Backups, unix_millis};
use self::batcher::Batcher;
use self::clients::Clients;
use self::combiner::Combiner;
use self::damage::PublishedDamage;
use self::freshness::Freshness;
use self::hashes::AnsweredHashes;
use self::inputs::{CoreInput, DiskWork};
use self::lag::Lag;
pub use self::links::Measurements;
use self::members::Members;
use self::moving::Moving;
use self::recovery::Recovery;
use self::retries::Retries;
use self::scrubs::Scrubs;
use self::shards::{HeldView, Shards};
use self::store::PublishedStore;
use self::writers::Writers;
use super::auth::Auth;
use super::inspect::Inspection;
use super::inspect::recorder::Recorder;
use crate::accounting::Accounts;
use crate::metrics::Metrics;
use crate::version::EtcdVersion;

/// The load is light up to this many waiting clients: there is nothing to batch.
const LIGHT_LOAD_CLIENTS_MAX: usize = 4;
/// Up to this many waiting clients, waking the threads of core and apply costs about as much as a
/// batch's work. With more, batches are large, and further cores raise the rate.
const INLINE_CLIENTS_MAX: usize = 128;

/// The queues of the threads, the waiting clients, and the state that is published for readers.
pub struct Shared {
    pub core: Combiner<CoreInput>,
    /// Inputs for the core that arrive together.
    pub batcher: Batcher<CoreInput>,
    pub disk: Combiner<DiskWork>,
    /// The last sync of the log took hardly longer than waking a thread.
    syncs_quickly: AtomicBool,
    pub apply: Combiner<Job>,
    /// Applying may take long: the engine is behind with its writes, or a recent batch was slow.
    engine_lags: AtomicBool,
    pub clients: Clients,
    /// The member's metrics, which also hold its health.
    pub metrics: Arc<Metrics>,
    pub etcd_version: EtcdVersion,
    pub store: PublishedStore,
    pub damage: PublishedDamage,
    pub scrubs: Scrubs,
    pub retries: Retries,
    lag: Mutex<Lag>,
    pub alarms: Alarms,
    pub auth: Auth,
    pub members: Members,
    pub shards: Shards,
    pub moving: Moving,
    pub backups: Backups,
    writers: Writers,
    /// The file with what the member knows of its own lives and its peers'. It holds the guard.
    pub lives: LivesFile,
    /// The file with the peers that the member has met, although its member list lacks them.
    pub unlisted: UnlistedFile,
    /// The files with the outcomes of the entries that a start would apply again.
    pub outcomes: OutcomesFile,
    pub recovery: Recovery,
    pub freshness: Freshness,
    pub watch_backlogs: Backlogs,
    pub hashes: AnsweredHashes,
    /// The records of who calls this member.
    pub accounts: Arc<Accounts>,
    pub inspection: Inspection,
    pub recorder: Arc<Recorder>,
    /// Until this time, the permission to renew a lease is checked only against the keys that this
    /// member holds, because a check of all keys has taken too long or has missed a shard.
    pub own_lease_keys_until: Mutex<Option<Instant>>,
    raft_status: RwLock<RaftStatus>,
    measurements: Mutex<Measurements>,
    /// The leader, for tasks that wait for changes.
    pub leader: watch::Sender<Option<u64>>,
    /// The number of ids that [`Shared::next_own_id`] has given out.
    own_ids: AtomicU64,
    failure: watch::Sender<Option<String>>,
}

/// Submits the deferred inputs when it is dropped, so also if its task's runtime ends first.
struct SubmitDeferred(Arc<Shared>);

impl Drop for SubmitDeferred {
    fn drop(&mut self) {
        self.0.submit([]);
    }
}

/// The member's part in consensus.
#[derive(Clone, Debug, Default)]
pub struct RaftStatus {
    pub role: raft::Role,
    pub term: u64,
    pub leader: Option<NodeId>,
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last entry applied here.
    pub applied: u64,
    /// Whether consensus has this member without a vote: as a learner or as an observer.
    pub lacks_vote: bool,
    /// Whether a connected peer runs an older version.
    pub has_older_peer: bool,
    /// The last committed entry.
    pub last_committed: raft::EntryId,
    /// The last entry of the log.
    pub last: raft::EntryId,
    /// The last entry that was applied at the start.
    pub committed_at_start: raft::Index,
    /// The index of the barrier with which this life has recovered; `None` until it has.
    pub recovered_at: Option<raft::Index>,
    /// Whether the peers have supplied all that a damaged log had lost.
    pub has_restored_log: bool,
    /// The number of the log's last durable record.
    pub durable_records: u64,
    /// How far the log had reached at that record, for the guard's check at the next start.
    pub log_note: Option<synod_database::guard::LogNote>,
    /// The number of the log's last record. It is set when the log is closed.
    pub records_at_close: u64,
    /// The entries in the log, and their size.
    pub kept_entries: u64,
    pub kept_bytes: u64,
}

/// The parts of `Shared` that depend on the data directory or the options. The others begin empty.
pub struct SharedParts {
    pub views: FjallViews,
    pub metrics: Arc<Metrics>,
    pub members: Members,
    pub lives: LivesFile,
    pub unlisted: UnlistedFile,
    pub shards: Shards,
    pub freshness: Freshness,
    pub moving: Moving,
    pub accounts: Accounts,
    pub outcomes: OutcomesFile,
    pub etcd_version: EtcdVersion,
}

impl Shared {
    pub fn new(parts: SharedParts) -> Shared {
        Shared {
            core: Combiner::default(),
            batcher: Batcher::default(),
            disk: Combiner::default(),
            syncs_quickly: AtomicBool::new(false),
            apply: Combiner::default(),
            engine_lags: AtomicBool::new(false),
            clients: Clients::default(),
            metrics: parts.metrics,
            etcd_version: parts.etcd_version,
            store: PublishedStore::new(parts.views),
            damage: PublishedDamage::default(),
            scrubs: Scrubs::default(),
            retries: Retries::default(),
            lag: Mutex::default(),
            alarms: Alarms::default(),
            auth: Auth::default(),
            members: parts.members,
            shards: parts.shards,
            moving: parts.moving,
            backups: Backups::default(),
            writers: Writers::default(),
            lives: parts.lives,
            unlisted: parts.unlisted,
            outcomes: parts.outcomes,
            recovery: Recovery::default(),
            freshness: parts.freshness,
            watch_backlogs: Backlogs::default(),
            hashes: AnsweredHashes::default(),
            accounts: Arc::new(parts.accounts),
            inspection: Inspection::default(),
            recorder: Arc::default(),
            raft_status: RwLock::default(),
            measurements: Mutex::default(),
            leader: watch::Sender::default(),
            own_ids: AtomicU64::new(0),
            own_lease_keys_until: Mutex::new(None),
            failure: watch::Sender::new(None),
        }
    }

    /// How far this member's log is behind the leader's.
    pub fn lag(&self) -> MutexGuard<'_, Lag> {
        self.lag.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Gives the core inputs. Unless the load is heavy, the caller runs the core's step on its own
    /// thread, which saves a wake-up. Returns `false` when the member has stopped.
    pub fn submit(&self, inputs: impl IntoIterator<Item = CoreInput>) -> bool {
        if self.is_heavily_loaded() {
            return self.core.enqueue(inputs);
        }
        let submitted = catch_unwind(AssertUnwindSafe(|| self.core.run_or_enqueue(inputs)));
        submitted.unwrap_or_else(|panic| {
            self.fail(panic_text(&*panic));
            false
        })
    }

    /// Gives the core inputs that were read from a connection. Under load they wait until this
    /// thread has served its other connections that are ready. Otherwise, with a connection for
    /// each client, each request would become a message to the leader.
    pub fn submit_batched(self: &Arc<Self>, inputs: impl IntoIterator<Item = CoreInput>) {
        if self.is_lightly_loaded() {
            self.submit(inputs);
        } else if self.core.defer(inputs) {
            // The task runs after the others that are ready. Without a runtime, `deferred` is
            // dropped here, which submits the inputs at once.
            let deferred = SubmitDeferred(Arc::clone(self));
            if let Ok(runtime) = Handle::try_current() {
                runtime.spawn(async move {
                    tokio::task::yield_now().await;
                    drop(deferred);
                });
            }
        }
    }

    /// What the failure detector has measured.
    pub fn measurements(&self) -> MutexGuard<'_, Measurements> {
        self.measurements.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether batches are large enough for a thread each.
    pub fn is_heavily_loaded(&self) -> bool {
        self.clients.waiting() > INLINE_CLIENTS_MAX
    }

    /// Whether so few clients wait that nothing is gained by batches.
    pub fn is_lightly_loaded(&self) -> bool {
        self.clients.waiting() <= LIGHT_LOAD_CLIENTS_MAX
    }

    pub fn set_syncs_quickly(&self, quickly: bool) {
        self.syncs_quickly.store(quickly, Ordering::Relaxed);
    }

    /// Whether syncing the log is likely to be quicker than waking a thread.
    pub fn syncs_quickly(&self) -> bool {
        self.syncs_quickly.load(Ordering::Relaxed)
    }

    pub fn set_engine_lags(&self, lags: bool) {
        self.engine_lags.store(lags, Ordering::Relaxed);
    }

    /// Whether applying is likely not to wait for the engine.
    pub fn applies_quickly(&self) -> bool {
        !self.engine_lags.load(Ordering::Relaxed)
    }

    /// The view of [`Shared::held_view`], without the set of held keys. That is enough for reading
    /// the state that all members have.
    pub fn view(&self) -> Result<Arc<StoreView>, StoreError> {
        Ok(self.held_view()?.view)
    }

    /// The records of the continuous backups, each with its age.
    pub fn review_backups(&self) -> Result<Vec<(Record, Duration)>, StoreError> {
        let view = self.view()?;
        let records = Record::all(&*view)?;
        let store = (view.revision(), auth_version_of(&*view)?);
        Ok(self.backups.ages().review(records, store, unix_millis()))
    }

    /// The last reports of the backups' writers, each with the time since it came.
    pub fn review_writers(&self) -> Vec<crate::proto::backup::Writer> {
        let states = self.view().and_then(|view| Record::writers(&*view));
        states.map(|states| self.writers.review(states, Instant::now())).unwrap_or_default()
    }

    /// Whether compacted history may wait for a backup whose writer reports this record.
    pub fn may_hold_history(&self, record: &Record) -> bool {
        let facts = self.alarms.facts();
        self.backups.ages().may_hold_history(record, &facts, self.store.revision(), unix_millis())
    }

    /// See [`PublishedStore::held_view`].
    pub fn held_view(&self) -> Result<HeldView, StoreError> {
        self.store.held_view(&self.shards)
    }

    pub fn raft_status(&self) -> RaftStatus {
        self.raft_status.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn update_raft_status(&self, update: impl FnOnce(&mut RaftStatus)) {
        update(&mut self.raft_status.write().unwrap_or_else(PoisonError::into_inner));
    }

    /// An id for a watch stream, or for a job that no command causes. These count down from the
    /// top, and those of commands count up from a random start of at most 2^61, so they never meet.
    pub fn next_own_id(&self) -> RequestId {
        RequestId(u64::MAX - self.own_ids.fetch_add(1, Ordering::Relaxed))
    }

    /// Stops the member because of a failure. The first reason counts.
    pub fn fail(&self, reason: String) {
        self.failure.send_if_modified(|failure| {
            let first = failure.is_none();
            if first {
                *failure = Some(reason);
            }
            first
        });
        self.stop();
    }

    /// Why the member failed, once it has.
    pub fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.subscribe()
    }

    /// Ends the threads once their queues are empty.
    pub fn stop(&self) {
        self.store.views.begin_close();
        self.core.close();
        self.clients.close();
    }
}
