//! The metrics and log lines of the apply thread: operations, compactions, and snapshots between
//! members.
//!
//! The replica reads no clock, so its work is timed from outside. Counters change once for each
//! batch of entries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use synod_database::node::{Done, Job};
use synod_database::{Tally, raft};
use synod_machine::NodeId;

use crate::accounting::Throttle;
use crate::metrics::{Metrics, SnapshotMetrics, signed};

/// The most decisions of transactions that are timed. Without a bound they would pile up, because
/// one whose proposal times out is never applied.
const DECIDING_MAX: usize = 5_000;
/// The time between two lines about a snapshot that is arriving.
const REPORT_EVERY: Duration = Duration::from_secs(5);

pub struct Meter {
    metrics: Arc<Metrics>,
    /// A batch that takes longer is counted as slow, and logged.
    slow_apply: Duration,
    /// Limits the rate of the log lines about slow batches.
    slow_lines: Throttle,
    /// When the compaction was applied whose history is being removed.
    compacting_since: Option<Instant>,
    /// The snapshots for other members, by their receivers.
    sending: BTreeMap<NodeId, Departure>,
    receiving: Option<Arrival>,
    /// For each transaction over several shards that is not applied yet, when its comparisons were
    /// first decided. The key is the sequence number of its proposal.
    deciding: BTreeMap<u64, Instant>,
}

/// A snapshot that is being sent.
struct Departure {
    began: Instant,
    /// Whether its last chunk was read.
    is_read: bool,
}

/// A snapshot that is arriving.
struct Arrival {
    from: NodeId,
    began: Instant,
    bytes: u64,
    reported_at: Option<Instant>,
}

/// How the arrival of a snapshot has ended.
#[derive(Clone, Copy)]
enum ArrivalEnd {
    Installed,
    GivenUp,
}

impl Arrival {
    fn report(&self, now: Instant, what: &str) {
        let from = format!("{:x}", self.from.0);
        let took = now - self.began;
        tracing::info!(from, bytes = self.bytes, ?took, "{what}");
    }
}

impl Meter {
    pub fn new(metrics: Arc<Metrics>, slow_apply: Duration) -> Meter {
        Meter {
            metrics,
            slow_apply,
            slow_lines: Throttle::default(),
            compacting_since: None,
            sending: BTreeMap::new(),
            receiving: None,
            deciding: BTreeMap::new(),
        }
    }

    /// Notes a job that begins at `now`.
    pub fn begin(&mut self, job: &Job, now: Instant) {
        match job {
            Job::Snapshot(raft::Job::Read { peer, .. }) => {
                self.sending.entry(*peer).or_insert(Departure { began: now, is_read: false });
                self.metrics.snapshots_sent.set_running(peer.0, true);
            }
            Job::Snapshot(raft::Job::Release { peer }) => {
                if let Some(Departure { began, is_read }) = self.sending.remove(peer) {
                    if is_read {
                        tracing::info!(to = format!("{:x}", peer.0), "sent database snapshot");
                    }
                    end(&self.metrics.snapshots_sent, *peer, is_read.then(|| now - began));
                }
            }
            Job::Snapshot(raft::Job::Install { from, chunk, .. }) => {
                // This is the first chunk of a snapshot, so any earlier one was given up.
                if chunk.cursor.is_empty() {
                    self.end_receiving(ArrivalEnd::GivenUp);
                }
                let first = Arrival { from: *from, began: now, bytes: 0, reported_at: None };
                let arrival = self.receiving.get_or_insert(first);
                arrival.bytes += chunk.data.len() as u64;
                if arrival.reported_at.is_none_or(|last| now - last >= REPORT_EVERY) {
                    arrival.reported_at = Some(now);
                    arrival.report(now, "receiving database snapshot");
                }
                self.metrics.snapshots_received.set_running(from.0, true);
                self.metrics.snapshot_applying.set(1);
            }
            // The member follows the log again, so the leader has given the snapshot up.
            Job::Apply { entries, .. } if !entries.is_empty() => self.end_receiving(ArrivalEnd::GivenUp),
            _ => {}
        }
    }

    /// Notes the result of a job that took this long.
    pub fn done(&mut self, done: &Done, took: Duration) {
        match done {
            Done::Decided { sequence, .. } => {
                self.deciding.entry(*sequence).or_insert_with(Instant::now);
                if self.deciding.len() > DECIDING_MAX {
                    self.deciding.pop_first();
                }
            }
            Done::Applied(applied) => {
                if !self.deciding.is_empty() {
                    for sequence in &applied.sequences {
                        if let Some(since) = self.deciding.remove(sequence) {
                            self.metrics.decision_seconds.observe(since.elapsed().as_secs_f64());
                        }
                    }
                }
                for (_, ttl) in &applied.leases {
                    if let Some(ttl) = ttl {
                        self.metrics.leases_granted.inc();
                        self.metrics.lease_seconds.observe(ttl.as_secs_f64());
                    } else {
                        self.metrics.leases_revoked.inc();
                    }
                }
            }
            Done::Snapshot(raft::Done::Read { peer, chunk, .. }) => {
                if let Some(departure) = self.sending.get_mut(peer) {
                    departure.is_read = chunk.next.is_none();
                }
            }
            Done::Snapshot(raft::Done::Installed { next: None, .. }) => {
                // The job with the last chunk makes the new store durable.
                self.metrics.snapshot_sync_seconds.observe(took.as_secs_f64());
                self.end_receiving(ArrivalEnd::Installed);
            }
            Done::Snapshot(raft::Done::Uninstallable { .. }) => self.end_receiving(ArrivalEnd::GivenUp),
            _ => {}
        }
    }

