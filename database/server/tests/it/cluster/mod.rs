//! A cluster of three members with real sockets and directories, tested with the generated client.

mod alarms;
mod answers;
pub mod auth;
mod backups;
mod damage;
mod damaged_start;
mod etcd_files;
mod inspect;
mod lives;
mod members;
mod metrics;
mod observers;
mod quota;
mod shard_backups;
pub mod shards;
mod stalls;
mod starts;
pub mod support;

use std::fs;

use synod_server::engine::StartError;
use synod_server::proto::etcdserverpb as pb;
use tokio_stream::wrappers::ReceiverStream;

use self::support::*;

// Guarantee (node): A write that one member accepted can be read and watched on every member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_follower_took_is_read_and_watched_everywhere() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.follower().await;
    let mut watches = Vec::new();
    for member in cluster.members() {
        let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
        watches.push(cluster.watch(member, create).await);
    }

    let mut revisions = Vec::new();
    for number in 0..10 {
        revisions.push(cluster.put(follower, "k", &number.to_string()).await);
    }
    assert!(revisions.windows(2).all(|pair| pair[0] + 1 == pair[1]), "revisions are dense: {revisions:?}");
    for member in cluster.members() {
        assert_eq!(cluster.value(member, "k").await.unwrap(), "9");
    }
    for answers in &mut watches {
        let mut seen = Vec::new();
        while seen.len() < revisions.len() {
            let answer = soon(answers.message()).await.unwrap().unwrap();
            seen.extend(answer.events.into_iter().map(|event| event.kv.unwrap().mod_revision));
        }
        assert_eq!(seen, revisions, "every event once, in order");
    }
}

