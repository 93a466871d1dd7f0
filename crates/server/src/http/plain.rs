//! Requests without gRPC, over HTTP/1.1 or HTTP/2: probes, and the JSON gateway.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use ::http::response::Parts;
use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri, header};
use bytes::{Bytes, BytesMut};
use futures_util::stream::poll_fn;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Body as _;
use synod_grpc::{Code, Connection, Request, StreamId};
use tokio::sync::{mpsc, oneshot};

use super::calls::Calls;
use super::door::Scope;
use super::gateway::{self, Body, Gateway, Input};
use super::pending::Pending;
use super::{debug_vars, probes};
use crate::backend::Backend;

const NO_API_2: &str = "404 page not found: Synod does not have the API of etcd 2. Use the API of etcd 3, over gRPC or at /v3/.\n";

/// The head of a request.
pub struct PlainCall {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
}

/// Answers a request.
pub async fn respond<B: Backend>(gateway: &Gateway<B>, call: &PlainCall, input: Input) -> Response<Body> {
    let door = &gateway.door;
    let host = call.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    if let Some(refusal) = door.refuse_host(host) {
        return refusal.map(|text| Full::from(text).boxed_unsync());
    }
    // As in etcd, the ports for metrics and for gRPC alone are not for web pages.
    let is_for_pages = matches!(door.scope, Scope::All | Scope::Http);
    let mut response = match is_for_pages && call.method == Method::OPTIONS {
        true => Response::default(),
        false => route(gateway, call, input).await,
    };
    if is_for_pages {
        door.allow_origin(call.headers.get(header::ORIGIN), response.headers_mut());
    }
    if call.method == Method::HEAD {
        *response.body_mut() = Full::default().boxed_unsync();
    }
    response
}

async fn route<B: Backend>(gateway: &Gateway<B>, call: &PlainCall, input: Input) -> Response<Body> {
    let edge = &gateway.dispatch.edge;
    match call.uri.path() {
        path if !gateway.door.serves(path) => text(StatusCode::NOT_FOUND, "404 page not found\n"),
        path if gateway::serves(path) => gateway.respond(call, input).await,
        path if path == "/v2" || path.starts_with("/v2/") => text(StatusCode::NOT_FOUND, NO_API_2),
        "/debug/vars" => debug_vars::respond(edge.backend.as_ref(), &call.method),
        _ => probes::respond(edge, &call.method, &call.uri).await.map(|text| Full::from(text).boxed_unsync()),
    }
}

/// A response in plain text.
pub fn text(status: StatusCode, text: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Full::new(text.into()).boxed_unsync());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// An open request of an HTTP/2 connection. Dropping it ends its response.
pub struct PlainRequest {
    /// Until the request's body has ended.
    input: Option<mpsc::UnboundedSender<Bytes>>,
    /// Of the body, so far.
    bytes: usize,
    _open: oneshot::Sender<()>,
}

/// A response that is being made, and then sent.
pub struct PlainResponse {
    response: Pin<Box<dyn Future<Output = Response<Body>> + Send>>,
    /// Once the header was sent.
    body: Option<Body>,
    closed: oneshot::Receiver<()>,
}

/// A part of a response.
pub enum Part {
    /// The header with the whole body.
    Whole(Parts, Bytes),
    /// The header; data follows.
    Head(Parts),
    Data(Bytes),
    End,
}

impl PlainResponse {
    pub fn poll_part(&mut self, cx: &mut Context<'_>) -> Poll<Part> {
        if pin!(&mut self.closed).poll(cx).is_ready() {
            return Poll::Ready(Part::End);
        }
        let Some(body) = &mut self.body else {
            let (head, mut body) = ready!(self.response.as_mut().poll(cx)).into_parts();
            if body.size_hint().exact().is_none() {
                self.body = Some(body);
                return Poll::Ready(Part::Head(head));
            }
            // A body of known size is there.
            let mut whole = BytesMut::new();
            while let Poll::Ready(Some(Ok(frame))) = Pin::new(&mut body).poll_frame(cx) {
                whole.extend(frame.into_data());
            }
            return Poll::Ready(Part::Whole(head, whole.freeze()));
        };
        Poll::Ready(match ready!(Pin::new(body).poll_frame(cx)) {
            Some(Ok(frame)) => Part::Data(frame.into_data().unwrap_or_default()),
            None => Part::End,
        })
    }
}

impl<B: Backend> Calls<B> {
    pub(super) fn start_plain(&mut self, http: &mut Connection, stream: StreamId, request: Request) {
        let field = |(name, value): (Bytes, Bytes)| {
            Some((HeaderName::from_bytes(&name).ok()?, HeaderValue::from_maybe_shared(value).ok()?))
        };
        let headers = request.fields.into_iter().filter_map(field).collect();
        let method = Method::from_bytes(&request.method);
        let uri = Uri::from_maybe_shared(request.path);
        let (Ok(method), Ok(uri)) = (method, uri) else {
            return http.answer_plainly(stream, "400", &[], Bytes::new());
        };
        let (sender, mut input) = mpsc::unbounded_channel();
        let (open, closed) = oneshot::channel();
        self.plain.insert(stream, PlainRequest { input: Some(sender), bytes: 0, _open: open });
        let input = Box::pin(poll_fn(move |cx| input.poll_recv(cx)));
        let call = PlainCall { method, uri, headers };
        let gateway = Gateway { dispatch: Arc::clone(&self.dispatch), door: self.door.clone() };
        let response = Box::pin(async move { respond(&gateway, &call, input).await });
        self.pending.push(Pending::Plain(stream, Some(PlainResponse { response, body: None, closed })));
    }

    /// Takes data of a request's body. All open requests together may have as much as incomplete
    /// ones of gRPC.
    pub(super) fn receive_plain(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        data: Bytes,
        ended: bool,
    ) {
        http.release(stream, data.len());
        let taken: usize = self.plain.values().map(|request| request.bytes).sum();
        let Some(request) = self.plain.get_mut(&stream) else { return };
        if taken + data.len() > self.dispatch.edge.limits.partial_request_bytes_max {
            self.plain.remove(&stream);
            return http.reset(stream, Code::ENHANCE_YOUR_CALM);
        }
        request.bytes += data.len();
        if let Some(input) = request.input.take_if(|_| ended || !data.is_empty()) {
            // Nobody may be reading any more.
            let _ = input.send(data);
            request.input = (!ended).then_some(input);
        }
    }

    pub(super) fn send_plain(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        part: Part,
        response: PlainResponse,
    ) {
        match part {
            Part::Whole(head, body) => {
                http.answer_plainly(stream, head.status.as_str(), &fields(&head), body)
            }
            Part::End => http.end_data(stream),
            Part::Head(head) => {
                http.begin_plain_answer(stream, head.status.as_str(), &fields(&head));
                return self.wait_for(http, stream, Some(Pending::Plain(stream, Some(response))));
            }
            Part::Data(data) => {
                self.metrics().sent_bytes.inc_by(data.len() as u64);
                http.message_part(stream, data);
                return self.wait_for(http, stream, Some(Pending::Plain(stream, Some(response))));
            }
        }
        self.plain.remove(&stream);
    }
}

fn fields(head: &Parts) -> Vec<(&str, &str)> {
    let text =
        |(name, value)| Some((::http::HeaderName::as_str(name), ::http::HeaderValue::to_str(value).ok()?));
    head.headers.iter().filter_map(text).collect()
}
