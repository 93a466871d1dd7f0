//! The threads and the clock that routes use in a program. `worker.rs` has the same items for a
//! browser.

use std::time::{Duration, Instant};

use serde_json::Value;
use tokio::sync::mpsc;

use crate::{Error, Reply};

/// The most reports that wait for a slow reader.
const WAITING_MAX: usize = 16;

/// Runs a computation on a thread where it delays no other request.
///
/// # Errors
/// The computation's error, or 500 if it panics.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let failed = |error| Err(Error::new(500, format!("the server has a bug: {error}")));
    tokio::task::spawn_blocking(work).await.unwrap_or_else(failed)
}

impl Reply {
    /// Server-sent events from long work, which gets a thread with this name.
    ///
    /// # Errors
    /// 503 if the thread cannot start.
    pub fn reports(name: &str, work: impl FnOnce(&Reports) + Send + 'static) -> Result<Reply, Error> {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(move || work(&Reports(sender)));
        thread.map_err(|error| Error::new(503, format!("cannot start the {name}: {error}")))?;
        Ok(Reply::events(receiver))
    }
}

/// Takes the reports of long work to its page.
#[derive(Debug)]
pub struct Reports(mpsc::Sender<Value>);

impl Reports {
    /// Sends a report, and waits for a slow reader.
    pub fn send(&self, report: Value) {
        drop(self.0.blocking_send(report));
    }

    /// Sends a report that a slow reader may miss.
    pub fn offer(&self, report: Value) {
        drop(self.0.try_send(report));
    }

    /// Whether the page still reads.
    pub fn is_wanted(&self) -> bool {
        !self.0.is_closed()
    }
}

/// Measures time, also in a browser, where [`Instant`] panics.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Begins to measure.
    pub fn start() -> Self {
        Stopwatch(Instant::now())
    }

    /// The time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}
