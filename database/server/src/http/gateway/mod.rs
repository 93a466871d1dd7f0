//! etcd's JSON gateway: `POST /v3/…`, for clients without gRPC such as Patroni and curl.
//!
//! As in etcd, the gateway is a gRPC client of this server's own services ([`call`]). So limits,
//! errors and metrics are those of gRPC calls. A token comes in a header field ([`metadata`]); a
//! certificate does not identify a user here, as in etcd. The JSON form of requests and responses
//! follows from the protocol files ([`json`]).
//!
//! The responses of streaming calls are objects `{"result":…}`, one on each line. Their requests
//! may be several objects, which are read as they come. Every route also takes a [`websocket`].

mod call;
mod exchange;
mod json;
mod metadata;
mod negotiate;
mod requests;
pub mod websocket;

use std::sync::Arc;

use ::http::{HeaderMap, Response, StatusCode, header};
use bytes::Bytes;
use futures_util::stream::{BoxStream, StreamExt as _, iter, unfold};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use serde_json::json;
use synod_api::{Kind, RpcMethod};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::dispatch::Dispatch;
use super::door::Door;
use super::methods;
use super::plain::{self, Body, Input, PlainCall};
use crate::api::errors;
use crate::member_api::MemberApi;
use exchange::Exchange;
use metadata::Metadata;

/// The method of a path.
fn find(path: &str) -> Option<RpcMethod> {
    methods::from_route(plain::gateway_route(path)?)
}

/// Whether a call of this path may wait for as long as its client stays.
pub fn is_open_ended(path: &str) -> bool {
    matches!(find(path), Some(RpcMethod::Watch | RpcMethod::Lock | RpcMethod::Campaign | RpcMethod::Observe))
}

/// The services, as one connection offers them without gRPC.
pub struct Gateway<B: MemberApi> {
    pub dispatch: Arc<Dispatch<B>>,
    pub door: Door,
}

impl<B: MemberApi> Gateway<B> {
    /// Answers a request. For a streaming call the body continues until the call ends.
    pub async fn respond(&self, request: &PlainCall, input: Input) -> Response<Body> {
        let PlainCall { method, uri, headers } = request;
        if websocket::is_requested(headers) {
            return websocket::handshake(method, headers);
        }
        let answer = if method != ::http::Method::POST && find(uri.path()).is_some() {
            Answer::refusal(&Status::unimplemented("Method Not Allowed"))
        } else if let Some(called) = find(uri.path())
            && self.is_announced_too_large(called, headers)
        {
            Answer::refusal_of_call(&errors::REQUEST_TOO_LARGE.status(), called.kind() != Kind::Unary)
        } else {
            match metadata::deadline(headers, Instant::now()) {
                Ok(deadline) if self.dispatch.edge.backend.takes_tickets() => {
                    return Box::pin(self.negotiate(uri.path(), headers, deadline, input)).await;
                }
                Ok(deadline) => self.call(uri.path(), Metadata::read(headers), deadline, input).await,
                Err(status) => Answer::refusal(&status),
            }
        };
        answer.into_response()
    }

    /// Whether the body of a single request is announced to be far too large. One that is a little
    /// too large is read up to the limit, since many clients miss a response while they still send.
    fn is_announced_too_large(&self, method: RpcMethod, headers: &HeaderMap) -> bool {
        let limits = &self.dispatch.edge.limits;
        let bytes_max = limits.partial_request_bytes_max.max(json::request_bytes_max(limits));
        let announced =
            headers.get(header::CONTENT_LENGTH).and_then(|field| field.to_str().ok()?.parse().ok());
        method.kind() != Kind::BidiStream && announced.is_some_and(|bytes: u64| bytes > bytes_max as u64)
    }

    /// Makes a call, and waits for its first response, because that decides the HTTP status.
    async fn call(&self, path: &str, metadata: Metadata, deadline: Option<Instant>, input: Input) -> Answer {
        let Some(method) = find(path) else {
            return Answer::refusal(&Status::not_found("Not Found"));
        };
        let is_stream = method.kind() != Kind::Unary;
        let first = async {
            let Some(mut exchange) =
                Exchange::start(&self.dispatch, &self.door, method, metadata, deadline, input).await?
            else {
                return Ok(None);
            };
            Ok(exchange.next().await?.map(|first| (first, exchange)))
        };
        match first.await {
            Ok(Some((first, exchange))) if is_stream => Answer::stream(first, exchange),
            Ok(Some((response, _))) => Answer::Whole(StatusCode::OK, response),
            // The stream has ended without any response.
            Ok(None) if is_stream => Answer::Stream(iter([]).boxed()),
            Ok(None) => Answer::refusal(&Status::internal("synod: the call has no response")),
            Err(status) => Answer::refusal_of_call(&status, is_stream),
        }
    }
}

/// The JSON objects that answer a call.
enum Answer {
    /// One object: the response of a unary call, or an error before the first response.
    Whole(StatusCode, String),
    /// The objects of a streaming call, with the status 200. A later error is the last object.
    Stream(BoxStream<'static, String>),
}

impl Answer {
    fn stream(first: String, exchange: Exchange) -> Answer {
        let result = |response: String| format!(r#"{{"result":{response}}}"#);
        // The state is `None` after an error, which ends the stream.
        let rest = unfold(Some(exchange), move |exchange| async move {
            let mut exchange = exchange?;
            match exchange.next().await.transpose()? {
                Ok(response) => Some((result(response), Some(exchange))),
                Err(status) => Some((stream_error(&status), None)),
            }
        });
        Answer::Stream(iter([result(first)]).chain(rest).boxed())
    }

    /// An error as the only object, in the form for unary calls.
    fn refusal(status: &Status) -> Answer {
        Answer::Whole(http_status(status.code()), unary_error(status))
    }

    /// An error as the only object, in the form for this kind of call. Streaming calls have a form
    /// of their own for errors.
    fn refusal_of_call(status: &Status, is_stream: bool) -> Answer {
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
        let response = match self {
            // This status must name a way to log in (RFC 9110, section 15.5.2).
            Answer::Whole(status @ StatusCode::UNAUTHORIZED, object) => {
                plain::with_header(plain::text(status, object), header::WWW_AUTHENTICATE, "Bearer")
            }
            Answer::Whole(status, object) => plain::text(status, object),
            Answer::Stream(objects) => {
                let lines = objects.map(|object| Ok(Frame::data(Bytes::from(object + "\n"))));
                Response::new(StreamBody::new(lines).boxed_unsync())
            }
        };
        plain::with_header(response, header::CONTENT_TYPE, "application/json")
    }
}

/// The JSON of a unary call's error. Clients of etcd 3.5 read `error`, later ones `message`.
/// Scripts match the order of the fields.
fn unary_error(status: &Status) -> String {
    let code = status.code() as i32;
    let text = json!(status.message());
    format!(r#"{{"error":{text},"code":{code},"message":{text}}}"#)
}

/// The JSON of a streaming call's error. Clients of etcd 3.5 read `grpc_code`, later ones `code`.
fn stream_error(status: &Status) -> String {
    let code = status.code() as i32;
    let text = json!(status.message());
    let http = http_status(status.code());
    let number = http.as_u16();
    let reason = http.canonical_reason().unwrap_or_default();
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
