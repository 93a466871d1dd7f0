//! Real members on a divided keyspace.

use bytes::Bytes;
use pb::request_op::Request;
use pb::response_op::Response;
use serde_json::json;
use synod_server::api::errors;
use synod_server::engine::rejoin;
use synod_server::member_api::{Alarm, AlarmKind, MemberApi as _};
use synod_server::proto::etcdserverpb as pb;
use synod_server::proto::shards::shards_client::ShardsClient;
use synod_server::proto::shards::{self, ListResponse, PlanRequest, PlannedShard};
use synod_server::proto::v3electionpb::{self as election, election_client::ElectionClient};
use synod_server::proto::v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient};
use synod_sim::Stream;
use synod_storage::kv::{Batch, FjallKv, FjallOptions, Kv as _, Reader as _, Space};
use tonic::Code;
use tonic::transport::Channel;

use super::auth::{add_users_to_all, log_in, post, with_token};
use super::support::*;

/// The first key of each shard, and its members.
pub type Layout<'l> = &'l [(&'static str, &'l [usize])];

/// Each of three members holds one shard.
pub const APART: Layout<'_> = &[("", &[0]), ("h", &[1]), ("p", &[2])];

impl Cluster {
    async fn shards(&self, member: usize) -> ShardsClient<Channel> {
        ShardsClient::new(self.channel(member).await)
    }

    async fn list(&self, member: usize) -> ListResponse {
        ok(self.shards(member).await.list(shards::ListRequest::default())).await
    }

    async fn plan(&self, layout: Layout<'_>) {
        let request = plan(self.list(0).await.planned, layout);
        let mut client = self.shards(0).await;
        wait_for("the format levels of all members", async || soon(client.plan(request.clone())).await.ok())
            .await;
    }

    /// Carries out a plan, and waits until each member holds exactly its shards.
    pub async fn divide(&self, layout: Layout<'_>) {
        self.plan(layout).await;
        for member in self.members() {
            let is_settled = |shard: &shards::Shard| {
                shard.replicas == shard.target && shard.held == shard.target.contains(&(member as u64 + 1))
            };
            wait_until("the shards to move", async || self.list(member).await.shards.iter().all(is_settled))
                .await;
        }
    }
}

fn plan(after: u64, layout: Layout<'_>) -> PlanRequest {
    let shards = layout.iter().map(|(start, members)| PlannedShard {
        start: (*start).into(),
        target: members.iter().map(|member| *member as u64 + 1).collect(),
    });
    PlanRequest { after, copies: 1, zones: Vec::new(), shards: shards.collect() }
}

