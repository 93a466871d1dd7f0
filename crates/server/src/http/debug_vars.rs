//! `/debug/vars`: those of etcd's variables that have a meaning here, under etcd's names.
//!
//! Go's memory statistics do not apply. The command line is left out, because the path needs no
//! user.

use ::http::{HeaderValue, Method, Response, StatusCode, header};
use rustix::process::{Resource, getrlimit};
use serde_json::json;

use super::gateway::Body;
use super::plain::text;
use crate::backend::Backend;

pub fn respond(backend: &impl Backend, method: &Method) -> Response<Body> {
    if method != Method::GET {
        let mut refusal = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        refusal.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET"));
        return refusal;
    }
    let (id, position) = (backend.identity().member_id, backend.position());
    let variables = json!({
        "file_descriptor_limit": getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        "raft.status": {
            "id": format!("{id:x}"),
            "term": position.term,
            "lead": format!("{:x}", position.leader.unwrap_or(0)),
            "raftState": if position.leader == Some(id) { "StateLeader" } else { "StateFollower" },
        },
    });
    let mut response = text(StatusCode::OK, format!("{variables}\n"));
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));
    response
}
