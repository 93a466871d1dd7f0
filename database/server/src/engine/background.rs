//! Long work on threads of its own, with a lower priority than the threads that serve clients.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use synod_datadir::panic_text;
use synod_storage::kv::lower_priority;
use tokio::sync::oneshot;

use crate::member_api::RequestError;

/// Starts `work` on a new thread with a lower priority, and does not wait for it.
///
/// # Errors
/// When the system starts no thread.
pub fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<(), RequestError> {
    let run = move || {
        lower_priority();
        work();
    };
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(run);
    spawned.map(drop).map_err(|error| RequestError::Internal(format!("cannot start a thread: {error}")))
}

/// As [`spawn`], but waits for the result; `None` if the work panics.
///
/// # Errors
/// When the system starts no thread.
pub async fn run<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<Option<T>, RequestError> {
    let (sender, result) = oneshot::channel();
    spawn(name, move || {
        // The caller may have gone.
        let _ = sender.send(work());
    })?;
    Ok(result.await.ok())
}

/// Runs `work` on this thread, and turns a panic into an error with its message. It is for work
/// whose caller waits elsewhere, and must hear of the failure.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_text(&*panic))
}
