//! The state of a replica that is in its store, and its configuration.
//!
//! Many of the fields beside the store are decoded copies of its [`metadata`]. [`changes`] has what
//! each entry does to them, with [`shards`] for the shard map and [`mirror`] for a move.

mod changes;
mod cluster;
mod holdings;
mod lease_spans;
mod mirror;
mod shards;

use std::sync::Arc;
use std::time::Duration;

use synod_machine::{NodeId, Output};
use synod_raft::SnapshotMeta;
use synod_storage::kv::Kv;
use synod_storage::mvcc::{LeaseId, Store, StoreError};

use self::cluster::Cluster;
use self::holdings::Holdings;
pub(super) use self::holdings::{DropProof, PersistedKeys};
use self::lease_spans::LeaseSpans;
use super::damage::FirstOutcomes;
use super::failure::expect_engine;
use super::{ReplicaConfig, Tally};
use crate::Level;
use crate::auth::{AuthState, META_STATE};
use crate::backup::records::hold_history;
use crate::codec::{decode_stored, unknown_version};
use crate::flaws::{DamageFlaw, MaintenanceFlaw};
use crate::lessor::LEASE_SECONDS_MAX;
use crate::level::too_new;
use crate::metadata::{self, META_POINT, META_SESSIONS};
use crate::move_state::MoveState;
use crate::moving::witness;
use crate::node::{Applied, Done, Node};
use crate::quota::{DiskSpace, Quota, Usage};
use crate::session::Sessions;
use crate::shard_map::{AutoMode, Intents, META_AUTO, META_INTENTS, META_SHARDS, ShardMap};

pub(super) struct State<K: Kv> {
    pub config: ReplicaConfig,
    pub store: Store<K>,
    /// The last applied entry.
    pub point: SnapshotMeta,
    pub sessions: Sessions,
    pub auth: AuthState,
    pub cluster: Cluster,
    pub map: ShardMap,
    /// The steps that operators allow the planner to take.
    pub auto: AutoMode,
    pub intents: Intents,
    /// The keys that this member has.
    pub holdings: Holdings,
    /// The state of a live migration or a standby.
    pub moving: Arc<MoveState>,
    /// Whether a move has replaced the store since the last chunk of a snapshot arrived. The chunks
    /// so far are of no use then.
    pub was_emptied: bool,
    /// Where the keys of each lease can be. It is kept in memory only, so it is empty after a start
    /// or a snapshot.
    pub lease_spans: LeaseSpans,
    /// Whether the store may have something to sweep.
    pub compacting: bool,
    /// When an operator gives up a shard, its members clear it and then hold it as an empty one.
    /// This is set if damage has interrupted that. No entry is applied until
    /// [`State::hold_abandoned`] has succeeded.
    pub must_hold_abandoned: bool,
    /// What the entries did that a crash would make this member apply again.
    pub outcomes: FirstOutcomes,
    pub tally: Tally,
    /// The node's boot number, or 0 until the node has told it. Clients wait for the proposals of
    /// this boot.
    pub boot: u64,
    /// The replica's clock, which is the sum of the node's ticks. It stands still while the
    /// keyspace is whole.
    pub now: Duration,
    /// The leader that the node knew at the last tick.
    pub leader: Option<NodeId>,
    /// The disk, as the driver of a divided keyspace has measured it last.
    pub disk: DiskSpace,
}

impl<K: Kv> State<K> {
    pub fn open(config: ReplicaConfig, engine: K) -> Result<Self, StoreError> {
        let mut store = Store::open(engine)?;
        store.set_range_tombstone_keys_min(config.marked_keys_min);
        let mut state = State {
            point: SnapshotMeta { configuration: config.bootstrap.clone(), ..SnapshotMeta::default() },
            config,
            store,
            sessions: Sessions::default(),
            auth: AuthState::default(),
            cluster: Cluster::default(),
            map: ShardMap::default(),
            auto: AutoMode::default(),
            intents: Intents::default(),
            holdings: Holdings::default(),
            moving: Arc::default(),
            was_emptied: false,
            lease_spans: LeaseSpans::default(),
            compacting: true,
            must_hold_abandoned: false,
            outcomes: FirstOutcomes::default(),
            tally: Tally::default(),
            boot: 0,
            now: Duration::ZERO,
            leader: None,
            disk: DiskSpace::default(),
        };

        state.load()?;
        // A crash may have interrupted the clearing of a shard that was given up at the newest
        // revision.
        if state.abandoned()?.iter().any(|(_, given_up_at)| *given_up_at == state.store.revision()) {
            state.hold_abandoned();
            state.flush();
        }
        // The configuration stays as it is. The call only passes a planted bug on to the store.
        state.set_sharding(state.config.sharding.clone());
        Ok(state)
    }

