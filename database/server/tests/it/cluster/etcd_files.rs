//! Snapshots in etcd's format, and clusters that are made from them.

use std::fs;

use synod_server::engine::{restore, snapshot_status};
use synod_server::proto::etcdserverpb as pb;
use synod_server::proto::mvccpb::Event;

use super::support::*;

const COMPACTED: i64 = 20;

/// Keys that were written, overwritten and deleted, with leases, and a compacted history.
async fn fill(cluster: &Cluster) -> i64 {
    cluster.grant(0, 7, 600).await;
    cluster.grant(0, -3, 600).await;
    let mut kv = cluster.kv(0).await;
    let mut revision = 0;
    for number in 0..60 {
        let lease = if number % 5 == 0 { 7 } else { 0 };
        let put = pb::PutRequest { lease, ..put(&format!("key{}", number % 17), &number.to_string()) };
        revision = ok(kv.put(put)).await.header.unwrap().revision;
        if number % 10 == 3 {
            let delete =
                pb::DeleteRangeRequest { key: "key1".into(), range_end: "key12".into(), prev_kv: false };
            soon(kv.delete_range(delete)).await.unwrap();
        }
    }
    let compaction = pb::CompactionRequest { revision: COMPACTED, physical: true };
    soon(kv.compact(compaction)).await.unwrap();
    revision
}

/// The view of clients at a member: keys at each revision, and all events.
async fn seen(cluster: &Cluster, member: usize, newest: i64) -> (Vec<pb::RangeResponse>, Vec<Event>) {
    let mut kv = cluster.kv(member).await;
    let mut ranges = Vec::new();
    for revision in COMPACTED..=newest {
        let all = pb::RangeRequest { range_end: "l".into(), revision, ..get("k") };
        let answer = ok(kv.range(all)).await;
        ranges.push(pb::RangeResponse { header: None, ..answer });
    }

    let create = pb::WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        start_revision: COMPACTED,
        prev_kv: true,
        ..Default::default()
    };
    let mut answers = cluster.watch(member, create).await;
    let mut events: Vec<Event> = Vec::new();
    while events.last().is_none_or(|event| event.kv.as_ref().unwrap().mod_revision < newest) {
        events.extend(soon(answers.message()).await.unwrap().unwrap().events);
    }
    (ranges, events)
}

// Guarantee (store): A snapshot in etcd's format preserves history, revisions and leases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stock_clients_snapshot_has_history_revisions_and_leases() {
    let one = Cluster::start(1).await;
    let newest = fill(&one).await;
    let copy = one.snapshot(0, &[]).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), &copy).unwrap();
    assert_eq!(snapshot_status(file.path()).unwrap().revision, newest);

    let mut three = Cluster::down(3);
    for member in three.members() {
        assert_eq!(restore(&three.config(member), file.path()).unwrap().revision, newest);
    }
    three.start_all().await;
    let expected = seen(&one, 0, newest).await;
    for member in three.members() {
        assert_eq!(seen(&three, member, newest).await, expected);
        let [restored, original] = [three.hash_kv(member, 0).await, one.hash_kv(0, 0).await];
        assert_eq!((restored.hash, restored.compact_revision), (original.hash, original.compact_revision));
    }
    let mut leases = [one.leases(0).await, three.leases(1).await];
    let mut keys = Vec::new();
    for client in &mut leases {
        let ask = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
        let answer = ok(client.lease_time_to_live(ask)).await;
        assert_eq!(answer.granted_ttl, 600);
        keys.push(answer.keys);
    }
    assert!(keys[0] == keys[1] && !keys[0].is_empty(), "{keys:?}");
    assert_eq!(three.put(2, "new", "v").await, newest + 1);
}

/// Earlier versions of that client restore only its own format.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_programs_own_client_gets_its_own_format_unless_it_wants_etcds() {
    let one = Cluster::start(1).await;
    for (agent, format, is_own) in [
        ("synod/0.1.0", None, true),
        ("synod/0.1.0", Some("etcd"), false),
        ("grpc-go/1.60.1", None, false),
        ("grpc-go/1.60.1", Some("synod"), true),
    ] {
        let metadata = [("user-agent", agent), ("snapshot-format", format.unwrap_or_default())];
        let copy = one.snapshot(0, &metadata[..1 + usize::from(format.is_some())]).await;
        assert_eq!(copy.starts_with(b"synod snapshot"), is_own, "{agent}, {format:?}");
    }
}
