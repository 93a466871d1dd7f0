//! The counters of members, as `/metrics` shows them.

use pb::request_op::Request;
use synod_server::member_api::{MemberApi as _, WatchOutput};
use synod_server::proto::etcdserverpb as pb;

use super::support::*;

/// The counts of ranges, puts, deletions and transactions.
async fn accesses(cluster: &Cluster, member: usize) -> Vec<f64> {
    let mut counts = Vec::new();
    for kind in ["range", "put", "delete", "txn"] {
        counts.push(cluster.figure(member, &format!("etcd_mvcc_{kind}_total")).await);
    }
    counts
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

// Guarantee (api): Every member counts the operations that it applies, including those in
// transactions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_member_counts_what_it_applies_also_in_transactions() {
    let cluster = Cluster::start(3).await;
    let mut kv = cluster.kv(0).await;
    let mut leases = cluster.leases(0).await;
    cluster.grant(0, 7, 600).await;
    let leased = |key| op(Request::RequestPut(pb::PutRequest { lease: 7, ..put(key, "v") }));
    let compare = vec![pb::Compare { key: "missing".into(), ..Default::default() }];
    let nested = pb::TxnRequest { success: vec![leased("b")], ..Default::default() };
    let success = vec![leased("a"), op(Request::RequestTxn(nested))];
    let txn = pb::TxnRequest { compare: compare.clone(), success, failure: vec![leased("not taken")] };
    assert!(ok(kv.txn(txn)).await.succeeded);
    soon(kv.put(pb::PutRequest { lease: 8, ..put("refused", "v") })).await.unwrap_err();
    soon(leases.lease_revoke(pb::LeaseRevokeRequest { id: 7 })).await.unwrap();
    for member in cluster.members() {
        cluster.value(member, "a").await;
        assert_eq!(accesses(&cluster, member).await, [2.0, 2.0, 2.0, 2.0], "member {member}");
        let refused = r#"etcd_server_apply_duration_seconds_count{op="Put",success="false",version="v3"}"#;
        assert_eq!(cluster.figure(member, refused).await, 1.0);
        assert_eq!(cluster.figure(member, "etcd_debugging_mvcc_total_put_size_in_bytes").await, 4.0);
        assert_eq!(cluster.figure(member, "etcd_debugging_lease_ttl_total_sum").await, 600.0);
    }
    let read =
        pb::TxnRequest { compare, success: vec![op(Request::RequestRange(get("a")))], failure: vec![] };
    soon(kv.txn(read)).await.unwrap();
    assert_eq!(accesses(&cluster, 0).await, [4.0, 2.0, 2.0, 3.0]);
    assert_eq!(accesses(&cluster, 1).await, [2.0, 2.0, 2.0, 2.0], "a read is not in the log");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_pending_until_they_are_taken_or_their_stream_ends() {
    let cluster = Cluster::start(1).await;
    let pending = async || cluster.figure(0, "etcd_debugging_mvcc_pending_events_total").await;
    let mut stream = cluster.watch_all(0, 0).await;
    for key in ["a", "b", "c"] {
        cluster.put(0, key, "v").await;
    }
    assert_eq!(pending().await, 3.0);
    assert!(matches!(soon(stream.outputs.recv()).await, Some(WatchOutput::Events { .. })));
    stream.controls.taken_events(1);
    assert_eq!(pending().await, 2.0);
    drop(stream);
    assert_eq!(pending().await, 0.0);
    assert_eq!(cluster.figure(0, "etcd_debugging_mvcc_events_total").await, 3.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maintenance_probes_and_the_messages_of_streams_are_counted() {
    let cluster = Cluster::start(1).await;
    let figure = async |series: &str| cluster.figure(0, series).await;
    let mut kv = cluster.kv(0).await;
    for value in ["1", "2", "3"] {
        soon(kv.put(put("k", value))).await.unwrap();
    }
    assert_eq!(figure("etcd_debugging_mvcc_compact_revision").await, -1.0);
    soon(kv.compact(pb::CompactionRequest { revision: 4, physical: true })).await.unwrap();
    assert!(figure("etcd_debugging_mvcc_db_compaction_last").await > 1.6e9);
    assert_eq!(figure("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count").await, 1.0);

    assert_eq!(figure("etcd_debugging_mvcc_db_compaction_keys_total").await, 2.0);
    soon(kv.put(put("k", "4"))).await.unwrap();
    soon(kv.compact(pb::CompactionRequest { revision: 5, physical: true })).await.unwrap();
    assert_eq!(figure("etcd_debugging_mvcc_db_compaction_keys_total").await, 3.0);
    assert!(figure("etcd_disk_wal_write_duration_seconds_count").await >= 4.0);
    let calls = r#"etcd_server_client_requests_total{client_api_version="unknown",type="unary"}"#;
    assert_eq!(figure(calls).await, 6.0);

    let mut maintenance = cluster.maintenance(0).await;
    soon(maintenance.defragment(pb::DefragmentRequest {})).await.unwrap();
    assert_eq!(figure("etcd_disk_backend_defrag_duration_seconds_count").await, 1.0);
    let mut snapshot = ok(maintenance.snapshot(pb::SnapshotRequest {})).await;
    while soon(snapshot.message()).await.unwrap().is_some() {}
    assert_eq!(figure("etcd_disk_backend_snapshot_duration_seconds_count").await, 1.0);

    cluster.fetch(0, "/livez").await;
    let check = r#"etcd_server_healthchecks_total{name="serializable_read",status="success",type="livez"}"#;
    assert_eq!(figure(check).await, 1.0);

    let renewals = tokio_stream::iter([1, 2, 3].map(|id| pb::LeaseKeepAliveRequest { id }));
    let mut leases = cluster.leases(0).await;
    let mut answers = ok(leases.lease_keep_alive(renewals)).await;
    while soon(answers.message()).await.unwrap().is_some() {}
    let labels =
        r#"{grpc_method="LeaseKeepAlive",grpc_service="etcdserverpb.Lease",grpc_type="bidi_stream"}"#;
    assert_eq!(figure(&format!("grpc_server_msg_received_total{labels}")).await, 3.0);
    assert_eq!(figure(&format!("grpc_server_msg_sent_total{labels}")).await, 3.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_counts_the_promotion_of_a_learner_that_was_ready_before() {
    let mut cluster = Cluster::start(1).await;
    let learner = cluster.add_slot();
    let mut members = cluster.membership(0).await;
    let add = pb::MemberAddRequest { peer_ur_ls: cluster.peer_urls(learner), is_learner: true };
    let id = ok(members.member_add(add)).await.member.unwrap().id;
    soon(members.member_promote(pb::MemberPromoteRequest { id: 1 })).await.unwrap_err();
    let refused =
        r#"etcd_server_learner_promote_failures{Reason="etcdserver: can only promote a learner member"}"#;
    assert_eq!(cluster.figure(0, refused).await, 1.0);
    cluster.join(learner).await;
    wait_for("a learner that knows it, and is otherwise ready", async || {
        let is_learner = cluster.running(learner).handle().position().is_learner;
        (is_learner
            && cluster.fetch(learner, "/readyz?exclude=non_learner").await.starts_with("HTTP/1.1 200"))
        .then_some(())
    })
    .await;
    assert!(cluster.fetch(learner, "/readyz").await.starts_with("HTTP/1.1 503"));
    wait_for("a promotion", async || members.member_promote(pb::MemberPromoteRequest { id }).await.ok())
        .await;
    assert_eq!(cluster.figure(0, "etcd_server_learner_promote_successes").await, 1.0);
    assert_eq!(cluster.figure(learner, "etcd_server_learner_promote_successes").await, 0.0);
}
