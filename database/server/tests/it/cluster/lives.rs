//! Members after crashes, on copies of their directories, and after restores.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use synod_server::engine::{
    JoinError, KnownMember, Member, MemberConfig, Membership, force_new_cluster, rejoin, restore,
    serving_member, set_diverged_aside,
};
use synod_server::member_api::MemberApi as _;
use synod_server::metrics::Metrics;
use synod_server::proto::etcdserverpb as pb;
use synod_transport::TlsOptions;

use super::support::*;

/// Three members that have all met each other and published themselves.
async fn acquainted() -> Cluster {
    let cluster = Cluster::start(3).await;
    for member in cluster.members() {
        wait_for_all_names(&cluster, member).await;
    }
    cluster
}

pub async fn wait_for_all_names(cluster: &Cluster, member: usize) {
    let backend = cluster.running(member).handle();
    wait_for("all names", async || {
        let members = backend.members(synod_server::member_api::Consistency::Linearizable).await.ok()?;
        members.iter().all(|member| !member.name.is_empty()).then_some(())
    })
    .await;
}

/// Waits until every member has admitted both others, and so has recorded their lives.
async fn wait_for_all_links(cluster: &Cluster) {
    for member in cluster.members() {
        let running = cluster.running(member);
        wait_until("links to both peers", async || {
            running.handle().measure(running.metrics());
            let metrics = running.metrics().expose();
            let peers = metrics.lines().filter(|line| line.starts_with("etcd_network_active_peers{"));
            peers.filter(|line| line.ends_with(" 1")).count() == 2
        })
        .await;
    }
}

/// Waits until the status of a member has these words.
async fn wait_for_advice(cluster: &Cluster, member: usize, words: &str) {
    let mut maintenance = cluster.maintenance(member).await;
    wait_until(words, async || {
        // A member that has just started refuses the call until it has joined, or knows of a loss.
        let status = soon(maintenance.status(pb::StatusRequest {})).await;
        status.is_ok_and(|status| status.get_ref().errors.iter().any(|error| error.contains(words)))
    })
    .await;
}

async fn value_once_recovered(cluster: &Cluster, member: usize, key: &str) -> Bytes {
    let backend = cluster.running(member).handle();
    wait_until("the end of the recovery", async || backend.losses().is_empty()).await;
    cluster.value(member, key).await.expect("the key exists")
}

/// Waits until a member has noted its present commit index for its next start.
pub async fn wait_until_noted(cluster: &Cluster, member: usize) {
    let committed = cluster.running(member).handle().status().await.unwrap().committed_index;
    let file = cluster.directory(member).join("member/lives.recent");
    wait_for("a noted commit index", async || {
        let bytes = STANDARD.decode(fs::read_to_string(&file).ok()?.split(' ').next()?).ok()?;
        // Behind the version, the life's tag and the term.
        (u64::from_le_bytes(*bytes.get(17..)?.first_chunk()?) >= committed).then_some(())
    })
    .await;
}

// Guarantee (recovery): A member with an empty disk gets no vote, even from a peer that has crashed
// since it last saw that member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_disk_gets_no_vote_of_a_member_that_has_crashed() {
    let mut cluster = acquainted().await;
    cluster.kill(1);
    cluster.put(0, "paid", "yes").await;
    cluster.kill(0);
    cluster.wipe(2);
    cluster.restart(1).await;
    cluster.restart(2).await;
    cluster.restart_after_loss(2, "another data directory").await;
    wait_for_advice(&cluster, 1, "no answer from m0").await;
    cluster.restart(0).await;
    assert_eq!(value_once_recovered(&cluster, 2, "paid").await, "yes");
}

// Guarantee (recovery): A member whose disk was only not mounted takes its place again, even if the
// others have no majority without it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_own_directory_is_welcome_after_a_start_on_an_empty_one() {
    let mut cluster = acquainted().await;
    cluster.put(0, "k", "v").await;
    cluster.stop(2).await;
    cluster.stop(1).await;
    let (directory, aside) = (cluster.directory(2), cluster.directory(2).with_extension("aside"));
    fs::rename(&directory, &aside).unwrap();
    cluster.restart(2).await;
    cluster.restart_after_loss(2, "another data directory").await;
    wait_for_advice(&cluster, 0, "lost at m2").await;
    cluster.wipe(2);
    fs::rename(&aside, &directory).unwrap();
    cluster.restart(2).await;
    assert_eq!(cluster.value(2, "k").await.unwrap(), "v");
}