pub fn all() -> pb::RangeRequest {
    pb::RangeRequest { range_end: "\0".into(), ..get("\0") }
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn keys(response: &pb::RangeResponse) -> Vec<&str> {
    response.kvs.iter().map(|kv| std::str::from_utf8(&kv.key).unwrap()).collect()
}

/// A value that cannot be compressed.
pub fn noise(seed: usize, bytes: usize) -> Bytes {
    let mut stream = Stream::named(seed as u64, "noise");
    std::iter::repeat_with(|| stream.bits()).flat_map(u64::to_le_bytes).take(bytes).collect()
}

// Guarantee (shards): A member answers reads, transactions and requests about leases for keys that
// it does not hold.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_answers_for_keys_that_it_lacks() {
    let cluster = Cluster::start(3).await;
    cluster.put(0, "i", "old").await;
    cluster.divide(APART).await;
    let (mut kv, mut leases) = (cluster.kv(0).await, cluster.leases(0).await);
    cluster.grant(0, 7, 600).await;
    let replaced = ok(kv.put(pb::PutRequest { prev_kv: true, ..put("i", "new") })).await;
    assert_eq!(replaced.prev_kv.unwrap().value, "old");
    for key in ["a", "j", "q"] {
        ok(kv.put(pb::PutRequest { lease: 7, ..put(key, "v") })).await;
    }
    let stale = ok(kv.range(pb::RangeRequest { serializable: true, ..get("i") })).await;
    assert_eq!(stale.kvs[0].value, "new");
    assert_eq!(keys(&ok(kv.range(all())).await), ["a", "i", "j", "q"]);
    let first = ok(kv.range(pb::RangeRequest { limit: 2, ..all() })).await;
    assert_eq!((keys(&first), first.more, first.count), (vec!["a", "i"], true, 4));
    assert_eq!(ok(kv.range(pb::RangeRequest { count_only: true, ..all() })).await.count, 4);
    assert_eq!(ok(kv.range(pb::RangeRequest { revision: 2, ..all() })).await.kvs[0].value, "old");
    let future = pb::RangeRequest { revision: 99, ..all() };
    assert_refused(soon(kv.range(future)).await, errors::FUTURE_REVISION);

    let is_missing = vec![pb::Compare { key: "k".into(), ..Default::default() }];
    let txn =
        |request| pb::TxnRequest { compare: is_missing.clone(), success: vec![op(request)], failure: vec![] };
    assert!(ok(kv.txn(txn(Request::RequestPut(put("r", "decided"))))).await.succeeded);
    let read = ok(kv.txn(txn(Request::RequestRange(get("r"))))).await;
    assert!(matches!(&read.responses[0].response, Some(Response::ResponseRange(it)) if keys(it) == ["r"]));
    assert_eq!(cluster.figure(0, "synod_shard_decision_wait_seconds_count").await, 1.0);
    assert!(cluster.figure(0, "synod_requests_passed_on_total").await >= 7.0);

    let lease = ok(leases.lease_time_to_live(pb::LeaseTimeToLiveRequest { id: 7, keys: true })).await;
    assert_eq!(lease.keys, ["a", "j", "q"]);
    ok(leases.lease_revoke(pb::LeaseRevokeRequest { id: 7 })).await;
    assert_eq!(keys(&ok(kv.range(all())).await), ["i", "r"]);
    let gateway =
        post(cluster.address(0), None, "kv/range", &json!({ "key": "AA==", "range_end": "AA==" })).await;
    assert_eq!(gateway["count"], "2");
    for (member, held) in [0, 1, 1].into_iter().enumerate() {
        let list = cluster.list(member).await;
        assert_eq!(list.shards.iter().map(|shard| shard.keys).sum::<u64>(), held);
        assert_eq!(cluster.figure(member, "etcd_debugging_mvcc_keys_total").await, held as f64);
        assert_eq!(cluster.figure(member, r#"synod_shard_replicas{state="held"}"#).await, 1.0);
    }
    assert!(cluster.list(1).await.shards[1].changes_per_second > 0.0);
    let description = cluster.running(0).handle().inspect().await.unwrap();
    let description: serde_json::Value = serde_json::from_str(&description).unwrap();
    assert_eq!(description["shards"], json!({ "all": 3, "held": 1, "copying": 0 }));
    assert!(
        !cluster.fetch(0, "/metrics").await.contains(r#"To="0""#),
        "the traffic of shards is no snapshot"
    );
}

// Guarantee (shards): A list of other members' keys is read in pages, all at one revision.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_list_is_read_from_other_members_at_one_revision() {
    // More than a member keeps from its first reading.
    const KEYS: usize = 48;
    let cluster = Cluster::start(3).await;
    cluster.divide(APART).await;
    let mut kv = cluster.kv(0).await.max_decoding_message_size(usize::MAX);
    let mut expected = Vec::new();
    for number in 0..KEYS {
        let put = pb::PutRequest {
            value: vec![number as u8; 256 << 10].into(),
            ..put(&format!("{}{number:02}", ["a", "i", "q"][number * 3 / KEYS]), "")
        };
        expected.push((put.key.clone(), put.value.clone()));
        ok(kv.put(put)).await;
    }
    let mut writer = cluster.kv(1).await;
    let overwrite = tokio::spawn(async move {
        for number in 0..=usize::MAX {
            ok(writer.put(put("z", &"v".repeat(number % 100)))).await;
        }
    });
    for (limit, is_streamed) in [(0, false), (2_000, false), (0, true)] {
        let request = pb::RangeRequest { limit, ..all() };
        let mut list = match is_streamed {
            true => merged(kv.range_stream(request).await).await.unwrap(),
            false => ok(kv.range(request)).await,
        };
        assert_eq!((list.count as usize, list.more), (list.kvs.len(), false));
        if let Some(last) = list.kvs.pop_if(|kv| kv.key == "z") {
            assert_eq!(last.mod_revision, list.header.unwrap().revision);
        }
        assert!(list.kvs.into_iter().map(|kv| (kv.key, kv.value)).eq(expected.iter().cloned()));
    }
    overwrite.abort();

    for hundred in 0..11 {
        let puts =
            (0..100).map(|number| op(Request::RequestPut(put(&format!("r{hundred:02}{number:02}"), "v"))));
        ok(kv.txn(pb::TxnRequest { success: puts.collect(), ..Default::default() })).await;
    }
    let request = pb::RangeRequest { limit: 1_001, range_end: "s".into(), ..get("q47") };
    let cut = ok(kv.range(request)).await;
    assert_eq!((cut.kvs.len(), keys(&cut)[1_000], cut.more, cut.count), (1_001, "r0999", true, 1_101));
}

// Guarantee (shards): Locks and elections work through members that do not hold their keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_and_elections_work_through_members_that_lack_their_keys() {
    let cluster = Cluster::start(3).await;
    // The queue of the lock lies in two shards.
    cluster.divide(&[("", &[0]), ("lock/2", &[1]), ("p", &[2])]).await;
    for id in [1, 2] {
        cluster.grant(0, id, 600).await;
    }
    let mut locks = LockClient::new(cluster.channel(2).await);
    let held = ok(locks.lock(LockRequest { name: "lock".into(), lease: 1 })).await;
    let mut waiter = locks.clone();
    let waiting =
        tokio::spawn(async move { ok(waiter.lock(LockRequest { name: "lock".into(), lease: 2 })).await });
    wait_for("the second client to queue", async || cluster.value(2, "lock/2").await).await;
    assert!(!waiting.is_finished());
    ok(locks.unlock(UnlockRequest { key: held.key })).await;
    assert_eq!(soon(waiting).await.unwrap().key, "lock/2");

    let mut elections = ElectionClient::new(cluster.channel(0).await);
    let mut observed = ok(elections.observe(election::LeaderRequest { name: "queen".into() })).await;
    let campaign = election::CampaignRequest { name: "queen".into(), lease: 1, value: "first".into() };
    let leader = ok(elections.campaign(campaign)).await.leader;
    assert_eq!(soon(observed.message()).await.unwrap().unwrap().kv.unwrap().value, "first");
    ok(elections.proclaim(election::ProclaimRequest { leader, value: "second".into() })).await;
    assert_eq!(soon(observed.message()).await.unwrap().unwrap().kv.unwrap().value, "second");
}

// Guarantee (shards): A member that has lost its disk is not ready before it has its shards again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_replica_is_not_ready_without_its_shards() {
    let mut cluster = Cluster::down(5);
    cluster.log_entries = Some(5);
    cluster.start_all().await;
    cluster.divide(&[("", &[0, 1, 2]), ("h", &[3, 4])]).await;
    cluster.put(4, "i", "v").await;
    super::lives::wait_for_all_names(&cluster, 4).await;
    // Otherwise the member would get its keys from the log.
    let mut puts = 0;
    wait_until("logs without that put", async || {
        cluster.put(0, "a", "v").await;
        puts += 1;
        let kept = (0..3).map(|member| cluster.figure(member, "synod_raft_log_kept_entries"));
        futures_util::future::join_all(kept).await.iter().all(|kept| *kept < f64::from(puts))
    })
    .await;
    cluster.stop(3).await;
    cluster.wipe(4);
    let config = cluster.config(4);
    assert!(rejoin(&config, &Default::default(), |_, known| known.id == config.member_id).await.unwrap());
    cluster.restart(4).await;
    wait_until("a member that serves and is not ready", async || {
        let answer = cluster.fetch(4, "/readyz").await;
        answer.contains("[-]shards failed") && answer.contains("[+]linearizable_read ok")
    })
    .await;
    cluster.restart(3).await;
    wait_until("readiness", async || cluster.fetch(4, "/readyz").await.starts_with("HTTP/1.1 200")).await;
    assert!(cluster.list(4).await.shards[1].held);
}

