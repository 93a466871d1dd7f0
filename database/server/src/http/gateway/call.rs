//! A call to this server's own gRPC services, over a pipe in memory.
//!
//! Each call of the gateway has an HTTP/2 connection of its own. A task serves the far end of the
//! pipe like the connection of any gRPC client, and [`Call`] is the near end.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use synod_grpc::{CallHead, Connection, Event, Limits, Messages, Response, StreamId, Wire};
use tokio::io::{DuplexStream, duplex};
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use super::metadata::Metadata;
use crate::http::dispatch::Dispatch;
use crate::http::http2::Http2Connection;
use crate::http::sniff::Stream;
use crate::member_api::{Credentials, MemberApi};

/// The capacity of the pipe. No further request is sent while as many bytes wait for it.
const PIPE_BYTES: usize = 64 * 1024;
const USER_AGENT: &str = "gateway";

/// The client's side of a call. Dropping it cancels the call.
pub struct Call {
    wire: Wire<DuplexStream>,
    stream: StreamId,
    /// The events that were read from the pipe, and are not handled yet.
    events: VecDeque<Event>,
    /// The response data, which is split into messages.
    messages: Messages,
    /// The final status; `None` until the call has ended.
    status: Option<Status>,
    /// The task that serves the far end of the pipe.
    server: JoinHandle<()>,
}

impl Call {
    /// Calls a method with its first request message.
    pub fn start<B: MemberApi>(
        dispatch: &Arc<Dispatch<B>>,
        path: &'static str,
        metadata: Metadata,
        message: &[u8],
    ) -> Call {
        let (client, server) = duplex(PIPE_BYTES);
        // The token is that of the whole connection, so the call's head does not need it.
        let credentials = Credentials { token: metadata.token, common_name: None };
        let server: Stream = Box::new(server);
        let connection = Http2Connection::new(Arc::clone(dispatch), server, BytesMut::new(), credentials);
        let server = tokio::spawn(async move {
            if let Err(error) = connection.run().await {
                tracing::debug!(%error, "a call of the gateway failed");
            }
        });
        let mut http = Connection::client(Limits::default());
        let is_tls = false;
        let mut head =
            CallHead::new(path, is_tls, "gateway", USER_AGENT).requiring_leader(metadata.requires_leader);
        let is_last_message = false;
        let stream = http.call(&mut head, is_last_message, |out| out.extend_from_slice(message));
        Call {
            wire: Wire::new(client, http, BytesMut::new()),
            stream: stream.expect("a new connection takes a call"),
            events: VecDeque::new(),
            messages: Messages::default(),
            status: None,
            server,
        }
    }

    /// Whether the service has taken enough of the request messages for another to be sent.
    pub fn has_room(&self) -> bool {
        self.wire.http.queued_bytes(self.stream) < PIPE_BYTES
    }

    /// Sends another request message.
    pub fn send(&mut self, message: &[u8]) {
        self.wire.http.message(self.stream, |out| out.extend_from_slice(message));
    }

    /// Tells the service that no more request messages follow.
    pub fn end_requests(&mut self) {
        self.wire.http.end_data(self.stream);
    }

    /// The next response message; `None` after the last.
    ///
    /// # Errors
    /// The call's status.
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            while let Some(event) = self.events.pop_front() {
                self.handle(event);
            }
            let invalid = |error| Status::internal(format!("synod: {error}"));
            if let Some(message) = self.messages.next(usize::MAX).map_err(invalid)? {
                return Poll::Ready(Ok(Some(message)));
            }
            match &self.status {
                Some(status) if status.code() == Code::Ok => return Poll::Ready(Ok(None)),
                Some(status) => return Poll::Ready(Err(status.clone())),
                None => {}
            }
            // After a failed write the pipe may still hold the last responses and the status.
            let _ = self.wire.poll_write(cx);
            // A read of 0 bytes is the end of the pipe.
            if !matches!(ready!(self.wire.poll_read(cx, &mut self.events)), Ok(1..)) {
                let closed = "synod: the connection to this server's services ended";
                return Poll::Ready(Err(Status::unavailable(closed)));
            }
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Data { stream, data, .. } => {
                self.wire.http.release(stream, data.len());
                self.messages.push(data);
            }
            Event::End { end, .. } | Event::Response { response: Response { end, .. }, ended: true, .. } => {
                self.status = Some(match end {
                    Some(end) => Status::new(Code::from(end.code as i32), end.text()),
                    None => Status::unknown(""),
                });
            }
            Event::Reset { .. } => {
                self.status.get_or_insert_with(|| Status::internal("synod: the response broke off"));
            }
            _ => {}
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.server.abort();
    }
}
