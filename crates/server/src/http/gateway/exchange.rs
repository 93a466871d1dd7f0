//! One call through the gateway: JSON requests go in and JSON responses come out, until either
//! side ends the call or its deadline passes.
//!
//! A request is read only when the service has room for it, and a response is made only when the
//! caller asks for it. So a slow side holds the other one back.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::Status;

use super::call::Call;
use super::metadata::Metadata;
use super::requests::Requests;
use super::{Gateway, Input, Route, json};
use crate::backend::Backend;

/// See the module. Dropping it cancels the call.
pub struct Exchange {
    call: Call,
    route: Route,
    /// Until the last request has been read.
    requests: Option<Requests>,
    timer: Option<Pin<Box<Sleep>>>,
    _turn: Option<OwnedSemaphorePermit>,
}

impl Exchange {
    /// Waits for the first request and starts the call; `None` for a stream without any request.
    ///
    /// # Errors
    /// When the request is invalid, or the deadline has passed.
    pub async fn start<B: Backend>(
        gateway: &Gateway<B>,
        route: Route,
        metadata: Metadata,
        deadline: Option<Instant>,
        input: Input,
    ) -> Result<Option<Exchange>, Status> {
        let mut requests = Requests::new(route.method.input(), gateway.request_bytes_max(), input);
        let waiting =
            async { (poll_fn(|cx| requests.poll_next(cx)).await, gateway.door.gateway_turn().await) };
        let (first, turn) = match deadline {
            None => waiting.await,
            // Timers count milliseconds, and would let a shorter timeout pass.
            Some(deadline) if deadline <= Instant::now() => return Err(deadline_exceeded()),
            Some(deadline) => timeout_at(deadline, waiting).await.map_err(|_| deadline_exceeded())?,
        };
        let first = match first? {
            None if route.method.is_client_streaming() => return Ok(None),
            // As in etcd, an empty body is an empty request.
            first => first.unwrap_or_default(),
        };
        let mut call = Call::start(&gateway.dispatch, route.path, metadata, &first);
        if !route.method.is_client_streaming() {
            call.end_requests();
        }
        let timer = deadline.map(|deadline| Box::pin(sleep_until(deadline)));
        Ok(Some(Exchange { call, route, requests: Some(requests), timer, _turn: turn }))
    }

    /// The next response; `None` after the last.
    ///
    /// # Errors
    /// The status of the call, or the fault of a later request.
    pub async fn next(&mut self) -> Result<Option<String>, Status> {
        let response = poll_fn(|cx| {
            if self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready()) {
                return Poll::Ready(Err(deadline_exceeded()));
            }
            loop {
                self.forward_requests(cx)?;
                let was_full = !self.call.has_room();
                let response = self.call.poll_next(cx);
                if response.is_ready() || !(was_full && self.call.has_room()) {
                    return response;
                }
            }
        });
        response.await?.map(|response| json::decode(self.route.method.output(), response)).transpose()
    }

    /// Sends the requests that have arrived, while the call has room.
    fn forward_requests(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        let Some(requests) = &mut self.requests else { return Ok(()) };
        if !self.route.method.is_client_streaming() {
            // Unread input would hide from the connection that the client has left.
            if requests.poll_discard(cx).is_ready() {
                self.requests = None;
            }
            return Ok(());
        }
        while self.call.has_room()
            && let Poll::Ready(request) = requests.poll_next(cx)?
        {
            let Some(request) = request else {
                // A watch goes on without further requests. Keep-alives end with the last.
                if !self.route.is_open_ended() {
                    self.call.end_requests();
                }
                self.requests = None;
                break;
            };
            self.call.send(&request);
        }
        Ok(())
    }
}

fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}
