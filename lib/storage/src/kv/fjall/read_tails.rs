//! The places of the tails that the writer has read from the space `Current` since the last flush.
//! A *tail* is the part of a large value that is in a value file (`separation.rs`).
//!
//! The store reads a version before it moves it to the space `Past`. If it knows the place, the
//! flush neither searches for the tail nor writes it again.
//!
//! A *liveness scan* (`liveness.rs`) reads one version of the tables. A tail to which they have no
//! pointer is *dead*, and its space may be freed, so it must never get a pointer again. A place
//! that was read from older tables may be that of a dead tail, and the flush would make a pointer
//! from it. So no place is kept from tables that are older than those of the last scan.
//!
//! The flush trusts these places, because their tails were sound when they were read. So all places
//! are dropped when a value is found damaged. The flush then checks each tail, and writes a sound
//! copy from memory if it has to.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rustc_hash::FxHashMap;

use super::{TailName, value_pointer::Pointer};

/// The most places that are kept, of 80 bytes each. Further tails are searched for, or written
/// again.
const TAILS_MAX: usize = 1 << 15;

/// The places, for the writer that adds them and the flush that takes them.
#[derive(Default)]
pub struct ReadTails(Mutex<State>);

#[derive(Default)]
struct State {
    /// The version of the tables that the last liveness scan began to read.
    scanned: u64,
    tails: Vec<(TailName, Pointer)>,
}

impl ReadTails {
    /// Notes a sound tail to which this version of the tables points.
    pub fn add(&self, version: u64, name: TailName, pointer: Pointer) {
        let mut state = self.lock();
        if version >= state.scanned && state.tails.len() < TAILS_MAX {
            state.tails.push((name, pointer));
        }
    }

    /// Notes that a liveness scan of this version of the tables begins.
    pub fn begin_scan(&self, version: u64) {
        *self.lock() = State { scanned: version, tails: Vec::new() };
    }

    /// Returns the places, and forgets them. They are valid until the next scan begins.
    pub fn take(&self) -> FxHashMap<TailName, Pointer> {
        let tails = std::mem::take(&mut self.lock().tails);
        tails.into_iter().collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::value_pointer::Extent, *};

    #[test]
    fn a_read_that_a_scan_has_overtaken_leaves_no_place() {
        let tail = Extent { offset: 0, ordinal: 0, stored_bytes: 1, tail_bytes: 1, checksum: 0 };
        let tails = ReadTails::default();
        tails.begin_scan(2);
        (1..=2_u8).for_each(|version| {
            tails.add(version.into(), [version; 12], Pointer { file: 0, tail, base: None })
        });
        assert!(tails.take().into_keys().eq([[2; 12]]));
    }
}
