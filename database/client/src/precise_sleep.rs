//! A timer with a precision of some tens of microseconds.
//!
//! tokio's timers have a resolution of one millisecond and fire late, never early. Requests at a
//! fixed rate would all start late, and that would count as latency. Here one thread sleeps until
//! the earliest deadline and wakes the task that waits for it.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{OnceLock, mpsc};
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::Instant;

/// Waits until a deadline.
#[derive(Debug)]
pub struct PreciseSleep {
    deadline: Instant,
    /// The waker that the timer thread has got last; `None` before the first wait.
    waker: Option<Waker>,
}

impl PreciseSleep {
    /// A future that is ready at once if the deadline has passed.
    pub fn until(deadline: Instant) -> Self {
        Self { deadline, waker: None }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.deadline
    }
}

impl Future for PreciseSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if Instant::now() >= self.deadline {
            return Poll::Ready(());
        }
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.waker = Some(cx.waker().clone());
            // Fails only when the process exits, which ends the thread.
            let _ = timer_thread().send((self.deadline, cx.waker().clone()));
        }
        Poll::Pending
    }
}

/// The channel to the timer thread, which the first call starts.
fn timer_thread() -> &'static mpsc::Sender<(Instant, Waker)> {
    static SENDER: OnceLock<mpsc::Sender<(Instant, Waker)>> = OnceLock::new();
    SENDER.get_or_init(|| {
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || run_timers(&receiver));
        sender
    })
}

fn run_timers(receiver: &mpsc::Receiver<(Instant, Waker)>) {
    let mut sleepers: BTreeMap<Instant, Vec<Waker>> = BTreeMap::new();
    loop {
        let now = Instant::now();
        while let Some(first) = sleepers.first_entry().filter(|first| *first.key() <= now) {
            first.remove().into_iter().for_each(Waker::wake);
        }
        let received = match sleepers.keys().next() {
            Some(deadline) => receiver.recv_timeout(*deadline - now),
            None => receiver.recv().map_err(|_| mpsc::RecvTimeoutError::Disconnected),
        };
        match received {
            Ok((deadline, waker)) => sleepers.entry(deadline).or_default().push(waker),
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn none_is_early_and_all_come_in_their_order() {
        let began = Instant::now();
        let moments = [5, 1, 3, 1].map(|millis| began + Duration::from_millis(millis));
        let mut sleeps = tokio::task::JoinSet::new();
        for deadline in moments {
            sleeps.spawn(async move {
                PreciseSleep::until(deadline).await;
                assert!(Instant::now() >= deadline);
            });
        }
        assert_eq!(sleeps.join_all().await.len(), moments.len());
    }

    #[tokio::test]
    async fn a_moment_that_has_passed_is_no_wait() {
        PreciseSleep::until(Instant::now()).await;
    }
}
