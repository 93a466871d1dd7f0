//! Hands inputs that arrive at about the same time to the core as one batch.
//!
//! A connection reads many requests at once. Given to the core one by one, the first would be
//! processed, or wake the core's thread, before the others arrive. So a connection calls
//! [`Batcher::hold`] before it handles what it has read, and [`Batcher::release`] after. Inputs
//! that any thread adds in between are kept until the next release.

use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Debug)]
pub struct Batcher<T> {
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    /// The calls of [`Batcher::hold`] that no release has followed yet.
    holders: u32,
    inputs: Vec<T>,
}

impl<T> Default for Batcher<T> {
    fn default() -> Self {
        Batcher { state: Mutex::new(State { holders: 0, inputs: Vec::new() }) }
    }
}

impl<T> Batcher<T> {
    pub fn hold(&self) {
        self.lock().holders += 1;
    }

    /// Ends one hold, and returns all inputs that any thread has added, even if others still hold.
    /// The caller must give them to the core.
    pub fn release(&self) -> Vec<T> {
        let mut state = self.lock();
        state.holders = state.holders.saturating_sub(1);
        std::mem::take(&mut state.inputs)
    }

    /// Keeps the input if any thread holds. Otherwise it returns the input, and the caller must
    /// give it to the core.
    pub fn add(&self, input: T) -> Option<T> {
        let mut state = self.lock();
        if state.holders == 0 {
            return Some(input);
        }
        state.inputs.push(input);
        None
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_release_returns_what_all_have_added() {
        let batcher = Batcher::default();
        assert_eq!(batcher.add(1), Some(1), "nobody holds");
        batcher.hold();
        batcher.hold();
        assert_eq!((batcher.add(2), batcher.add(3)), (None, None));
        assert_eq!(batcher.release(), [2, 3]);
        assert_eq!(batcher.add(4), None, "the other one still holds");
        assert_eq!(batcher.release(), [4]);
        assert_eq!(batcher.add(5), Some(5));
    }
}
