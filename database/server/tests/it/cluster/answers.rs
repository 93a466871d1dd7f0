//! Answers at the edges of the API that depend on a real member, and are as etcd's.

use synod_server::api::errors;
use synod_server::member_api::{ListedMember, MemberApi as _, MembershipAction, WatchEnd, WatchOutput};
use synod_server::proto::etcdserverpb as pb;
use tonic::Code;

use super::support::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_hash_of_a_revision_stays_when_history_is_compacted_at_it() {
    let cluster = Cluster::start(1).await;
    let mut kv = cluster.kv(0).await;
    let hash = async |revision| cluster.hash_kv(0, revision).await;
    for value in ["1", "2", "3"] {
        soon(kv.put(put("k", value))).await.unwrap();
    }
    let before = hash(4).await;
    soon(kv.compact(pb::CompactionRequest { revision: 4, physical: true })).await.unwrap();
    assert_eq!(hash(4).await, before);
    let newest = hash(0).await;
    assert_eq!(newest.compact_revision, 4);
    assert_ne!(newest.hash, before.hash);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_hash_of_the_store_changes_with_its_data_and_not_with_a_restart() {
    let mut cluster = Cluster::start(1).await;
    let hash = async |cluster: &Cluster| {
        cluster.value(0, "k").await;
        ok(cluster.maintenance(0).await.hash(pb::HashRequest {})).await.hash
    };
    let empty = hash(&cluster).await;
    cluster.put(0, "k", "v").await;
    let with_key = hash(&cluster).await;
    cluster.grant(0, 7, 600).await;
    let with_lease = hash(&cluster).await;
    assert!(empty != with_key && with_key != with_lease);
    cluster.stop(0).await;
    cluster.restart(0).await;
    assert_eq!(hash(&cluster).await, with_lease);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_are_listed_in_the_order_in_which_they_expire() {
    let cluster = Cluster::start(1).await;
    let mut leases = cluster.leases(0).await;
    for (id, ttl) in [(1, 900), (4, 600), (3, 600), (2, 600)] {
        soon(leases.lease_grant(pb::LeaseGrantRequest { ttl, id })).await.unwrap();
    }
    cluster.running(0).handle().lease_keep_alive(4).await.unwrap();
    let listed = ok(leases.lease_leases(pb::LeaseLeasesRequest {})).await.leases;
    assert_eq!(listed.iter().map(|lease| lease.id).collect::<Vec<_>>(), [3, 2, 4, 1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_negative_start_of_a_watch_counts_as_compacted() {
    let cluster = Cluster::start(1).await;
    let mut kv = cluster.kv(0).await;
    // How the watch ends, or `None` if it gets the next event.
    let end = async |start_revision| {
        let mut stream = cluster.watch_all(0, start_revision).await;
        cluster.put(0, "k", "v").await;
        match soon(stream.outputs.recv()).await.unwrap() {
            WatchOutput::Canceled { reason, .. } => Some(reason),
            _ => None,
        }
    };
    assert_eq!(end(-1).await, None);
    assert_eq!(end(-5).await, Some(WatchEnd::Compacted(-1)));
    soon(kv.compact(pb::CompactionRequest { revision: 2, physical: false })).await.unwrap();
    assert_eq!(end(-1).await, Some(WatchEnd::Compacted(2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_members_that_cannot_work_are_refused_as_by_etcd() {
    let alone = Cluster::start(1).await;
    let remove = pb::MemberRemoveRequest { id: 1 };
    let refused = soon(alone.membership(0).await.member_remove(remove)).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, errors::TOO_FEW_STARTED_MEMBERS.text));

    let mut cluster = Cluster::down(3);
    cluster.restart(0).await;
    let added = ListedMember { peer_urls: cluster.peer_urls(1), is_learner: false };
    let action = MembershipAction::Add(synod_machine::NodeId(9), added);
    let refused = soon(cluster.running(0).handle().change_members(action)).await.unwrap_err();
    assert_eq!(tonic::Status::from(refused).message(), errors::UNHEALTHY.text);
}
