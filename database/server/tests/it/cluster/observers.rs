//! Members without a vote: they answer everything, and stand in for voters that are lost.

use std::fs;
use std::time::Duration;

use synod_server::api::errors;
use synod_server::member_api::MemberApi as _;
use synod_server::proto::etcdserverpb as pb;
use synod_server::proto::observers::{ListRequest, ObserversClient};
use synod_server::proto::v3lockpb::{LockRequest, lock_client::LockClient};

use super::members::{add, id_of, members, remove};
use super::support::*;

/// The slots of the observers among founders, as a member names them to a client.
async fn observers(cluster: &Cluster, through: usize) -> Vec<usize> {
    let request = ListRequest { linearizable: false, observers: true };
    let listed = ok(ObserversClient::new(cluster.channel(through).await).member_list(request)).await;
    listed.observers.into_iter().map(|id| id as usize - 1).collect()
}

/// Founds a cluster, and waits until each member knows of its observers. Returns these.
async fn found(cluster: &mut Cluster) -> Vec<usize> {
    cluster.start_all().await;
    let expected = cluster.members().len() - 5;
    for member in cluster.members() {
        wait_until("five voters", async || observers(cluster, member).await.len() == expected).await;
    }
    observers(cluster, 0).await
}

/// Waits until a put succeeds, also if an election comes first.
async fn put_surely(cluster: &Cluster, member: usize, key: &str) {
    let mut kv = cluster.kv(member).await;
    wait_until("a put", async || kv.put(put(key, "v")).await.is_ok()).await;
}

/// Afterwards the leader knows that all members can read a list with observers.
async fn put_everywhere(cluster: &Cluster) {
    for member in cluster.members() {
        put_surely(cluster, member, "k").await;
    }
}

/// The role of a member by its own consensus.
async fn role(cluster: &Cluster, member: usize) -> String {
    let details = cluster.running(member).handle().inspect().await.unwrap();
    serde_json::from_str::<serde_json::Value>(&details).unwrap()["role"].as_str().unwrap().to_owned()
}

// Guarantee (observers): In a cluster of nine, every member answers the whole API, and five members
// vote.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nine_members_answer_everything_and_five_vote() {
    let mut cluster = Cluster::down(9);
    let observers = found(&mut cluster).await;
    let observer = observers[0];
    let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
    let mut watch = cluster.watch(observer, create).await;
    for member in cluster.members() {
        let value = member.to_string();
        let revision = cluster.put(member, "k", &value).await;
        assert_eq!(cluster.value((member + 4) % 9, "k").await.unwrap(), value);
        let seen = soon(watch.message()).await.unwrap().unwrap();
        assert_eq!(seen.events[0].kv.as_ref().unwrap().mod_revision, revision);
    }

    cluster.grant(observer, 7, 60).await;
    let request = pb::LeaseTimeToLiveRequest { id: 7, keys: false };
    assert!(ok(cluster.leases(observer).await.lease_time_to_live(request)).await.ttl > 0);
    let lock = LockRequest { name: "lock".into(), lease: 7 };
    assert!(!ok(LockClient::new(cluster.channel(observer).await).lock(lock)).await.key.is_empty());
    assert!(cluster.snapshot(observer, &[]).await.len() > 512);

    assert!(members(&cluster, observer).await.iter().all(|member| !member.is_learner));
    assert!(!ok(cluster.maintenance(observer).await.status(pb::StatusRequest {})).await.is_learner);
    assert!(cluster.fetch(observer, "/readyz").await.starts_with("HTTP/1.1 200"));
    wait_until("the role", async || role(&cluster, observer).await == "observer").await;
    let metrics = cluster.fetch(observer, "/metrics").await;
    let series = ["synod_server_is_observer", "etcd_server_is_learner", "synod_cluster_voters"];
    assert_eq!(series.map(|series| figure_in(&metrics, series)), [1.0, 0.0, 5.0]);

    let request = pb::MoveLeaderRequest { target_id: id_of(&cluster, observer) };
    let moved = soon(cluster.maintenance(cluster.leader().await).await.move_leader(request)).await;
    assert_refused(moved, errors::OBSERVER_CANNOT_LEAD);

    // Three of nine are enough, if they vote.
    let voters = cluster.members().filter(|member| !observers.contains(member));
    let voters: Vec<usize> = voters.collect();
    observers.iter().chain(&voters[3..]).for_each(|member| cluster.kill(*member));
    put_surely(&cluster, voters[0], "three").await;
}

