//! A queue whose items are processed by the thread that adds them, unless another thread is
//! processing.
//!
//! # Problem
//! A thread behind a queue has to be woken for new items. Under load it does not sleep, and takes
//! all that was added meanwhile as one batch. But with one request in flight each wake-up adds to
//! its latency, and takes longer than the work itself: about 35 µs where a virtual core has gone to
//! sleep.
//!
//! # How it works
//! This is flat combining (Hendler, Incze, Shavit and Tzafrir, "Flat combining and the
//! synchronization-parallelism tradeoff", SPAA 2010). One thread at a time, the *combiner*, holds
//! the worker and processes items.
//! - [`Combiner::run_or_enqueue`] makes the caller the combiner, if there is none and the queue is
//!   empty. It processes what others enqueue meanwhile, too, but for at most [`ROUNDS_MAX`] rounds,
//!   since it has other things to do.
//! - [`Combiner::enqueue`] leaves items to the combiner.
//! - [`Combiner::defer`] adds items and wakes no thread. Its caller promises one of the two calls
//!   above, so that items from several sources form one batch.
//! - The thread in [`Combiner::run`] does all else: items that were enqueued while there was no
//!   combiner, and the worker's timers.
//!
//! A *round* takes all items of the queue, and processes them as one batch. There are two locks.
//! That of `queue` is held only briefly, and its flag `idle` decides which thread becomes the
//! combiner. That of `active` has the worker, and the combiner holds it while it processes.
//!
//! # Guarantees
//! - Items are processed in the order in which they were added.
//! - No item is left while all threads sleep. A combiner checks the queue once more before it
//!   stops; while there is none, [`Combiner::enqueue`] wakes the thread.
//! - When a combiner panics, no more items are accepted. The thread in [`Combiner::run`] drops the
//!   worker, because a caller may hold a lock that this needs.
//!
//! # Benefit
//! A client that puts one key after the other at a single member gets its answer a sixth earlier,
//! and the member takes a fifth less CPU time, than with plain queues behind the core. With 64
//! clients that each have a connection, three members take a quarter less CPU time.
//!
//! # Cost
//! The caller of [`Combiner::run_or_enqueue`] may do the work of others. So the engine does not
//! call it under heavy load.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::Instant;

use synod_storage::Progress;

/// Rounds after which a combiner stops, unless it is the thread in [`Combiner::run`].
const ROUNDS_MAX: u32 = 4;

/// Processes the items of a [`Combiner`].
pub trait QueueWorker {
    type Item;

    /// Processes all items.
    fn process(&mut self, items: &mut VecDeque<Self::Item>);

    /// Does the work that is due, or was postponed until the queue is empty. Called by the thread
    /// in [`Combiner::run`] only.
    fn run_timers(&mut self);

    /// When [`QueueWorker::run_timers`] is to be called next.
    fn deadline(&self) -> Option<Instant>;

    /// Ends the worker after its last item.
    ///
    /// # Errors
    /// The reason why the worker has failed.
    fn close(self: Box<Self>) -> Result<(), String> {
        Ok(())
    }
}

type Worker<T> = Box<dyn QueueWorker<Item = T> + Send>;

/// A queue with flat combining.
pub struct Combiner<T> {
    queue: Mutex<Queue<T>>,
    /// Wakes the thread in [`Combiner::run`].
    wake: Condvar,
    /// Locked by the combiner. `None` before [`Combiner::run`] and after its end.
    active: Mutex<Option<Active<T>>>,
    /// The watchdog's view of this queue, which has work while there are items or a combiner. That
    /// flag changes only under the lock of `queue`.
    progress: Progress,
}

struct Queue<T> {
    items: VecDeque<T>,
    closed: bool,
    /// The worker is free: it is installed, and no thread is the combiner. A thread becomes the
    /// combiner by clearing this.
    idle: bool,
    /// The worker's deadline. It is valid while `idle`.
    deadline: Option<Instant>,
    thread: ThreadState,
    /// The last thread that has deferred items, until the next call that has them processed.
    deferred_by: Option<ThreadId>,
}