// Guarantee (recovery): A member that was wiped repairs itself, and then completes a majority with
// a peer that has only seen its old directory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_member_rejoins_and_votes_again() {
    let mut cluster = acquainted().await;
    cluster.put(2, "paid", "yes").await;
    let (config, tls) = (cluster.config(2), TlsOptions::default());
    let is_own = |_: &Membership, known: &KnownMember| known.id == config.member_id;
    let elsewhere = MemberConfig { data_dir: config.data_dir.with_extension("other"), ..config.clone() };
    let twice = rejoin(&elsewhere, &tls, is_own).await;
    assert!(matches!(twice, Err(JoinError::StartedBefore { .. })), "it still runs, found {twice:?}");
    cluster.wipe(2);
    assert!(rejoin(&config, &tls, is_own).await.unwrap());
    cluster.restart(2).await;
    assert_eq!(value_once_recovered(&cluster, 2, "paid").await, "yes");
    cluster.kill(0);
    cluster.stop(2).await;
    cluster.restart(2).await;
    cluster.put(2, "later", "yes").await;
    assert_eq!(cluster.value(1, "later").await.unwrap(), "yes");
}

// Guarantee (recovery): If all disks are put back from different moments, every member advises to
// force the newest, and that one then serves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_name_the_newest_copy() {
    let mut cluster = acquainted().await;
    let copy = |cluster: &Cluster, member| cluster.directory(member).with_extension("copy");
    for member in [2, 0, 1] {
        cluster.put(member, &format!("paid/{member}"), "yes").await;
        cluster.stop(member).await;
        copy_directory(&cluster.directory(member), &copy(&cluster, member));
        cluster.restart(member).await;
        wait_for_all_links(&cluster).await;
    }
    for member in cluster.members() {
        cluster.wipe(member);
        fs::rename(copy(&cluster, member), cluster.directory(member)).unwrap();
    }
    cluster.restart(1).await;
    for member in [0, 2] {
        cluster.restart(member).await;
        cluster.restart_after_loss(member, "older copy").await;
    }
    for member in cluster.members() {
        let advice = "lost at m0, m2: if a disk is only not mounted, mount it and restart that member. If that is not \
            possible, restart m1 once with --force-new-cluster";
        wait_for_advice(&cluster, member, advice).await;
    }
    cluster.stop(1).await;
    assert!(force_new_cluster(&cluster.config(1)).unwrap());
    cluster.restart(1).await;
    assert_eq!(cluster.value(1, "paid/1").await.unwrap(), "yes");
}

// Guarantee (recovery): An outdated copy that a peer has recognized gets no vote at any later
// start, even with a peer that never saw the original again. An up-to-date copy is accepted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_stays_without_a_vote_and_a_copy_of_the_newest_state_is_admitted() {
    let mut cluster = acquainted().await;
    let directory = cluster.directory(2);
    let (older, newest) = (directory.with_extension("older"), directory.with_extension("newest"));
    cluster.stop(2).await;
    copy_directory(&directory, &older);
    // With member 0 away, the two have to meet.
    cluster.stop(0).await;
    cluster.restart(2).await;
    cluster.put(2, "k", "v").await;
    cluster.restart(0).await;
    cluster.kill(1);
    cluster.put(2, "paid", "yes").await;
    cluster.stop(2).await;
    cluster.stop(0).await;
    copy_directory(&directory, &newest);
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(&older, &directory).unwrap();
    cluster.restart(1).await;
    cluster.restart(2).await;
    cluster.restart_after_loss(2, "older copy").await;
    cluster.kill(1);
    cluster.kill(2);
    cluster.restart(2).await;
    wait_for_advice(&cluster, 2, "recovering: this member has lost data").await;
    cluster.restart(1).await;
    wait_for_advice(&cluster, 1, "lost at m2").await;
    cluster.wipe(2);
    fs::rename(&newest, &directory).unwrap();
    cluster.restart(2).await;
    assert_eq!(cluster.value(1, "paid").await.unwrap(), "yes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_that_no_peer_recognizes_learns_of_its_loss_from_the_log() {
    let mut cluster = acquainted().await;
    let (directory, older) = (cluster.directory(2), cluster.directory(2).with_extension("older"));
    cluster.stop(2).await;
    copy_directory(&directory, &older);
    // The second put is of a start that the copy has not reached at its next one.
    for key in ["first", "paid"] {
        cluster.restart(2).await;
        cluster.put(2, key, "yes").await;
        cluster.stop(2).await;
    }
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(&older, &directory).unwrap();
    for member in cluster.members() {
        cluster.stop(member).await;
        // As after a program that keeps no record of the lives.
        for file in ["member/lives", "member/lives.copy"] {
            fs::remove_file(cluster.directory(member).join(file)).unwrap();
        }
    }
    cluster.restart(0).await;
    cluster.restart(1).await;
    cluster.leader().await;
    cluster.restart(2).await;
    cluster.restart_after_loss(2, "Its data directory is an older copy").await;
    assert_eq!(value_once_recovered(&cluster, 2, "paid").await, "yes");
    cluster.put(2, "later", "yes").await;
}

