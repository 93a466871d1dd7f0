//! Answers the requests of a page within a browser, where a Web Worker takes the server's place.
//!
//! A worker has one thread. It answers one request after the other, and the page cancels one by
//! ending the worker (`pages/local/host.js`). `threads.rs` has the same items for a program.

use std::sync::OnceLock;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::exchange::{Content, event, too_large};
use crate::{Error, Reply, Request, Site};

static HOST: OnceLock<Host> = OnceLock::new();

struct Host {
    now: fn() -> Duration,
    post: fn(&[u8]),
}

/// Connects the crate to its worker. `now` reads a monotonic clock. `post` gets each response in
/// parts: first its `status` and `headers` as JSON, and then its body, or each of its events.
pub fn connect(now: fn() -> Duration, post: fn(&[u8])) {
    HOST.get_or_init(|| Host { now, post });
}

/// Posts the response to a request.
///
/// # Panics
/// Without [`connect`], or if a route waits for anything, which only another thread could supply.
pub fn answer(site: &Site, request: Request) {
    let document = |status, value: Value| {
        begin(status, json!({ "content-type": "application/json" }));
        (host().post)(value.to_string().as_bytes());
    };
    match call(site, request).map(|reply| reply.content) {
        Ok(Content::Json(value)) => document(200, value),
        Ok(Content::File(file)) => {
            begin(200, json!({ "content-type": file.media_type, "content-disposition": file.disposition() }));
            (host().post)(&file.content);
        }
        // The events have been posted as they came.
        Ok(Content::Events(values)) => drop(values),
        Err(error) => document(error.status, error.body()),
    }
}

fn call(site: &Site, request: Request) -> Result<Reply, Error> {
    if request.path == ["site"] {
        return Ok(Reply::json(site.describe()));
    }
    let routes = site.routes_for(&request)?;
    if request.body.len() > routes.body_bytes_max() {
        return Err(too_large(routes.body_bytes_max()));
    }
    match routes.answer(request).as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(reply) => reply,
        Poll::Pending => panic!("expected a route that never waits"),
    }
}

fn begin(status: u16, headers: Value) {
    (host().post)(json!({ "status": status, "headers": headers }).to_string().as_bytes());
}

fn host() -> &'static Host {
    HOST.get().expect("the worker has called `connect`")
}

/// Runs a computation.
///
/// # Errors
/// The computation's error.
pub async fn blocking<T>(work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    work()
}

impl Reply {
    /// Runs long work, and posts its reports as server-sent events.
    ///
    /// # Errors
    /// None in a browser.
    pub fn reports(_name: &str, work: impl FnOnce(&Reports)) -> Result<Reply, Error> {
        begin(200, json!({ "content-type": "text/event-stream" }));
        work(&Reports(()));
        Ok(Reply::events(mpsc::channel(1).1))
    }
}

/// Takes the reports of long work to its page.
#[derive(Debug)]
pub struct Reports(());

impl Reports {
    /// Sends a report.
    pub fn send(&self, report: Value) {
        (host().post)(event(&report).as_bytes());
    }

    /// The same, because the browser queues all reports.
    pub fn offer(&self, report: Value) {
        self.send(report);
    }

    /// Always true, because a page that stops reading ends the worker.
    pub fn is_wanted(&self) -> bool {
        true
    }
}

/// Measures time with the worker's clock.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Duration);

impl Stopwatch {
    /// Begins to measure.
    pub fn start() -> Self {
        Stopwatch((host().now)())
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        (host().now)().saturating_sub(self.0)
    }
}
