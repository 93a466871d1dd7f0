//! Counts the keys of a range at any revision.
//!
//! # Problem
//! Each page of a list says how many keys the rest of the range has. Kubernetes reads all pages at
//! the revision of the first one, which is old as soon as anything is written. If each page walked
//! the rest, a list would take quadratic time.
//!
//! # How it works
//! For the newest revision, the store keeps the number of keys in each block of neighbouring keys
//! (`key_counts.rs`). The count at an old revision is the newest count, minus the keys that were
//! created since, plus those that were deleted since: the log of changes has both. If that log is
//! longer than the range, the range is walked instead.
//!
//! A count at an old revision never changes. So a view with a [`CountCache`](crate::kv::CountCache)
//! remembers it, and the next page only counts the keys between the two starts.
//!
//! # Cost
//! The first count at a revision reads at most twice as many entries as the shorter of the range
//! and the changes since. With the cache, all further pages together count the range once more,
//! however much is written meanwhile.

use super::{
    Revision, StoreError, key_counts,
    range_tombstones::LiveReader,
    record::{LoggedChange, Position, damaged},
    state::Window,
    versions::count_by_walk,
};
use crate::kv::{Direction, Reader, Space, Span};

/// The number of keys in `span` at `revision`, which must be one that `window` lets a request read.
pub(super) fn count_at<R: Reader>(
    reader: &LiveReader<'_, R>,
    window: Window,
    span: &Span,
    revision: Revision,
) -> Result<u64, StoreError> {
    // The stored counts may be wrong where damage has lost keys.
    if let Some(gaps) = window.gaps {
        gaps.check(Space::Current, span)?;
    }
    // Only the counts at old revisions never change.
    let cache = match window.count_cache {
        Some(cache) if revision < window.newest => cache,
        _ => return count_uncached(reader, window, span, revision),
    };

    let count = match cache.nearest(revision, span) {
        None => count_uncached(reader, window, span, revision)?,
        // The cache knows the count of a longer span with the same end. The keys between the two
        // starts are subtracted from it.
        Some((start, from_start)) => {
            let gap = Span { start, end: Some(span.start.clone()) };
            difference(from_start, count_uncached(reader, window, &gap, revision)?)?
        }
    };
    cache.insert(revision, span, count);
    Ok(count)
}

/// As [`count_at`], without the cache.
fn count_uncached<R: Reader>(
    reader: &LiveReader<'_, R>,
    window: Window,
    span: &Span,
    revision: Revision,
) -> Result<u64, StoreError> {
    if span.is_empty() {
        return Ok(0);
    }
    if revision == window.newest {
        // The stored counts lag behind within an operation that has created or deleted keys.
        if window.counts_are_current {
            return key_counts::count(reader, span);
        }
        return Ok(reader.count(Space::Current, span.clone())?);
    }
    // The log of changes lacks the deletions of a large range, a range tombstone, until the store
    // has expanded it into single keys.
    if window.counts_are_current && reader.tombstones.first_overlapping(span, revision + 1).is_none() {
        let newest = key_counts::count(reader, span)?;
        if let Some(count) = undo_changes(reader, window, span, revision, newest)? {
            return Ok(count);
        }
    }
    reader.without_values(|reader| count_by_walk(reader, span, revision))
}

/// Derives the count at `revision` from `newest`, the span's present number of keys. `None` if
/// there are more changes since than keys, so that a walk of the span would read less.
fn undo_changes<R: Reader>(
    reader: &R,
    window: Window,
    span: &Span,
    revision: Revision,
    newest: u64,
) -> Result<Option<u64>, StoreError> {
    // The number of revisions serves as a lower estimate of the number of changes.
    if window.newest.abs_diff(revision) > newest {
        return Ok(None);
    }

    let since = LoggedChange::span(Position { main: revision + 1, sub: 0 }, window.newest + 1);
    let mut created = 0;
    let mut deleted = 0;
    for (entry, read) in reader.scan_heads(Space::Log, since, Direction::Forward).zip(1..) {
        if read > newest {
            return Ok(None);
        }
        let change = LoggedChange::decode_head(entry?).map_err(damaged(Space::Log))?;
        if span.contains(&change.key) {
            created += u64::from(change.previous.is_none());
            deleted += u64::from(change.deleted);
        }
    }
    difference(newest + deleted, created).map(Some)
}

/// Subtracts one count from another. A negative result is an error: the store is inconsistent.
fn difference(whole: u64, part: u64) -> Result<u64, StoreError> {
    let wrong =
        || StoreError::Engine(format!("expected at most {whole} keys in a part of a range, found {part}"));
    whole.checked_sub(part).ok_or_else(wrong)
}
