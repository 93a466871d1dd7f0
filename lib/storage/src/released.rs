//! The former names of public items, which released programs may use.

#![allow(missing_docs, reason = "each item is documented under its new name")]

use crate::kv::{Kv, Reader};
use crate::mvcc::{RANGE_TOMBSTONE_KEYS_MIN, RangeCursor, RangePage, RangeRequest, Store, StoreError, View};

#[deprecated(note = "renamed to RangePage")]
pub type RangePiece = RangePage;
#[deprecated(note = "renamed to RANGE_TOMBSTONE_KEYS_MIN")]
pub const MARKED_KEYS_MIN: u64 = RANGE_TOMBSTONE_KEYS_MIN;

#[cfg(feature = "disk")]
#[doc(hidden)]
#[deprecated(note = "renamed to lower_priority")]
pub fn stand_back() {
    crate::kv::lower_priority();
}

impl<K: Kv> Store<K> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to has_range_tombstones")]
    pub fn is_marked(&self) -> bool {
        self.has_range_tombstones()
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to set_range_tombstone_keys_min")]
    pub fn mark_from(&mut self, keys: u64) {
        self.set_range_tombstone_keys_min(keys);
    }
}

impl RangeRequest {
    #[doc(hidden)]
    #[deprecated(note = "renamed to is_pageable")]
    pub fn comes_in_pieces(&self) -> bool {
        self.is_pageable()
    }
}

impl<S: Reader> View<S> {
    #[doc(hidden)]
    #[deprecated(note = "renamed to range_page")]
    pub fn range_piece(
        &self,
        request: &RangeRequest,
        cursor: &RangeCursor,
        bytes_max: usize,
    ) -> Result<RangePage, StoreError> {
        self.range_page(request, cursor, bytes_max)
    }
}
