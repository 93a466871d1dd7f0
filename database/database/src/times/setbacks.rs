//! The large steps back of the leaders' clocks, and the times that they leave in doubt.
//!
//! The marks do not show which clock was right, the one before the step or the one after it. If it
//! was the first, the marks after the step have times that are too early, and a time that the clock
//! has gone back over would lead to changes that were made after it. So such a time is refused.
//!
//! For example, with a mark in each second, the clock goes back from 1,000 s to 200 s. The marks
//! that are more than a minute ahead of it are dropped: those from 261 s to 1,000 s. The times from
//! 200 s on are then in doubt, up to the first new mark beyond 1,000 s. If 1,000 s was right, the
//! new mark for 500 s is really made at 1,300 s, and has 800 s of later changes.
//!
//! There is one exception. Suppose that a clock leaps a year ahead, makes a few marks, and is set
//! back. Those marks are dropped, and by the rule above the whole coming year would be refused. But
//! that year lies before the first dropped mark. So the times before the first dropped mark are
//! accepted, as long as the clock has not passed the last dropped one.
//!
//! Earlier versions drop the same marks, and carry this list along unread.

use std::fmt;

use bytes::Bytes;
use synod_storage::kv::{Kv, Reader};
use synod_storage::mvcc::{Revision, Store, StoreError, View};

use crate::codec::{Codec, decode_stored, record};

const META_SETBACKS: &[u8] = b"setbacks";
/// The most steps that are kept. The oldest one makes room.
const SETBACKS_MAX: usize = 64;

/// A step back of the clock, which has dropped some marks. Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setback {
    /// The time of the first mark that was dropped.
    pub(super) first_dropped_millis: u64,
    /// The time of the last one.
    pub(super) last_dropped_millis: u64,
    /// The time to which the clock has gone back.
    pub(super) millis: u64,
    /// The revision of the last mark that has stayed; 0 if none has.
    pub(super) kept_revision: Revision,
    /// The revision of the first mark after the step.
    pub(super) revision: Revision,
}

record!(Setback { first_dropped_millis, last_dropped_millis, millis, kept_revision, revision });

fn decoded(stored: Option<Bytes>) -> Result<Vec<Setback>, StoreError> {
    Ok(decode_stored(stored, "steps of the clock")?.unwrap_or_default())
}

impl Setback {
    /// The steps that a view knows, the oldest first.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn all<S: Reader>(view: &View<S>) -> Result<Vec<Setback>, StoreError> {
        decoded(view.meta(META_SETBACKS)?)
    }

    /// Whether this step may make the time `asked` lead to changes that were made after it.
    /// `marked` is the time of the last mark up to `asked`, and `now` is the present time.
    pub fn puts_in_doubt(&self, asked: u64, marked: u64, now: u64) -> bool {
        // The doubt ends only with the first mark beyond the dropped ones, because the clock may
        // have leapt ahead again at any time before that mark.
        let is_within_step = asked >= self.millis && marked <= self.last_dropped_millis;
        // This is the exception for a clock that was far ahead for a moment.
        let was_skipped = asked < self.first_dropped_millis && now <= self.last_dropped_millis;
        is_within_step && !was_skipped
    }

    /// Whether the mark of a revision was dropped, so that the next one does not have its time.
    pub fn hides(&self, revision: Revision) -> bool {
        self.kept_revision < revision && revision <= self.revision
    }

    pub(super) fn add_to<K: Kv>(self, store: &mut Store<K>) -> Result<(), StoreError> {
        let mut all = decoded(store.meta(META_SETBACKS)?)?;
        if all.len() >= SETBACKS_MAX {
            all.remove(0);
        }
        all.push(self);
        store.set_meta(META_SETBACKS, Some(all.to_bytes()));
        Ok(())
    }
}

/// The text says why a time is refused, and what works instead.
impl fmt::Display for Setback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the leader's clock had gone back by {} s at revision {}, so no revision is known for this \
             time: give a revision",
            self.last_dropped_millis.saturating_sub(self.millis) / 1_000,
            self.revision
        )?;
        if self.kept_revision > 0 {
            write!(f, ", or a time before @{}", self.millis / 1_000)?;
        }
        Ok(())
    }
}

pub(super) fn clear<K: Kv>(store: &mut Store<K>) {
    store.set_meta(META_SETBACKS, None);
}