// Guarantee (observers): An observer replaces a lost voter, and then another voter may be lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_voters_are_lost_one_after_the_other() {
    let mut cluster = Cluster::down(6);
    cluster.votes.replace_after = Duration::from_secs(2);
    let observer = found(&mut cluster).await[0];
    let lost = cluster.leader().await;
    cluster.kill(lost);
    wait_until("the move of the vote", async || observers(&cluster, observer).await == [lost]).await;
    wait_until("the new role", async || role(&cluster, observer).await != "observer").await;
    // The old voters are needed until the end of the joint configuration is committed.
    put_surely(&cluster, observer, "first").await;
    put_surely(&cluster, observer, "second").await;
    assert!(cluster.figure(observer, "synod_cluster_votes_moved_total").await >= 1.0);

    let others = cluster.members().filter(|member| ![lost, observer].contains(member));
    let others: Vec<usize> = others.collect();
    others[..2].iter().for_each(|member| cluster.kill(*member));
    put_surely(&cluster, observer, "without three of the first five voters").await;

    cluster.restart(lost).await;
    wait_until("the next vote", async || !observers(&cluster, observer).await.contains(&lost)).await;
    assert_eq!(cluster.value(lost, "second").await.unwrap(), "v");
}

// Guarantee (observers): The sixth member is an observer, and takes the vote of a removed voter.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sixth_member_observes_until_a_voter_is_removed() {
    let mut cluster = Cluster::start(5).await;
    put_everywhere(&cluster).await;
    let (sixth, id) = add(&mut cluster, 0, false).await;
    assert_eq!(cluster.running(0).handle().observers(), [id]);
    cluster.join(sixth).await;
    assert_eq!(cluster.value(sixth, "k").await.unwrap(), "v");

    let removed = cluster.follower().await;
    remove(&cluster, sixth, id_of(&cluster, removed)).await;
    let backend = cluster.running(sixth).handle();
    wait_until("the free vote", async || backend.observers().is_empty()).await;
    wait_until("the new role", async || role(&cluster, sixth).await != "observer").await;
}

// Guarantee (observers): An observer that is cut off tells its clients that it has no leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_observer_notices_that_the_voters_are_gone() {
    let mut cluster = Cluster::down(6);
    let observer = found(&mut cluster).await[0];
    wait_until("the role", async || role(&cluster, observer).await == "observer").await;
    cluster.members().filter(|member| *member != observer).for_each(|member| cluster.kill(member));
    let backend = cluster.running(observer).handle();
    wait_until("no leader", async || backend.position().leader.is_none()).await;
}

// Guarantee (observers): A cluster that an older version has created keeps all its voters.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_cluster_that_this_program_has_founded_gives_up_votes() {
    let mut cluster = Cluster::down(6);
    // An older program leaves the same directories, without the mark.
    for member in cluster.members() {
        cluster.restart(member).await;
        cluster.stop(member).await;
        fs::remove_file(cluster.directory(member).join("member/five-votes")).unwrap();
    }
    cluster.start_all().await;
    put_everywhere(&cluster).await;
    let (seventh, id) = add(&mut cluster, 0, false).await;
    cluster.join(seventh).await;
    put_surely(&cluster, seventh, "k").await;
    assert_eq!(cluster.running(seventh).handle().observers(), [id]);
    assert_eq!(cluster.figure(0, "synod_cluster_voters").await, 6.0);
}
