//! Cluster, Maintenance and Health; learners; clients that require a leader; shutdown.

use pb::alarm_request::AlarmAction;
use pb::cluster_client::ClusterClient;
use pb::full_maintenance_client::FullMaintenanceClient;
use synod_server::proto::health::health_check_response::ServingStatus;
use synod_server::proto::health::{HealthCheckRequest, health_client::HealthClient};
use tonic::Request;

use super::*;
use crate::cluster::auth::post;
use crate::cluster::support::requiring_leader;

#[tokio::test]
async fn members_and_status_are_reported() {
    let mut server = Server::start().await;
    let channel = server.channel().await;
    let mut cluster = ClusterClient::new(channel.clone());
    // The member serves already while the entry with its client URLs is on its way.
    let published = async {
        loop {
            let list = ok(cluster.member_list(pb::MemberListRequest { linearizable: true })).await;
            if !list.members[0].client_ur_ls.is_empty() {
                return list;
            }
        }
    };
    let list = tokio::time::timeout(std::time::Duration::from_secs(60), published).await.unwrap();
    assert_eq!(list.members[0].client_ur_ls, ["http://client-of-m0"]);
    assert_eq!(list.header.unwrap().revision, 0, "membership has no revision");
    assert_refused(cluster.member_add(pb::MemberAddRequest::default()).await, errors::BAD_MEMBER_URLS);
    let mut maintenance = FullMaintenanceClient::new(channel);
    let status = ok(maintenance.status(pb::StatusRequest {})).await;
    assert_eq!(status.version, "3.7.1");
    let pb::ResponseHeader { member_id: leader, raft_term, .. } = server.header(1);
    assert_eq!((status.leader, status.raft_term, status.db_size_quota), (leader, raft_term, 1 << 31));
    assert!(status.errors.is_empty() && status.db_size > 0, "{status:?}");
    assert_eq!(
        ok(maintenance.hash(pb::HashRequest {})).await.hash,
        server.handle().hash().await.unwrap().response
    );
    let hash = ok(maintenance.hash_kv(pb::HashKvRequest { revision: 0 })).await;
    let expected = server.handle().hash_kv(0).await.unwrap().hash;
    assert_eq!((hash.hash, hash.hash_revision, hash.header.unwrap().revision), (expected, 1, 1));
    assert_eq!(hash.compact_revision, -1, "there was no compaction");
    maintenance.move_leader(pb::MoveLeaderRequest { target_id: leader }).await.expect("it leads already");
    assert_refused(maintenance.hash_kv(pb::HashKvRequest { revision: 9 }).await, errors::FUTURE_REVISION);
    server.lose_leader().await;
    assert_refused(maintenance.move_leader(pb::MoveLeaderRequest { target_id: 1 }).await, errors::NOT_LEADER);
    let lost = ok(maintenance.status(pb::StatusRequest {})).await;
    assert_eq!((lost.leader, lost.errors), (0, vec!["etcdserver: no leader".to_owned()]));
}

#[tokio::test]
async fn the_status_and_snapshots_have_the_fields_of_etcd_3_6() {
    let server = Server::start().await;
    let status = post(server.address, None, "maintenance/status", &json!({})).await;
    assert_eq!((&status["storageVersion"], &status["downgradeInfo"]), (&json!("3.7.0"), &json!({})));
    let piece = post(server.address, None, "maintenance/snapshot", &json!({})).await;
    assert_eq!(piece["result"]["version"], "3.7.0");
    assert_eq!(piece["result"]["header"], Value::Null, "scripts expect `blob` to come first");
}

#[tokio::test]
async fn the_role_root_has_all_keys_and_a_token_may_name_its_scheme() {
    let server = Server::start().await;
    let token = format!("Bearer {}", server.enable_auth().await);
    let role = post(server.address, Some(&token), "auth/role/get", &json!({ "role": "root" })).await;
    assert_eq!(role["perm"], json!([{ "permType": "READWRITE", "range_end": "AA==" }]), "{role}");
    let mut request = Request::new(get("a"));
    request.metadata_mut().insert("authorization", token.parse().unwrap());
    server.kv().await.range(request).await.unwrap();
}

