//! One round of questions to all members. It ends in time, whichever members are silent.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::Value;
use synod_server::proto::etcdserverpb::{Member, StatusRequest, StatusResponse};
use synod_server::proto::inspect::MemberRequest;
use synod_server::proto::inspect::inspect_client::InspectClient;
use synod_server::proto::shards::ReplicasRequest;
use tokio::time::{sleep, timeout, timeout_at};

use crate::client::{self, Channel};
use crate::commands::shard::health::Health;
use crate::commands::status::report::{MemberStatus, Report};
use crate::pages::errors::reason;
use crate::pages::login::Visitor;
use crate::pages::members::Members;

/// A member that takes longer counts as silent.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(750);
/// After this time without its details, a member is also asked for its status. A member that has
/// restarted gives only the status until it has a leader.
const DETAILS_PATIENCE: Duration = Duration::from_millis(200);

pub struct Round {
    /// When the questions were sent.
    pub at: Instant,
    pub report: Report,
    /// The answers of `Inspect/Member`, by the id of the member. Only root may see them.
    pub details: BTreeMap<u64, Value>,
    /// Whether the details were requested.
    pub is_for_root: bool,
}

impl Round {
    /// Asks all members, with the permissions of one visitor.
    pub async fn ask(members: &Members, visitor: &Visitor) -> Round {
        let (at, listed) = (Instant::now(), members.list().await);
        let answers = join_all(listed.iter().map(|member| ask(members, member, visitor, at))).await;
        let (mut statuses, mut details) = (Vec::new(), BTreeMap::new());
        for (member, (answer, detail)) in listed.into_iter().zip(answers) {
            details.extend(detail.map(|detail| (member.id, detail)));
            statuses.push(MemberStatus { member, answer });
        }
        let mut report = Report::new(statuses, members.observers());
        if let Some(informant) = report.informant() {
            let mut client = client::shards(members.connections.to(informant, &None));
            let map = timeout(ANSWER_TIME_MAX, client.replicas(ReplicasRequest {})).await;
            report.shards = map.ok().and_then(|map| Health::new(map.ok()?.into_inner(), &report.members));
        }
        Round { at, report, details, is_for_root: visitor.is_root }
    }

    /// How long a member's process has been running.
    pub fn uptime(&self, id: u64) -> Option<Duration> {
        Duration::try_from_secs_f64(self.details.get(&id)?["uptime_ms"].as_f64()? / 1000.0).ok()
    }
}

/// A member's status, and its details if the visitor may see them. A healthy member gets one call.
async fn ask(
    members: &Members,
    member: &Member,
    visitor: &Visitor,
    began: Instant,
) -> (Result<StatusResponse, String>, Option<Value>) {
    let deadline = (began + ANSWER_TIME_MAX).into();
    let status = async {
        // The status needs no user.
        let mut client = client::maintenance(members.connections.to(member, &None));
        match timeout_at(deadline, client.status(StatusRequest {})).await {
            Ok(answer) => answer.map(tonic::Response::into_inner).map_err(|status| reason(&status)),
            Err(_) => Err(format!("no answer within {} ms", ANSWER_TIME_MAX.as_millis())),
        }
    };
    if !visitor.is_root {
        return (status.await, None);
    }
    let channel = members.connections.to(member, &visitor.token);
    let mut details = pin!(async { timeout_at(deadline, inspect(channel)).await.ok().flatten() });
    tokio::select! {
        details = &mut details => match details.as_ref().and_then(status_in) {
            Some(status) => (Ok(status), details),
            None => (status.await, details),
        },
        () = sleep(DETAILS_PATIENCE) => tokio::join!(status, details),
    }
}

async fn inspect(channel: Channel) -> Option<Value> {
    let response = InspectClient::new(channel).member(MemberRequest {}).await.ok()?;
    serde_json::from_str(&response.into_inner().json).ok()
}

/// The status that follows from a member's details. A member with a complaint must word it itself.
fn status_in(details: &Value) -> Option<StatusResponse> {
    let (log, store) = (&details["log"], &details["store"]);
    if !details["stalled"].as_array()?.is_empty() || !store["alarms"].as_array()?.is_empty() {
        return None;
    }
    Some(StatusResponse {
        leader: u64::from_str_radix(details["leader"].as_str()?, 16).ok()?,
        raft_term: details["term"].as_u64()?,
        raft_index: log["commit"].as_u64()?,
        raft_applied_index: log["applied"].as_u64()?,
        db_size: store["bytes"].as_i64()?,
        ..StatusResponse::default()
    })
}