    /// Decodes the store's metadata into the fields, at a start and after a snapshot. Everything
    /// that an installed snapshot lacks is reset: the state of two replicas must not be mixed.
    pub fn load(&mut self) -> Result<(), StoreError> {
        if let Some(bytes) = self.store.meta(META_POINT)? {
            let (point, level) = metadata::decode_point(bytes)
                .ok_or_else(|| unknown_version("log position and membership"))?;
            if level > Level::NEWEST {
                return Err(StoreError::Engine(too_new("the store", level)));
            }
            self.point = point;
            self.cluster.status.level = level;
        }
        self.outcomes.forget_through(self.point.index);

        self.cluster.load(&self.store)?;
        self.sessions = decode_stored(self.store.meta(META_SESSIONS)?, "sessions")?.unwrap_or_default();
        // With this planted bug, the users are loaded only at a start, while `boot` is still 0.
        let keeps_users = self.config.flaws.snapshot_keeps_users && self.boot > 0;
        if !keeps_users {
            self.auth = AuthState::load(self.store.meta(META_STATE)?)?;
        }
        self.map = decode_stored(self.store.meta(META_SHARDS)?, "shards")?.unwrap_or_default();
        self.auto = decode_stored(self.store.meta(META_AUTO)?, "orders for the planner")?.unwrap_or_default();
        self.intents = decode_stored(self.store.meta(META_INTENTS)?, "intents")?.unwrap_or_default();
        self.moving = Arc::new(MoveState::load(|name| self.store.meta(name))?);
        self.lease_spans = LeaseSpans::default();

        // Backups and standbys make the store retain compacted history.
        hold_history(&mut self.store)?;
        witness::hold_history(&mut self.store)?;
        self.holdings.load(&self.store, self.point.index)
    }

    /// Writes the changes so far to the engine, in one batch with the position and the sessions.
    pub fn flush(&mut self) {
        self.record_position();
        expect_engine(self.store.flush());
    }

    /// Adds the last applied entry and the sessions to the store's next flush.
    fn record_position(&mut self) {
        // The store has not counted the entries that had no operation for it.
        if self.store.applied_index() < self.point.index.0 {
            self.store.skip(self.point.index.0);
        }
        self.store.set_meta(META_POINT, Some(metadata::encode_point(&self.point, self.cluster.status.level)));
        self.store.set_meta(META_SESSIONS, Some(self.sessions.encode()));
    }

    /// Whether this member's keys are corrupt, so that they must not spread.
    pub fn is_corrupt(&self) -> bool {
        self.cluster.is_corrupt(self.config.me)
    }

    pub fn has_damage_flaw(&self, flaw: DamageFlaw) -> bool {
        self.config.damage_flaw == Some(flaw)
    }

    /// All leases, with their times to live.
    pub fn leases(&self) -> Result<Vec<(LeaseId, Duration)>, StoreError> {
        let leases = self.store.resident_view().leases()?;
        Ok(leases.into_iter().map(|(id, ttl)| (id, seconds(ttl))).collect())
    }

    /// The remaining times that the store has recorded for leases, for a node that knows none.
    pub fn recorded_leases(&self) -> Applied {
        let recorded = expect_engine(self.store.resident_view().lease_checkpoints()).into_iter();
        let checkpoints = recorded.map(|(id, remaining)| (id, Some(seconds(remaining)))).collect();
        Applied { index: self.point.index, checkpoints, ..Applied::default() }
    }

    /// Reports to the node which configuration the list of members requires.
    pub fn report_list(&self, out: &mut Output<Node>) {
        let Some(list) = self.cluster.list() else { return };
        if self.cluster.status.level >= Level::OBSERVERS {
            out.done(Done::Observers { version: list.version, observers: list.observers.clone() });
        }
        let mut configuration = list.configuration();
        if self.config.flaws.removed_voter_counts {
            configuration.voters.extend(&list.removed);
        }
        out.done(Done::Listed(configuration));
    }

    pub fn quota(&self) -> Quota {
        Quota { limit_bytes: self.config.quota_bytes_max, flaw: self.config.maintenance_flaw }
    }

    /// The size of the store as the quota counts it.
    pub fn usage(&self) -> Usage {
        let counts_dead_data = self.config.maintenance_flaw == Some(MaintenanceFlaw::DeadDataCounts);
        let bytes = if counts_dead_data { self.store.size_bytes() } else { self.store.quota_bytes() };
        let usage = Usage::new(bytes, self.store.revision(), self.store.compacted());
        Usage { is_counting: self.store.is_counting(), ..usage }
    }
}

/// A time to live in seconds as a duration, within the bounds for a lease.
fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.clamp(0, LEASE_SECONDS_MAX).unsigned_abs())
}
