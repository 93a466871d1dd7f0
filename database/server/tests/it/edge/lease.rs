//! Lease: ids, times, unknown leases.

use super::*;

fn grant(ttl: i64, id: i64) -> pb::LeaseGrantRequest {
    pb::LeaseGrantRequest { ttl, id }
}

async fn start() -> (Server, LeaseClient<Channel>, Kv) {
    let server = Server::start().await;
    let channel = server.channel().await;
    (server, LeaseClient::new(channel.clone()), Kv::new(channel))
}

// Guarantee (api): A lease lasts at least the minimum time to live.
#[tokio::test]
async fn a_lease_gets_an_identity_and_at_least_the_least_time() {
    let (_server, mut leases, _kv) = start().await;
    let chosen = ok(leases.lease_grant(grant(60, 0))).await;
    assert!(chosen.id > 0);
    assert_eq!((chosen.ttl, chosen.header.unwrap().revision), (60, 1));
    for ttl in [-5, 0, 1] {
        let short = ok(leases.lease_grant(grant(ttl, 0))).await;
        assert_eq!(short.ttl, 2);
        assert_ne!(short.id, chosen.id);
    }
    leases.lease_grant(grant(9_000_000_000, 5)).await.unwrap();
    assert_refused(leases.lease_grant(grant(9_000_000_001, 6)).await, errors::LEASE_TTL_TOO_LARGE);
    assert_refused(leases.lease_grant(grant(10, 5)).await, errors::LEASE_EXISTS);
    let listed = ok(leases.lease_leases(pb::LeaseLeasesRequest {})).await.leases;
    // The short leases may have expired.
    assert!([chosen.id, 5].iter().all(|id| listed.contains(&pb::LeaseStatus { id: *id })), "{listed:?}");
}

#[tokio::test]
async fn revoking_deletes_the_keys_in_one_revision() {
    let (_server, mut leases, mut kv) = start().await;
    leases.lease_grant(grant(60, 7)).await.unwrap();
    for key in ["a", "b"] {
        kv.put(pb::PutRequest { lease: 7, ..put(key, "v") }).await.unwrap();
    }
    let ask = |keys| pb::LeaseTimeToLiveRequest { id: 7, keys };
    let left = ok(leases.lease_time_to_live(ask(true))).await;
    assert_eq!((left.id, left.granted_ttl, left.keys.len()), (7, 60, 2));
    assert!((30..=60).contains(&left.ttl), "{left:?}");
    assert!(ok(leases.lease_time_to_live(ask(false))).await.keys.is_empty());
    let revoked = ok(leases.lease_revoke(pb::LeaseRevokeRequest { id: 7 })).await;
    assert_eq!(revoked.header.unwrap().revision, 4);
    assert_eq!(ok(kv.range(prefix("a"))).await.count, 0);
    assert_refused(leases.lease_revoke(pb::LeaseRevokeRequest { id: 7 }).await, errors::LEASE_NOT_FOUND);
    let gone = ok(leases.lease_time_to_live(ask(true))).await;
    assert_eq!((gone.id, gone.ttl, gone.granted_ttl), (7, -1, 0));
}

// Guarantee (api): Renewing an unknown lease returns a time to live of 0, as in etcd.
#[tokio::test]
async fn renewals_are_answered_one_by_one_and_an_unknown_lease_with_zero() {
    let (_server, mut leases, _kv) = start().await;
    leases.lease_grant(grant(60, 7)).await.unwrap();
    let asked = tokio_stream::iter([7, 8, 7].map(|id| pb::LeaseKeepAliveRequest { id }));
    let mut answers = ok(leases.lease_keep_alive(asked)).await;
    for (id, ttl) in [(7, 60), (8, 0), (7, 60)] {
        let answer = next(&mut answers).await;
        assert_eq!((answer.id, answer.ttl), (id, ttl));
        assert_eq!(answer.header.unwrap().revision, 1);
    }
    assert!(soon(answers.message()).await.unwrap().is_none(), "it ends when the client has ended");
}
