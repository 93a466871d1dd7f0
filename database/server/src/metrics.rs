//! The server's metrics. Those that etcd has, too, have its names, so that dashboards and alerts
//! keep working.
//!
//! Each metric is a handle that any thread can change without a lock. The exposition is Prometheus'
//! text format 0.0.4, which adds `_total` to the names of counters. A counter that etcd names
//! without `_total` is a gauge here, and is exposed as a counter.

mod applies;
mod clients;
mod exposition;
mod node;
mod process;
mod requests;
mod rpc;
mod snapshots;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Metric, Registry};
use synod_database::Tally;
use synod_transport::Counts;

use applies::ApplyDurations;
pub use exposition::CONTENT_TYPE;
use requests::RequestDurations;
pub(crate) use requests::RequestType;
pub use rpc::{Rpc, RpcCounters, RpcMetrics};
pub(crate) use snapshots::SnapshotMetrics;

use crate::health::Health;
#[allow(deprecated)]
pub use crate::released::renamed::Call;

/// A gauge with fractions.
pub type FloatGauge = Gauge<f64, AtomicU64>;

/// Expands to its argument, or to the default value if there is none.
macro_rules! or_default {
    () => {
        Default::default()
    };
    ($make:expr) => {
        $make
    };
}

/// Defines [`Metrics`] from rows of the form `field: Type = "name" | "alias", constructor;`, in
/// which the aliases and the constructor are optional. The doc comment of a row is also the
/// metric's help text in the exposition.
macro_rules! metrics {
    ($($(#[doc = $doc:literal])* $field:ident: $kind:ty = $name:literal $(| $alias:literal)* $(, $make:expr)?;)*) => {
        /// Every metric of a member.
        pub struct Metrics {
            registry: Mutex<Registry>,
            /// Counters of RPCs.
            pub rpc: RpcMetrics,
            /// The health of the member's parts.
            pub health: Health,
            pub(crate) apply_durations: Arc<ApplyDurations>,
            pub(crate) request_durations: Arc<RequestDurations>,
            pub(crate) snapshots_sent: SnapshotMetrics,
            pub(crate) snapshots_received: SnapshotMetrics,
            $($(#[doc = $doc])* pub $field: $kind,)*
        }

        impl Metrics {
            /// Creates all metrics, at zero.
            pub fn new() -> Self {
                let mut registry = Registry::default();
                let rpc = RpcMetrics::register(&mut registry);
                let apply_durations = collect(&mut registry, ApplyDurations::default());
                let request_durations = collect(&mut registry, RequestDurations::default());
                let snapshots_sent = SnapshotMetrics::register(&mut registry, "send", "To");
                let snapshots_received = SnapshotMetrics::register(&mut registry, "receive", "From");
                $(
                    let help = concat!($($doc),*);
                    let $field: $kind = register(&mut registry, $name, help, or_default!($($make)?));
                    $(register(&mut registry, $alias, help, $field.clone());)*
                )*
                let registry = Mutex::new(registry);
                let health = Health::default();
                Metrics {
                    registry, rpc, health, apply_durations, request_durations, snapshots_sent,
                    snapshots_received, $($field),*
                }
            }
        }
    };
}

// Names after `|` are further names that etcd has, or had in 3.4, for the same number.
metrics! {
    /// Whether a leader is known.
    has_leader: Gauge = "etcd_server_has_leader";
    /// Whether this member leads.
    is_leader: Gauge = "etcd_server_is_leader";
    /// Whether this member is a learner.
    is_learner: Gauge = "etcd_server_is_learner";
    /// Whether this member answers all requests without a vote.
    is_observer: Gauge = "synod_server_is_observer";
    /// Whether this member has lost data, and has no vote until it has caught up.
    is_recovering: Gauge = "synod_server_is_recovering";
    /// The format level that a program needs to read this member's log and store.
    cluster_format_level: Gauge = "synod_cluster_format_level";
    /// The highest format level that this program reads.
    format_level_max: Gauge = "synod_server_format_level_max";
    /// Whether this member's disk has too few free bytes or inodes for puts.
    is_disk_full: Gauge = "synod_server_is_disk_full";
    /// Seconds since the leader had entries that this member still lacks; 0 below five seconds.
    lag_seconds: Gauge = "synod_server_lag_seconds";
    /// Seconds for which the attempts at some work in the background have failed; 0 below five
    /// seconds.
    failing_seconds: Family<[(&'static str, &'static str); 1], Gauge> = "synod_server_work_failing_seconds";
    /// Members that vote.
    voters: Gauge = "synod_cluster_voters";
    /// Members that answer all requests without a vote.
    observers: Gauge = "synod_cluster_observers";
    /// Votes that observers have taken since this member's start.
    votes_moved: Counter = "synod_cluster_votes_moved";
    /// Changes of leader seen.
    leader_changes: Counter = "etcd_server_leader_changes_seen";
    /// Log entries committed.
    proposals_committed: Gauge = "etcd_server_proposals_committed_total";
    /// Log entries applied.
    proposals_applied: Gauge = "etcd_server_proposals_applied_total";
    /// Proposals that wait to be applied.
    proposals_pending: Gauge = "etcd_server_proposals_pending";
    /// Proposals that failed.
    proposals_failed: Counter = "etcd_server_proposals_failed";
    /// Linearizable reads whose confirmation failed.
    read_indexes_failed: Counter = "etcd_server_read_indexes_failed";
    /// Linearizable reads whose confirmation timed out.
    slow_read_indexes: Counter = "etcd_server_slow_read_indexes";
    /// Heartbeats that left more than one interval too late, for each member that got them.
    late_heartbeats: Counter = "etcd_server_heartbeat_send_failures";
    /// Learners that were promoted while this member was the leader.
    promotions: Gauge = "etcd_server_learner_promote_successes";
    /// Promotions that were requested from this member and refused.
    promotion_failures: Family<[(&'static str, &'static str); 1], Gauge> = "etcd_server_learner_promote_failures";
    /// Whether this member is receiving a snapshot of the leader.
    snapshot_applying: Gauge = "etcd_server_snapshot_apply_in_progress_total";
    /// Seconds that it took to receive and store a snapshot of the leader.
    snapshot_save_seconds: Histogram = "etcd_snap_db_save_total_duration_seconds", doubling(0.1, 10);
    /// Seconds that it took to make a snapshot of the leader durable.
    snapshot_sync_seconds: Histogram = "etcd_snap_db_fsync_duration_seconds", doubling(0.001, 14);
    /// The last result of each check of /livez and /readyz: 1 if it passed.
    check_results: Family<[(&'static str, &'static str); 2], Gauge> = "etcd_server_healthcheck";
    /// Checks of /livez and /readyz, by result.
    checks: Family<[(&'static str, &'static str); 3], Counter> = "etcd_server_healthchecks";
    /// The revision of users and roles.
    auth_revision: Gauge = "etcd_debugging_auth_revision";
    /// Applies that were slow.
    slow_applies: Counter = "etcd_server_slow_apply";
    /// The space quota in bytes.
    quota_bytes: Gauge = "etcd_server_quota_backend_bytes";
    /// Health probes that found the member well.
    health_success: Gauge = "etcd_server_health_success";
    /// Health probes that found the member unwell.
    health_failures: Gauge = "etcd_server_health_failures";
    /// The version of etcd that this member reports.
    server_version: Family<[(&'static str, &'static str); 1], Gauge> = "etcd_server_version";
    /// The cluster's version.
    cluster_version: Family<[(&'static str, &'static str); 1], Gauge> = "etcd_cluster_version";
    /// This program's own version.
    synod_version: Family<[(&'static str, &'static str); 1], Gauge> = "synod_version";
    /// Whether Synod does what each feature gate of etcd enables.
    features: Family<[(&'static str, &'static str); 2], Gauge> = "etcd_server_feature_enabled";
    /// The alarms that are raised.
    alarms: Family<[(&'static str, String); 2], Gauge> = "etcd_debugging_server_alarms";
    /// 1 for each member of the cluster, and 0 for each former one.
    known_peers: Family<[(&'static str, String); 2], Gauge> = "etcd_network_known_peers";
    /// This member's identity.
    server_id: Family<[(&'static str, String); 1], Gauge> = "etcd_server_id";
    /// Seconds of each fsync of the log.
    wal_fsync_seconds: Histogram = "etcd_disk_wal_fsync_duration_seconds", doubling(0.001, 14);
    /// Log entries that were released: they are durable in the store, and further back than
    /// followers may need.
    log_released: Counter = "synod_raft_log_released_entries";
    /// Entries in the log. It grows while most replicas of a shard are away.
    log_kept: Gauge = "synod_raft_log_kept_entries";
    /// Seconds that this member has spent as the leader on ordering and sending entries.
    leader_log_seconds: Counter<f64, AtomicU64> = "synod_leader_log_seconds";
    /// Shards that this member holds, or is copying.
    shard_replicas: Family<[(&'static str, &'static str); 1], Gauge> = "synod_shard_replicas";
    /// Shards that take no changes, because most of their replicas are out of touch.
    shards_unavailable: Gauge = "synod_shards_unavailable";
    /// Shards that need a step which the planner does not take. Only the leader counts them.
    shards_waiting: Family<[(&'static str, String); 2], Gauge> = "synod_shards_waiting";
    /// Bytes of shards that this member has copied from others.
    shard_copied_bytes: Counter = "synod_shard_copied_bytes";
    /// Seconds from the first decision about a change over several shards until it was applied.
    decision_seconds: Histogram = "synod_shard_decision_wait_seconds", doubling(0.0001, 16);
    /// Requests of this member's clients that needed the keys or results of other members.
    passed_on: Counter = "synod_requests_passed_on";
    /// Bytes written to the log.
    wal_write_bytes: Gauge = "etcd_disk_wal_write_bytes_total";
    /// Seconds of each write to the log, without its fsync.
    wal_write_seconds: Histogram = "etcd_disk_wal_write_duration_seconds", doubling(0.001, 14);
    /// Seconds of each defragmentation.
    defrag_seconds: Histogram = "etcd_disk_backend_defrag_duration_seconds", doubling(0.1, 13);
    /// Whether a defragmentation is under way.
    defragmenting: Gauge = "etcd_disk_defrag_inflight";
    /// Seconds of each snapshot for a client.
    backup_seconds: Histogram = "etcd_disk_backend_snapshot_duration_seconds", doubling(0.01, 17);
    /// Seconds of each hash of the whole store.
    hash_seconds: Histogram = "etcd_mvcc_hash_duration_seconds", doubling(0.01, 15);
    /// Seconds of each hash of the keys up to a revision.
    hash_kv_seconds: Histogram = "etcd_mvcc_hash_rev_duration_seconds", doubling(0.01, 15);
    /// Seconds of each durable commit of the store, which also is the snapshot that shortens the
    /// log.
    backend_commit_seconds: Histogram = "etcd_disk_backend_commit_duration_seconds" | "etcd_snap_fsync_duration_seconds" | "etcd_debugging_snap_save_total_duration_seconds", doubling(0.001, 14);
    /// Seconds of each commit that is not durable yet.
    apply_seconds: Histogram = "synod_server_apply_duration_seconds", doubling(0.0001, 16);
    /// Bytes of keys, history and leases that the quota counts.
    store_bytes: Gauge = "etcd_mvcc_db_total_size_in_bytes" | "etcd_debugging_mvcc_db_total_size_in_bytes";
    /// The size of the store in use. It equals the total, because the quota counts no dead data.
    store_bytes_in_use: Gauge = "etcd_mvcc_db_total_size_in_use_in_bytes";
    /// Bytes the store takes on disk, with dead data and the changes that wait to be written.
    engine_bytes: Gauge = "synod_store_disk_bytes";
    /// Estimated bytes of those that a defragmentation would leave.
    engine_live_bytes: Gauge = "synod_store_disk_live_bytes";
    /// The format of the store's files: 3 or 4.
    store_format: Gauge = "synod_store_format";
    /// The phase of a move from etcd, such as 2 for following, 3 for stale and 5 for leading.
    move_phase: Gauge = "synod_move_phase";
    /// The revisions that one cluster of a move is behind the other; -1 if etcd does not answer.
    move_lag: Gauge = "synod_move_lag_revisions";
    /// When the hashes of etcd and Synod were last equal, in seconds since 1970.
    move_equal_at: Gauge = "synod_move_equal_timestamp_seconds";
    /// Up to when a standby is known to have all changes, in seconds since 1970.
    move_complete_at: Gauge = "synod_move_complete_timestamp_seconds";
    /// 1 while this cluster refuses its clients, because its standby leads.
    move_fenced: Gauge = "synod_move_fenced";
    /// The notes that `synod move status` shows. After the copy, each is a problem.
    move_notes: Gauge = "synod_move_notes";
    /// The age of the oldest continuous backup, in whole seconds; -1 if there is none.
    backup_age: Gauge = "synod_backup_age_seconds";
    /// The longest time since the writer of a backup has reported; -1 if none has.
    backup_silence: Gauge = "synod_backup_silence_seconds";
    /// Whether values of the format before are still being moved.
    store_converting: Gauge = "synod_store_converting";
    /// Whether the store fails to free the space of dead values, or to convert its values.
    store_collector_failing: Gauge = "synod_store_collector_failing";
    /// Values and spans of the store that are damaged, and not repaired yet.
    damaged_items: Gauge = "synod_store_damaged_items";
    /// Damaged entries of the store that other members have restored.
    repaired_entries: Counter = "synod_repair_restored_entries";
    /// Bytes that other members have sent for repairs.
    repair_bytes: Counter = "synod_repair_received_bytes";
    /// Keys of changes that were read ahead, because the store's files are not all in memory.
    read_ahead_keys: Counter = "synod_read_ahead_keys";
    /// Complete passes of the scrubber over the store.
    scrub_passes: Counter = "synod_scrub_passes";
    /// Bytes that the scrubber has read.
    scrub_bytes: Counter = "synod_scrub_read_bytes";
    /// Damaged tables and values that the scrubber has found.
    scrub_findings: Counter = "synod_scrub_findings";
    /// Damaged tables and values that the scrubber has found in its last complete pass.
    scrub_last_findings: Gauge = "synod_scrub_last_pass_findings";
    /// Ranges read in this member's store, also by transactions and their comparisons.
    ranges: Counter = "etcd_mvcc_range" | "etcd_debugging_mvcc_range";
    /// Puts applied to this member's store, also in transactions.
    puts: Counter = "etcd_mvcc_put" | "etcd_debugging_mvcc_put";
    /// Deletions applied to this member's store, also in transactions and at the end of leases.
    deletes: Counter = "etcd_mvcc_delete" | "etcd_debugging_mvcc_delete";
    /// Uses of this member's store with more than one read or write.
    txns: Counter = "etcd_mvcc_txn" | "etcd_debugging_mvcc_txn";
    /// Bytes of the keys and values that were put.
    put_bytes: Gauge = "etcd_debugging_mvcc_total_put_size_in_bytes";
    /// Versions of keys that compaction has removed.
    compacted_versions: Counter = "etcd_debugging_mvcc_db_compaction_keys";
    /// When the last compaction ended, in seconds since 1970; 0 if none has since the start.
    compacted_at_seconds: Gauge = "etcd_debugging_mvcc_db_compaction_last";
    /// Milliseconds from each compaction until its history was removed.
    compaction_millis: Histogram = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", doubling(100.0, 14);
    /// Milliseconds of each step of a compaction, during which no entry is applied.
    compaction_step_millis: Histogram = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", doubling(1.0, 13);
    /// Keys at the newest revision.
    keys: Gauge = "etcd_debugging_mvcc_keys_total";
    /// The store's newest revision.
    revision: Gauge = "etcd_debugging_mvcc_current_revision";
    /// The store's compacted revision; -1 before the first compaction.
    compact_revision: Gauge = "etcd_debugging_mvcc_compact_revision";
    /// Watch streams open.
    watch_streams: Gauge = "etcd_debugging_mvcc_watch_stream_total";
    /// Watches open.
    watchers: Gauge = "etcd_debugging_mvcc_watcher_total";
    /// Watches that have not caught up.
    slow_watchers: Gauge = "etcd_debugging_mvcc_slow_watcher_total";
    /// Events sent to watchers.
    events: Counter = "etcd_debugging_mvcc_events";
    /// Events that wait for the connections of their watchers.
    pending_events: Gauge = "etcd_debugging_mvcc_pending_events_total";
    /// The times to live of granted leases, in seconds.
    lease_seconds: Histogram = "etcd_debugging_lease_ttl_total", doubling(1.0, 24);
    /// Leases granted.
    leases_granted: Counter = "etcd_debugging_lease_granted";
    /// Leases revoked.
    leases_revoked: Counter = "etcd_debugging_lease_revoked";
    /// Leases renewed, as seen by the leader.
    leases_renewed: Counter = "etcd_debugging_lease_renewed";
    /// Leases that expired.
    leases_expired: Counter = "etcd_debugging_server_lease_expired";
    /// Bytes of requests received from clients.
    received_bytes: Counter = "etcd_network_client_grpc_received_bytes";
    /// Bytes of answers sent to clients.
    sent_bytes: Counter = "etcd_network_client_grpc_sent_bytes";
    /// Bytes sent to other members.
    peer_sent_bytes: Family<[(&'static str, String); 1], Counter> = "etcd_network_peer_sent_bytes";
    /// Frames for other members that were dropped: a full queue, a link that is down, or lost with
    /// its connection.
    peer_sent_failures: Family<[(&'static str, String); 1], Counter> = "etcd_network_peer_sent_failures";
    /// Connections of other members that were closed because of an invalid frame.
    peer_received_failures: Family<[(&'static str, String); 1], Counter> = "etcd_network_peer_received_failures";
    /// How often the link to another member went down.
    disconnected_peers: Family<[(&'static str, String); 2], Counter> = "etcd_network_disconnected_peers";
    /// Whether the link to another member is up.
    active_peers: Family<[(&'static str, String); 2], Gauge> = "etcd_network_active_peers";
    /// Seconds from a ping of the failure detector to its answer.
    link_round_trip_seconds: Family<[(&'static str, String); 1], FloatGauge> = "synod_link_round_trip_seconds";
    /// The level of suspicion of this member's leader. It is suspected from 8 on.
    link_phi: Family<[(&'static str, String); 1], FloatGauge> = "synod_link_phi";
    /// Seconds that a sync of another member's log takes, as it has reported.
    link_sync_seconds: Family<[(&'static str, String); 1], FloatGauge> = "synod_link_sync_seconds";
    /// Seconds by which the clock of another member is ahead.
    link_clock_offset_seconds: Family<[(&'static str, String); 1], FloatGauge> = "synod_link_clock_offset_seconds";
    /// Whether another member is reached through a third one.
    link_detour: Family<[(&'static str, String); 1], FloatGauge> = "synod_link_detour";
    /// Whether this member is stalled and sends its clients away.
    is_shedding: Gauge = "synod_server_is_shedding_clients";
    /// Elections in which this member has stood.
    elections: Counter = "synod_server_elections";
    /// Hand-overs that this member has begun, because it was stalled or slower than another.
    handovers: Counter = "synod_server_handovers";
    /// Seconds that a ping to another member took: the last one at each scrape.
    peer_round_trip_seconds: Family<[(&'static str, String); 1], Histogram, fn() -> Histogram> = "etcd_network_peer_round_trip_time_seconds", Family::new_with_constructor(round_trips as fn() -> Histogram);
    /// Bytes received from other members.
    peer_received_bytes: Family<[(&'static str, String); 1], Counter> = "etcd_network_peer_received_bytes";
    /// Client connections open.
    connections: Gauge = "synod_server_client_connections";
    /// Client connections closed at once because there were too many.
    connections_refused: Counter = "synod_server_client_connections_refused";
    /// Client connections that ended before their first request.
    connections_failed: Counter = "synod_server_client_connections_failed";
    /// Seconds for which a part of this member has been stalled although it has work; 0 while it
    /// makes progress.
    stalled_seconds: Family<[(&'static str, &'static str); 1], Gauge> = "synod_server_part_stalled_seconds";
    /// Resident memory in bytes.
    resident_bytes: Gauge = "process_resident_memory_bytes";
    /// Virtual memory in bytes.
    virtual_bytes: Gauge = "process_virtual_memory_bytes";
    /// The limit of virtual memory in bytes.
    virtual_bytes_max: FloatGauge = "process_virtual_memory_max_bytes";
    /// File descriptors open.
    open_files: Gauge = "process_open_fds" | "os_fd_used";
    /// File descriptors that may be open.
    open_files_max: Gauge = "process_max_fds" | "os_fd_limit";
    /// Processor time used, in seconds.
    processor_seconds: FloatGauge = "process_cpu_seconds_total";
    /// When the process began, in seconds since 1970.
    started_seconds: FloatGauge = "process_start_time_seconds";
}

impl Metrics {
    /// Measures from now on how long RPCs take, for servers that start after this.
    pub fn measure_rpcs(&self) {
        self.rpc.measure_time(&mut self.lock());
    }

    /// Counts reads and writes of the store.
    pub(crate) fn count_accesses(&self, tally: &Tally) {
        let Tally { ranges, puts, deletes, txns, .. } = *tally;
        let counts =
            [(&self.ranges, ranges), (&self.puts, puts), (&self.deletes, deletes), (&self.txns, txns)];
        for (counter, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            counter.inc_by(count);
        }
        if puts > 0 {
            self.put_bytes.inc_by(signed(tally.put_bytes));
        }
    }

    /// Counts an event that the database node reports in a note. Notes without a metric are
    /// ignored.
    pub fn note(&self, name: &str, value: u64) {
        match name {
            "raft.compacted" => self.log_released.inc_by(value),
            "raft.election" => self.elections.inc_by(value),
            "hand-over" => self.handovers.inc_by(value),
            "lease expired" => self.leases_expired.inc_by(value),
            "lease renewed" => self.leases_renewed.inc_by(value),
            _ => return,
        };
    }

    /// Updates the metrics that mirror the transport's counters. `me` is this member's id.
    pub fn observe_peers(&self, me: u64, counts: &Counts) {
        let set = |family: &Family<[(&'static str, String); 1], Counter>, way, peer: &String, value| {
            // The transport's counters only grow, so this counter does, too.
            family.get_or_create(&[(way, peer.clone())]).inner().store(value, Ordering::Relaxed);
        };
        for (peer, counts) in &counts.peers {
            self.snapshots_sent.add_peer(*peer);
            self.snapshots_received.add_peer(*peer);
            let peer = format!("{peer:x}");
            let lost = counts.frames_dropped_full + counts.frames_dropped_down + counts.frames_dropped_lost;
            set(&self.peer_sent_bytes, "To", &peer, counts.bytes_sent);
            set(&self.peer_received_bytes, "From", &peer, counts.bytes_received);
            set(&self.peer_sent_failures, "To", &peer, lost);
            set(&self.peer_received_failures, "From", &peer, counts.bad_frames);
            if let Some(round_trip) = counts.round_trip {
                self.peer_round_trip_seconds
                    .get_or_create(&[("To", peer.clone())])
                    .observe(round_trip.as_secs_f64());
            }
            let link = [("Local", format!("{me:x}")), ("Remote", peer)];
            self.active_peers.get_or_create(&link).set(i64::from(counts.up));
            // The link has gone down as often as it came up, or once less if it is up.
            let downs = counts.ups.saturating_sub(u64::from(counts.up));
            self.disconnected_peers.get_or_create(&link).inner().fetch_max(downs, Ordering::Relaxed);
        }
    }

    /// Adds a metric; `name` is without `_total`.
    pub fn register<M: Metric + Clone>(&self, name: &str, help: &str, metric: M) -> M {
        register(&mut self.lock(), name, help, metric)
    }

    /// The text of `/metrics`.
    pub fn expose(&self) -> String {
        exposition::encode(&self.lock())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Metrics::new()
    }
}

fn register<M: Metric + Clone>(registry: &mut Registry, name: &str, help: &str, metric: M) -> M {
    // The library adds a full stop to each help text.
    registry.register(name, help.trim().trim_end_matches('.'), metric.clone());
    metric
}

/// Registers a collector, which writes its own series at each scrape.
fn collect<C: Collector>(registry: &mut Registry, collector: C) -> Arc<C> {
    let collector = Arc::new(collector);
    registry.register_collector(Box::new(Arc::clone(&collector)));
    collector
}

/// Writes a collector's family of counters; `name` is without `_total`.
fn encode_counters<L: EncodeLabelSet>(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    series: impl Iterator<Item = (L, u64)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (labels, count) in series {
        family.encode_family(&labels)?.encode_counter::<NoLabelSet, _, u64>(&count, None)?;
    }
    Ok(())
}

fn round_trips() -> Histogram {
    doubling(0.0001, 16)
}

/// A histogram with `count` buckets whose upper bounds double from `first` on, as in etcd.
fn doubling(first: f64, count: u16) -> Histogram {
    Histogram::new(prometheus_client::metrics::histogram::exponential_buckets(first, 2.0, count))
}

/// A count as the value of a gauge.
pub(crate) fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
