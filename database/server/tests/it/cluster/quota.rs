//! What counts for the quota, and the way out of a full store.

use std::time::{Duration, Instant};

use synod_server::api::errors;
use synod_server::engine::{MemberConfig, RestorePlan, restore_as};
use synod_server::proto::etcdserverpb::{self as pb, request_op::Request};

use super::support::*;

const VALUE_BYTES: u64 = 10_000;
/// The watchdog of these members reports the store after five seconds.
const WATCHED_FOR: Duration = Duration::from_secs(7);

async fn with_quota(values: u64) -> Cluster {
    let mut cluster = Cluster::down(1);
    cluster.quotas_bytes[0] = values * VALUE_BYTES;
    cluster.restart(0).await;
    cluster
}

fn large(key: u64) -> pb::PutRequest {
    put(&key.to_string(), &"v".repeat(VALUE_BYTES as usize))
}

/// The transaction that Kubernetes makes before it compacts, on any key.
fn announcement(key: &str) -> pb::TxnRequest {
    let only = |request| vec![pb::RequestOp { request: Some(request) }];
    let (success, failure) = (Request::RequestPut(put(key, "17")), Request::RequestRange(get(key)));
    pb::TxnRequest { compare: Vec::new(), success: only(success), failure: only(failure) }
}

// Guarantee (api): Keys and history that stay below the quota are never refused, however often they
// are rewritten. The reported size is the one that the quota counts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_fits_the_quota_is_rewritten_without_a_refusal() {
    let cluster = with_quota(42).await;
    let mut kv = cluster.kv(0).await;
    for _ in 0..6 {
        let mut revision = 0;
        for key in 10..30 {
            revision = ok(kv.put(large(key))).await.header.unwrap().revision;
        }
        ok(kv.compact(pb::CompactionRequest { revision, physical: true })).await;
    }
    let status = ok(cluster.maintenance(0).await.status(pb::StatusRequest {})).await;
    let size = 20 * (32 + 2 + VALUE_BYTES as i64);
    assert_eq!((status.db_size, status.db_size_in_use), (size, size));
    assert_eq!(cluster.figure(0, "etcd_mvcc_db_total_size_in_bytes").await, size as f64);
    assert!(cluster.figure(0, "synod_store_disk_bytes").await > 0.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_size_on_disk_counts_the_files_that_a_backup_keeps() {
    const MEGABYTES: u64 = 16;
    let cluster = Cluster::start(1).await;
    let (mut kv, mut maintenance) = (cluster.kv(0).await, cluster.maintenance(0).await);
    for key in 0..MEGABYTES {
        let value = super::shards::noise(key as usize, 1_000_000);
        ok(kv.put(pb::PutRequest { value, ..put(&format!("k{key}"), "") })).await;
    }
    ok(maintenance.defragment(pb::DefragmentRequest {})).await;
    let mut backup = ok(cluster.maintenance(0).await.snapshot(pb::SnapshotRequest {})).await;
    soon(backup.message()).await.unwrap();
    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let revision = ok(kv.delete_range(all)).await.header.unwrap().revision;
    ok(kv.compact(pb::CompactionRequest { revision, physical: true })).await;
    ok(maintenance.defragment(pb::DefragmentRequest {})).await;
    assert!(cluster.figure(0, "synod_store_disk_live_bytes").await < 1e6);
    assert!(cluster.figure(0, "synod_store_disk_bytes").await > MEGABYTES as f64 * 0.9e6);
}

// Guarantee (api): A full store passes the liveness probe, and Kubernetes can compact it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_store_lives_and_lets_kubernetes_compact() {
    let cluster = with_quota(10).await;
    let mut kv = cluster.kv(0).await;
    let refused = wait_for("a full store", async || soon(kv.put(large(1))).await.err()).await;
    assert!(is(&refused, errors::NO_SPACE));
    let full_at = Instant::now();
    wait_until("the watchdog to have had its time", async || {
        // On a busy machine the parts with shorter timeouts may stall for a moment.
        let response = cluster.fetch(0, "/livez?verbose").await;
        assert!(!response.contains("the store has not flushed"), "{response}");
        full_at.elapsed() > WATCHED_FOR && response.starts_with("HTTP/1.1 200")
    })
    .await;
    assert_refused(soon(kv.txn(announcement("other"))).await, errors::NO_SPACE);
    let revision = ok(kv.txn(announcement("compact_rev_key"))).await.header.unwrap().revision;
    ok(kv.compact(pb::CompactionRequest { revision, physical: false })).await;
    wait_for("room", async || soon(kv.put(large(1))).await.ok()).await;
}

// Guarantee (api): A restore says so if the data does not fit the member's quota.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_warns_of_data_beyond_the_quota() {
    let original = Cluster::start(1).await;
    for _ in 0..3 {
        ok(original.kv(0).await.put(large(1))).await;
    }
    let file = original.save(0).await;
    // Raising the revision compacts the history.
    for (values, bump_revision, warns) in [(2, 0, true), (4, 0, false), (2, 1, false)] {
        let (cluster, mut plan) = (Cluster::down(1), RestorePlan::default());
        plan.bump_revision = bump_revision;
        let config = MemberConfig { quota_bytes: values * VALUE_BYTES, ..cluster.config(0) };
        let (_, notes) = restore_as(&config, file.path(), &plan).unwrap();
        assert_eq!(notes.concat().contains("--quota-backend-bytes"), warns, "{notes:?}");
    }
}
