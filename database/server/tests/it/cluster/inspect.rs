//! The Inspect service: the description of a member, and recordings of a real cluster.

use std::collections::BTreeMap;

use pb::auth_client::AuthClient;
use serde_json::{Value, json};
use synod_server::api::errors;
use synod_server::proto::etcdserverpb as pb;
use synod_server::proto::inspect::inspect_client::InspectClient;
use synod_server::proto::inspect::record::Event;
use synod_server::proto::inspect::record_response::End;
use synod_server::proto::inspect::{MemberRequest, RecordRequest, RecordResponse};
use tonic::{Code, Status, Streaming};

use super::support::*;

async fn describe(cluster: &Cluster, member: usize) -> Value {
    let response = ok(InspectClient::new(cluster.channel(member).await).member(MemberRequest {})).await;
    serde_json::from_str(&response.json).unwrap()
}

async fn record(
    cluster: &Cluster,
    member: usize,
    request: RecordRequest,
) -> Result<Streaming<RecordResponse>, Status> {
    Ok(soon(InspectClient::new(cluster.channel(member).await).record(request)).await?.into_inner())
}

/// Reads a recording up to the response with an event that has this text.
async fn events_until(recording: &mut Streaming<RecordResponse>, text: &str) -> Vec<Event> {
    let mut events = Vec::new();
    while !format!("{events:?}").contains(text) {
        let response = soon(recording.message()).await.unwrap().expect("the recording continues");
        events.extend(response.records.into_iter().filter_map(|record| record.event));
    }
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_describes_itself_and_explains_a_put_that_waited_for_a_leader() {
    let mut cluster = Cluster::start(3).await;
    let (old, follower) = (cluster.leader().await, cluster.follower().await);
    cluster.put(follower, "early", "v").await;
    cluster.grant(follower, 7, 60).await;
    // In the other order, the two followers may elect a leader between the kills.
    cluster.kill(3 - old - follower);
    cluster.kill(old);
    let mut kv = cluster.kv(follower).await;
    let late = tokio::spawn(async move { ok(kv.put(put("late", "v"))).await });
    wait_until("the put to wait", async || describe(&cluster, follower).await["clients"]["waiting"] != 0)
        .await;
    cluster.restart(old).await;
    late.await.unwrap();

    let found = describe(&cluster, follower).await;
    let slow =
        found["slow"].as_array().unwrap().iter().find(|slow| slow["key"] == "late").expect("it was slow");
    let stages = slow["stages"].as_array().unwrap();
    assert!(stages.iter().any(|stage| stage["stage"] == "leader"), "{slow}");
    let sum: f64 = stages.iter().map(|stage| stage["ms"].as_f64().unwrap()).sum();
    assert!((sum - slow["ms"].as_f64().unwrap()).abs() < 0.01, "{slow}");
    assert_eq!(
        (&found["store"]["keys"], &found["leases"], &found["answered"]),
        (&json!(2), &json!(1), &json!(3))
    );
    assert!(found["disk"]["sync_p99_ms"].is_number(), "{found}");
    let mut links: Vec<_> =
        found["links"].as_array().unwrap().iter().map(|link| link["up"] == true).collect();
    links.sort_unstable();
    assert_eq!(links, [false, true], "{found}");

    let leader = wait_for("a leader", async || {
        Some(describe(&cluster, cluster.leader().await).await).filter(|found| found["role"] == "leader")
    });
    let log = &leader.await["log"];
    let terms = log["terms"].as_array().unwrap();
    assert!(
        terms.len() >= 2 && terms[0]["first"] == 1 && terms[terms.len() - 1]["last"] == log["last"],
        "{log}"
    );
    assert_eq!(log["followers"].as_array().unwrap().len(), 2, "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recording_follows_a_put_and_both_ends_name_each_frame_alike() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.follower().await;
    let mut recordings = Vec::new();
    for member in cluster.members() {
        // Members begin at different moments, in the middle of their connections.
        cluster.put(member, "before", "v").await;
        recordings.push(record(&cluster, member, RecordRequest::default()).await.unwrap());
    }
    cluster.put(follower, "greeting", "hello").await;
    cluster.put(follower, "last", "v").await;

    let (mut sent, mut received) = (BTreeMap::new(), Vec::new());
    for (member, recording) in recordings.iter_mut().enumerate() {
        let events = events_until(recording, "put last").await;
        let has_answer =
            events.iter().any(|event| matches!(event, Event::Answer(call) if call.text == "ok, revision 5"));
        assert_eq!(has_answer, member == follower);
        let mut texts = BTreeMap::new();
        for event in events {
            match event {
                Event::Step(step) => {
                    texts.extend(
                        step.effects
                            .into_iter()
                            .filter(|item| item.kind == "send")
                            .map(|send| (send.message, send.text)),
                    );
                    received.extend(step.input.and_then(|input| Some((input.frame?, input.text))));
                }
                Event::Departure(left) => {
                    let frame = left.frame.map(|frame| (frame.connection, frame.number));
                    sent.extend(frame.zip(texts.remove(&left.message)));
                }
                Event::Request(_) | Event::Answer(_) => {}
            }
        }
    }
    let mut appends = 0;
    for (frame, text) in received {
        let Some(sent) = sent.get(&(frame.connection, frame.number)) else { continue };
        assert_eq!(*sent, text);
        appends += usize::from(text.starts_with("append") && text.contains("(put greeting)"));
    }
    assert!(appends >= 1, "expected the put at another member, found {sent:?}");
}

// Guarantee (users): A recording has no passwords or tokens, and has values only on request.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recording_has_no_secrets_and_needs_root() {
    let cluster = Cluster::start(1).await;
    let mut recording =
        record(&cluster, 0, RecordRequest { values: true, ..Default::default() }).await.unwrap();
    assert_eq!(record(&cluster, 0, RecordRequest::default()).await.unwrap_err().code(), Code::AlreadyExists);
    cluster.put(0, "k", "shown").await;
    events_until(&mut recording, "put k=shown").await;
    drop(recording);

    let mut recording =
        wait_for("its end", async || record(&cluster, 0, RecordRequest::default()).await.ok()).await;
    cluster.put(0, "k", "hidden").await;
    let (mut auth, root) = (AuthClient::new(cluster.channel(0).await), || "root".to_owned());
    let password = || "hidden".to_owned();
    ok(auth.user_add(pb::AuthUserAddRequest { name: root(), password: password(), ..Default::default() }))
        .await;
    ok(auth.user_grant_role(pb::AuthUserGrantRoleRequest { user: root(), role: root() })).await;
    ok(auth.auth_enable(pb::AuthEnableRequest {})).await;
    let token =
        ok(auth.authenticate(pb::AuthenticateRequest { name: root(), password: password() })).await.token;
    let all = format!("{:?}", events_until(&mut recording, "(log in root)").await);
    assert!(all.contains("(put k)") && all.contains("(add user root)"), "{all}");
    assert!(["hidden", "$2", &token].iter().all(|secret| !all.contains(secret)), "{all}");

    let mut anonymous = InspectClient::new(cluster.channel(0).await);
    assert_refused(soon(anonymous.member(MemberRequest {})).await, errors::USER_EMPTY);
    assert_refused(record(&cluster, 0, RecordRequest::default()).await, errors::USER_EMPTY);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recording_ends_at_its_limits() {
    let cluster = Cluster::start(1).await;
    for (milliseconds, records, expected) in [(20, 0, End::Time), (0, 3, End::Full)] {
        let mut recording =
            record(&cluster, 0, RecordRequest { milliseconds, records, values: false }).await.unwrap();
        cluster.put(0, "k", "v").await;
        let (mut end, mut count) = (End::None, 0);
        while let Some(response) = soon(recording.message()).await.unwrap() {
            (end, count) = (response.end(), count + response.records.len() as u32);
        }
        assert!(end == expected && (records == 0 || count == records), "{end:?} after {count} records");
    }
}
