//! The types of requests without gRPC, which are the same for HTTP/1.1 and HTTP/2.

use std::convert::Infallible;
use std::sync::Arc;

use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri, header};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};

/// The body of a response.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;
/// The body of a request. It ends early if the client goes away.
pub type Input = BoxStream<'static, Bytes>;
/// A function that answers requests.
pub type Responder = Arc<dyn Fn(PlainCall, Input) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// The head of a request.
pub struct PlainCall {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
}

/// The rest of a path of the JSON gateway; `None` for other paths.
pub fn gateway_route(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))
}

/// A token without the word `Bearer`, which many HTTP clients put before it.
pub fn without_scheme(token: &[u8]) -> &[u8] {
    token.strip_prefix(b"Bearer ").unwrap_or(token)
}

/// A response in plain text.
pub fn text(status: StatusCode, text: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Full::new(text.into()).boxed_unsync());
    *response.status_mut() = status;
    with_header(response, header::CONTENT_TYPE, "text/plain; charset=utf-8")
}

/// A successful response.
pub fn document(content_type: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    with_header(text(StatusCode::OK, body), header::CONTENT_TYPE, content_type)
}

pub fn not_found() -> Response<Body> {
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// The refusal of a method other than GET.
pub fn expected_get() -> Response<Body> {
    with_header(text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n"), header::ALLOW, "GET")
}

pub fn with_header(mut response: Response<Body>, name: HeaderName, value: &'static str) -> Response<Body> {
    response.headers_mut().insert(name, HeaderValue::from_static(value));
    response
}
