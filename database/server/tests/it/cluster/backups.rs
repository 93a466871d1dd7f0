//! Snapshots, and clusters that are restored from them.

use std::fs;
use std::path::Path;

use synod_server::engine::{RestoreError, RestorePlan, defragment_offline, restore, restore_as};
use synod_server::proto::etcdserverpb as pb;

use super::support::*;

/// More than one piece of a snapshot, and more than a client's window.
const KEYS: u32 = 40;
const VALUE_BYTES: usize = 100_000;

async fn fill(cluster: &Cluster) {
    cluster.grant(0, 7, 600).await;
    let mut kv = cluster.kv(0).await;
    for number in 0..KEYS {
        let value = format!("{number:02}").repeat(VALUE_BYTES / 2);
        soon(kv.put(put(&format!("key{number}"), &value))).await.unwrap();
    }
    soon(kv.put(pb::PutRequest { lease: 7, ..put("leased", "v") })).await.unwrap();
}

// Guarantee (store): A cluster that is restored from one member's backup continues from the state
// of that backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_three_made_from_one_members_copy_goes_on_where_that_was() {
    let one = Cluster::start(1).await;
    fill(&one).await;
    let file = one.save(0).await;
    let revision = one.put(0, "later", "not in the copy").await - 1;
    let mut three = Cluster::down(3);
    for member in three.members() {
        let restored = restore(&three.config(member), file.path()).unwrap();
        assert_eq!(restored.revision, revision);
        assert!(three.config(member).data_dir.join("member/snap/db").exists());
        assert!(matches!(restore(&three.config(member), file.path()), Err(RestoreError::Exists(_))));
    }
    three.start_all().await;
    for member in three.members() {
        let mut kv = three.kv(member).await;
        assert_eq!(value(&mut kv, "later").await, None);
        let found = ok(kv.range(get("key39"))).await;
        assert_eq!(found.kvs[0].value.len(), VALUE_BYTES);
        assert_eq!(found.kvs[0].mod_revision, revision - 1);
    }
    let mut leases = three.leases(1).await;
    let ask = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
    assert_eq!(ok(leases.lease_time_to_live(ask)).await.keys, ["leased"]);
    assert_eq!(three.put(2, "new", "v").await, revision + 1);
    // A restored member can make a snapshot, too.
    let follower = three.follower().await;
    three.kill(follower);
    three.restart(follower).await;
    assert_eq!(three.value(follower, "new").await.unwrap(), "v");
}

