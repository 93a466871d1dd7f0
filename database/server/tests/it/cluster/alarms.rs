//! Alarms, and their effect on clients.

use bytes::Bytes;
use pb::alarm_request::AlarmAction;
use synod_server::api::errors;
use synod_server::member_api::{MemberApi as _, WatchOutput};
use synod_server::proto::etcdserverpb as pb;
use synod_storage::kv::{Batch, FjallKv, FjallOptions, Kv, Reader, Space};
use tonic::Status;

use super::support::*;

async fn alarm(
    cluster: &Cluster,
    member: usize,
    action: AlarmAction,
    (member_id, kind): (u64, pb::AlarmType),
) -> Result<Vec<pb::AlarmMember>, Status> {
    let mut maintenance = cluster.maintenance(member).await;
    let request = pb::AlarmRequest { action: action.into(), member_id, alarm: kind.into() };
    Ok(soon(maintenance.alarm(request)).await?.into_inner().alarms)
}

// Guarantee (node): A `NOSPACE` alarm applies to every member until it is cleared.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_alarm_for_space_binds_every_member_until_it_is_lowered() {
    let cluster = Cluster::start(3).await;
    let full = (77, pb::AlarmType::Nospace);
    cluster.put(0, "k", "v").await;
    let raised = wait_for("the format levels of all members", async || {
        alarm(&cluster, 1, AlarmAction::Activate, full).await.ok()
    });
    assert_eq!(raised.await.len(), 1);
    for member in cluster.members() {
        let mut kv = cluster.kv(member).await;
        // After a linearizable read the member has applied the alarm.
        assert_eq!(value(&mut kv, "k").await.unwrap(), "v");
        assert_refused(soon(kv.put(put("k", "w"))).await, errors::NO_SPACE);
        let grant = pb::LeaseGrantRequest { ttl: 60, id: 7 };
        let mut leases = cluster.leases(member).await;
        assert_refused(soon(leases.lease_grant(grant)).await, errors::NO_SPACE);
        let gone = pb::DeleteRangeRequest { key: "other".into(), ..Default::default() };
        soon(kv.delete_range(gone)).await.expect("deletions go on");
        let listed = alarm(&cluster, member, AlarmAction::Get, (0, pb::AlarmType::None)).await.unwrap();
        assert_eq!(listed, [pb::AlarmMember { member_id: 77, alarm: full.1.into() }]);
    }
    let other = alarm(&cluster, 0, AlarmAction::Deactivate, (5, full.1)).await.unwrap();
    assert_eq!(other, [], "that alarm was not raised");
    assert_eq!(alarm(&cluster, 2, AlarmAction::Deactivate, full).await.unwrap().len(), 1);
    for member in cluster.members() {
        cluster.value(member, "k").await;
        cluster.put(member, "k", "w").await;
    }
}

/// Stores of one content differ in size. If a member applied a put that another has no space for,
/// they would diverge.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_full_binds_all_until_it_has_room() {
    const FULL: usize = 1;
    const VALUE_BYTES: usize = 20_000;
    let mut cluster = Cluster::down(3);
    cluster.quotas_bytes[FULL] = 10 * VALUE_BYTES as u64;
    cluster.start_all().await;
    let mut kv = cluster.kv(0).await;
    let letter = |at: usize, number: usize| char::from(b'a' + (at * at % (number % 99 + 7) % 26) as u8);
    let value_of = |number| (0..VALUE_BYTES).map(|at| letter(at, number)).collect::<String>();
    let mut number = 0;
    let refused = wait_for("a member without a quota to refuse a put", async || {
        number += 1;
        soon(kv.put(put(&format!("k{number}"), &value_of(number)))).await.err()
    });
    assert!(is(&refused.await, errors::NO_SPACE));
    for member in cluster.members() {
        cluster.value(member, "k1").await;
        assert_refused(soon(cluster.kv(member).await.put(put("k", "v"))).await, errors::NO_SPACE);
    }

    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let deleted = ok(kv.delete_range(all)).await;
    let revision = deleted.header.unwrap().revision;
    soon(kv.compact(pb::CompactionRequest { revision, physical: true })).await.unwrap();
    let mut maintenance = cluster.maintenance(FULL).await;
    for member in cluster.members() {
        let mut kv = cluster.kv(member).await;
        let room = wait_for("room", async || {
            // Only the member that got the request waits for its compaction.
            soon(maintenance.defragment(pb::DefragmentRequest {})).await.unwrap();
            soon(kv.put(put("k", "v"))).await.ok()
        });
        room.await;
    }
}

