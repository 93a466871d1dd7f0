//! Holds the sweep back for members that copy keys from this one, so that compactions do not remove
//! the changes that they need next.
//!
//! A *pin* keeps the history from one revision on, until it expires. It has nothing to do with the
//! shards that an operator pins.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_storage::kv::Kv;
use synod_storage::mvcc::{CopyCursor, Revision};

use crate::replica::state::State;
use crate::shard_map::messages::Response;

/// A request holds the sweep for this multiple of the configured `patience`, so that a receiver can
/// restart.
const PINNED_PATIENCES: u32 = 4;
/// The most pinned revisions. Beyond that the highest is dropped: the lower pins keep its history
/// too, for as long as they last.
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

    /// Pins the history that the receiver of this `response` needs next, from its `cursor` on.
    ///
    /// A pin helps even if that history is gone already. The receiver then begins its copy anew, at
    /// a later revision, and the pin keeps the sweep from removing that history too.
    pub fn pin_for<K: Kv>(&mut self, state: &mut State<K>, cursor: &CopyCursor, response: &Response) {
        // A refusal that may be due to damage pins nothing. Only the sweep ends damage in compacted
        // history, by removing it. A pin would stop the sweep, and each repeated request would be
        // refused again and renew the pin. Damage usually gives `Lacking`. But a version that is
        // lost in a gap of the compacted history gives `Compacted`.
        let needs_sweep = match response {
            Response::Lacking => state.store.is_damaged(),
            Response::Compacted(_) => state.store.is_damaged() && state.store.damage().has_gaps,
            _ => false,
        };
        if !needs_sweep {
            self.pin(state, cursor.oldest_needed());
        }
    }

    /// Drops the pins that have expired, and lets the sweep go on to the lowest that is left.
    pub fn tick<K: Kv>(&mut self, state: &mut State<K>) {
        let Pins(pins) = self;
        let expired = pins.extract_if(.., |_, until| *until < state.now).count();
        if expired > 0 {
            // A sweep that has stopped at a hold counts as done, and has to be started again. This
            // is asked first, because the next line may release the hold.
            state.compacting |= state.store.is_sweep_held();
            state.store.hold_sweep("copies", pins.keys().next().copied());
        }
    }
}
