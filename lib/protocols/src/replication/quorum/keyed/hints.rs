//! Hinted hand-off: copies that are kept for unreachable nodes are offered to them until they are
//! stored there.

use synod_machine::NodeId;

use super::{Fx, Message, Quorum, Record, RingKey, Timer, VersionedValue};

impl<K: RingKey> Quorum<K> {
    pub(super) fn arm_offer(&mut self, fx: &mut Fx<'_, K>) {
        fx.arm(Timer::Offer, self.config.offer_every..=self.config.offer_every * 2);
    }

    /// Offers some hints, beginning at a random one, so that an owner that stays away does not
    /// delay the others.
    pub(super) fn send_offers(&mut self, fx: &mut Fx<'_, K>) {
        self.arm_offer(fx);
        let count = self.hints.len();
        if count == 0 {
            return;
        }
        let first = fx.choose("quorum hint", count as u32) as usize;
        let offered = self.hints.iter().cycle().skip(first).take(count.min(self.config.offers_max));
        for ((owner, key), copy) in offered {
            fx.send(*owner, Message::Offer { key: key.clone(), copy: copy.clone() });
        }
    }

    /// Stores a copy that another node kept for this one.
    pub(super) fn on_offer(&mut self, from: NodeId, key: K, copy: VersionedValue, fx: &mut Fx<'_, K>) {
        let ticket = self.merge(&key, &copy, fx);
        fx.hold(ticket, |fx| fx.send(from, Message::Taken { key, copy }));
    }

    /// Removes a hint that its owner has stored, unless it has changed since it was offered.
    pub(super) fn on_taken(&mut self, owner: NodeId, key: K, copy: &VersionedValue, fx: &mut Fx<'_, K>) {
        if self.hints.get(&(owner, key.clone())) == Some(copy) {
            self.hints.remove(&(owner, key.clone()));
            self.record(Record::HandedOver { owner, key }, fx);
            fx.note("quorum.handed_over", 1);
        }
    }
}
