//! Deadlines of gRPC calls (`grpc-timeout`).
//!
//! A client cancels a call itself when its time is up, unless its machine or the network has
//! failed. Then the server must end the call, or a request for a lock would stay in line. One timer
//! serves all calls of a connection. It is set again only for an earlier deadline, so a call
//! usually costs one reading of the clock.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use synod_grpc::{Connection, Request, head::parse_timeout};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

use super::Calls;
use crate::api::errors::deadline_exceeded;
use crate::member_api::MemberApi;

/// The timer fires at most this often, since each time all open calls are visited.
const SCAN_INTERVAL: Duration = Duration::from_millis(20);

/// The deadline of a call that begins now.
///
/// # Errors
/// Internal for a malformed value, as in Go's gRPC.
pub(super) fn deadline(request: &Request) -> Result<Option<Instant>, Status> {
    let Some(value) = request.field("grpc-timeout") else { return Ok(None) };
    let timeout = parse_timeout(value).ok_or_else(|| {
        Status::internal(format!(
            "malformed grpc-timeout: expected up to 8 digits and one of H, M, S, m, u, n, found \"{}\"",
            value.escape_ascii()
        ))
    })?;
    Ok(Instant::now().checked_add(timeout))
}

/// Fires at the earliest deadline of a connection's calls.
#[derive(Default)]
pub struct DeadlineTimer(Option<Pin<Box<Sleep>>>);

impl DeadlineTimer {
    /// Makes the timer fire at `deadline` or earlier.
    pub fn cover(&mut self, deadline: Instant) {
        match &mut self.0 {
            None => self.0 = Some(Box::pin(sleep_until(deadline))),
            Some(timer) if deadline < timer.deadline() => timer.as_mut().reset(deadline),
            Some(_) => {}
        }
    }
}

impl<B: MemberApi> Calls<B> {
    /// Ends the calls whose deadlines have passed. Returns whether the timer has fired.
    pub fn poll_deadlines(&mut self, http: &mut Connection, cx: &mut Context<'_>) -> bool {
        let Some(timer) = &mut self.deadline_timer.0 else { return false };
        if timer.as_mut().poll(cx).is_pending() {
            return false;
        }
        self.deadline_timer.0 = None;

        let now = Instant::now();
        self.end_all(http, &deadline_exceeded(), |call| {
            call.rpc.deadline.is_some_and(|deadline| deadline <= now)
        });
        if let Some(next) = self.open.values().filter_map(|call| call.rpc.deadline).min() {
            self.deadline_timer.cover(next.max(now + SCAN_INTERVAL));
        }
        true
    }
}