/// The state of the thread in [`Combiner::run`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum ThreadState {
    /// The thread is awake, or about to wake.
    Awake,
    /// The thread sleeps, at most until this time; with `None`, until it is woken.
    Asleep(Option<Instant>),
}

struct Active<T> {
    worker: Worker<T>,
    /// The items that a caller of [`Combiner::run_or_enqueue`] processes. Kept for its allocation.
    batch: VecDeque<T>,
}

impl<T> Default for Combiner<T> {
    fn default() -> Self {
        let queue = Queue {
            items: VecDeque::new(),
            closed: false,
            idle: false,
            deadline: None,
            thread: ThreadState::Awake,
            deferred_by: None,
        };
        Combiner {
            queue: Mutex::new(queue),
            wake: Condvar::new(),
            active: Mutex::new(None),
            progress: Progress::default(),
        }
    }
}

impl<T> Combiner<T> {
    /// The progress that the watchdog checks. The worker may count steps of its own within a long
    /// batch.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Adds items to the queue. After [`Combiner::close`] they are dropped, and this returns
    /// `false`.
    pub fn enqueue(&self, items: impl IntoIterator<Item = T>) -> bool {
        self.enqueue_locked(self.queue(), items)
    }

    /// Adds items without waking a thread. Returns whether the caller must schedule a call of
    /// [`Combiner::run_or_enqueue`] or [`Combiner::enqueue`]. It need not if its thread still has
    /// such a call to come, or if the queue is closed.
    pub fn defer(&self, items: impl IntoIterator<Item = T>) -> bool {
        let mut queue = self.queue();
        if queue.closed {
            return false;
        }
        queue.items.extend(items);
        self.progress.set_work(true);
        // Each thread schedules its own call, because another thread may be busy for long.
        let caller = thread::current().id();
        let previous = queue.deferred_by.replace(caller);
        previous != Some(caller)
    }

    /// Processes the items, after deferred ones, on this thread if there is no combiner and the
    /// queue has no others; else enqueues them.
    ///
    /// Returns `false` if the queue is closed, and the items were dropped.
    pub fn run_or_enqueue(&self, items: impl IntoIterator<Item = T>) -> bool {
        let mut queue = self.queue();
        // Deferred items wait for exactly this call. Any other items are already the job of the
        // combiner or of the thread in `run`.
        let has_deferred_items = queue.deferred_by.take().is_some();
        let may_take_queue = has_deferred_items || queue.items.is_empty();
        if queue.closed || !queue.idle || !may_take_queue {
            return self.enqueue_locked(queue, items);
        }
        queue.items.extend(items);
        if queue.items.is_empty() {
            return true;
        }
        queue.idle = false;
        self.progress.set_work(true);
        drop(queue);

        let _guard = CloseOnPanic(self);
        let mut active = self.active();
        let Some(Active { worker, batch }) = active.as_mut() else { return false };
        std::mem::swap(batch, &mut self.queue().items);

        for round in 1..=ROUNDS_MAX {
            worker.process(batch);
            self.progress.step();
            batch.clear();
            // After the last round, new items stay in the queue for the thread in `run`.
            if round < ROUNDS_MAX {
                std::mem::swap(batch, &mut self.queue().items);
            }
            if batch.is_empty() {
                break;
            }
        }
        self.stop_combining(worker.deadline());
        true
    }

    /// Processes the items that others leave, until the queue is closed and empty. Returns the
    /// worker, unless a combiner panicked.
    pub fn run(&self, worker: impl QueueWorker<Item = T> + Send + 'static) -> Option<Worker<T>> {
        let deadline = worker.deadline();
        *self.active() = Some(Active { worker: Box::new(worker), batch: VecDeque::new() });
        let _dropped_here = DropWorker(self);
        // The worker counts as busy until it is installed. This frees it for the first time.
        self.stop_combining(deadline);
        while let Some(mut items) = self.wait_for_work() {
            let _guard = CloseOnPanic(self);
            let mut active = self.active();
            let Some(Active { worker, .. }) = active.as_mut() else { break };
            loop {
                worker.process(&mut items);
                self.progress.step();
                items.clear();
                worker.run_timers();
                self.progress.step();
                std::mem::swap(&mut items, &mut self.queue().items);
                if items.is_empty() {
                    break;
                }
            }
            self.stop_combining(worker.deadline());
        }
        // If a combiner has panicked, the lock is poisoned.
        self.active.lock().ok()?.take().map(|active| active.worker)
    }