#[tokio::test]
async fn a_downgrade_is_validated_and_never_begins() {
    use pb::downgrade_request::DowngradeAction;
    let server = Server::start().await;
    let mut maintenance = FullMaintenanceClient::new(server.channel().await);
    let ask = |action: DowngradeAction, version: &str| pb::DowngradeRequest {
        action: action.into(),
        version: version.to_owned(),
    };
    for target in ["3.6", "3.6.0", "3.6.5", "3.6.0-pre"] {
        let valid = maintenance.downgrade(ask(DowngradeAction::Validate, target)).await.unwrap();
        assert_eq!(valid.into_inner().version, "3.7", "{target}");
        let begun = maintenance.downgrade(ask(DowngradeAction::Enable, target)).await.unwrap_err();
        assert_eq!(begun.code(), Code::FailedPrecondition);
        assert!(begun.message().starts_with("synod: no downgrade is needed"), "{begun}");
    }
    for action in [DowngradeAction::Validate, DowngradeAction::Enable] {
        for target in ["", "4", "abc", "v3.4", "3.4.5.6"] {
            let answer = maintenance.downgrade(ask(action, target)).await;
            assert_refused(answer, errors::WRONG_DOWNGRADE_VERSION_FORMAT);
        }
        for target in ["3.5", "3.7", "3.7.1", "3.8", "2.6"] {
            let answer = maintenance.downgrade(ask(action, target)).await;
            assert_refused(answer, errors::INVALID_DOWNGRADE_TARGET_VERSION);
        }
    }
    let answer = maintenance.downgrade(ask(DowngradeAction::Cancel, "")).await;
    assert_refused(answer, errors::NO_DOWNGRADE_IN_PROGRESS);
}

#[tokio::test]
async fn alarms_are_listed_and_lowering_none_succeeds() {
    let server = Server::start().await;
    let mut maintenance = FullMaintenanceClient::new(server.channel().await);
    let (member_id, alarm) = (3, pb::AlarmType::Nospace.into());
    let request = |action: AlarmAction| pb::AlarmRequest { action: action.into(), member_id, alarm };
    assert!(ok(maintenance.alarm(request(AlarmAction::Deactivate))).await.alarms.is_empty());
    ok(maintenance.alarm(request(AlarmAction::Activate))).await;
    assert_eq!(
        ok(maintenance.alarm(pb::AlarmRequest::default())).await.alarms,
        [pb::AlarmMember { member_id, alarm }]
    );
    let status = ok(maintenance.status(pb::StatusRequest {})).await;
    assert_eq!(status.errors, ["memberID:3 alarm:NOSPACE "]);
}

