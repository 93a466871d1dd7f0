//! Routes requests without gRPC to the probes and the JSON gateway.

use ::http::{Method, Response, StatusCode, header};
use rustix::process::{Resource, getrlimit};
use serde_json::json;

use super::door::Scope;
use super::gateway::Gateway;
use super::plain::{self, Body, Input, PlainCall, text};
use super::probes;
use crate::member_api::MemberApi;

const NO_API_2: &str = "404 page not found: Synod does not have the API of etcd 2. Use the API of etcd 3, over gRPC or at /v3/.\n";

/// Answers a request.
pub async fn respond<B: MemberApi>(gateway: &Gateway<B>, call: &PlainCall, input: Input) -> Response<Body> {
    let door = &gateway.door;
    let host = call.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    if let Some(refusal) = door.refuse_host(host).or_else(|| door.refuse_origin(&call.headers)) {
        return refusal;
    }
    // As in etcd, the ports for metrics and for gRPC alone are not for web pages.
    let is_for_pages = matches!(door.scope, Scope::All | Scope::Http);
    let mut response = if is_for_pages && call.method == Method::OPTIONS {
        // A browser's preflight request needs only the fields that are added below.
        Response::default()
    } else {
        route(gateway, call, input).await
    };
    if is_for_pages {
        door.allow_origin(call.headers.get(header::ORIGIN), response.headers_mut());
    }
    if call.method == Method::HEAD {
        *response.body_mut() = Body::default();
    }
    response
}

async fn route<B: MemberApi>(gateway: &Gateway<B>, call: &PlainCall, input: Input) -> Response<Body> {
    let edge = &gateway.dispatch.edge;
    match call.uri.path() {
        path if !gateway.door.serves(path) => plain::not_found(),
        path if plain::gateway_route(path).is_some() => gateway.respond(call, input).await,
        path if path == "/v2" || path.starts_with("/v2/") => text(StatusCode::NOT_FOUND, NO_API_2),
        "/debug/vars" if call.method != Method::GET => plain::expected_get(),
        "/debug/vars" => debug_vars(edge.backend.as_ref()),
        _ => probes::respond(edge, call).await,
    }
}

/// `/debug/vars`: those of etcd's variables that have a meaning here, under etcd's names. Go's
/// memory statistics do not apply. The command line is left out, because the path needs no user.
fn debug_vars(backend: &impl MemberApi) -> Response<Body> {
    let id = backend.identity().member_id;
    let position = backend.position();
    let variables = json!({
        "file_descriptor_limit": getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        "raft.status": {
            "id": format!("{id:x}"),
            "term": position.term,
            "lead": format!("{:x}", position.leader.unwrap_or(0)),
            "raftState": if position.leader == Some(id) { "StateLeader" } else { "StateFollower" },
        },
    });
    plain::document("application/json; charset=utf-8", format!("{variables}\n"))
}
