//! etcd's JSON gateway: `POST /v3/…`, for clients without gRPC such as Patroni and curl.
//!
//! As in etcd, the gateway is a gRPC client of this server's own services ([`call`]). So limits,
//! errors and metrics are those of gRPC calls. A token comes in a header field ([`metadata`]); a
//! certificate makes nobody a user here, as in etcd. The JSON form of requests and responses
//! follows from the protocol files ([`json`]).
//!
//! The responses of streaming calls are objects `{"result":…}`, one a line. Their requests may be
//! several objects, which are read as they come. Every route also takes a [`websocket`].

mod call;
mod exchange;
mod json;
mod metadata;
mod requests;
pub mod websocket;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use ::http::{HeaderValue, Method, Response, StatusCode, header};
use bytes::Bytes;
use futures_util::stream::{BoxStream, Stream, StreamExt as _, iter, unfold};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use prost_reflect::MethodDescriptor;
use serde_json::json;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::dispatch::Dispatch;
use super::door::Door;
use super::plain::PlainCall;
use crate::backend::Backend;
use exchange::Exchange;
use metadata::Metadata;

/// The body of a response.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;
/// The body of a request. It ends early if the client goes away.
pub type Input = Pin<Box<dyn Stream<Item = Bytes> + Send>>;

/// The paths below `/v3/` and `/v3beta/`, with their methods.
const ROUTES: &[(&str, &str)] = &[
    ("kv/range", "/etcdserverpb.KV/Range"),
    ("kv/put", "/etcdserverpb.KV/Put"),
    ("kv/deleterange", "/etcdserverpb.KV/DeleteRange"),
    ("kv/txn", "/etcdserverpb.KV/Txn"),
    ("kv/compaction", "/etcdserverpb.KV/Compact"),
    ("watch", "/etcdserverpb.Watch/Watch"),
    ("lease/grant", "/etcdserverpb.Lease/LeaseGrant"),
    ("lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("lease/keepalive", "/etcdserverpb.Lease/LeaseKeepAlive"),
    ("lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("kv/lease/revoke", "/etcdserverpb.Lease/LeaseRevoke"),
    ("kv/lease/timetolive", "/etcdserverpb.Lease/LeaseTimeToLive"),
    ("kv/lease/leases", "/etcdserverpb.Lease/LeaseLeases"),
    ("cluster/member/add", "/etcdserverpb.Cluster/MemberAdd"),
    ("cluster/member/remove", "/etcdserverpb.Cluster/MemberRemove"),
    ("cluster/member/update", "/etcdserverpb.Cluster/MemberUpdate"),
    ("cluster/member/list", "/etcdserverpb.Cluster/MemberList"),
    ("cluster/member/promote", "/etcdserverpb.Cluster/MemberPromote"),
    ("maintenance/alarm", "/etcdserverpb.Maintenance/Alarm"),
    ("maintenance/status", "/etcdserverpb.Maintenance/Status"),
    ("maintenance/defragment", "/etcdserverpb.Maintenance/Defragment"),
    ("maintenance/hash", "/etcdserverpb.Maintenance/Hash"),
    ("maintenance/hashkv", "/etcdserverpb.Maintenance/HashKV"),
    ("maintenance/snapshot", "/etcdserverpb.Maintenance/Snapshot"),
    ("maintenance/transfer-leadership", "/etcdserverpb.Maintenance/MoveLeader"),
    ("maintenance/downgrade", "/etcdserverpb.Maintenance/Downgrade"),
    ("auth/enable", "/etcdserverpb.Auth/AuthEnable"),
    ("auth/disable", "/etcdserverpb.Auth/AuthDisable"),
    ("auth/status", "/etcdserverpb.Auth/AuthStatus"),
    ("auth/authenticate", "/etcdserverpb.Auth/Authenticate"),
    ("auth/user/add", "/etcdserverpb.Auth/UserAdd"),
    ("auth/user/get", "/etcdserverpb.Auth/UserGet"),
    ("auth/user/list", "/etcdserverpb.Auth/UserList"),
    ("auth/user/delete", "/etcdserverpb.Auth/UserDelete"),
    ("auth/user/changepw", "/etcdserverpb.Auth/UserChangePassword"),
    ("auth/user/grant", "/etcdserverpb.Auth/UserGrantRole"),
    ("auth/user/revoke", "/etcdserverpb.Auth/UserRevokeRole"),
    ("auth/role/add", "/etcdserverpb.Auth/RoleAdd"),
    ("auth/role/get", "/etcdserverpb.Auth/RoleGet"),
    ("auth/role/list", "/etcdserverpb.Auth/RoleList"),
    ("auth/role/delete", "/etcdserverpb.Auth/RoleDelete"),
    ("auth/role/grant", "/etcdserverpb.Auth/RoleGrantPermission"),
    ("auth/role/revoke", "/etcdserverpb.Auth/RoleRevokePermission"),
    ("lock/lock", "/v3lockpb.Lock/Lock"),
    ("lock/unlock", "/v3lockpb.Lock/Unlock"),
    ("election/campaign", "/v3electionpb.Election/Campaign"),
    ("election/proclaim", "/v3electionpb.Election/Proclaim"),
    ("election/leader", "/v3electionpb.Election/Leader"),
    ("election/observe", "/v3electionpb.Election/Observe"),
    ("election/resign", "/v3electionpb.Election/Resign"),
];

/// Whether a path is the gateway's.
pub fn serves(path: &str) -> bool {
    below(path).is_some()
}

fn below(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))
}

