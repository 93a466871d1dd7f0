//! One call through the gateway: JSON requests go in and JSON responses come out, until either
//! side ends the call or its deadline passes.
//!
//! A request is read only when the service has room for it, and a response is made only when
//! [`Exchange::next`] is called. So a slow side holds the other one back.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use prost_reflect::MessageDescriptor;
use synod_api::{Kind, RpcMethod};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};
use tonic::Status;

use super::call::Call;
use super::json;
use super::metadata::Metadata;
use super::requests::Requests;
use crate::api::errors::deadline_exceeded;
use crate::http::dispatch::Dispatch;
use crate::http::door::Door;
use crate::http::plain::Input;
use crate::member_api::MemberApi;
use crate::proto::descriptor;

/// A call with its JSON requests. Dropping it cancels the call.
pub struct Exchange {
    call: Call,
    method: RpcMethod,
    /// The type of the response messages.
    output: MessageDescriptor,
    /// The requests, until the last one has been read.
    requests: Option<Requests>,
    /// A timer for the deadline, if the call has one.
    timer: Option<Pin<Box<Sleep>>>,
    /// The call's permit, if the number of the gateway's calls is limited.
    _turn: Option<OwnedSemaphorePermit>,
}

impl Exchange {
    /// Waits for the first request and starts the call; `None` for a stream without any request.
    ///
    /// # Errors
    /// When the request is invalid, or the deadline has passed.
    pub async fn start<B: MemberApi>(
        dispatch: &Arc<Dispatch<B>>,
        door: &Door,
        method: RpcMethod,
        metadata: Metadata,
        deadline: Option<Instant>,
        input: Input,
    ) -> Result<Option<Exchange>, Status> {
        let mut requests =
            Requests::new(descriptor(method).input(), json::request_bytes_max(&dispatch.edge.limits), input);
        let waiting = async {
            let first = poll_fn(|cx| requests.poll_next(cx)).await;
            let turn = door.gateway_turn().await;
            (first, turn)
        };
        let (first, turn) = match deadline {
            None => waiting.await,
            // Timers count milliseconds, and would miss a shorter timeout.
            Some(deadline) if deadline <= Instant::now() => return Err(deadline_exceeded()),
            Some(deadline) => timeout_at(deadline, waiting).await.map_err(|_| deadline_exceeded())?,
        };
        let first = match first? {
            None if method.kind() == Kind::BidiStream => return Ok(None),
            // As in etcd, an empty body is an empty request.
            first => first.unwrap_or_default(),
        };

        let mut call = Call::start(dispatch, method.path(), metadata, &first);
        if method.kind() != Kind::BidiStream {
            call.end_requests();
        }
        let timer = deadline.map(|deadline| Box::pin(sleep_until(deadline)));
        Ok(Some(Exchange {
            call,
            method,
            output: descriptor(method).output(),
            requests: Some(requests),
            timer,
            _turn: turn,
        }))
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
                // Polling for a response also writes the queued requests. If that makes room, the
                // loop forwards more requests at once, because their input has not been polled.
                let was_full = !self.call.has_room();
                let response = self.call.poll_next(cx);
                let has_new_room = was_full && self.call.has_room();
                if response.is_ready() || !has_new_room {
                    return response;
                }
            }
        });
        let Some(response) = response.await? else { return Ok(None) };
        json::decode(self.output.clone(), response).await.map(Some)
    }

    /// Sends the requests that have arrived, while the call has room.
    fn forward_requests(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        let Some(requests) = &mut self.requests else { return Ok(()) };
        if self.method.kind() != Kind::BidiStream {
            // The only request has been sent. The rest of the body is discarded, because unread
            // input would hide from the connection that the client has left.
            if requests.poll_discard(cx).is_ready() {
                self.requests = None;
            }
            return Ok(());
        }
        while self.call.has_room()
            && let Poll::Ready(request) = requests.poll_next(cx)?
        {
            let Some(request) = request else {
                // A watch continues without further requests. Keep-alives end with the last.
                if self.method != RpcMethod::Watch {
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
