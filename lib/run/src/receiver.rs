//! [`Receiver`]: the replies to a command, or the events of a node.

use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, mpsc};

use crate::error::Error;

/// The most values that wait in a receiver. Further ones are dropped and counted.
const WAITING_MAX: usize = 65_536;

/// Why a node has failed; unset if it runs or was asked to stop. It is set before any channel of
/// the node closes.
pub(crate) type Ending = Arc<OnceLock<String>>;

pub(crate) fn stopped(ending: &Ending) -> Error {
    Error::Stopped(ending.get().cloned().unwrap_or_else(|| "it was asked to".to_owned()))
}

/// The replies to a command, or the events of a node, in order.
#[derive(Debug)]
pub struct Receiver<T> {
    values: Mutex<mpsc::Receiver<T>>,
    ending: Ending,
}

impl<T> Receiver<T> {
    pub(crate) fn new(ending: &Ending) -> (mpsc::Sender<T>, Receiver<T>) {
        let (sender, values) = mpsc::channel(WAITING_MAX);
        (sender, Receiver { values: Mutex::new(values), ending: Arc::clone(ending) })
    }

    /// The next value. This works in any executor.
    ///
    /// # Errors
    /// [`Error::Stopped`].
    pub async fn next(&self) -> Result<T, Error> {
        self.values.lock().await.recv().await.ok_or_else(|| stopped(&self.ending))
    }

    /// Blocks until the next value arrives.
    ///
    /// # Errors
    /// [`Error::TimedOut`] or [`Error::Stopped`].
    pub fn wait(&self, limit: Duration) -> Result<T, Error> {
        let start = Instant::now();
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        // Inside a task of tokio, an exhausted budget would otherwise keep this future pending.
        let mut next = pin!(tokio::task::unconstrained(self.next()));
        loop {
            if let Poll::Ready(value) = next.as_mut().poll(&mut Context::from_waker(&waker)) {
                return value;
            }
            let rest = limit.checked_sub(start.elapsed()).ok_or(Error::TimedOut(limit))?;
            thread::park_timeout(rest);
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
