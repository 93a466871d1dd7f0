//! The sizes of spans, and the keys that cut them into pieces of equal size.
//!
//! A size is what a quota counts (`quota.rs`), so it includes the history. A [`Census`] reads every
//! version once, without large values. From then on, a store that [counts
//! spans](Store::count_spans) adds each change to the sum of its span. These sums are not stored.
//!
//! The sizes are exact. Only the places of cuts come from a sample.

use bytes::Bytes;

use super::{
    Store, StoreError, View,
    accounting::{Cursor, Recount, count, visit_by_age},
    census::{Census, SpanSums},
    key_counts,
};
use crate::kv::{Kv, Reader, Span};

/// The size of a span at the newest revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpanSize {
    /// The number of keys.
    pub keys: u64,
    /// The bytes that a quota counts for the keys and their history.
    pub bytes: u64,
}

impl<S: Reader> View<S> {
    /// The size of `span`. It reads the span and the whole log of changes, without values.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn span_size(&self, span: &Span) -> Result<SpanSize, StoreError> {
        // A single piece that begins at the empty key covers the whole span.
        let census = self.census(span, vec![Bytes::new()])?;
        let bytes = census.bytes()[0];
        Ok(SpanSize { keys: key_counts::count(&self.live(), span)?, bytes })
    }

    /// Up to `pieces - 1` ascending keys that cut `span` into pieces of about equal bytes. Each is
    /// the first key of a piece, and every piece has a key or some history.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn cut_keys(&self, span: &Span, pieces: usize) -> Result<Vec<Bytes>, StoreError> {
        // Only the sample is needed, so no pieces are counted.
        let census = self.census(span, Vec::new())?;
        let mut cuts = census.quantiles(span, pieces);
        let first = census.sampled(span).first();
        cuts.dedup();
        // A cut at the first sampled key could leave the piece before it empty.
        cuts.retain(|cut| first.is_some_and(|(first, _)| first < cut));
        Ok(cuts)
    }

    /// Counts the keys of `span` in the pieces that begin at `starts`. It reads as much as
    /// [`View::span_size`].
    ///
    /// # Errors
    /// When the store cannot be read.
    ///
    /// # Panics
    /// If `starts` do not ascend.
    pub fn census(&self, span: &Span, starts: Vec<Bytes>) -> Result<Census, StoreError> {
        let mut census = Census::new(starts);
        let mut cursor = Cursor::default();
        while !cursor.is_done() {
            let mut add = |key: &[u8], bytes| census.add(key, bytes);
            count(&self.snapshot, &self.state, span, &mut cursor, usize::MAX, &mut add)?;
        }
        Ok(census.finish())
    }

    /// Calls `visit` with each key, the bytes that a quota counts for a version or a deletion of
    /// it, and whether these are history. It reads all keys and changes, without large values.
    ///
    /// # Errors
    /// When the store cannot be read.
    #[doc(hidden)]
    pub fn visit_sizes(&self, visit: &mut dyn FnMut(&[u8], i64, bool)) -> Result<(), StoreError> {
        visit_by_age(&self.live(), visit)
    }
}

impl<K: Kv> Store<K> {
    /// Flushes, and begins a census of the spans that begin at `starts`. From its end on,
    /// [`Store::span_bytes`] follows every change, until a snapshot replaces all keys, or damage
    /// makes the store count its size anew.
    ///
    /// # Errors
    /// A fatal one of the engine.
    ///
    /// # Panics
    /// If `starts` do not ascend.
    pub fn count_spans(&mut self, starts: Vec<Bytes>) -> Result<(), StoreError> {
        self.flush()?;
        let recount = Recount::of(self.overlay.engine.snapshot(), self.state);
        self.sizing.census = Some((recount, Census::new(starts.clone())));
        self.overlay.spans = SpanSums::new(starts);
        Ok(())
    }

    /// The starts of the spans that are counted; none before [`Store::count_spans`].
    pub fn counted_starts(&self) -> &[Bytes] {
        &self.overlay.spans.starts
    }

    /// Whether [`Store::census_step`] has work.
    pub fn has_census(&self) -> bool {
        self.sizing.census.is_some()
    }

    /// Adds up to `entries_max` entries of the engine to the census, and returns it when it is
    /// complete. Operations may be applied between the steps.
    ///
    /// # Errors
    /// A fatal one of the engine.
    pub fn census_step(&mut self, entries_max: usize) -> Result<Option<Census>, StoreError> {
        let Some((recount, census)) = &mut self.sizing.census else { return Ok(None) };
        if let Err(error) = recount.advance(entries_max, &mut |key, bytes| census.add(key, bytes)) {
            // The census reads a snapshot, which stays damaged after a repair. So it begins anew.
            self.count_spans(self.counted_starts().to_vec())?;
            return Err(error);
        }
        let done = self.sizing.census.take_if(|(recount, _)| recount.is_done());
        let Some((_, census)) = done else { return Ok(None) };
        self.overlay.spans.add_census(&census);
        Ok(Some(census.finish()))
    }

    /// The bytes that a quota counts for each span of [`Store::counted_starts`]; `None` during a
    /// census.
    pub fn span_bytes(&self) -> Option<Vec<u64>> {
        (!self.has_census()).then(|| self.overlay.spans.totals())
    }

    /// The number of versions and deletions that each of these spans has got since the last call.
    pub fn take_span_changes(&mut self) -> Vec<u64> {
        self.overlay.spans.changes.iter_mut().map(std::mem::take).collect()
    }
}
