//! The eventual level: the write with the latest stamp stays, in whatever order writes arrive.

use super::{Fx, Key, Message, Replica, Stamp, Value, Version};
use crate::credible::credible_max;

impl Replica {
    pub(super) fn write_eventual(&mut self, key: Key, value: Value, fx: &mut Fx<'_>) {
        self.clock += 1;
        let version = Version { stamp: Stamp { counter: self.clock, writer: self.me }, value };
        self.copies.insert(key, version);
        for peer in &self.peers {
            fx.send(*peer, Message::Mail { key, version });
        }
    }

    /// Takes over another node's version if it is later.
    pub(super) fn merge(&mut self, key: Key, version: Version, fx: &mut Fx<'_>) {
        // An implausibly high counter is dropped, because the clock could overflow.
        if version.stamp.counter > credible_max(self.clock) {
            fx.note("memory.nonsense", 1);
            return;
        }
        self.clock = self.clock.max(version.stamp.counter);
        let copy = self.copies.entry(key).or_default();
        if version.stamp > copy.stamp {
            *copy = version;
        }
    }
}