/// A program that does not know the file `lives` leaves the note of an orderly stop in it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_orderly_stop_does_not_count_when_the_log_has_grown_since() {
    let mut cluster = acquainted().await;
    cluster.stop(0).await;
    let file = cluster.directory(0).join("member/lives");
    let after_stop = fs::read(&file).unwrap();
    cluster.restart(0).await;
    // With member 1 away, the put has to be in the log of member 0.
    cluster.kill(1);
    cluster.put(0, "paid", "yes").await;
    cluster.kill(2);
    cluster.kill(0);
    fs::write(&file, after_stop).unwrap();
    cluster.restart(0).await;
    // Its clients may wait for a leader. If they need not, they must see the key.
    if !cluster.running(0).handle().is_guarded() {
        let read = pb::RangeRequest { serializable: true, ..get("paid") };
        assert_eq!(ok(cluster.kv(0).await.range(read)).await.count, 1);
    }
}

// Guarantee (recovery): After a crash, a member's reads and snapshots include every change that it
// knew to be committed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_of_a_crash_shows_its_keys_and_has_them_in_its_snapshot() {
    let mut cluster = acquainted().await;
    cluster.put(0, "paid", "yes").await;
    // With its leader gone, nothing is added to its log any more.
    cluster.kill(1);
    cluster.kill(2);
    wait_until_noted(&cluster, 0).await;
    cluster.kill(0);
    cluster.restart(0).await;
    let read = pb::RangeRequest { serializable: true, ..get("paid") };
    assert_eq!(ok(cluster.kv(0).await.range(read)).await.count, 1);
    let file = cluster.save(0).await;
    assert_eq!(restore(&Cluster::down(1).config(0), file.path()).unwrap().revision, 2);
}

// Guarantee (recovery): Neither a member of the old cluster nor a leftover `--force-new-cluster`
// flag can disrupt a restored cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_is_not_forced_and_not_ended_by_an_old_member_with_its_id() {
    let mut cluster = acquainted().await;
    cluster.put(0, "base", "yes").await;
    let file = cluster.save(0).await;
    cluster.put(2, "old", "yes").await;
    let serving = serving_member(&cluster.config(0), &TlsOptions::default()).await;
    assert!(serving.is_some(), "a forced start must learn that the others have a leader");
    for member in [0, 1] {
        cluster.wipe(member);
        restore(&cluster.config(member), file.path()).unwrap();
    }
    assert!(!force_new_cluster(&cluster.config(0)).unwrap(), "the flag was left in a unit file");
    assert_eq!(Membership::read(&cluster.directory(0)).unwrap().unwrap().members.len(), 3);
    cluster.restart(0).await;
    cluster.restart(1).await;
    for member in [0, 1] {
        let mut kv = cluster.kv(member).await;
        soon(kv.put(put("new", "yes"))).await.unwrap();
        assert_eq!(value(&mut kv, "old").await, None);
    }
    let read = pb::RangeRequest { serializable: true, ..get("new") };
    assert_eq!(ok(cluster.kv(2).await.range(read)).await.count, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_disk_recovers_though_its_flags_give_another_cluster_id_than_the_restore_did() {
    let mut cluster = Cluster::down(3);
    for member in cluster.members() {
        let config = MemberConfig { cluster_id: 0xc2, ..cluster.config(member) };
        let runtime = tokio::runtime::Handle::current();
        // This leaves a directory that knows its cluster.
        let found = move || Member::start(config, Metrics::new().into(), &runtime).unwrap();
        tokio::task::spawn_blocking(found).await.unwrap().stop().await;
    }
    cluster.start_all().await;
    wait_for_all_names(&cluster, 0).await;
    cluster.put(0, "paid", "yes").await;
    cluster.wipe(2);
    cluster.restart(2).await;
    let backend = cluster.running(2).handle();
    soon(cluster.running(2).failure()).await;
    assert!(backend.must_restart());
    drop(backend);
    cluster.assert_ends(2, &["another data directory"]).await;
    assert!(set_diverged_aside(&cluster.directory(2)).unwrap());
    cluster.restart(2).await;
    assert_eq!(value_once_recovered(&cluster, 2, "paid").await, "yes");
}
