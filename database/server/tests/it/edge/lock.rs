//! Lock and Election: the order of turns, clients that go away, and the errors. The expected
//! responses are those of etcd 3.5.16.

use synod_server::proto::v3electionpb::election_client::ElectionClient;
use synod_server::proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest,
};
use synod_server::proto::v3lockpb::lock_client::LockClient;
use synod_server::proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use tokio::task::JoinHandle;
use tonic::Response;

use super::*;

type Lock = LockClient<Channel>;
type Election = ElectionClient<Channel>;

/// A member with the leases 1 to 10, of which the last is 0xa.
async fn start() -> (Server, Channel, Kv) {
    let server = Server::start().await;
    let channel = server.channel().await;
    server.grant(1..=10).await;
    (server, channel.clone(), Kv::new(channel))
}

fn lock(lease: i64) -> LockRequest {
    LockRequest { name: Bytes::from_static(b"l"), lease }
}

fn campaign(lease: i64, value: &'static str) -> CampaignRequest {
    CampaignRequest { name: Bytes::from_static(b"e"), lease, value: Bytes::from(value) }
}

fn election() -> LeaderRequest {
    LeaderRequest { name: Bytes::from_static(b"e") }
}

/// Waits until the line has exactly these keys.
async fn line(kv: &mut Kv, name: &'static str, expected: &[&str]) {
    let has_them = async || ok(kv.range(prefix(name))).await.kvs.iter().map(|kv| &kv.key).eq(expected);
    wait_until("the keys of a line", has_them).await;
}

/// Waits for a lock in a task.
fn wait(channel: &Channel, request: LockRequest) -> JoinHandle<Result<Response<LockResponse>, Status>> {
    let mut client = Lock::new(channel.clone());
    tokio::spawn(async move { client.lock(request).await })
}

#[track_caller]
fn unknown<T: std::fmt::Debug>(answer: Result<T, Status>, text: &str) {
    let status = answer.expect_err("it must be refused");
    assert_eq!((status.code(), status.message()), (Code::Unknown, text));
}

// Guarantee (api): A lock has one holder at a time, and waiting clients get it in the order of
// their requests.
#[tokio::test]
async fn a_lock_goes_to_those_who_wait_in_their_order() {
    let (_server, channel, mut kv) = start().await;
    let held = ok(Lock::new(channel.clone()).lock(lock(10))).await;
    assert_eq!(held.key, "l/a", "the lease in hexadecimal");
    assert_eq!(held.header.unwrap().revision, 2);
    let again = ok(Lock::new(channel.clone()).lock(lock(10))).await;
    assert_eq!(again.key, "l/a", "the holder gets it at once");

    let mut waiting = Vec::new();
    for (lease, keys) in [(1, &["l/1", "l/a"][..]), (2, &["l/1", "l/2", "l/a"])] {
        waiting.push(wait(&channel, lock(lease)));
        line(&mut kv, "l/", keys).await;
    }
    let unlock = async |key: &Bytes| {
        Lock::new(channel.clone()).unlock(UnlockRequest { key: key.clone() }).await.unwrap().into_inner()
    };
    assert!(waiting.iter().all(|waiting| !waiting.is_finished()));
    assert_eq!(unlock(&held.key).await.header.unwrap().revision, 5);
    let second = waiting.pop().unwrap();
    let first = soon(waiting.pop().unwrap()).await.unwrap().unwrap().into_inner();
    assert_eq!(first.key, "l/1");
    assert!(!second.is_finished(), "one at a time");
    unlock(&first.key).await;
    assert_eq!(soon(second).await.unwrap().unwrap().into_inner().key, "l/2");
    assert_eq!(unlock(&Bytes::from_static(b"nothing")).await.header.unwrap().revision, 6);
}

// Guarantee (api): A client that disconnects leaves the queue for a lock.
#[tokio::test]
async fn who_goes_away_leaves_the_line_and_the_next_does_not_notice() {
    let (server, channel, mut kv) = start().await;
    let held = ok(Lock::new(channel.clone()).lock(lock(10))).await;
    let resets = wait(&channel, lock(1));
    line(&mut kv, "l/", &["l/1", "l/a"]).await;
    // This connection ends as a whole.
    let leaves = wait(&server.channel().await, lock(2));
    line(&mut kv, "l/", &["l/1", "l/2", "l/a"]).await;
    let stays = wait(&channel, lock(3));
    line(&mut kv, "l/", &["l/1", "l/2", "l/3", "l/a"]).await;
    resets.abort();
    line(&mut kv, "l/", &["l/2", "l/3", "l/a"]).await;
    leaves.abort();
    line(&mut kv, "l/", &["l/3", "l/a"]).await;
    assert!(!stays.is_finished());
    Lock::new(channel).unlock(UnlockRequest { key: held.key }).await.unwrap();
    assert_eq!(soon(stays).await.unwrap().unwrap().into_inner().key, "l/3");
}

#[tokio::test]
async fn a_request_without_a_lease_gets_one_that_goes_with_it() {
    let (_server, channel, mut kv) = start().await;
    let request = || LockRequest { name: Bytes::from_static(b"own"), lease: 0 };
    let held = ok(Lock::new(channel.clone()).lock(request())).await;
    let own = ok(kv.range(prefix("own/"))).await.kvs.pop().unwrap();
    assert_eq!((&own.key, held.key), (&Bytes::from(format!("own/{:x}", own.lease)), own.key.clone()));
    let mut leases = LeaseClient::new(channel.clone());
    let ask = pb::LeaseTimeToLiveRequest { id: own.lease, keys: false };
    assert_eq!(ok(leases.lease_time_to_live(ask)).await.granted_ttl, 60);
    let waiting = wait(&channel, request());
    let mut count = async |expected: usize| {
        let has_them =
            async || ok(leases.lease_leases(pb::LeaseLeasesRequest {})).await.leases.len() == expected;
        wait_until("a number of leases", has_them).await;
    };
    count(12).await;
    waiting.abort();
    count(11).await;
}

