//! Reads the keys of a backup's moment.

use synod_cli_support::Failure;
use synod_database::Repetition;
use synod_storage::kv::FjallKv;
use synod_storage::mvcc::{KeyRange, KeyValue, RangeCursor, RangePage, RangeRequest};

const PAGE_BYTES: usize = 1 << 20;

/// The keys of a range in an unpacked store, in pages. They end with the first failure.
pub fn pages(
    store: &Repetition<'_, FjallKv>,
    range: &KeyRange,
    keys_only: bool,
) -> impl Iterator<Item = Result<Vec<KeyValue>, Failure>> + use<> {
    let view = store.view();
    let request = RangeRequest { range: range.clone(), keys_only, ..RangeRequest::default() };
    let mut next = Some(RangeCursor::default());
    std::iter::from_fn(move || {
        let cursor = next.take()?;
        // A request for a single key cannot be answered in pages.
        let page = if request.is_pageable() {
            view.range_page(&request, &cursor, PAGE_BYTES)
        } else {
            view.range(&request).map(|found| RangePage { kvs: found.kvs, next: None })
        };
        match page {
            Ok(page) => {
                next = page.next;
                Some(Ok(page.kvs))
            }
            Err(error) => Some(Err(Failure::internal(error.to_string()))),
        }
    })
}