// Guarantee (shards): A user's lease is renewed while a shard is down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_shard_lets_no_lease_of_a_user_expire() {
    let mut cluster = Cluster::start(3).await;
    cluster.divide(APART).await;
    cluster.grant(0, 7, 600).await;
    add_users_to_all(&cluster).await;
    let (address, renewal) = (cluster.address(0), json!({ "ID": 7 }));
    let ann = log_in(address, "ann", "a").await;
    cluster.stop(2).await;
    cluster.leader().await;
    for _ in 0..2 {
        assert_eq!(post(address, Some(&ann), "lease/keepalive", &renewal).await["result"]["TTL"], "600");
    }
}

// Guarantee (shards): The renewal of a user's lease does not fetch its keys from other members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewal_fetches_no_keys_that_its_user_may_write() {
    let cluster = Cluster::start(3).await;
    cluster.divide(APART).await;
    cluster.grant(0, 7, 600).await;
    let key = |seed| [&b"q"[..], &noise(seed, 4_000)].concat().into();
    let attach = |seed| op(Request::RequestPut(pb::PutRequest { key: key(seed), lease: 7, ..put("", "") }));
    let success = (0..100).map(attach).collect();
    ok(cluster.kv(0).await.txn(pb::TxnRequest { success, ..Default::default() })).await;
    add_users_to_all(&cluster).await;
    let address = cluster.address(0);
    // The keys from "q" up to "r".
    let perm = json!({ "key": "cQ==", "range_end": "cg==", "permType": "READWRITE" });
    let root = log_in(address, "root", "r").await;
    post(address, Some(&root), "auth/role/grant", &json!({ "name": "r", "perm": perm })).await;
    let ann = log_in(address, "ann", "a").await;
    let received = || cluster.figure(0, r#"etcd_network_peer_received_bytes_total{From="3"}"#);
    for (path, request, fetches) in [
        ("lease/keepalive", json!({ "ID": 7 }), false),
        ("lease/leases", json!({}), false),
        ("lease/timetolive", json!({ "ID": 7, "keys": true }), true),
    ] {
        let (before, answer) = (received().await, post(address, Some(&ann), path, &request).await);
        assert!(answer.to_string().contains(r#""ID":"7""#), "{answer}");
        assert_eq!(received().await - before > 300_000.0, fetches, "{path}");
    }
}

// Guarantee (shards): Permissions are also checked for keys in other members' shards, including the
// keys of a lease.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permissions_count_for_the_keys_of_other_members() {
    let cluster = Cluster::start(3).await;
    cluster.divide(APART).await;
    cluster.grant(0, 7, 600).await;
    cluster.grant(0, 8, 600).await;
    ok(cluster.kv(0).await.put(pb::PutRequest { lease: 7, ..put("q", "secret") })).await;
    add_users_to_all(&cluster).await;
    let ann = log_in(cluster.address(1), "ann", "a").await;
    let (mut kv, mut leases) = (cluster.kv(1).await, cluster.leases(1).await);
    let attach = |lease| with_token(pb::PutRequest { lease, ..put("a", "v") }, &ann);
    let revoke = |id| with_token(pb::LeaseRevokeRequest { id }, &ann);
    let keys_of = |id| with_token(pb::LeaseTimeToLiveRequest { id, keys: true }, &ann);
    for denied in [get("q"), all()] {
        let streamed = merged(kv.range_stream(with_token(denied.clone(), &ann)).await).await;
        assert_refused(streamed, errors::PERMISSION_DENIED);
        assert_refused(soon(kv.range(with_token(denied, &ann))).await, errors::PERMISSION_DENIED);
    }
    assert_refused(soon(kv.put(attach(7))).await, errors::PERMISSION_DENIED);
    assert_refused(soon(leases.lease_revoke(revoke(7))).await, errors::PERMISSION_DENIED);
    assert_refused(soon(leases.lease_time_to_live(keys_of(7))).await, errors::PERMISSION_DENIED);
    ok(kv.put(attach(8))).await;
    assert_eq!(ok(leases.lease_time_to_live(keys_of(8))).await.keys, ["a"]);
    let renew =
        async |id| post(cluster.address(1), Some(&ann), "lease/keepalive", &json!({ "ID": id })).await;
    assert!(renew(7).await.to_string().contains("permission denied"));
    assert_eq!(renew(8).await["result"]["TTL"], "600");
    let listing = with_token(pb::LeaseLeasesRequest {}, &ann);
    assert_refused(soon(leases.lease_leases(listing)).await, errors::PERMISSION_DENIED);
    ok(leases.lease_revoke(revoke(8))).await;
    assert_eq!(ok(kv.range(with_token(get("a"), &ann))).await.count, 0);

    let mut client = cluster.shards(1).await;
    let list = with_token(shards::ListRequest::default(), &ann);
    assert_refused(soon(client.list(list)).await, errors::PERMISSION_DENIED);
    assert_refused(soon(client.plan(with_token(plan(0, APART), &ann))).await, errors::PERMISSION_DENIED);
    let public = ok(client.replicas(shards::ReplicasRequest {})).await;
    assert!(public.shards.len() == 3 && public.shards.iter().all(|shard| shard.start.is_empty()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plans_and_cuts_are_refused_with_a_reason() {
    let mut cluster = Cluster::down(3);
    cluster.restart(0).await;
    cluster.restart(1).await;
    for key in ["a", "b", "c", "d"] {
        cluster.put(0, key, "v").await;
    }
    let mut client = cluster.shards(0).await;
    let whole = cluster.list(0).await;
    assert_eq!(
        (whole.divided, whole.shards[0].keys, &whole.shards[0].replicas[..]),
        (false, 4, &[1, 2, 3][..])
    );
    let cut = |pieces| shards::CutRequest { pieces, ..Default::default() };
    assert_eq!(ok(client.cut(cut(2))).await.keys, ["c"]);
    assert_eq!(soon(client.cut(cut(0))).await.unwrap_err().code(), Code::InvalidArgument);
    let absent = soon(client.plan(plan(0, APART))).await.unwrap_err();
    assert!(absent.message().contains("member 3 is down, or runs an older version"), "{absent}");
    cluster.restart(2).await;
    cluster.divide(APART).await;
    let after = cluster.list(0).await.planned;
    for (plan, code) in [
        (plan(0, APART), Code::FailedPrecondition),
        (plan(after, &[("", &[0])]), Code::FailedPrecondition),
        (plan(after, &[("a", &[0])]), Code::InvalidArgument),
        (plan(after, &[("", &[8])]), Code::InvalidArgument),
    ] {
        assert_eq!(soon(client.plan(plan)).await.unwrap_err().code(), code);
    }
    assert_eq!(soon(client.cut(cut(2))).await.unwrap_err().code(), Code::FailedPrecondition);
}

// Guarantee (shards): When a shard loses most of its replicas, its changes are refused with a
// reason, and its reads and the other shards go on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_without_most_replicas_refuses_changes_and_the_rest_goes_on() {
    let mut cluster = Cluster::start(3).await;
    cluster.divide(&[("", &[2]), ("h", &[1, 2]), ("p", &[0])]).await;
    cluster.put(0, "i", "v").await;
    cluster.kill(2);
    let mut kv = cluster.kv(0).await;
    wait_until("the loss to be noticed", async || cluster.figure(0, "synod_shards_unavailable").await == 2.0)
        .await;
    let refused = soon(kv.put(put("i", "w"))).await.unwrap_err();
    let sentence = "synod: 1 of 2 replicas of this key's shard are in touch, and changes need 2";
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, sentence));
    cluster.put(1, "q", "v").await;
    assert_eq!(cluster.value(0, "i").await.unwrap(), "v");
    assert!(cluster.fetch(0, "/health").await.starts_with("HTTP/1.1 200"));
    assert_eq!(soon(kv.range(get("a"))).await.unwrap_err().code(), Code::Unavailable);
    cluster.restart(2).await;
    wait_for("the shard to take changes", async || soon(kv.put(put("i", "w"))).await.ok()).await;
}

// Guarantee (shards): A shard moves while clients use it, and its hash stays the same.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_move_while_they_serve_and_all_members_give_one_hash() {
    let cluster = Cluster::start(3).await;
    for key in ["a", "i", "q", "i"] {
        cluster.put(0, key, "v").await;
    }
    let whole = cluster.hash_kv(0, 0).await;
    cluster.divide(APART).await;
    let moved = cluster.divide(&[("", &[1]), ("h", &[2]), ("p", &[0])]);
    let serve = async {
        for number in 0_usize.. {
            let (key, value) = (["a", "i", "q"][number % 3], number.to_string());
            cluster.put(number / 3 % 3, key, &value).await;
            assert_eq!(cluster.value(number / 9 % 3, key).await.unwrap(), value);
        }
    };
    tokio::select! {
        () = moved => {}
        () = serve => {}
    }
    assert!(cluster.figure(0, "synod_shard_copied_bytes_total").await > 0.0);
    let revision = cluster.put(0, "i", "last").await;
    let newest = cluster.hash_kv(0, revision).await.hash;
    assert_ne!(newest, whole.hash);
    for member in cluster.members() {
        cluster.value(member, "i").await;
        assert_eq!(cluster.hash_kv(member, whole.hash_revision).await.hash, whole.hash, "member {member}");
        assert_eq!(cluster.hash_kv(member, revision).await.hash, newest, "member {member}");
    }
}

