//! Gives other members pages of the held keys, with their history.
//!
//! The receiver keeps the position, so any replica can give the next page. A source only holds its
//! sweep back for a while, so that compactions do not remove the changes that are needed next.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_storage::kv::{Kv, Span};
use synod_storage::mvcc::{CopyCursor, Revision, StoreError};

use super::ShardFlaw;
use super::messages::Response;
use crate::Replica;
use crate::replica::expect_engine;

/// A request holds the sweep for this multiple of the patience, so that a receiver can restart.
const PINNED_PATIENCES: u32 = 4;
/// The most pinned revisions. Beyond it the newest go, which the older ones cover for now.
const PINS_MAX: usize = 4_096;

/// The revisions that receivers need, each with the time until which it is kept.
#[derive(Default)]
pub(super) struct Pins(BTreeMap<Revision, Duration>);

impl<K: Kv> Replica<K> {
    /// The page of a span at a cursor, without changes after `until`.
    pub(super) fn serve_copy(
        &mut self,
        span: &Span,
        cursor: &CopyCursor,
        until: Revision,
        bytes_max: usize,
    ) -> Response {
        if !self.may_give(span) {
            return Response::Lacking;
        }
        // Even a late pin helps: the receiver's next attempt begins at a later revision.
        self.pin(cursor.oldest_needed());
        let until = if self.sharding.has(ShardFlaw::CopyTooNew) { self.store.revision() } else { until };
        match self.store.view().copy_page(span, cursor, until, bytes_max) {
            Ok(page) => Response::Copy(page),
            Err(StoreError::Compacted { compacted, .. }) => Response::Compacted(compacted),
            Err(error) if error.is_fatal() => expect_engine(Err(error)),
            Err(_) => Response::Lacking,
        }
    }

    /// An estimate of the bytes of a span.
    pub(super) fn serve_copy_size(&self, span: &Span) -> Response {
        if !self.may_give(span) {
            return Response::Lacking;
        }
        Response::CopySize(expect_engine(self.store.view().span_size(span)).bytes)
    }

    /// Corrupt data must not spread.
    fn may_give(&self, span: &Span) -> bool {
        self.held_keys().covers(span) && !self.is_corrupt(self.config.me)
    }

    pub(super) fn pin(&mut self, revision: Revision) {
        let until = self.sharding.now + self.sharding.config.patience * PINNED_PATIENCES;
        let Pins(pins) = &mut self.sharding.pins;
        pins.insert(revision, until);
        if pins.len() > PINS_MAX {
            pins.pop_last();
        }
        self.store.hold_sweep("copies", pins.keys().next().copied());
    }

    pub(super) fn tick_pins(&mut self) {
        let (now, Pins(pins)) = (self.sharding.now, &mut self.sharding.pins);
        if pins.extract_if(.., |_, until| *until < now).count() > 0 {
            self.compacting |= self.store.is_sweep_held();
            self.store.hold_sweep("copies", pins.keys().next().copied());
        }
    }
}