    /// Accepts no more items. Those in the queue are still processed.
    pub fn close(&self) {
        self.queue().closed = true;
        self.wake.notify_all();
    }

    /// Keeps the worker from processing items until the result is dropped.
    #[cfg(test)]
    pub fn pause(&self) -> impl Sized {
        self.active()
    }

    fn enqueue_locked(
        &self,
        mut queue: MutexGuard<'_, Queue<T>>,
        items: impl IntoIterator<Item = T>,
    ) -> bool {
        if queue.closed {
            return false;
        }
        queue.deferred_by = None;
        queue.items.extend(items);
        if !queue.items.is_empty() {
            self.progress.set_work(true);
        }
        // A combiner checks the queue before it stops, so only an idle worker's thread is woken.
        if queue.idle && !queue.items.is_empty() {
            self.wake_thread(queue);
        }
        true
    }

    /// Frees the worker, whose next timer is at `deadline`. Wakes the thread in [`Combiner::run`]
    /// if that has work, has to end, or would sleep past the deadline.
    fn stop_combining(&self, deadline: Option<Instant>) {
        let mut queue = self.queue();
        queue.idle = true;
        self.progress.set_work(!queue.items.is_empty());
        queue.deadline = deadline;
        let sleeps_too_long = match (queue.thread, deadline) {
            (ThreadState::Asleep(until), Some(deadline)) => until.is_none_or(|until| deadline < until),
            _ => false,
        };
        if sleeps_too_long || queue.closed || !queue.items.is_empty() {
            self.wake_thread(queue);
        }
    }

    /// A notification is a system call, so a thread that is awake gets none.
    fn wake_thread(&self, mut queue: MutexGuard<'_, Queue<T>>) {
        let was_asleep = queue.thread != ThreadState::Awake;
        queue.thread = ThreadState::Awake;
        if was_asleep {
            drop(queue);
            self.wake.notify_one();
        }
    }

    /// Sleeps until there is something to do, and makes this thread the combiner. `None` once the
    /// queue is closed and empty.
    fn wait_for_work(&self) -> Option<VecDeque<T>> {
        let mut queue = self.queue();
        loop {
            let left = queue.deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let is_due = left.is_some_and(|left| left.is_zero());
            if queue.idle && (is_due || !queue.items.is_empty()) {
                queue.idle = false;
                self.progress.set_work(true);
                return Some(std::mem::take(&mut queue.items));
            }
            if queue.idle && queue.closed {
                queue.idle = false;
                return None;
            }

            // The deadline is not valid while there is a combiner. That one wakes this thread when
            // it stops, if the worker has a deadline then.
            let until = if queue.idle { queue.deadline } else { None };
            let left = if queue.idle { left } else { None };
            queue.thread = ThreadState::Asleep(until);
            queue = match left {
                None => self.wake.wait(queue).unwrap_or_else(PoisonError::into_inner),
                Some(left) => self.wake.wait_timeout(queue, left).unwrap_or_else(PoisonError::into_inner).0,
            };
            queue.thread = ThreadState::Awake;
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue<T>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn active(&self) -> MutexGuard<'_, Option<Active<T>>> {
        self.active.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Drops a worker that was not returned.
struct DropWorker<'c, T>(&'c Combiner<T>);

impl<T> Drop for DropWorker<'_, T> {
    fn drop(&mut self) {
        drop(self.0.active().take());
    }
}

/// Closes the queue if this thread panics. Must be created before `active` is locked, so that it
/// runs after the lock is released.
struct CloseOnPanic<'c, T>(&'c Combiner<T>);

