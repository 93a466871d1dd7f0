//! Counts the present keys and the history of the store by key, for `Load/Sizes`.
//!
//! A count reads the whole store without its large values. So it runs only on demand, on a thread
//! with a low priority, and its result is reused.

use std::sync::Arc;
use std::time::Instant;

use synod_storage::kv::Span;
use synod_storage::mvcc::StoreError;

use super::MemberHandle;
use crate::accounting::{Amount, RESPONSE_ROWS_MAX, Sample};
use crate::engine::background;
use crate::engine::inspect::{Count, Sizes};
use crate::engine::state::Shared;
use crate::member_api::RequestError;
use crate::proto::load::{Kind, SizesResponse, sizes_response};

/// The number of rows in the sample that a count keeps.
const SAMPLE_ROWS: usize = 8_192;

impl MemberHandle {
    /// Answers from the last count, and begins a new one if that is old.
    pub(super) async fn report_sizes(&self, prefix: &[u8]) -> Result<SizesResponse, RequestError> {
        let Some(sizes) = self.recent_sizes().await else {
            return Ok(SizesResponse { is_counting: true, ..Default::default() });
        };
        let Count { spans, sample } = &*sizes.counted.map_err(RequestError::Internal)?;
        let span = |span: &Span| sizes_response::Span {
            start: span.start.clone(),
            end: span.end.clone().unwrap_or_default(),
        };
        Ok(SizesResponse {
            is_counting: false,
            age_seconds: sizes.began.elapsed().as_secs_f64(),
            spans: spans.iter().map(span).collect(),
            rows: Sample::merge(RESPONSE_ROWS_MAX, sample.rows(prefix)),
        })
    }

    /// The last count while it is fresh enough to be reused, or else a new one. `None` if the new
    /// one takes long, and there is no recent one to show meanwhile.
    async fn recent_sizes(&self) -> Option<Sizes> {
        let question = &self.shared.inspection.sizes;
        if let Some(sizes) = question.last().filter(Sizes::is_fresh) {
            return Some(sizes);
        }
        // If the new count takes long, `ask` returns the last one. That is shown only if it is
        // recent: after a pause it may be days old.
        question.ask(|| begin_count(&self.shared)).await.filter(Sizes::is_recent)
    }
}

/// Counts on a new thread. The result, or the failure to start, is the answer for those who wait.
fn begin_count(shared: &Arc<Shared>) {
    let question = &shared.inspection.sizes;
    let shared = Arc::clone(shared);
    let began = Instant::now();
    let spawned = background::spawn("synod-sizes", move || {
        let counted = background::catch_panic(|| count(&shared).map_err(|error| error.to_string()));
        let counted = counted.flatten().map(Arc::new);
        shared.inspection.sizes.answer(Sizes { began, took: began.elapsed(), counted });
    });
    if let Err(error) = spawned {
        question.answer(Sizes { began, took: began.elapsed(), counted: Err(error.to_string()) });
    }
}

/// Samples the bytes of all keys that this member holds, and of their history.
fn count(shared: &Shared) -> Result<Count, StoreError> {
    // `store.held` has the keys that this member holds, and is `None` in an undivided keyspace.
    let store = shared.held_view()?;
    let mut sample = Sample::new(SAMPLE_ROWS, 0);
    store.view.visit_sizes(&mut |key, bytes, is_history| {
        if store.held.as_ref().is_none_or(|held| held.contains(key)) {
            let kind = if is_history { Kind::History } else { Kind::Present };
            sample.add(kind, key, None, Amount::new(0, bytes as usize, 0));
        }
    })?;
    sample.close();
    let spans = store.held.map_or(vec![Span::ALL], |held| held.spans().to_vec());
    Ok(Count { spans, sample })
}