/// Whether a call of this path may wait for as long as its client stays.
pub fn is_open_ended(path: &str) -> bool {
    Route::find(path).is_some_and(|route| route.is_open_ended())
}

/// A gRPC method that the gateway serves.
struct Route {
    path: &'static str,
    method: MethodDescriptor,
}

impl Route {
    fn find(http_path: &str) -> Option<Route> {
        let below = below(http_path)?;
        let (_, path) = ROUTES.iter().find(|(known, _)| *known == below)?;
        Some(Route { path, method: json::method(path)? })
    }

    fn is_open_ended(&self) -> bool {
        matches!(self.method.name(), "Watch" | "Lock" | "Campaign" | "Observe")
    }
}

/// The services, as one listener offers them without gRPC.
pub struct Gateway<B: Backend> {
    pub dispatch: Arc<Dispatch<B>>,
    pub door: Door,
}

impl<B: Backend> Gateway<B> {
    /// Answers a request. For a streaming call the body goes on until the call ends.
    pub async fn respond(&self, request: &PlainCall, input: Input) -> Response<Body> {
        let PlainCall { method, uri, headers } = request;
        if websocket::is_requested(headers) {
            return websocket::handshake(&self.door, method, headers);
        }
        let answer = if method != Method::POST && Route::find(uri.path()).is_some() {
            Answer::refusal(&Status::unimplemented("Method Not Allowed"), false)
        } else {
            match metadata::deadline(headers, Instant::now()) {
                Ok(deadline) => self.call(uri.path(), Metadata::read(headers), deadline, input).await,
                Err(status) => Answer::refusal(&status, false),
            }
        };
        answer.into_response()
    }

    /// Makes a call, and waits for its first response.
    async fn call(&self, path: &str, metadata: Metadata, deadline: Option<Instant>, input: Input) -> Answer {
        let Some(route) = Route::find(path) else {
            return Answer::refusal(&Status::not_found("Not Found"), false);
        };
        let is_stream = route.method.is_server_streaming();
        let first = async {
            let Some(mut exchange) = Exchange::start(self, route, metadata, deadline, input).await? else {
                return Ok(None);
            };
            Ok(exchange.next().await?.map(|first| (first, exchange)))
        };
        match first.await {
            Ok(Some((first, exchange))) if is_stream => Answer::stream(first, exchange),
            Ok(Some((response, _))) => Answer::Whole(StatusCode::OK, response),
            Ok(None) if is_stream => Answer::Stream(iter([]).boxed()),
            Ok(None) => Answer::refusal(&Status::internal("synod: the call has no response"), false),
            Err(status) => Answer::refusal(&status, is_stream),
        }
    }

    /// The largest request in JSON: base64 is a third longer than its bytes, and fields have names.
    fn request_bytes_max(&self) -> usize {
        self.dispatch.edge.limits.message_bytes_max() * 2
    }
}

/// The JSON objects that answer a call.
enum Answer {
    Whole(StatusCode, String),
    Stream(BoxStream<'static, String>),
}

impl Answer {
    fn stream(first: String, exchange: Exchange) -> Answer {
        let result = |response: String| format!(r#"{{"result":{response}}}"#);
        let rest = unfold(Some(exchange), move |exchange| async move {
            let mut exchange = exchange?;
            match exchange.next().await.transpose()? {
                Ok(response) => Some((result(response), Some(exchange))),
                Err(status) => Some((stream_error(&status), None)),
            }
        });
        Answer::Stream(iter([result(first)]).chain(rest).boxed())
    }

    fn refusal(status: &Status, is_stream: bool) -> Answer {
        let error = if is_stream { stream_error(status) } else { unary_error(status) };
        Answer::Whole(http_status(status.code()), error)
    }

    fn into_stream(self) -> BoxStream<'static, String> {
        match self {
            Answer::Whole(_, object) => iter([object]).boxed(),
            Answer::Stream(objects) => objects,
        }
    }

    fn into_response(self) -> Response<Body> {
        let (status, body) = match self {
            Answer::Whole(status, object) => (status, Full::from(object).boxed_unsync()),
            Answer::Stream(objects) => {
                let lines = objects.map(|object| Ok(Frame::data(Bytes::from(object + "\n"))));
                (StatusCode::OK, StreamBody::new(lines).boxed_unsync())
            }
        };
        let mut response = Response::new(body);
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        response
    }
}

/// Clients of etcd 3.5 read `error`, later ones `message`. Scripts match the order of the fields.
fn unary_error(status: &Status) -> String {
    let (code, text) = (status.code() as i32, json!(status.message()));
    format!(r#"{{"error":{text},"code":{code},"message":{text}}}"#)
}

/// Clients of etcd 3.5 read `grpc_code`, later ones `code`.
fn stream_error(status: &Status) -> String {
    let (code, text) = (status.code() as i32, json!(status.message()));
    let http = http_status(status.code());
    let (number, reason) = (http.as_u16(), http.canonical_reason().unwrap_or_default());
    format!(
        r#"{{"error":{{"grpc_code":{code},"http_code":{number},"message":{text},"http_status":"{reason}","code":{code}}}}}"#
    )
}

/// The HTTP status of a gRPC code, as in grpc-gateway.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
