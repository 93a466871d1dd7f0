//! Recent counts of key ranges at past revisions, shared by the readers of one store.
//!
//! A client that lists a range in pages asks each time for the rest of the range, and each answer
//! has the number of keys in that rest. With the count of the page before, only the keys between
//! the two starts need to be counted (`mvcc/range_counts.rs`).

use std::{
    collections::VecDeque,
    sync::{Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;

use super::Span;

/// The number of counts that are kept: enough for that many paged lists at a time.
const COUNTS_MAX: usize = 256;
/// A range with longer bounds is not kept, which limits the cache to half a MiB.
const BOUND_BYTES_MAX: usize = 1_024;

/// Lets each page of a list at an old revision reuse the count of the page before it.
///
/// A cache must only be used with views of one store that hold the same spans: see
/// [`View::with_count_cache`](crate::mvcc::View::with_count_cache). It changes no answer.
#[derive(Debug, Default)]
pub struct CountCache(Mutex<VecDeque<Count>>);

/// The number of keys in a span at a revision.
#[derive(Debug)]
struct Count {
    revision: i64,
    span: Span,
    keys: u64,
}

impl CountCache {
    /// The start and the count of the smallest span known at `revision` that contains `span` and
    /// has the same end.
    pub(crate) fn nearest(&self, revision: i64, span: &Span) -> Option<(Bytes, u64)> {
        let counts = self.lock();
        let usable = counts.iter().filter(|count| {
            count.revision == revision && count.span.end == span.end && count.span.start <= span.start
        });
        usable.max_by_key(|count| &count.span.start).map(|count| (count.span.start.clone(), count.keys))
    }

    /// Remembers a count, in place of the oldest one if the cache is full.
    pub(crate) fn insert(&self, revision: i64, span: &Span, keys: u64) {
        if span.end.iter().chain([&span.start]).any(|bound| bound.len() > BOUND_BYTES_MAX) {
            return;
        }
        // The bounds may be slices of a request's buffer, which must not stay in memory.
        let copy = |bound: &Bytes| Bytes::copy_from_slice(bound);
        let span = Span { start: copy(&span.start), end: span.end.as_ref().map(copy) };
        let mut counts = self.lock();
        if counts.len() == COUNTS_MAX {
            counts.pop_front();
        }
        counts.push_back(Count { revision, span, keys });
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Count>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
