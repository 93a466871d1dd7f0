//! The source of past events for watches, which is a view of the store.

use synod_storage::kv::{Reader, Span};
use synod_storage::mvcc::{Event, HistoryLimits, KeyRange, Revision, StoreError, View};

/// The history from which watches that are behind are fed.
pub trait History {
    /// The store's newest revision.
    fn revision(&self) -> Revision;
    /// The oldest revision that can be read.
    fn compacted(&self) -> Revision;
    /// A page of the events in `range` since revision `from`, and the revision where the next page
    /// begins. If that is `from`, the events there are not in the history yet.
    fn events(
        &self,
        range: &KeyRange,
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError>;

    /// As [`History::events`], for at least one span. The spans ascend and do not overlap. The page
    /// may also have events of the keys between them.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if `from` is compacted, and others if the store cannot be read.
    ///
    /// # Panics
    /// It may panic if there is no span.
    fn events_within(
        &self,
        spans: &[Span],
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError> {
        let all = Span { start: spans[0].start.clone(), end: spans[spans.len() - 1].end.clone() };
        self.events(&all.into(), from, prev_kv)
    }
}

impl<S: Reader> History for View<S> {
    fn revision(&self) -> Revision {
        View::revision(self)
    }

    fn compacted(&self) -> Revision {
        View::compacted(self)
    }

    fn events(
        &self,
        range: &KeyRange,
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError> {
        let page = self.history(range, from, prev_kv, HistoryLimits::default())?;
        Ok((page.events, page.next_revision))
    }

    fn events_within(
        &self,
        spans: &[Span],
        from: Revision,
        prev_kv: bool,
    ) -> Result<(Vec<Event>, Revision), StoreError> {
        let page = self.history_within(spans, from, prev_kv, HistoryLimits::default())?;
        Ok((page.events, page.next_revision))
    }
}