// Guarantee (node): A lease can be renewed through a follower, and its keys are deleted when it
// ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_is_kept_alive_through_a_follower_and_its_keys_go_when_it_ends() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.follower().await;
    let mut leases = cluster.leases(follower).await;
    let mut kv = cluster.kv(follower).await;
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 7 };
    assert_eq!(ok(leases.lease_grant(grant)).await.ttl, 60);
    soon(kv.put(pb::PutRequest { lease: 7, ..put("leased", "v") })).await.unwrap();

    let (ask, asked) = tokio::sync::mpsc::channel(4);
    let mut kept = ok(leases.lease_keep_alive(ReceiverStream::new(asked))).await;
    for (id, ttl) in [(7, 60), (8, 0), (7, 60)] {
        ask.send(pb::LeaseKeepAliveRequest { id }).await.unwrap();
        let answer = soon(kept.message()).await.unwrap().unwrap();
        assert_eq!((answer.id, answer.ttl), (id, ttl), "a lease that does not exist has no time");
    }
    let ask_time = pb::LeaseTimeToLiveRequest { id: 7, keys: true };
    let time = ok(leases.lease_time_to_live(ask_time)).await;
    assert_eq!((time.granted_ttl, time.keys.len()), (60, 1));
    assert!((1..=60).contains(&time.ttl));

    soon(leases.lease_revoke(pb::LeaseRevokeRequest { id: 7 })).await.unwrap();
    for member in cluster.members() {
        assert_eq!(cluster.value(member, "leased").await, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_lease_takes_its_keys_along() {
    let cluster = Cluster::start(1).await;
    let ttl = ok(cluster.leases(0).await.lease_grant(pb::LeaseGrantRequest { ttl: 1, id: 9 })).await.ttl;
    let mut kv = cluster.kv(0).await;
    let began = std::time::Instant::now();
    soon(kv.put(pb::PutRequest { lease: 9, ..put("leased", "v") })).await.unwrap();
    wait_until("the key to go with its lease", async || cluster.value(0, "leased").await.is_none()).await;
    // The put came after the grant, so the lease's time began before `began`: by less than a
    // second.
    let lasted = began.elapsed();
    assert!(lasted.as_secs() + 1 >= u64::try_from(ttl).unwrap(), "it ended early: {lasted:?}");
}

// Guarantee (node): A killed member restarts with its data and catches up on the writes that it
// missed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_member_comes_back_with_its_data_and_what_it_missed() {
    let mut cluster = Cluster::start(3).await;
    for round in 0..2 {
        // First the leader, then any member.
        let victim = if round == 0 { cluster.leader().await } else { cluster.follower().await };
        let other = (victim + 1) % 3;
        let mut kv = cluster.kv(other).await;
        soon(kv.put(put(&format!("before{round}"), "v"))).await.unwrap();
        cluster.kill(victim);
        wait_for("the others to go on", async || {
            soon(kv.put(put(&format!("during{round}"), "v"))).await.ok()
        })
        .await;
        cluster.restart(victim).await;
        let mut back = cluster.kv(victim).await;
        for key in [format!("before{round}"), format!("during{round}")] {
            let found = wait_for("the member to catch up", async || {
                let answer = soon(back.range(get(&key))).await.ok()?.into_inner();
                answer.kvs.into_iter().next()
            });
            assert_eq!(found.await.value, "v");
        }
    }
    equal_everywhere(&cluster).await;
}

/// All members have the same keys at the same revision.
async fn equal_everywhere(cluster: &Cluster) {
    let revision = ok(cluster.kv(0).await.range(get("x"))).await.header.unwrap().revision;
    let mut hashes = Vec::new();
    for member in cluster.members() {
        // After a linearizable read the member has applied at least this revision.
        cluster.value(member, "x").await;
        hashes.push(cluster.hash_kv(member, revision).await.hash);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "replicas differ: {hashes:?}");
}

// Guarantee (node): A member shuts down cleanly and restarts with all its data.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_stops_in_good_order_and_starts_again() {
    let mut cluster = Cluster::start(1).await;
    cluster.put(0, "k", "v").await;
    cluster.stop(0).await;
    cluster.restart(0).await;
    assert_eq!(cluster.value(0, "k").await.unwrap(), "v");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_members_directory_is_closed_to_other_users_whoever_made_it() {
    use std::os::unix::fs::PermissionsExt as _;
    let mut cluster = Cluster::start(1).await;
    let directory = cluster.config(0).data_dir.join("member");
    let rights = || fs::metadata(&directory).unwrap().permissions().mode() & 0o777;
    assert_eq!(rights(), 0o700, "as it was made");
    cluster.stop(0).await;
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.restart(0).await;
    assert_eq!(rights(), 0o700, "as it was found open");
}

// Guarantee (node): A member refuses a data directory that belongs to another cluster or to an
// unknown owner. A single member refuses one whose log is gone after a crash.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_of_another_cluster_or_damaged_or_without_its_log_is_refused() {
    let mut cluster = Cluster::start(1).await;
    cluster.put(0, "k", "v").await;
    cluster.kill(0);
    let config = cluster.config(0);

    let foreign = refused(synod_server::engine::MemberConfig { cluster_id: 0xbad, ..config.clone() }).await;
    let StartError::Foreign { found, expected, .. } = &foreign else { panic!("found {foreign}") };
    assert_eq!((found.as_str(), expected.as_str()), ("cluster c1 member 1", "cluster bad member 1"));

    let identity = config.data_dir.join("member").join("identity");
    let whole = fs::read(&identity).unwrap();
    // With this file the identity would be rebuilt.
    fs::remove_file(identity.with_file_name("membership")).unwrap();
    for at in [0, whole.len() / 2, whole.len() - 2] {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        fs::write(&identity, flipped).unwrap();
        let damaged = refused(config.clone()).await;
        let is_named = matches!(&damaged, StartError::IdentityDamaged { path, .. } if *path == identity);
        assert!(is_named, "found {damaged}");
    }
    fs::write(&identity, whole).unwrap();

    let log = config.data_dir.join("member").join("wal");
    fs::remove_dir_all(&log).unwrap();
    let lost = refused(config.clone()).await;
    assert!(matches!(&lost, StartError::LogLost { path } if *path == log), "found {lost}");
    // The refused start has not turned it into a new directory.
    let again = refused(config).await;
    assert!(matches!(again, StartError::LogLost { .. }), "found {again}");
}

