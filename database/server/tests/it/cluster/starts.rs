//! What clients get from a member that has started, and has not joined its cluster yet.

use std::fs;

use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use synod_server::api::errors;
use synod_server::member_api::MemberApi as _;
use synod_server::proto::etcdserverpb as pb;
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::lives::wait_for_all_names;
use super::support::*;

/// Creates a watch of `a` from the first revision, and returns the responses that follow.
async fn watch(channel: Channel, requires_leader: bool) -> Result<Streaming<pb::WatchResponse>, Status> {
    let create = pb::WatchCreateRequest { key: "a".into(), start_revision: 1, ..Default::default() };
    let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(create).chain(tokio_stream::pending());
    let request = if requires_leader { requiring_leader(requests) } else { Request::new(requests) };
    let mut responses = soon(WatchClient::new(channel).watch(request)).await?.into_inner();
    let first = soon(responses.message()).await?.expect("a response");
    assert!(first.created && !first.canceled, "expected a watch or the end of the stream, found {first:?}");
    Ok(responses)
}

// Guarantee (api): A starting member never answers "no leader", which clients take as final.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_had_no_leader_yet_asks_its_clients_to_try_again() {
    let mut cluster = Cluster::start(3).await;
    cluster.put(0, "a", "v").await;
    for member in cluster.members() {
        cluster.stop(member).await;
    }
    cluster.restart(0).await;
    let (mut kv, mut leases) = (cluster.kv(0).await, cluster.leases(0).await);
    let (watched, renewed, written) = tokio::join!(
        watch(cluster.channel(0).await, true),
        soon(leases.lease_keep_alive(requiring_leader(tokio_stream::pending()))),
        soon(kv.put(requiring_leader(put("a", "w")))),
    );
    for answer in [watched.map(drop), renewed.map(drop), written.map(drop)] {
        assert_refused(answer, errors::NOT_JOINED);
    }
    cluster.restart(1).await;
    let channel = cluster.channel(0).await;
    let mut responses = wait_for("a watch", async || {
        let watched = watch(channel.clone(), true).await;
        watched.inspect_err(|status| assert!(is(status, errors::NOT_JOINED), "found {status}")).ok()
    })
    .await;
    assert_eq!(soon(responses.message()).await.unwrap().unwrap().events.len(), 1);
}

// Guarantee (recovery): A recovering member ends watch streams so that their clients resume.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovering_member_cancels_no_watch() {
    let mut cluster = Cluster::start(3).await;
    for member in cluster.members() {
        wait_for_all_names(&cluster, member).await;
    }
    cluster.stop(1).await;
    cluster.wipe(2);
    cluster.restart(2).await;
    cluster.restart_after_loss(2, "another data directory").await;
    for requires_leader in [false, true] {
        assert_refused(watch(cluster.channel(2).await, requires_leader).await, errors::NOT_JOINED);
    }
}

// Guarantee (recovery): After a crash, `Status` reports no revision below an acknowledged one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_of_a_starting_member_does_not_go_back() {
    let mut cluster = Cluster::start(3).await;
    let revision = cluster.put(0, "a", "v").await;
    cluster.members().for_each(|member| cluster.kill(member));
    // A power cut may lose this file, and with it the knowledge that the put is committed.
    let _ = fs::remove_file(cluster.directory(0).join("member/lives.recent"));
    cluster.restart(0).await;
    let mut maintenance = cluster.maintenance(0).await;
    let mut reported = async || match soon(maintenance.status(pb::StatusRequest {})).await {
        Ok(status) => Some(status.into_inner().header.unwrap().revision),
        Err(status) => {
            assert!(is(&status, errors::NOT_JOINED), "found {status}");
            None
        }
    };
    let (first, own) = (reported().await, cluster.running(0).handle().position().revision);
    assert!(first.is_none_or(|first| first == revision), "reported {first:?}, and the store has {own}");
    cluster.restart(1).await;
    cluster.restart(2).await;
    assert_eq!(wait_for("a status", reported).await, revision);
}
