//! Members that come, go, move and are replaced, while the others serve.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use synod_server::api::errors;
use synod_server::engine::{JoinError, PeerMember, StartError, check_founder, force_new_cluster, join};
use synod_server::member_api::MemberApi as _;
use synod_server::proto::etcdserverpb as pb;
use synod_transport::TlsOptions;

use super::support::*;

/// Adds a member, and returns its slot and its id. Waits until the cluster is healthy.
pub async fn add(cluster: &mut Cluster, through: usize, is_learner: bool) -> (usize, u64) {
    let slot = cluster.add_slot();
    let request = pb::MemberAddRequest { peer_ur_ls: cluster.peer_urls(slot), is_learner };
    let mut client = cluster.membership(through).await;
    let added = wait_for("a healthy cluster", async || match client.member_add(request.clone()).await {
        Ok(added) => Some(added.into_inner()),
        Err(status) => {
            assert!(is(&status, errors::UNHEALTHY) || status.message().contains("upgrade"), "{status}");
            None
        }
    })
    .await;
    (slot, added.member.expect("the member").id)
}

pub async fn remove(cluster: &Cluster, through: usize, id: u64) {
    let mut client = cluster.membership(through).await;
    wait_for("a removal", async || client.member_remove(pb::MemberRemoveRequest { id }).await.ok()).await;
}

pub async fn members(cluster: &Cluster, through: usize) -> Vec<pb::Member> {
    let request = pb::MemberListRequest { linearizable: true };
    ok(cluster.membership(through).await.member_list(request)).await.members
}