// Guarantee (api): A client whose lease ends while it waits never gets the lock.
#[tokio::test]
async fn who_loses_the_lease_does_not_wait_on_and_does_not_win() {
    let (_server, channel, mut kv) = start().await;
    soon(Lock::new(channel.clone()).lock(lock(10))).await.unwrap();
    soon(Election::new(channel.clone()).campaign(campaign(10, "a"))).await.unwrap();
    let locks = wait(&channel, lock(1));
    let mut campaigns = Election::new(channel.clone());
    let campaigns = tokio::spawn(async move { campaigns.campaign(campaign(1, "b")).await });
    line(&mut kv, "l/", &["l/1", "l/a"]).await;
    line(&mut kv, "e/", &["e/1", "e/a"]).await;
    LeaseClient::new(channel).lease_revoke(pb::LeaseRevokeRequest { id: 1 }).await.unwrap();
    unknown(soon(locks).await.unwrap(), "mutex: session is expired");
    unknown(soon(campaigns).await.unwrap(), "election: not leader");
}

#[tokio::test]
async fn leaders_proclaim_and_resign_and_observers_see_it() {
    let (server, channel, mut kv) = start().await;
    let mut client = Election::new(channel.clone());
    unknown(client.leader(election()).await, "election: no leader");
    let mut observed = ok(client.observe(election())).await;
    let mut seen = async |revision: i64, key: &str, value: &str| {
        let LeaderResponse { header, kv } = next(&mut observed).await;
        let kv = kv.unwrap();
        assert_eq!(
            (header.unwrap().revision, &*kv.key, &*kv.value),
            (revision, key.as_bytes(), value.as_bytes())
        );
    };

    let won = ok(client.campaign(campaign(10, "a"))).await;
    let leader = won.leader.unwrap();
    let expected = LeaderKey { name: "e".into(), key: "e/a".into(), rev: 2, lease: 10 };
    assert_eq!((won.header.unwrap().revision, &leader), (2, &expected));
    seen(2, "e/a", "a").await;
    let proclaim = |leader, value| ProclaimRequest { leader, value: Bytes::from(value) };
    client.proclaim(proclaim(Some(leader.clone()), "b")).await.unwrap();
    seen(3, "e/a", "b").await;
    // The leader's campaign with another value is a proclamation, too.
    soon(client.campaign(campaign(10, "c"))).await.unwrap();
    seen(4, "e/a", "c").await;

    let mut rival = Election::new(channel.clone());
    let rival = tokio::spawn(async move { rival.campaign(campaign(1, "d")).await });
    line(&mut kv, "e/", &["e/1", "e/a"]).await;
    let led = ok(client.leader(election())).await.kv.unwrap();
    assert_eq!((&*led.key, &*led.value), (&b"e/a"[..], &b"c"[..]));
    client.resign(ResignRequest { leader: Some(leader.clone()) }).await.unwrap();
    let won = soon(rival).await.unwrap().unwrap().into_inner();
    assert_eq!((won.header.unwrap().revision, won.leader.unwrap().rev), (5, 5), "of the candidacy");
    seen(6, "e/1", "d").await;

    unknown(client.proclaim(proclaim(Some(leader.clone()), "x")).await, "election: not leader");
    client.resign(ResignRequest { leader: Some(leader) }).await.expect("it does nothing");
    assert_eq!(ok(kv.range(prefix("e/"))).await.count, 1);

    drop(observed);
    let rpc = r#"grpc_method="Observe",grpc_service="v3electionpb.Election",grpc_type="server_stream"}"#;
    let ended = format!(r#"{{grpc_code="Canceled",{rpc} 1"#);
    until(|| server.metrics.expose().contains(&ended)).await;
}

#[tokio::test]
async fn errors_are_etcds() {
    let (_server, channel, _kv) = start().await;
    let (mut locks, mut client) = (Lock::new(channel.clone()), Election::new(channel));
    unknown(locks.lock(lock(99)).await, "etcdserver: requested lease not found");
    unknown(locks.unlock(UnlockRequest::default()).await, "etcdserver: key is not provided");
    unknown(client.campaign(campaign(99, "v")).await, "etcdserver: requested lease not found");
    for leader in [None, Some(LeaderKey::default())] {
        let text = match leader {
            None => "\"leader\" field must be provided",
            Some(_) => "etcdserver: key is not provided",
        };
        let value = Bytes::new();
        unknown(client.proclaim(ProclaimRequest { leader: leader.clone(), value }).await, text);
        unknown(client.resign(ResignRequest { leader }).await, text);
    }
}

#[tokio::test]
async fn a_shutdown_ends_every_wait() {
    let (mut server, channel, mut kv) = start().await;
    soon(Lock::new(channel.clone()).lock(lock(10))).await.unwrap();
    let mut observed = Election::new(channel.clone()).observe(election()).await.unwrap().into_inner();
    let waiting = wait(&channel, lock(1));
    line(&mut kv, "l/", &["l/1", "l/a"]).await;
    let stopping = server.stop();
    assert_refused(soon(waiting).await.unwrap(), errors::STOPPED);
    assert_refused(soon(observed.message()).await, errors::STOPPED);
    soon(stopping).await.unwrap();
}
