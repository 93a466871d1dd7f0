//! The configuration of a replica.

use std::time::Duration;

use synod_machine::NodeId;
use synod_raft as raft;
use synod_storage::mvcc::RANGE_TOMBSTONE_KEYS_MIN;

use crate::flaws::{DamageFlaw, Flaws, MaintenanceFlaw, ShardFlaw};
use crate::shard_map::PlannerConfig;

/// The configuration of a replica. Begin with [`ReplicaConfig::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ReplicaConfig {
    /// The node of this replica, whose clients it answers.
    pub me: NodeId,
    /// The cluster's first members.
    pub bootstrap: raft::Configuration,
    /// The number of applied entries after which the engine is requested to make them durable.
    /// Until then the log keeps them.
    pub persist_entries: u64,
    /// The bytes of applied entries after which the engine is requested to make them durable.
    pub persist_bytes: usize,
    /// The number of compacted changes that one idle step removes.
    pub compact_step_changes: usize,
    /// From this number of keys on, a deletion writes a range tombstone. All replicas of a cluster
    /// need the same number, for as long as the cluster exists; tests use a small one.
    #[doc(hidden)]
    pub marked_keys_min: u64,
    /// The size of a snapshot's chunk in bytes.
    pub chunk_bytes: usize,
    /// The limit for [`Replica::quota_bytes`](super::Replica::quota_bytes); 0 for none.
    pub quota_bytes_max: u64,
    /// The member's zone, such as a rack; empty for none.
    pub zone: String,
    /// The times and sizes of the work in a divided keyspace.
    pub sharding: ShardingConfig,
    /// Known bugs, switched on by tests.
    #[doc(hidden)]
    pub flaws: Flaws,
    /// A known bug of the quota or the maintenance, switched on by tests.
    #[doc(hidden)]
    pub maintenance_flaw: Option<MaintenanceFlaw>,
    /// A known bug of the repair, switched on by tests.
    #[doc(hidden)]
    pub damage_flaw: Option<DamageFlaw>,
}

impl ReplicaConfig {
    /// The defaults for a cluster that began with these members.
    pub fn new(me: NodeId, bootstrap: raft::Configuration) -> Self {
        ReplicaConfig {
            me,
            bootstrap,
            persist_entries: 10_000,
            persist_bytes: 8 << 20,
            compact_step_changes: 1_000,
            marked_keys_min: RANGE_TOMBSTONE_KEYS_MIN,
            chunk_bytes: 1 << 20,
            quota_bytes_max: 0,
            zone: String::new(),
            sharding: ShardingConfig::default(),
            flaws: Flaws::default(),
            maintenance_flaw: None,
            damage_flaw: None,
        }
    }
}

/// The times and sizes of the work in a divided keyspace.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ShardingConfig {
    /// The interval of the node's ticks. The replica measures all times below in these steps.
    pub tick: Duration,
    /// The time between two reports of a member.
    pub report_every: Duration,
    /// A member that was silent for this time is out of touch.
    pub silence: Duration,
    /// A member is behind if it lacked, at its last report, an entry that is older than this.
    pub lag_max: Duration,
    /// The log may always be this number of entries ahead of a replica that is not behind. Beyond
    /// that, changes may have to wait for the replica.
    pub lag_entries_min: u64,
    /// After this time without an answer, a call (a request to a replica of a shard) goes to the
    /// next replica.
    pub call_timeout: Duration,
    /// A client's request fails after this time without any progress.
    pub patience: Duration,
    /// Compacted history is removed after this time, so that watches at other members can fetch
    /// the events from just before a compaction.
    pub sweep_delay: Duration,
    /// The approximate size of an answer to a call, in bytes. Answers over a slow link are smaller.
    pub page_bytes: usize,
    /// A larger answer travels in pieces of this size. A page ends after a whole key or event, and
    /// an event with its previous version can be larger than any frame.
    pub piece_bytes: usize,
    /// The most bytes of the results of changes that are kept for the members which proposed them.
    pub results_bytes_max: usize,
    /// The most bytes of shards that a member copies from others in a second.
    pub copy_bytes_per_second: u64,
    /// The most bytes of entries that the log keeps in memory for replicas that are away or behind.
    /// At a quarter of this bound, the leader replaces the replicas that it waits for, if it can.
    /// Beyond the bound, clients' changes are refused as overloaded. The bound must be well above
    /// the bytes that Raft retains by itself, or the refusals never end.
    pub log_bytes_max: usize,
    /// The times and rates of the planner.
    pub planner: PlannerConfig,
    /// A known bug, switched on by tests.
    #[doc(hidden)]
    pub flaw: Option<ShardFlaw>,
}

impl Default for ShardingConfig {
    fn default() -> Self {
        ShardingConfig {
            tick: Duration::from_millis(100),
            report_every: Duration::from_millis(500),
            silence: Duration::from_secs(2),
            lag_max: Duration::from_secs(1),
            lag_entries_min: 4_096,
            call_timeout: Duration::from_millis(500),
            patience: Duration::from_secs(3),
            sweep_delay: Duration::from_secs(3),
            page_bytes: 1 << 20,
            piece_bytes: 4 << 20,
            results_bytes_max: 64 << 20,
            copy_bytes_per_second: 100_000_000,
            log_bytes_max: 2 << 30,
            planner: PlannerConfig::default(),
            flaw: None,
        }
    }
}

impl ShardingConfig {
    pub(super) fn copy_bytes_per_tick(&self) -> u64 {
        (self.copy_bytes_per_second.saturating_mul(self.tick.as_micros() as u64) / 1_000_000).max(1)
    }
}