pub fn id_of(cluster: &Cluster, member: usize) -> u64 {
    cluster.running(member).handle().identity().member_id
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_joins_is_promoted_and_the_leader_is_removed() {
    let mut cluster = Cluster::start(3).await;
    cluster.put(0, "k", "v").await;
    let follower = cluster.follower().await;
    let (learner, id) = add(&mut cluster, follower, true).await;
    let listed = members(&cluster, follower).await;
    let new = listed.iter().find(|member| member.id == id).unwrap();
    assert!(new.is_learner && new.name.is_empty(), "found {new:?}");

    let mut client = cluster.membership(follower).await;
    let promote = pb::MemberPromoteRequest { id };
    assert_refused(soon(client.member_promote(promote)).await, errors::LEARNER_NOT_READY);
    cluster.join(learner).await;
    wait_for("a learner that has caught up", async || client.member_promote(promote).await.ok()).await;
    assert_refused(soon(client.member_promote(promote)).await, errors::MEMBER_NOT_LEARNER);
    assert_eq!(cluster.value(learner, "k").await.unwrap(), "v");

    let leader = cluster.leader().await;
    let gone = id_of(&cluster, leader);
    let other = cluster.follower().await;
    remove(&cluster, other, gone).await;
    let config = cluster.config(leader);
    cluster.assert_ends(leader, &["was removed from the cluster"]).await;
    let error = refused(config).await;
    assert!(matches!(error, StartError::Removed { .. }), "found {error}");
    assert_ne!(cluster.leader().await, leader);
    soon(cluster.kv(learner).await.put(put("k", "w"))).await.expect("the others go on");
    assert!(members(&cluster, learner).await.iter().all(|member| member.id != gone && !member.is_learner));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_disk_is_replaced_under_writes_and_all_start_again_afterwards() {
    let mut cluster = Cluster::start(3).await;
    let lost = cluster.follower().await;
    let lost_id = id_of(&cluster, lost);
    let serving = (0..3).find(|member| *member != lost).unwrap();
    let mut kv = cluster.kv(serving).await;
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = Arc::clone(&stop);
    let writing = tokio::spawn(async move {
        let mut written = 0;
        while !stopped.load(Ordering::Relaxed) {
            soon(kv.put(put(&format!("k{written}"), "v"))).await.expect("the others serve all the time");
            written += 1;
        }
        written
    });
    cluster.kill(lost);
    let old = cluster.directory(lost);
    remove(&cluster, serving, lost_id).await;
    let (fresh, id) = add(&mut cluster, serving, false).await;
    assert_ne!(id, lost_id);
    cluster.join(fresh).await;
    let is_named = |member: &pb::Member| member.id == id && !member.name.is_empty();
    wait_until("the new member's name", async || members(&cluster, serving).await.iter().any(is_named)).await;
    stop.store(true, Ordering::Relaxed);
    let written = writing.await.unwrap();
    assert!(written > 0);
    let all = [serving, fresh, (0..3).find(|member| ![lost, serving].contains(member)).unwrap()];
    for round in 0..2 {
        for member in all {
            let last = format!("k{}", written - 1);
            assert_eq!(cluster.value(member, &last).await.unwrap(), "v", "round {round}");
        }
        for member in all {
            cluster.stop(member).await;
        }
        for member in all {
            let known = cluster.config(member).members;
            assert!(known.iter().all(|member| member.id != lost_id), "the directory has followed");
            cluster.restart(member).await;
        }
    }
    // The disk turns up again.
    assert!(old.exists());
    cluster.restart(lost).await;
    cluster.assert_ends(lost, &["was removed from the cluster"]).await;
    assert!(matches!(refused(cluster.config(lost)).await, StartError::Removed { .. }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_becomes_two_and_a_member_that_nobody_expects_is_told() {
    let mut cluster = Cluster::start(1).await;
    cluster.put(0, "k", "v").await;
    let stranger = cluster.add_slot();
    let (directory, urls) = (cluster.directory(stranger), cluster.config(0).members[0].urls.clone());
    // This attempt waits for members that may lag, so it runs beside the rest.
    let (own, others) = (directory.clone(), urls.clone());
    let unexpected = tokio::spawn(async move { join(&own, &others, None, |_| false).await });

    let started = soon(join(&directory, &urls, None, |known| known.id == 1)).await.unwrap_err();
    assert!(matches!(started, JoinError::StartedBefore { id: 1, .. }), "{started}");
    // Member 1 comes back without its data, and requests the members from the running cluster.
    let mut lost = cluster.config(0);
    lost.members.push(PeerMember { id: 9, name: "n9".to_owned(), urls, addresses: Vec::new() });
    let known = soon(check_founder(&lost, &TlsOptions::default())).await.unwrap_err();
    assert!(matches!(known, JoinError::StartedBefore { id: 1, .. }), "{known}");
    lost.member_id = 7;
    soon(check_founder(&lost, &TlsOptions::default())).await.expect("nobody knows member 7");

    let (second, _) = add(&mut cluster, 0, false).await;
    // The majority is two from now on, and the second is not there yet.
    cluster.join(second).await;
    assert_eq!(cluster.value(second, "k").await.unwrap(), "v");
    let request = pb::MemberAddRequest { peer_ur_ls: cluster.peer_urls(0), is_learner: false };
    let mut client = cluster.membership(second).await;
    assert_refused(soon(client.member_add(request)).await, errors::PEER_URL_EXISTS);
    let nonsense = pb::MemberAddRequest { peer_ur_ls: vec!["10.0.0.1:2380".to_owned()], is_learner: false };
    assert_refused(soon(client.member_add(nonsense)).await, errors::BAD_MEMBER_URLS);
    let unexpected = soon(unexpected).await.unwrap().unwrap_err();
    assert!(matches!(unexpected, JoinError::NotExpected(_)), "{unexpected}");
    assert!(!directory.exists(), "nothing is left behind");
}

// Guarantee (node): A member that was added just before a crash is still a member afterwards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_was_added_shortly_before_a_crash_is_known_after_it() {
    let mut cluster = Cluster::start(3).await;
    let (_, learner) = add(&mut cluster, 0, true).await;
    remove(&cluster, 0, learner).await;
    for member in 0..3 {
        // From now on the store has a list of members, and that is durable.
        cluster.stop(member).await;
        cluster.restart(member).await;
    }
    let lost = id_of(&cluster, 2);
    cluster.kill(2);
    remove(&cluster, 0, lost).await;
    let (fresh, _) = add(&mut cluster, 0, false).await;
    cluster.join(fresh).await;
    cluster.put(fresh, "k", "v").await;
    // The store of member 0 forgets the new member, without which it has no majority.
    cluster.kill(1);
    cluster.kill(0);
    cluster.restart(0).await;
    assert_eq!(cluster.value(0, "k").await.unwrap(), "v");
}

// Guarantee (node): A new member serves no requests until it has heard from the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_says_nothing_before_it_has_heard_of_the_others() {
    let mut cluster = Cluster::down(3);
    cluster.restart(0).await;
    let mut kv = cluster.kv(0).await;
    let request = pb::RangeRequest { serializable: true, ..get("k") };
    let reading = wait_for("an answer", async || kv.range(request.clone()).await.ok());
    let (answer, ()) = tokio::join!(reading, async {
        cluster.restart(1).await;
        cluster.restart(2).await;
    });
    let term = answer.into_inner().header.expect("a header").raft_term;
    assert!(term > 0, "it answered from an empty store before there was a leader");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_moves_to_another_address() {
    let mut cluster = Cluster::start(3).await;
    let moved = cluster.follower().await;
    let (id, through) = (id_of(&cluster, moved), (moved + 1) % 3);
    cluster.stop(moved).await;
    cluster.relocate(moved);
    let request = pb::MemberUpdateRequest { id, peer_ur_ls: cluster.peer_urls(moved) };
    let mut client = cluster.membership(through).await;
    wait_for("the update", async || client.member_update(request.clone()).await.ok()).await;
    cluster.put(through, "k", "v").await;
    cluster.restart(moved).await;
    assert_eq!(cluster.value(moved, "k").await.unwrap(), "v");
    for member in cluster.members() {
        cluster.stop(member).await;
        let known = cluster.config(member).members;
        let urls = known.into_iter().find(|member| member.id == id).unwrap().urls;
        assert_eq!(urls, cluster.peer_urls(moved), "at {member}");
    }
    assert!(fs::exists(cluster.directory(moved)).unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_goes_on_alone_after_the_majority_was_lost_and_others_join_it() {
    let mut cluster = Cluster::start(3).await;
    cluster.put(0, "k", "v").await;
    let left = cluster.follower().await;
    // The store of the member that is left knows the others as members.
    let (_, learner) = add(&mut cluster, left, true).await;
    remove(&cluster, left, learner).await;
    cluster.stop(left).await;
    cluster.restart(left).await;
    assert_eq!(cluster.value(left, "k").await.unwrap(), "v");
    let (id, config) = (id_of(&cluster, left), cluster.config(left));
    for member in 0..3 {
        cluster.kill(member);
    }
    let forced = tokio::task::spawn_blocking(move || {
        (force_new_cluster(&config).unwrap(), force_new_cluster(&config).unwrap())
    });
    assert_eq!(forced.await.unwrap(), (true, false), "a flag that stays does no harm");
    cluster.restart(left).await;
    assert_eq!(cluster.value(left, "k").await.unwrap(), "v");
    soon(cluster.kv(left).await.put(put("k", "w"))).await.expect("it needs nobody");
    let ids: Vec<u64> = members(&cluster, left).await.iter().map(|member| member.id).collect();
    assert_eq!(ids, [id]);
    let (second, _) = add(&mut cluster, left, false).await;
    cluster.join(second).await;
    assert_eq!(cluster.value(second, "k").await.unwrap(), "w");
    // The others were given up, but a single member does not make them end.
    let other = (left + 1) % 3;
    cluster.restart(other).await;
    assert_eq!(cluster.config(other).members.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limit_of_learners_is_that_of_the_member_that_is_asked() {
    let mut cluster = Cluster::down(3);
    for (member, limit) in [Some(0), None, Some(2)].into_iter().enumerate() {
        cluster.learners_max = limit;
        cluster.restart(member).await;
    }
    let slot = cluster.add_slot();
    let request = pb::MemberAddRequest { peer_ur_ls: cluster.peer_urls(slot), is_learner: true };
    let assert_full = async |cluster: &Cluster, through| {
        let mut client = cluster.membership(through).await;
        let is_full = |status| is(&status, errors::TOO_MANY_LEARNERS);
        wait_until("a refusal", async || client.member_add(request.clone()).await.is_err_and(is_full)).await;
    };
    assert_full(&cluster, 0).await;
    add(&mut cluster, 1, true).await;
    assert_full(&cluster, 1).await;
    add(&mut cluster, 2, true).await;
    assert_full(&cluster, 2).await;
    for member in 0..3 {
        assert_eq!(members(&cluster, member).await.iter().filter(|member| member.is_learner).count(), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_is_asked_to_remove_itself_answers_before_it_ends() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let has_names = async || members(&cluster, leader).await.iter().all(|member| !member.name.is_empty());
    wait_until("members that have started", has_names).await;
    for follower in (0..3).filter(|member| *member != leader) {
        let (id, mut client) = (id_of(&cluster, follower), cluster.membership(follower).await);
        let removal = async || client.member_remove(pb::MemberRemoveRequest { id }).await.ok();
        tokio::select! {
            biased;
            left = wait_for("a removal", removal) => {
                assert!(left.into_inner().members.iter().all(|member| member.id != id));
            }
            reason = cluster.running(follower).failure() => panic!("no answer before the end: {reason}"),
        }
        let series =
            format!(r#"etcd_network_known_peers{{Local="{:x}",Remote="{id:x}"}}"#, id_of(&cluster, leader));
        wait_until("a former peer", async || cluster.figure(leader, &series).await == 0.0).await;
    }
}
