//! Snapshots of a divided keyspace, clusters that are restored from them, and forced clusters.

use std::fs;

use synod_server::engine::{RestorePlan, force_new_cluster_with, restore_as, snapshot_status, survivors};
use synod_server::proto::etcdserverpb as pb;
use tempfile::NamedTempFile;

use super::shards::{APART, all, noise};
use super::support::*;

const VALUE_BYTES: usize = 20_000;
const KEYS_OF_A_SHARD: usize = 40;

/// Three members that hold a shard each, with history, a lease, and an empty last revision.
async fn divided() -> Cluster {
    let mut cluster = Cluster::down(3);
    cluster.quotas_bytes.fill(2 * (KEYS_OF_A_SHARD * VALUE_BYTES) as u64);
    cluster.start_all().await;
    cluster.put(0, "i", "before the division").await;
    cluster.divide(APART).await;
    cluster.grant(0, 7, 600).await;
    let mut kv = cluster.kv(0).await;
    for number in 0..3 * KEYS_OF_A_SHARD {
        let key = format!("{}{number:03}", ["a", "j", "q"][number % 3]);
        let put = pb::PutRequest { value: noise(number, VALUE_BYTES), ..put(&key, "") };
        let revision = ok(kv.put(put)).await.header.unwrap().revision;
        if number == 100 {
            ok(kv.compact(pb::CompactionRequest { revision, physical: false })).await;
        }
    }
    ok(kv.put(pb::PutRequest { lease: 7, ..put("q002", "leased") })).await;
    for (key, range_end) in [("a110", "j010"), ("none", "")] {
        let delete = pb::DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false };
        ok(kv.delete_range(delete)).await;
    }
    cluster
}

async fn restored(file: &NamedTempFile, members: usize, copies: u32) -> Cluster {
    let (mut cluster, mut plan) = (Cluster::down(members), RestorePlan::default());
    plan.copies = copies;
    cluster
        .members()
        .for_each(|member| drop(restore_as(&cluster.config(member), file.path(), &plan).unwrap()));
    cluster.start_all().await;
    cluster
}

/// The revision and the keys, now and a few revisions before.
async fn content(cluster: &Cluster, member: usize) -> (i64, [Vec<synod_server::proto::mvccpb::KeyValue>; 2]) {
    let mut kv = cluster.kv(member).await;
    let now = ok(kv.range(all())).await;
    let revision = now.header.unwrap().revision;
    (revision, [now.kvs, ok(kv.range(pb::RangeRequest { revision: revision - 9, ..all() })).await.kvs])
}

// Guarantee (shards): Any member gives a snapshot of all keys, in both formats, and it restores
// into a whole keyspace or into a divided one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyspace_larger_than_the_quota_is_saved_and_restored() {
    let original = divided().await;
    let (expected, hash) = (content(&original, 0).await, original.hash_kv(0, 0).await.hash);
    for (format, members, copies) in [(OWN_FORMAT, 1, 0), (OWN_FORMAT, 3, 1), (&[], 3, 2)] {
        let file = NamedTempFile::new().unwrap();
        fs::write(file.path(), original.snapshot(0, format).await).unwrap();
        assert_eq!(snapshot_status(file.path()).unwrap().revision, expected.0);
        let cluster = restored(&file, members, copies).await;
        let mut stored = 0.0;
        for member in cluster.members() {
            assert!(content(&cluster, member).await == expected, "member {member} of {members} differs");
            let keys = async || {
                Some(cluster.figure(member, "etcd_debugging_mvcc_keys_total").await).filter(|it| *it > 0.0)
            };
            stored += wait_for("the number of keys", keys).await;
        }
        assert_eq!(stored as usize, expected.1[0].len() * copies.max(1) as usize);
        // etcd's format numbers the keys of a deletion.
        assert!(format.is_empty() || cluster.hash_kv(0, 0).await.hash == hash);
        ok(cluster.leases(0).await.lease_revoke(pb::LeaseRevokeRequest { id: 7 })).await;
        assert_eq!(cluster.value(0, "q002").await, None);
        assert_eq!(cluster.put(0, "a", "new").await, expected.0 + 2);
    }
}

/// Five members that are down. Members 0 and 1 are enough for all keys.
async fn stopped() -> Cluster {
    let mut cluster = Cluster::start(5).await;
    cluster.divide(&[("", &[0, 2]), ("h", &[1, 3])]).await;
    cluster.put(0, "a", "first").await;
    cluster.put(0, "z", "second").await;
    assert_eq!(cluster.value(1, "a").await.unwrap(), "first");
    for member in cluster.members() {
        cluster.stop(member).await;
    }
    cluster
}

// Guarantee (shards): A minority that holds all shards can save a snapshot without a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_minority_with_all_keys_gives_a_snapshot() {
    let mut cluster = stopped().await;
    cluster.restart(0).await;
    cluster.restart(1).await;
    let one = restored(&cluster.save(0).await, 1, 0).await;
    assert_eq!([one.value(0, "a").await.unwrap(), one.value(0, "z").await.unwrap()], ["first", "second"]);
}

async fn force(cluster: &Cluster, member: usize) -> Result<bool, String> {
    let config = cluster.config(member);
    let survivors = survivors(&config, &Default::default()).await;
    let forcing = tokio::task::spawn_blocking(move || force_new_cluster_with(&config, &survivors));
    forcing.await.unwrap().map_err(|error| error.to_string())
}

// Guarantee (shards): `--force-new-cluster` keeps the running members in the cluster, so no key is
// lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_member_keeps_the_members_that_have_the_other_keys() {
    let mut cluster = stopped().await;
    assert!(force(&cluster, 0).await.unwrap_err().contains("the keys of shard 2 would be lost"));
    cluster.restart(1).await;
    // Either member may have stopped after the other, with one more entry.
    let forced = match force(&cluster, 0).await {
        Ok(_) => 0,
        Err(error) => {
            assert!(error.contains("has changes that this member lacks"), "{error}");
            cluster.stop(1).await;
            cluster.restart(0).await;
            force(&cluster, 1).await.map(|_| 1).unwrap()
        }
    };
    cluster.restart(forced).await;
    for member in [0, 1] {
        let values = [cluster.value(member, "a").await.unwrap(), cluster.value(member, "z").await.unwrap()];
        assert_eq!(values, ["first", "second"]);
    }
    wait_until("two voters", async || cluster.figure(0, "synod_cluster_voters").await == 2.0).await;
    let members = ok(cluster.membership(1).await.member_list(pb::MemberListRequest::default())).await;
    assert_eq!(members.members.len(), 2);
    cluster.put(0, "z", "third").await;
    assert_eq!(cluster.value(1, "z").await.unwrap(), "third");
}
