//! The last count of the store's sizes by key, for `Load/Sizes`. A count reads the whole store
//! (`handle/sizes.rs`), so its result is reused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_storage::kv::Span;

use crate::accounting::Sample;

/// A count is reused for [`REUSE_FACTOR`] times as long as it took, but at least for this long.
const REUSE_MIN: Duration = Duration::from_secs(2);
const REUSE_FACTOR: u32 = 20;

#[derive(Clone)]
pub struct Sizes {
    pub began: Instant,
    pub took: Duration,
    /// The error says why the store could not be read.
    pub counted: Result<Arc<Count>, String>,
}

pub struct Count {
    /// The keys that the member held.
    pub spans: Vec<Span>,
    /// The bytes of these keys and of their history, summarized in a bounded number of rows.
    pub sample: Sample,
}

impl Sizes {
    /// Whether it is reused, so that no new count begins.
    pub fn is_fresh(&self) -> bool {
        self.began.elapsed() < self.reused_for()
    }

    /// Whether it may still be shown while the next count runs.
    pub fn is_recent(&self) -> bool {
        self.began.elapsed() < 3 * self.reused_for()
    }

    fn reused_for(&self) -> Duration {
        REUSE_MIN.max(self.took * REUSE_FACTOR)
    }
}