// Guarantee (shards): The alarm `NOSPACE` of a member rejects only puts to its shards.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_member_refuses_growth_in_its_shards_only() {
    let mut cluster = Cluster::down(3);
    cluster.quotas_bytes[1] = 200_000;
    cluster.start_all().await;
    cluster.divide(APART).await;
    // The planner would move the shard away from the full member.
    ok(cluster.shards(0).await.auto(shards::AutoRequest { mode: "off".to_owned() })).await;
    let (mut kv, mut number) = (cluster.kv(0).await, 0);
    let refused = wait_for("another member's quota to count", async || {
        number += 1;
        soon(kv.put(pb::PutRequest { value: noise(number, 20_000), ..put(&format!("i{number}"), "") }))
            .await
            .err()
    });
    assert!(is(&refused.await, errors::NO_SPACE));
    for member in cluster.members() {
        cluster.put(member, "q", "v").await;
        assert_refused(soon(cluster.kv(member).await.put(put("i", "v"))).await, errors::NO_SPACE);
    }
    cluster.plan(&[("", &[0]), ("h", &[1]), ("p", &[1])]).await;
    let obstacle = wait_for("the copy to wait for room", async || {
        Some(cluster.list(1).await.shards.pop()?.copy?.obstacle).filter(|obstacle| !obstacle.is_empty())
    });
    assert!(obstacle.await.contains("quota"));
    assert!(!cluster.list(1).await.shards[2].held);
}