// Guarantee (node): A member whose data differs from the majority's is detected and stops serving
// clients. The other members stay ready.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_keys_differ_is_found_and_answers_no_clients() {
    let mut cluster = Cluster::start(3).await;
    cluster.put(0, "a", "1").await;
    cluster.put(0, "b", "2").await;
    let wrong = cluster.follower().await;
    cluster.value(wrong, "b").await;
    cluster.stop(wrong).await;
    let path = cluster.config(wrong).data_dir.join("member").join("store");
    let mut engine = FjallKv::open(&path, FjallOptions::default()).unwrap();
    let other = engine.snapshot().get(Space::Current, b"b").unwrap();
    let mut batch = Batch::default();
    batch.push(Space::Current, Bytes::from_static(b"a"), other);
    engine.write(batch).unwrap();
    engine.persist().unwrap();
    drop(engine);
    cluster.restart(wrong).await;
    // Its start is the reason for a comparison.
    let right = (wrong + 1) % 3;
    let raised = wait_for("the difference to be found", async || {
        let listed = alarm(&cluster, right, AlarmAction::Get, (0, pb::AlarmType::None)).await.ok()?;
        (!listed.is_empty()).then_some(listed)
    });
    let expected = pb::AlarmMember { member_id: wrong as u64 + 1, alarm: pb::AlarmType::Corrupt.into() };
    assert_eq!(raised.await, [expected]);
    wait_for("the member to know it itself", async || {
        let mut kv = cluster.kv(wrong).await;
        let read = soon(kv.range(pb::RangeRequest { serializable: true, ..get("a") })).await;
        read.err().filter(|error| is(error, errors::CORRUPT))
    })
    .await;
    assert_refused(soon(cluster.kv(wrong).await.put(put("c", "3"))).await, errors::CORRUPT);
    let mut kv = cluster.kv(right).await;
    soon(kv.put(put("c", "3"))).await.expect("the others go on");
    assert_eq!(value(&mut kv, "a").await.unwrap(), "1");
    for (member, status) in [(wrong, 503), (right, 200)] {
        let response = cluster.fetch(member, "/readyz").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "member {member}: {response}");
    }
}

// Guarantee (api): A put that would exceed the quota raises the alarm before it is rejected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_that_would_exceed_the_quota_raises_the_alarm_before_it_is_refused() {
    let mut cluster = Cluster::down(1);
    cluster.quotas_bytes[0] = 200_000;
    cluster.restart(0).await;
    let mut kv = cluster.kv(0).await;
    let large = "v".repeat(120_000);
    soon(kv.put(put("a", &large))).await.unwrap();
    assert_refused(soon(kv.put(put("b", &large))).await, errors::NO_SPACE);
    assert_eq!(cluster.running(0).handle().alarms().len(), 1);
    // The store is far below its quota, but no room was made.
    for _ in 0..20 {
        ok(kv.delete_range(pb::DeleteRangeRequest { key: "x".into(), ..Default::default() })).await;
    }
    assert_refused(soon(kv.put(put("b", "small"))).await, errors::NO_SPACE);
    soon(kv.compact(pb::CompactionRequest { revision: 2, physical: true })).await.unwrap();
    wait_for("the alarm to be lowered", async || soon(kv.put(put("b", "small"))).await.ok()).await;
}

// Guarantee (api): A corrupt member passes the liveness probe and fails the readiness probe.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_member_lives_and_is_not_ready() {
    let cluster = Cluster::start(1).await;
    let mut watch = cluster.watch_all(0, 0).await;
    let corrupt = (1, pb::AlarmType::Corrupt);
    alarm(&cluster, 0, AlarmAction::Activate, corrupt).await.unwrap();
    for (path, status) in [
        ("/livez", 200),
        ("/readyz", 503),
        ("/readyz?exclude=data_corruption", 200),
        ("/health", 503),
        ("/health?exclude=CORRUPT", 200),
    ] {
        let response = cluster.fetch(0, path).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {response}");
    }
    alarm(&cluster, 0, AlarmAction::Deactivate, corrupt).await.unwrap();
    cluster.put(0, "k", "v").await;
    let output = soon(watch.outputs.recv()).await;
    assert!(matches!(output, Some(WatchOutput::Events { .. })), "a member that is alone keeps its watches");
}

/// That alarm names no member, and binds all of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_member_is_ready_while_member_0_is_corrupt() {
    let cluster = Cluster::start(1).await;
    let corrupt = (0, pb::AlarmType::Corrupt);
    for (action, status) in [(AlarmAction::Activate, 503), (AlarmAction::Deactivate, 200)] {
        alarm(&cluster, 0, action, corrupt).await.unwrap();
        let response = cluster.fetch(0, "/readyz/data_corruption").await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{action:?}: {response}");
    }
}
