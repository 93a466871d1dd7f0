//! The state of a move from another cluster, as this member has applied it. Without a move, a
//! request checks one flag.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use synod_database::move_state::{MoveState, Phase};
use synod_database::moving::Progress;
use synod_database::replica::Replica;
use synod_datadir::MemberConfig;
use synod_machine::Mono;
use synod_storage::kv::Kv;
use tokio::sync::watch;

use crate::engine::source::{Etcd, FollowOptions, SavedFile};

pub struct Moving {
    is_active: AtomicBool,
    is_fenced: AtomicBool,
    /// The move's state with the store's revisions. These are only kept up to date during a move.
    pub progress: watch::Sender<Progress>,
    /// The state within `progress`, for tasks that need not wake with each revision.
    pub state: watch::Sender<Arc<MoveState>>,
    /// The client of the source, whether that is etcd or a primary.
    pub source: Etcd,
    pub saved_copy: SavedFile,
    /// The origin of the move's `Mono` times.
    pub began: Instant,
    /// See [`Host::current_at`](synod_database::moving::Host::current_at).
    pub current_at: watch::Sender<Option<Mono>>,
    /// By how many revisions the following cluster was last behind the leading one, or why that is
    /// not known. It is `None` until the source has been asked.
    pub lag: watch::Sender<Option<Result<i64, String>>>,
}

impl Moving {
    pub fn new(options: FollowOptions, config: &MemberConfig) -> Moving {
        Moving {
            is_active: AtomicBool::new(!options.members.is_empty()),
            is_fenced: AtomicBool::new(false),
            progress: watch::Sender::default(),
            state: watch::Sender::default(),
            source: Etcd::new(options, config),
            saved_copy: SavedFile::new(&config.data_dir),
            began: Instant::now(),
            current_at: watch::Sender::default(),
            lag: watch::Sender::default(),
        }
    }

    /// Whether a move is under way, or this member was started to begin one.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Acquire)
    }

    /// See [`MoveState::is_fenced`].
    pub fn is_fenced(&self) -> bool {
        self.is_fenced.load(Ordering::Acquire)
    }

    pub fn phase(&self) -> Phase {
        self.state.borrow().phase
    }

    /// Whether a move is active, and this member has no usable copy of the source's keys.
    pub fn lacks_copy(&self) -> bool {
        self.is_active() && matches!(self.phase(), Phase::Idle | Phase::Copying | Phase::Stale)
    }

    pub fn last_lag(&self) -> Result<i64, String> {
        self.lag.borrow().clone().unwrap_or_else(|| Err("the source was not asked yet".to_owned()))
    }

    /// The first thing that keeps this cluster from following its source. A cluster that leads
    /// serves its clients even if the source does not repeat its changes. So its only problem is a
    /// rival: a second cluster that may take changes after a forced switch.
    pub fn problem(&self) -> Option<String> {
        if !self.is_active() {
            return None;
        }
        let state = Arc::clone(&self.state.borrow());
        // `at_rest` counts an unfinished switch or return as the phase in which it began.
        if matches!(state.phase.at_rest(), Phase::Leading) {
            return state.rival().map(str::to_owned);
        }
        let unreachable = self.lag.borrow().clone().and_then(Result::err);
        // While a copy is made, the leader's notes report its progress, and are no problems.
        let are_notes_progress =
            matches!(state.phase, Phase::Idle | Phase::Copying) && !state.has_fallen_behind();
        let note = if are_notes_progress { None } else { state.notes.values().next().cloned() };
        let other_history = state.parting().map(str::to_owned);
        other_history.or(unreachable).or(note)
    }

    /// Publishes the replica's state. Returns whether the member's watches must end, because the
    /// keys in its store must not be shown any more.
    pub fn publish<K: Kv>(&self, replica: &Replica<K>) -> bool {
        let state = replica.move_state();
        let is_new = !Arc::ptr_eq(&self.state.borrow(), state);
        if !self.is_active() && !is_new {
            return false;
        }
        if is_new {
            self.is_fenced.store(state.is_fenced(), Ordering::Release);
            self.source.follow(state, replica.auth().version().enabled);
            self.state.send_replace(Arc::clone(state));
        }
        let revision = replica.revision();
        let compacted = replica.compacted();
        self.progress.send_replace(Progress { state: Arc::clone(state), revision, compacted });
        // Before the move has begun, the flag keeps the value that the options gave it.
        if state.phase != Phase::Idle {
            self.is_active.store(state.phase.is_under_way(), Ordering::Release);
        }
        is_new && state.phase.passes_reads_on()
    }
}