// Guarantee (shards): The shards that a member has given up stop counting for its quota.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_shard_stops_counting_for_the_quota() {
    let mut cluster = Cluster::down(3);
    cluster.quotas_bytes[1] = 1_000_000;
    cluster.start_all().await;
    let mut kv = cluster.kv(0).await;
    for (number, key) in ["a", "i", "j", "k"].into_iter().enumerate() {
        ok(kv.put(pb::PutRequest { value: noise(number, 200_000), ..put(key, "") })).await;
    }
    cluster.divide(APART).await;
    wait_until("the store to shrink", async || cluster.list(1).await.store_bytes < 700_000).await;
}

// Guarantee (shards): A member that differs from most replicas of a shard gets the alarm `CORRUPT`,
// and no member reads from it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_differs_is_found_and_not_asked_any_more() {
    const WRONG: usize = 1;
    let mut cluster = Cluster::start(4).await;
    cluster.divide(&[("", &[1, 2, 3]), ("b", &[1, 2, 3]), ("c", &[1, 2, 3]), ("p", &[0, 1, 2])]).await;
    for key in ["a", "b", "c", "q"] {
        cluster.put(WRONG, key, key).await;
    }
    cluster.stop(WRONG).await;
    let path = cluster.config(WRONG).data_dir.join("member").join("store");
    let mut engine = FjallKv::open(&path, FjallOptions::default()).unwrap();
    let (other, mut batch) = (engine.snapshot().get(Space::Current, b"q").unwrap(), Batch::default());
    for key in ["a", "b", "c"] {
        batch.push(Space::Current, key.into(), other.clone());
    }
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    drop(engine);
    cluster.restart(WRONG).await;
    let alarms = |member| cluster.running(member).handle().alarms();
    wait_until("the difference to be found", async || !alarms(WRONG).is_empty()).await;
    // The member that lacks these shards begins with another replica for each.
    for key in ["a", "b", "c"] {
        assert_eq!(cluster.value(0, key).await.unwrap(), key);
    }
    assert_eq!(alarms(0), [Alarm { member_id: WRONG as u64 + 1, kind: AlarmKind::Corrupt }]);
    assert_refused(soon(cluster.kv(WRONG).await.range(get("q"))).await, errors::CORRUPT);
}