// Guarantee (node): A member refuses to start if its store has lost changes that the log no longer
// has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_lost_its_end_is_refused_where_the_log_does_not_reach_back() {
    let mut cluster = Cluster::start(1).await;
    cluster.put(0, "k", "v").await;
    cluster.stop(0).await;
    let config = cluster.config(0);
    let store = config.data_dir.join("member").join("store");
    let old = config.data_dir.with_extension("old");
    copy_directory(&store, &old);
    cluster.log_entries = Some(20);
    cluster.restart(0).await;
    wait_until("a log that has released its beginning", async || {
        cluster.put(0, "k", "w").await;
        // The old store has the first few entries.
        cluster.figure(0, "synod_raft_log_released_entries_total").await > 10.0
    })
    .await;
    // The log's new beginning is durable when a later entry is.
    cluster.put(0, "k", "w").await;
    cluster.stop(0).await;
    fs::remove_dir_all(&store).unwrap();
    copy_directory(&old, &store);
    let lost = refused(config).await;
    let StartError::StoreLost { applied, base } = lost else { panic!("found {lost}") };
    assert!(applied < base, "{applied} {base}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_engine_figures_are_told_under_etcds_names() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    for number in 0..20 {
        cluster.put(leader, &number.to_string(), "v").await;
    }
    cluster.grant(leader, 7, 60).await;
    let scraped = cluster.fetch(leader, "/metrics").await;
    let figure = |name: &str| figure_in(&scraped, name);
    assert_eq!(figure("etcd_server_has_leader"), 1.0);
    assert_eq!(figure("etcd_server_is_leader"), 1.0);
    assert!(figure("etcd_server_leader_changes_seen_total") >= 1.0);
    assert!(figure("etcd_server_proposals_committed_total") >= 21.0);
    assert!(figure("etcd_server_proposals_applied_total") >= 21.0);
    assert_eq!(figure("etcd_server_proposals_pending"), 0.0);
    assert_eq!(figure("etcd_server_proposals_failed_total"), 0.0);
    // A slow disk syncs many entries at once.
    assert!(figure("etcd_disk_wal_fsync_duration_seconds_count") >= 1.0);
    assert!(figure("etcd_disk_wal_fsync_duration_seconds_sum") > 0.0);
    assert!(figure("etcd_disk_wal_write_bytes_total") > 0.0);
    assert_eq!(figure("etcd_debugging_lease_granted_total"), 1.0);
    assert_eq!(figure("etcd_debugging_mvcc_keys_total"), 20.0);
    assert!(scraped.contains("etcd_mvcc_db_total_size_in_bytes "), "its value is the next test's");
    assert!(scraped.contains("etcd_disk_backend_commit_duration_seconds_count "));
    for peer in cluster.members().filter(|member| *member != leader) {
        let (me, peer) = (leader + 1, peer + 1);
        assert!(figure(&format!("etcd_network_peer_sent_bytes_total{{To=\"{peer}\"}}")) > 0.0);
        assert!(figure(&format!("etcd_network_peer_received_bytes_total{{From=\"{peer}\"}}")) > 0.0);
        assert_eq!(figure(&format!("etcd_network_snapshot_send_failures{{To=\"{peer}\"}}")), 0.0);
        let link = format!("etcd_network_active_peers{{Local=\"{me}\",Remote=\"{peer}\"}}");
        assert_eq!(figure(&link), 1.0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stores_size_is_fresh_though_nothing_happens_any_more() {
    const VALUE_BYTES: usize = 400_000;
    let cluster = Cluster::start(1).await;
    let mut kv = cluster.kv(0).await;
    let size = async || ok(cluster.maintenance(0).await.status(pb::StatusRequest {})).await.db_size;
    let before = size().await;
    let value: String = (0..VALUE_BYTES).map(|i| char::from(b'a' + (i * 7 % 26) as u8)).collect();
    soon(kv.put(put("large", &value))).await.unwrap();
    wait_until("the size to include the last put", async || size().await >= before + VALUE_BYTES as i64 / 2)
        .await;
}
