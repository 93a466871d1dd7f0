//! The signals that ask a process to stop.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Failure;

/// Receives SIGINT and SIGTERM, which then do not end the process by themselves.
pub struct Signals([Signal; 2]);

impl Signals {
    /// Installs the handlers. It must be called inside a runtime.
    pub fn listen() -> Result<Signals, Failure> {
        let failed = |error| Failure::internal(format!("cannot listen for signals: {error}"));
        let of = |kind| signal(kind).map_err(failed);
        Ok(Signals([of(SignalKind::interrupt())?, of(SignalKind::terminate())?]))
    }

    /// Waits for either signal.
    pub async fn next(&mut self) {
        let [interrupt, terminate] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    }
}