    /// Counts a batch of entries.
    pub fn applied(&mut self, tally: &Tally, took: Duration) {
        let metrics = &self.metrics;
        metrics.count_accesses(tally);
        metrics.apply_durations.observe(tally, took);
        metrics.apply_seconds.observe(took.as_secs_f64());
        if took > self.slow_apply {
            metrics.slow_applies.inc();
            if let Some(skipped) = self.slow_lines.admit(Instant::now()) {
                let operations = describe_operations(tally);
                let took = format!("{took:.1?}");
                // Programs search the log for etcd's phrase.
                let message = "a batch of entries was slow (apply request took too long)";
                tracing::warn!(took, operations, skipped, "{message}");
            }
        }
        if tally.compactions > 0 {
            self.compacting_since.get_or_insert_with(Instant::now);
        }
    }

    /// Counts the work for a divided keyspace.
    pub fn routed(&self, tally: &Tally) {
        if tally.passed_on > 0 {
            self.metrics.passed_on.inc_by(tally.passed_on);
        }
        if tally.copied_bytes > 0 {
            self.metrics.shard_copied_bytes.inc_by(tally.copied_bytes);
        }
    }

    /// Whether the history of a compaction is being removed.
    pub fn is_compacting(&self) -> bool {
        self.compacting_since.is_some()
    }

    /// Notes the progress of removing compacted history. `step` is the time of the step that was
    /// just done, if any.
    pub fn compacted(&mut self, step: Option<Duration>, is_finished: bool) {
        if let Some(step) = step {
            self.metrics.compaction_step_millis.observe(step.as_secs_f64() * 1e3);
        }
        if is_finished && let Some(began) = self.compacting_since.take() {
            let took = began.elapsed();
            tracing::info!(?took, "finished scheduled compaction");
            self.metrics.compaction_millis.observe(took.as_secs_f64() * 1e3);
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            self.metrics.compacted_at_seconds.set(signed(now.as_secs()));
        }
    }

    fn end_receiving(&mut self, how: ArrivalEnd) {
        let Some(arrival) = self.receiving.take() else { return };
        let now = Instant::now();
        let is_complete = matches!(how, ArrivalEnd::Installed);
        let what = if is_complete { "received and saved database snapshot" } else { "gave up a snapshot" };
        arrival.report(now, what);
        let took = is_complete.then(|| now - arrival.began);
        self.metrics.snapshot_applying.set(0);
        if let Some(took) = took {
            self.metrics.snapshot_save_seconds.observe(took.as_secs_f64());
        }
        end(&self.metrics.snapshots_received, arrival.from, took);
    }
}

/// Lists the operations of a batch by kind, each with its count.
fn describe_operations(tally: &Tally) -> String {
    let mut parts = Vec::new();
    for (name, [failed, done]) in Tally::OPERATIONS.iter().zip(tally.operations) {
        let count = failed + done;
        if count > 0 {
            parts.push(format!("{count} {name}"));
        }
    }
    parts.join(", ")
}

/// Counts the end of a transfer. `took` is `None` if it has failed.
fn end(metrics: &SnapshotMetrics, peer: NodeId, took: Option<Duration>) {
    metrics.set_running(peer.0, false);
    metrics.count(peer.0, took);
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn snapshots_between_members_are_counted_by_peer_and_result() {
        let metrics = Arc::new(Metrics::new());
        let mut meter = Meter::new(Arc::clone(&metrics), Duration::MAX);
        let has = |line: &str| assert!(metrics.expose().lines().any(|found| found == line), "{line}");
        let peer = NodeId(0xa);
        let point = raft::SnapshotMeta::default();
        let chunk = raft::Chunk { cursor: Bytes::new(), next: None, data: Bytes::new() };
        let mut work = |job, done: Option<raft::Done>| {
            meter.begin(&Job::Snapshot(job), Instant::now());
            done.into_iter().for_each(|done| meter.done(&Done::Snapshot(done), Duration::ZERO));
        };
        let read = raft::Job::Read { peer, point: None, cursor: Bytes::new() };
        work(read.clone(), Some(raft::Done::Unreadable { peer }));
        has(r#"etcd_network_snapshot_send_inflights_total{To="a"} 1"#);
        work(raft::Job::Release { peer }, None);
        work(read, Some(raft::Done::Read { peer, point: point.clone(), chunk: chunk.clone() }));
        work(raft::Job::Release { peer }, None);
        has(r#"etcd_network_snapshot_send_inflights_total{To="a"} 0"#);
        has(r#"etcd_network_snapshot_send_failures{To="a"} 1"#);
        has(r#"etcd_network_snapshot_send_success{To="a"} 1"#);

        let install = raft::Job::Install { from: peer, point: point.clone(), chunk };
        work(install.clone(), Some(raft::Done::Installed { point: point.clone(), next: Some("x".into()) }));
        has("etcd_server_snapshot_apply_in_progress_total 1");
        work(install, Some(raft::Done::Installed { point, next: None }));
        has("etcd_server_snapshot_apply_in_progress_total 0");
        has(r#"etcd_network_snapshot_receive_success{From="a"} 1"#);
        has("etcd_snap_db_save_total_duration_seconds_count 1");
    }
}
