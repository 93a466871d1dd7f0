//! A progress counter for a watchdog.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The progress of a worker thread. Reading it takes no lock.
///
/// It contains no times, because the worker would have to read the clock at every step. A watchdog
/// that reads the same number of steps twice knows that nothing has happened in between.
#[derive(Debug, Default)]
pub struct Progress {
    has_work: AtomicBool,
    steps: AtomicU64,
}

impl Progress {
    /// Sets whether there is work to do.
    pub fn set_work(&self, has_work: bool) {
        self.has_work.store(has_work, Ordering::Relaxed);
    }

    /// Counts a completed step. Only one thread at a time may call this.
    pub fn step(&self) {
        self.steps.store(self.steps.load(Ordering::Relaxed).wrapping_add(1), Ordering::Relaxed);
    }

    /// The number of completed steps; `None` while there is nothing to do.
    #[must_use]
    pub fn steps(&self) -> Option<u64> {
        if !self.has_work.load(Ordering::Relaxed) {
            return None;
        }
        Some(self.steps.load(Ordering::Relaxed))
    }
}
