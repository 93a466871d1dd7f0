//! The documents of the Cluster page and the member page, as one visitor may see them.

use std::time::Instant;

use serde_json::{Value, json};
use synod_client::health::MemberStatus;
use synod_client::words::name;

use super::history::{History, age_ms};
use super::round::Round;
use crate::login::Visitor;

/// The most slow requests that the Cluster page lists.
const SLOW_REQUESTS_MAX: usize = 5;

pub struct View<'a> {
    pub round: &'a Round,
    pub history: &'a History,
    pub visitor: &'a Visitor,
    pub now: Instant,
}

impl View<'_> {
    pub fn cluster(&self) -> Value {
        let report = &self.round.report;
        let (heading, text) = report.heading_and_text();
        json!({
            "health": format!("{:?}", report.verdict()).to_lowercase(),
            "sentence": report.sentence(),
            "heading": heading,
            "text": text,
            "age_ms": age_ms(self.round.at, self.now),
            "user": self.visitor.name,
            "root": self.visitor.is_root,
            "members": report.members.iter().map(|member| self.row(member)).collect::<Value>(),
            "keyspace": self.common("keyspace"),
            "move": self.common("move"),
            "events": self.history.events(self.now),
            "samples": self.visitor.is_root.then(|| self.history.samples(self.now)),
            "slow": (self.visitor.is_root && !self.round.details.is_empty()).then(|| self.slow_requests()),
        })
    }

    /// The member with this name or hexadecimal id.
    pub fn member(&self, wanted: &str) -> Option<Value> {
        let members = &self.round.report.members;
        let with_id = members.iter().find(|member| format!("{:x}", member.member.id) == wanted);
        let member = with_id.or_else(|| members.iter().find(|member| member.member.name == wanted))?;
        Some(json!({
            "member": self.row(member),
            "details": self.details(member),
            "client_urls": member.member.client_ur_ls,
            "peer_urls": member.member.peer_ur_ls,
            "members": members.iter().map(|member| self.row(member)).collect::<Value>(),
            "age_ms": age_ms(self.round.at, self.now),
            "user": self.visitor.name,
            "root": self.visitor.is_root,
        }))
    }

    /// A field of the details that is about the whole cluster, as the leader sees it, or else as
    /// any member does. `None` unless the visitor is root.
    fn common(&self, part: &str) -> Option<&Value> {
        if !self.visitor.is_root {
            return None;
        }
        let details = &self.round.details;
        let leader = self.round.report.leader();
        let seen = leader.and_then(|id| details.get(&id)).or_else(|| details.values().next());
        seen.map(|details| &details[part])
    }

    /// A member's answer to `Inspect/Member`; `null` if it has given none, or the visitor is not
    /// root. A round may have details even then, because visitors share it.
    fn details(&self, member: &MemberStatus) -> &Value {
        if !self.visitor.is_root {
            return &Value::Null;
        }
        self.round.details.get(&member.member.id).unwrap_or(&Value::Null)
    }

    fn row(&self, member: &MemberStatus) -> Value {
        let report = &self.round.report;
        let details = self.details(member);
        let id = member.member.id;
        let is_candidate = details["role"].as_str().is_some_and(|role| role.ends_with("candidate"));
        let status = member.answer.as_ref().ok().map(|status| {
            json!({
                "term": status.raft_term,
                "commit": status.raft_index,
                "applied": status.raft_applied_index,
                "behind": report.newest_index().saturating_sub(status.raft_applied_index),
                "bytes": status.db_size,
                "errors": status.errors,
            })
        });
        json!({
            "id": format!("{id:x}"),
            "name": name(&member.member),
            "role": if is_candidate && status.is_some() { "candidate" } else { report.role(member) },
            "status": status,
            "reason": member.answer.as_ref().err(),
            "silence": self.history.silence(id, self.now),
            "sync_ms": details["disk"]["sync_p99_ms"],
            "clients": details["clients"]["connections"],
            "shards": details["shards"],
            "links": details["links"],
        })
    }

    /// The slowest requests of all members, each with the name of its member.
    fn slow_requests(&self) -> Vec<Value> {
        let mut requests = Vec::new();
        for member in &self.round.report.members {
            for request in self.details(member)["slow"].as_array().into_iter().flatten() {
                let Some(mut request) = request.as_object().cloned() else { continue };
                request.insert("member".into(), name(&member.member).into());
                requests.push(Value::Object(request));
            }
        }
        let took = |request: &Value| request["ms"].as_f64().unwrap_or(0.0);
        requests.sort_by(|one, other| took(other).total_cmp(&took(one)));
        requests.truncate(SLOW_REQUESTS_MAX);
        requests
    }
}
