//! One round of questions to all members. It ends in time, whichever members are silent.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::Value;
use synod_api::etcdserverpb::Member;
use synod_api::inspect::MemberRequest;
use synod_api::inspect::inspect_client::InspectClient;
use synod_api::load::{TrafficRequest, TrafficResponse};
use synod_api::shards::ReplicasRequest;
use synod_client::health::{Health, Report};
use synod_client::{self as client, Channel, Summary};
use tokio::time::{timeout, timeout_at};

use crate::errors::reason;
use crate::login::Visitor;
use crate::members::Members;

/// A member that takes longer counts as silent.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(750);

pub struct Round {
    /// When the questions were sent.
    pub at: Instant,
    pub report: Report,
    /// The answers of `Inspect/Member`, by the id of the member. Only root may see them.
    pub details: BTreeMap<u64, Value>,
    /// Whether the details were requested.
    pub is_for_root: bool,
    /// What the members remember of the last ten minutes. It is requested only after a pause.
    pub traffic: Vec<TrafficResponse>,
}

impl Round {
    /// Asks all members, with the permissions of one visitor. `has_paused` says that the chart
    /// lacks the last seconds or minutes, so that the remembered traffic is needed too.
    pub async fn ask(members: &Members, visitor: &Visitor, has_paused: bool) -> Round {
        let at = Instant::now();
        let listed = members.list().await;
        let answers = join_all(listed.iter().map(|member| ask(members, member, visitor, at)));
        let recalling = async {
            if has_paused && visitor.is_root {
                join_all(listed.iter().map(|member| recall(members, member, visitor))).await
            } else {
                Vec::new()
            }
        };
        let (answers, traffic) = tokio::join!(answers, recalling);

        let traffic = traffic.into_iter().flatten().collect();
        let (summaries, details): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
        let details = listed.iter().zip(details).filter_map(|(member, details)| Some((member.id, details?)));
        let details = details.collect();

        let mut report = Report::of_summaries(listed.into_iter().zip(summaries), members.observers());
        // The shard map comes from the member that has applied most.
        if let Some(informant) = report.informant() {
            let mut client = client::shards(members.connections.to(informant, &None));
            report.shards = match timeout(ANSWER_TIME_MAX, client.replicas(ReplicasRequest {})).await {
                Ok(Ok(map)) => Health::new(map.into_inner(), &report.members),
                _ => None,
            };
        }
        Round { at, report, details, is_for_root: visitor.is_root, traffic }
    }

    /// How long a member's process has been running.
    pub fn uptime(&self, id: u64) -> Option<Duration> {
        let uptime_ms = self.details.get(&id)?["uptime_ms"].as_f64()?;
        Duration::try_from_secs_f64(uptime_ms / 1000.0).ok()
    }
}

/// A member's summary, and its details if the visitor may see them. A member that has restarted
/// gives only the summary until it has a leader.
async fn ask(
    members: &Members,
    member: &Member,
    visitor: &Visitor,
    began: Instant,
) -> (Result<Summary, String>, Option<Value>) {
    let deadline = (began + ANSWER_TIME_MAX).into();
    let summary = async {
        // The summary needs no user.
        match timeout_at(deadline, Summary::ask(members.connections.to(member, &None))).await {
            Ok(answer) => answer.map(tonic::Response::into_inner).map_err(|status| reason(&status)),
            Err(_) => Err(format!("no answer within {} ms", ANSWER_TIME_MAX.as_millis())),
        }
    };
    let details = async {
        if !visitor.is_root {
            return None;
        }
        let channel = members.connections.to(member, &visitor.token);
        timeout_at(deadline, inspect(channel)).await.ok()?
    };
    tokio::join!(summary, details)
}

/// The traffic that a member remembers, if it answers in time.
async fn recall(members: &Members, member: &Member, visitor: &Visitor) -> Option<TrafficResponse> {
    let mut client = client::load(members.connections.to(member, &visitor.token));
    // The rates cover ten minutes in any case, and the shortest period has the fewest rows.
    match timeout(ANSWER_TIME_MAX, client.traffic(TrafficRequest::default())).await {
        Ok(Ok(traffic)) => Some(traffic.into_inner()),
        _ => None,
    }
}

async fn inspect(channel: Channel) -> Option<Value> {
    let response = InspectClient::new(channel).member(MemberRequest {}).await.ok()?;
    serde_json::from_str(&response.into_inner().json).ok()
}
