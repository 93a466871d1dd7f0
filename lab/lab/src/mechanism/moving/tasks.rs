//! Runs futures in simulated time. Tasks that were woken are polled in the order of their starts.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, select};

/// The futures that wait for something to change.
#[derive(Default)]
pub struct Signal(RefCell<Vec<Waker>>);

impl Signal {
    pub fn raise(&self) {
        self.0.take().into_iter().for_each(Waker::wake);
    }

    /// Waits until `look` finds something.
    pub async fn until<T>(&self, mut look: impl FnMut() -> Option<T>) -> T {
        poll_fn(|cx| look().map_or_else(|| self.pending(cx), Poll::Ready)).await
    }

    fn pending<T>(&self, cx: &Context<'_>) -> Poll<T> {
        self.0.borrow_mut().push(cx.waker().clone());
        Poll::Pending
    }
}

/// The time since the start of the run, and what tasks have asked for.
#[derive(Default)]
pub struct Schedule {
    now: Cell<Duration>,
    timers: RefCell<BTreeMap<Duration, Signal>>,
    new_delays: RefCell<Vec<Duration>>,
    new_tasks: RefCell<Vec<LocalBoxFuture<'static, ()>>>,
}

impl Schedule {
    pub fn now(&self) -> Duration {
        self.now.get()
    }

    pub fn set_time(&self, now: Duration) {
        self.now.set(now);
        self.timers.borrow_mut().extract_if(..=now, |_, _| true).for_each(|(_, timer)| timer.raise());
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.new_tasks.borrow_mut().push(Box::pin(task));
    }

    pub async fn sleep(&self, time: Duration) {
        let end = self.now() + time;
        poll_fn(|cx| self.poll_time(end, cx)).await;
    }

    pub fn poll_time(&self, end: Duration, cx: &Context<'_>) -> Poll<()> {
        if end <= self.now() {
            return Poll::Ready(());
        }
        let new = || {
            self.new_delays.borrow_mut().push(end - self.now());
            Signal::default()
        };
        self.timers.borrow_mut().entry(end).or_insert_with(new).pending(cx)
    }
}

/// All tasks that have not ended.
#[derive(Default)]
pub struct Tasks(Vec<(Arc<Woken>, LocalBoxFuture<'static, ()>)>);

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Tasks {
    /// Runs until all tasks wait, and returns the delays of the new timers.
    pub fn run(&mut self, schedule: &Schedule) -> Vec<Duration> {
        loop {
            let new = schedule.new_tasks.take().into_iter();
            self.0.extend(new.map(|task| (Arc::new(Woken(true.into())), task)));
            let Some(place) = self.0.iter().position(|(woken, _)| woken.0.load(Ordering::Relaxed)) else {
                return schedule.new_delays.take();
            };
            let (woken, task) = &mut self.0[place];
            woken.0.store(false, Ordering::Relaxed);
            if task.as_mut().poll(&mut Context::from_waker(&woken.clone().into())).is_ready() {
                drop(self.0.remove(place));
            }
        }
    }
}

/// The result of `work`, unless `end` comes first.
pub async fn unless<T>(end: impl Future<Output = ()>, work: impl Future<Output = T>) -> Option<T> {
    let end = async {
        end.await;
        None
    };
    select(pin!(end), pin!(async { Some(work.await) })).await.factor_first().0
}