// Guarantee (store): A damaged or incomplete backup cannot be restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_is_damaged_or_cut_off_makes_no_member() {
    let one = Cluster::start(1).await;
    fill(&one).await;
    let copy = one.snapshot(0, OWN_FORMAT).await;
    let target = Cluster::down(1);
    let file = tempfile::NamedTempFile::new().unwrap();
    let refused = |bytes: &[u8]| -> String {
        fs::write(file.path(), bytes).unwrap();
        let error = restore(&target.config(0), file.path()).unwrap_err().to_string();
        assert!(!target.config(0).data_dir.join("member").exists(), "{error}");
        error
    };
    for cut in [0, 5, copy.len() / 2, copy.len() - 1] {
        assert!(refused(&copy[..cut]).contains("it is cut off"), "at {cut}");
    }
    assert!(refused(b"SQLite format 3 and more").contains("begins with something else"));
    for at in [30, copy.len() / 2, copy.len() - 3] {
        let mut damaged = copy.clone();
        damaged[at] ^= 1;
        refused(&damaged);
    }
    assert!(refused(&[&copy[..], b"more"].concat()).contains("4 bytes behind its end"));
    let error = restore(&target.config(0), Path::new("/nonexistent/copy")).unwrap_err();
    assert!(matches!(error, RestoreError::File { .. }), "{error}");
    // A refused restore leaves nothing that prevents the next one.
    fs::write(file.path(), &copy).unwrap();
    restore(&target.config(0), file.path()).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_leaves_a_copy_leaves_room_for_the_next() {
    let one = Cluster::start(1).await;
    fill(&one).await;
    for _ in 0..8 {
        let mut maintenance = one.maintenance(0).await;
        // The member may not have noticed yet that the clients before are gone.
        let is_busy =
            |status: &tonic::Status| assert_eq!(status.code(), tonic::Code::ResourceExhausted, "{status}");
        let begin = async || maintenance.snapshot(pb::SnapshotRequest {}).await.inspect_err(is_busy).ok();
        let mut pieces = wait_for("room for a snapshot", begin).await.into_inner();
        assert!(soon(pieces.message()).await.unwrap().is_some());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn defragmentation_changes_nothing_that_is_seen() {
    let one = Cluster::start(1).await;
    fill(&one).await;
    let hash = one.hash_kv(0, 0).await;
    let answer = ok(one.maintenance(0).await.defragment(pb::DefragmentRequest {})).await;
    assert_eq!(answer.header, None, "as in etcd");
    let after = one.hash_kv(0, 0).await;
    assert_eq!((hash.hash, hash.hash_revision), (after.hash, after.hash_revision));
    assert_eq!(one.value(0, "key1").await.unwrap().len(), VALUE_BYTES);
}

// Guarantee (configuration): A data directory contains `member/snap/db`, and that file is rejected
// as a backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_has_the_file_that_scripts_look_for_and_it_is_no_backup() {
    let one = Cluster::start(1).await;
    let other = Cluster::down(1).config(0);
    let refusal = restore(&other, &one.config(0).data_dir.join("member/snap/db")).unwrap_err().to_string();
    assert!(refusal.contains("it is a placeholder without keys"), "{refusal}");
    assert!(!other.data_dir.join("member").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_with_a_higher_revision_compacts_the_history_and_defragmenting_frees_it() {
    let one = Cluster::start(1).await;
    let mut seen = 0;
    for number in 0..20_u32 {
        // Random enough that compression does not shrink it.
        let noise = (0..5_000).map(|at: u32| format!("{:08x}", (at * 20 + number).wrapping_mul(0x9e37_79b9)));
        seen = one.put(0, "k", &noise.collect::<String>()).await;
    }
    for copy in [one.snapshot(0, OWN_FORMAT).await, one.snapshot(0, &[]).await] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("snapshot");
        fs::write(&file, copy).unwrap();
        let mut new = Cluster::down(1);
        let config = new.config(0);
        let mut plan = RestorePlan::default();
        plan.bump_revision = 1_000;
        plan.wal_dir = Some(folder.path().to_owned());
        let refusal = restore_as(&config, &file, &plan).unwrap_err().to_string();
        assert!(refusal.contains("expected an empty directory for --wal-dir"), "{refusal}");
        plan.wal_dir = Some(folder.path().join("log"));
        fs::create_dir_all(config.data_dir.join("member")).unwrap();
        assert_eq!(restore_as(&config, &file, &plan).unwrap().0.revision, seen + 1_000);
        assert_eq!(fs::read_link(config.data_dir.join("member/wal")).ok(), plan.wal_dir);

        let store = config.data_dir.join("member/store");
        let before = content_bytes(&store);
        defragment_offline(&config.data_dir).unwrap();
        assert!(content_bytes(&store) < before / 2, "{} of {before} bytes are left", content_bytes(&store));

        new.restart(0).await;
        new.leader().await;
        let running = defragment_offline(&config.data_dir).unwrap_err().to_string();
        assert!(running.contains("its member runs"), "{running}");
        let mut kv = new.kv(0).await;
        let old = soon(kv.range(pb::RangeRequest { revision: seen + 999, ..get("k") })).await.unwrap_err();
        assert!(old.message().contains("has been compacted"), "{old}");
        assert_eq!(ok(kv.range(get("k"))).await.kvs[0].mod_revision, seen);
        let put = ok(kv.put(put("k", "v"))).await;
        assert_eq!(put.header.unwrap().revision, seen + 1_001);
    }
}

/// The size of the engine's tables and values below a path.
fn content_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| content_bytes(&entry.unwrap().path())).sum(),
        Err(_)
            if path
                .parent()
                .is_some_and(|folder| folder.ends_with("tables") || folder.ends_with("values")) =>
        {
            path.metadata().unwrap().len()
        }
        Err(_) => 0,
    }
}
