//! Holds the sweep back for members that copy keys from this one, so that compactions do not remove
//! the changes that they need next.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_storage::kv::Kv;
use synod_storage::mvcc::{CopyCursor, Revision};

use crate::replica::state::State;
use crate::shard_map::messages::Response;

/// A request holds the sweep for this multiple of the patience, so that a receiver can restart.
const PINNED_PATIENCES: u32 = 4;
/// The most pinned revisions. Beyond it the newest go, which the older ones cover for now.
const PINS_MAX: usize = 4_096;

/// The revisions that receivers need, each with the time until which it is kept.
#[derive(Default)]
pub(super) struct Pins(BTreeMap<Revision, Duration>);

impl Pins {
    pub fn pin<K: Kv>(&mut self, state: &mut State<K>, revision: Revision) {
        let Pins(pins) = self;
        pins.insert(revision, state.now + state.config.sharding.patience * PINNED_PATIENCES);
        if pins.len() > PINS_MAX {
            pins.pop_last();
        }
        state.store.hold_sweep("copies", pins.keys().next().copied());
    }

    /// Pins what the receiver of this `response` needs next. Even a late pin helps: its next
    /// attempt begins at a later revision.
    pub fn pin_for<K: Kv>(&mut self, state: &mut State<K>, cursor: &CopyCursor, response: &Response) {
        // Only the sweep ends damage in compacted history, so each would wait for the other.
        let needs_sweep = match response {
            Response::Lacking => state.store.is_damaged(),
            Response::Compacted(_) => state.store.is_damaged() && state.store.damage().has_gaps,
            _ => false,
        };
        if !needs_sweep {
            self.pin(state, cursor.oldest_needed());
        }
    }

    pub fn tick<K: Kv>(&mut self, state: &mut State<K>) {
        let Pins(pins) = self;
        let expired = pins.extract_if(.., |_, until| *until < state.now).count();
        if expired > 0 {
            state.compacting |= state.store.is_sweep_held();
            state.store.hold_sweep("copies", pins.keys().next().copied());
        }
    }
}