#[tokio::test]
async fn an_unknown_service_or_method_is_unimplemented() {
    let server = Server::start().await;
    let mut grpc = tonic::client::Grpc::new(server.channel().await);
    for (path, text) in [
        ("/etcdserverpb.Proxy/Ask", "unknown service etcdserverpb.Proxy"),
        ("/etcdserverpb.KV/Scan", "unknown method Scan for service etcdserverpb.KV"),
        ("/", "unknown service /"),
    ] {
        grpc.ready().await.unwrap();
        let call = grpc.unary(Request::new(Bytes::new()), path.parse().unwrap(), synod_api::Encoded);
        let status = call.await.unwrap_err();
        assert_eq!((status.code(), status.message()), (Code::Unimplemented, text));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_answers_local_reads_and_status_alone() {
    let mut members = Cluster::start(1).await;
    let (mut leader, learner) = (members.membership(0).await, members.add_slot());
    let add = pb::MemberAddRequest { peer_ur_ls: members.peer_urls(learner), is_learner: true };
    wait_for("a learner", async || leader.member_add(add.clone()).await.ok()).await;
    members.join(learner).await;
    until(|| members.running(learner).handle().position().is_learner).await;
    let (channel, mut kv) = (members.channel(learner).await, members.kv(learner).await);
    assert_refused(kv.range(get("a")).await, errors::LEARNER);
    assert_refused(kv.put(put("a", "v")).await, errors::LEARNER);
    let (old, new) = (Code::Unavailable, Code::FailedPrecondition);
    for (version, code) in [("3.5", old), ("3.6", new), ("3.10", new), ("4.0", new), ("unknown", old)] {
        let (mut read, mut write) = (Request::new(get("a")), Request::new(put("a", "v")));
        for metadata in [read.metadata_mut(), write.metadata_mut()] {
            metadata.insert("client-api-version", version.parse().unwrap());
        }
        assert_refused(kv.range(read).await, errors::ApiError { code, ..errors::LEARNER });
        assert_refused(kv.put(write).await, errors::ApiError { code, ..errors::LEARNER });
    }
    kv.range(pb::RangeRequest { serializable: true, ..get("a") }).await.unwrap();
    let mut maintenance = FullMaintenanceClient::new(channel.clone());
    assert!(ok(maintenance.status(pb::StatusRequest {})).await.is_learner);
    let mut cluster = ClusterClient::new(channel);
    assert_refused(cluster.member_list(pb::MemberListRequest::default()).await, errors::LEARNER);
}

#[tokio::test]
async fn a_call_that_requires_a_leader_is_refused_while_there_is_none() {
    let mut server = Server::start().await;
    let mut kv = server.kv().await;
    let local = pb::RangeRequest { serializable: true, ..get("a") };
    kv.range(requiring_leader(local.clone())).await.unwrap();
    server.lose_leader().await;
    assert_refused(kv.range(requiring_leader(local.clone())).await, errors::NO_LEADER);
    kv.range(local).await.unwrap();
}

#[tokio::test]
async fn streams_that_require_a_leader_end_after_three_election_timeouts_without_one() {
    let options = Options { election_timeout: Duration::from_millis(10), ..Options::default() };
    let mut server = Server::with(options).await;
    let mut watch = WatchClient::new(server.channel().await);
    let mut answers = ok(watch.watch(requiring_leader(tokio_stream::pending()))).await;
    let mut patient = ok(watch.watch(tokio_stream::pending())).await;
    server.lose_leader().await;
    assert_refused(soon(answers.message()).await, errors::NO_LEADER);
    // The other stream stays open until the shutdown.
    let stopping = server.stop();
    assert_refused(soon(patient.message()).await, errors::STOPPED);
    soon(stopping).await.unwrap();
}

#[tokio::test]
async fn health_serves_until_the_server_stops() {
    let mut server = Server::start().await;
    let mut health = HealthClient::new(server.channel().await);
    let ask = |service: &str| HealthCheckRequest { service: service.to_owned() };
    assert_eq!(ok(health.check(ask(""))).await.status(), ServingStatus::Serving);
    assert_eq!(health.check(ask("x")).await.unwrap_err().code(), Code::NotFound);
    let mut states = ok(health.watch(ask(""))).await;
    assert_eq!(next(&mut states).await.status(), ServingStatus::Serving);
    let stopping = server.stop();
    assert_eq!(next(&mut states).await.status(), ServingStatus::NotServing);
    drop(states);
    soon(stopping).await.unwrap();
}

#[tokio::test]
async fn stopping_ends_streams_and_lets_go_of_the_port() {
    let mut server = Server::start().await;
    let mut watch = WatchClient::new(server.channel().await);
    let mut answers = ok(watch.watch(tokio_stream::pending())).await;
    let stopping = server.stop();
    assert_refused(soon(answers.message()).await, errors::STOPPED);
    soon(stopping).await.unwrap();
    assert!(TcpStream::connect(server.address).await.is_err());
}
