//! Requests without gRPC on an HTTP/2 connection, which are called *plain*. The connection's
//! `responder` answers them, and this file carries their bodies in both directions.
//!
//! A response goes out in steps. Each is a future among the connection's pending ones, and its
//! `Completed` leads to the next: `PlainHead` to `send_plain_head`, and each `PlainData` to
//! `wait_for_plain_data`, until `PlainEnd`. The steps pass on the receiver `closed`, which resolves
//! when the request is dropped.

use ::http::{HeaderMap, HeaderName, HeaderValue, Method, Response, Uri};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use futures_util::stream::poll_fn;
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use synod_grpc::{Code, Connection, Request, StreamId};
use tokio::sync::{mpsc, oneshot};

use super::Calls;
use super::pending::{Completed, Pending};
use crate::http::plain::{Body, PlainCall};
use crate::member_api::MemberApi;

/// An open request. Dropping it ends its response.
pub struct PlainRequest {
    /// Passes the body to the responder; `None` once the body has ended.
    input: Option<mpsc::UnboundedSender<Bytes>>,
    /// The bytes of the body so far.
    bytes: usize,
    /// Dropping this resolves the receiver `closed`, which each future of the response waits on
    /// too.
    _open: oneshot::Sender<()>,
}

impl<B: MemberApi> Calls<B> {
    pub(super) fn start_plain(&mut self, http: &mut Connection, stream: StreamId, request: Request) {
        let field = |(name, value): (Bytes, Bytes)| {
            Some((HeaderName::from_bytes(&name).ok()?, HeaderValue::from_maybe_shared(value).ok()?))
        };
        let headers = request.fields.into_iter().filter_map(field).collect();
        let method = Method::from_bytes(&request.method);
        let uri = Uri::from_maybe_shared(request.path);
        let (Ok(method), Ok(uri), Some(respond)) = (method, uri, &self.responder) else {
            return http.answer_plainly(stream, "400", &[], Bytes::new());
        };

        let (sender, mut input) = mpsc::unbounded_channel();
        let (open, mut closed) = oneshot::channel();
        self.plain.insert(stream, PlainRequest { input: Some(sender), bytes: 0, _open: open });
        let input = Box::pin(poll_fn(move |cx| input.poll_recv(cx)));
        let response = respond(PlainCall { method, uri, headers }, input);
        self.pending.push(Pending::other(async move {
            tokio::select! {
                biased;
                _ = &mut closed => Completed::PlainEnd(stream),
                response = response => Completed::PlainHead(stream, Box::new(response), closed),
            }
        }));
    }

    /// Takes data of a request's body. All open requests together have the same limit as incomplete
    /// gRPC requests.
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
        if let Some(input) = &request.input
            && (ended || !data.is_empty())
        {
            // The handler may have stopped reading.
            let _ = input.send(data);
        }
        if ended {
            request.input = None;
        }
    }

    /// Sends the head of a response, and its body if the size of that is known.
    pub(super) fn send_plain_head(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        response: Response<Body>,
        closed: oneshot::Receiver<()>,
    ) {
        let (head, mut body) = response.into_parts();
        let status = head.status.as_str();
        let fields = fields(&head.headers);
        if body.size_hint().exact().is_none() {
            http.begin_plain_answer(stream, status, &fields);
            return self.wait_for_plain_data(http, stream, body, closed);
        }
        // A body of a known size is in memory, so all its frames are ready.
        let mut whole = BytesMut::new();
        while let Some(Some(Ok(frame))) = body.frame().now_or_never() {
            whole.extend(frame.into_data());
        }
        http.answer_plainly(stream, status, &fields, whole.freeze());
        self.plain.remove(&stream);
    }

    pub(super) fn wait_for_plain_data(
        &mut self,
        http: &mut Connection,
        stream: StreamId,
        mut body: Body,
        mut closed: oneshot::Receiver<()>,
    ) {
        let next = Pending::other(async move {
            tokio::select! {
                biased;
                _ = &mut closed => Completed::PlainEnd(stream),
                frame = body.frame() => match frame {
                    Some(Ok(frame)) => {
                        Completed::PlainData(stream, frame.into_data().unwrap_or_default(), body, closed)
                    }
                    None => Completed::PlainEnd(stream),
                },
            }
        });
        self.wait_for(http, stream, Some(next));
    }
}

fn fields(headers: &HeaderMap) -> Vec<(&str, &str)> {
    headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?))).collect()
}
