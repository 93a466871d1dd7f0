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
        let question = &self.shared.inspection.sizes;
        let begin = || {
            let shared = Arc::clone(&self.shared);
            let began = Instant::now();
            let spawned = background::spawn("synod-sizes", move || {
                let counted = background::catch_panic(|| count(&shared).map_err(|error| error.to_string()));
                let counted = counted.flatten().map(Arc::new);
                shared.inspection.sizes.answer(Sizes { began, took: began.elapsed(), counted });
            });
            if let Err(error) = spawned {
                question.answer(Sizes { began, took: began.elapsed(), counted: Err(error.to_string()) });
            }
        };
        let sizes = match question.last().filter(Sizes::is_fresh) {
            // If the new count takes long, `ask` returns the last one. That is shown only if it is
            // recent: after a pause it may be days old.
            None => question.ask(begin).await.filter(Sizes::is_recent),
            fresh => fresh,
        };
        let Some(sizes) = sizes else { return Ok(SizesResponse { is_counting: true, ..Default::default() }) };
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
}

/// Samples the bytes of all keys that this member holds, and of their history.
fn count(shared: &Shared) -> Result<Count, StoreError> {
    let held = shared.held_view()?;
    let mut sample = Sample::new(SAMPLE_ROWS, 0);
    held.view.visit_sizes(&mut |key, bytes, is_history| {
        if held.held.as_ref().is_none_or(|held| held.contains(key)) {
            let kind = if is_history { Kind::History } else { Kind::Present };
            sample.add(kind, key, None, Amount::new(0, bytes as usize, 0));
        }
    })?;
    sample.close();
    let spans = held.held.map_or(vec![Span::ALL], |held| held.spans().to_vec());
    Ok(Count { spans, sample })
}