impl<T> Drop for CloseOnPanic<'_, T> {
    fn drop(&mut self) {
        if thread::panicking() {
            let mut queue = self.0.queue();
            queue.closed = true;
            queue.idle = true;
            queue.deadline = None;
            queue.items.clear();
            self.0.progress.set_work(false);
            drop(queue);
            self.0.wake.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::Duration;

    use super::*;

    /// Records what it processed, and on which thread.
    struct Log {
        seen: Seen,
        /// Called for each item while it is processed.
        meanwhile: Box<dyn FnMut(u32) + Send>,
    }

    impl QueueWorker for Log {
        type Item = u32;

        fn process(&mut self, items: &mut VecDeque<u32>) {
            for item in items.drain(..) {
                (self.meanwhile)(item);
                self.seen.lock().unwrap().push((item, thread::current().id()));
            }
        }

        fn run_timers(&mut self) {}

        fn deadline(&self) -> Option<Instant> {
            None
        }
    }

    type Seen = Arc<Mutex<Vec<(u32, thread::ThreadId)>>>;

    fn log(meanwhile: impl FnMut(u32) + Send + 'static) -> (Log, Seen) {
        let seen = Seen::default();
        (Log { seen: Arc::clone(&seen), meanwhile: Box::new(meanwhile) }, seen)
    }

    fn until(condition: impl Fn() -> bool) {
        let began = Instant::now();
        while !condition() {
            assert!(began.elapsed() < Duration::from_secs(10), "it never came");
            thread::yield_now();
        }
    }

    /// A combiner whose worker enqueues the next number for each item below `last`.
    fn counting_to(last: u32) -> (Arc<Combiner<u32>>, Log, Seen) {
        let combiner: Arc<Combiner<u32>> = Arc::default();
        let within = Arc::clone(&combiner);
        let (worker, seen) = log(move |item| _ = within.enqueue((item < last).then_some(item + 1)));
        (combiner, worker, seen)
    }

    #[test]
    fn the_caller_processes_its_items_and_what_is_enqueued_meanwhile() {
        let (combiner, worker, seen) = counting_to(3);
        thread::scope(|scope| {
            let own = scope.spawn(|| combiner.run(worker));
            until(|| combiner.queue().idle);
            assert!(combiner.run_or_enqueue([1]));
            let here = thread::current().id();
            assert_eq!(*seen.lock().unwrap(), [(1, here), (2, here), (3, here)]);
            combiner.close();
            assert!(own.join().unwrap().is_some());
        });
        assert!(!combiner.run_or_enqueue([9]) && !combiner.enqueue([9]), "nothing is accepted after the end");
    }

    #[test]
    fn a_caller_stops_after_some_rounds_and_the_thread_continues() {
        const ITEMS: u32 = 20;
        let (combiner, worker, seen) = counting_to(ITEMS);
        thread::scope(|scope| {
            scope.spawn(|| combiner.run(worker));
            until(|| combiner.queue().idle);
            combiner.run_or_enqueue([1]);
            until(|| seen.lock().unwrap().len() == ITEMS as usize);
            combiner.close();
        });
        let here = thread::current().id();
        let seen = seen.lock().unwrap();
        assert!(seen.iter().map(|(item, _)| *item).eq(1..=ITEMS));
        assert_eq!(seen.iter().filter(|(_, thread)| *thread == here).count(), ROUNDS_MAX as usize);
    }

    #[test]
    fn deferred_items_are_processed_first_by_the_next_caller() {
        let combiner: Combiner<u32> = Combiner::default();
        let (worker, seen) = log(|_| {});
        thread::scope(|scope| {
            scope.spawn(|| combiner.run(worker));
            until(|| combiner.queue().thread != ThreadState::Awake);
            assert!(combiner.defer([1]) && !combiner.defer([2]), "a thread schedules one call");
            assert!(scope.spawn(|| combiner.defer([3])).join().unwrap(), "another thread schedules its own");
            combiner.run_or_enqueue([4]);
            let processed = seen.lock().unwrap().clone();
            assert!(combiner.defer([5]), "the earlier calls are done");
            combiner.enqueue([]);
            until(|| seen.lock().unwrap().len() == 5);
            combiner.close();
            assert_eq!(processed, [1, 2, 3, 4].map(|item| (item, thread::current().id())));
        });
    }

    #[test]
    fn items_wait_until_the_thread_runs() {
        let combiner: Combiner<u32> = Combiner::default();
        assert!(combiner.run_or_enqueue([1]) && combiner.enqueue([2]));
        let (worker, seen) = log(|_| {});
        combiner.close();
        assert!(combiner.run(worker).is_some());
        assert_eq!(seen.lock().unwrap().iter().map(|(item, _)| *item).collect::<Vec<_>>(), [1, 2]);
    }

    #[test]
    fn the_thread_wakes_for_a_deadline_that_a_caller_has_set() {
        struct Alarm(Arc<AtomicBool>, Option<Instant>);
        impl QueueWorker for Alarm {
            type Item = Instant;
            fn process(&mut self, items: &mut VecDeque<Instant>) {
                self.1 = items.pop_back().or(self.1);
            }
            fn run_timers(&mut self) {
                if self.1.take_if(|deadline| *deadline <= Instant::now()).is_some() {
                    self.0.store(true, Ordering::Relaxed);
                }
            }
            fn deadline(&self) -> Option<Instant> {
                self.1
            }
        }
        let combiner: Combiner<Instant> = Combiner::default();
        let rang = Arc::new(AtomicBool::new(false));
        thread::scope(|scope| {
            scope.spawn(|| combiner.run(Alarm(Arc::clone(&rang), None)));
            until(|| matches!(combiner.queue().thread, ThreadState::Asleep(None)));
            combiner.run_or_enqueue([Instant::now() + Duration::from_millis(1)]);
            until(|| rang.load(Ordering::Relaxed));
            combiner.close();
        });
    }

    #[test]
    fn a_panic_of_a_caller_closes_the_queue_and_leaves_the_worker_to_its_thread() {
        struct TellsItsEnd(Seen);
        impl Drop for TellsItsEnd {
            fn drop(&mut self) {
                self.0.lock().unwrap().push((0, thread::current().id()));
            }
        }
        let (combiner, ends): (Combiner<u32>, Seen) = Default::default();
        let part = TellsItsEnd(Arc::clone(&ends));
        let (worker, seen) = log(move |item| {
            let _owned = &part;
            assert_ne!(item, 13, "planted");
        });
        thread::scope(|scope| {
            let own = scope.spawn(|| combiner.run(worker));
            until(|| combiner.queue().idle);
            let caller = scope.spawn(|| combiner.run_or_enqueue([13]));
            assert!(caller.join().is_err());
            let id = own.thread().id();
            assert!(own.join().unwrap().is_none(), "there is no worker to return");
            assert_eq!(*ends.lock().unwrap(), [(0, id)]);
        });
        assert_eq!(Arc::strong_count(&seen), 1, "it is dropped");
        assert!(!combiner.enqueue([1]));
    }

    #[test]
    fn many_callers_lose_nothing_and_keep_their_order() {
        const WRITERS: u32 = 4;
        const ITEMS: u32 = 10_000;
        let combiner: Combiner<u32> = Combiner::default();
        let (worker, seen) = log(|_| {});
        thread::scope(|scope| {
            let own = scope.spawn(|| combiner.run(worker));
            let write = |writer: u32| {
                for item in writer * ITEMS..(writer + 1) * ITEMS {
                    let add =
                        if item.is_multiple_of(3) { Combiner::enqueue } else { Combiner::run_or_enqueue };
                    assert!(add(&combiner, [item]));
                }
            };
            thread::scope(|writers| (0..WRITERS).for_each(|writer| _ = writers.spawn(move || write(writer))));
            combiner.close();
            own.join().unwrap();
        });
        let seen = seen.lock().unwrap();
        assert_eq!(seen.len(), (WRITERS * ITEMS) as usize);
        for writer in 0..WRITERS {
            let mine = seen.iter().map(|(item, _)| *item).filter(|item| item / ITEMS == writer);
            assert!(mine.eq(writer * ITEMS..(writer + 1) * ITEMS));
        }
    }
}
