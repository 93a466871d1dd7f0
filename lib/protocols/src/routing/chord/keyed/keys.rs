//! Ownership of keys: a range moves from one node to another in a single message, and the receiver
//! serves it only then.
//!
//! A node serves the keys after `owned_after`, up to its own identifier. It *grants* the first part
//! of this range to a new predecessor that has joined, and *hands over* the whole range to its
//! successor when it leaves. In both cases it stops serving the keys at once, and keeps them until
//! the receiver has confirmed the transfer.
//!
//! Both transfers are the question `Take`. A key's *position* is its identifier on the ring.
//! `ring.up_to(a, x, b)` says whether `x` is in `(a, b]`, going round the ring, and `between`
//! leaves out `b`. The `head` of the table is the first successor.

use alloc::vec::Vec;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};

use super::{
    Answer, Chord, Departure, Event, Fx, Identifier, Membership, Peer, Purpose, Question, Reply, RingKey,
    Table, Timer,
};

impl<K: RingKey> Chord<K> {
    /// Whether this node serves a key.
    pub(super) fn owns(&self, key: Identifier) -> bool {
        self.owned_after().is_some_and(|after| self.config.ring.up_to(after, key, self.table.me.id))
    }

    pub(super) fn put(&mut self, key: K, value: Bytes) -> Answer {
        let position = key.position(self.config.ring);
        if !self.owns(position) {
            return self.not_mine(position);
        }
        let replaced = self.store.get(&key).map_or(0, |old| key.weight(old));
        if self.stored_bytes - replaced + key.weight(&value) > K::STORE_BYTES_MAX {
            return Answer::Full;
        }
        self.store_keys([(key, value)]);
        Answer::Stored
    }

    pub(super) fn get(&self, key: &K) -> Answer {
        let position = key.position(self.config.ring);
        if self.owns(position) {
            Answer::Value(self.store.get(key).cloned())
        } else {
            self.not_mine(position)
        }
    }

    fn store_keys(&mut self, keys: impl IntoIterator<Item = (K, Bytes)>) {
        for (key, value) in keys {
            self.stored_bytes += key.weight(&value);
            if let Some(old) = self.store.insert(key.clone(), value) {
                self.stored_bytes -= key.weight(&old);
            }
        }
    }

    /// Removes all keys except those whose positions `keeps` accepts.
    fn keep_keys(&mut self, keeps: impl Fn(Identifier) -> bool) {
        self.store.retain(|key, _| keeps(key.position(self.config.ring)));
        self.stored_bytes = self.store.iter().map(|(key, value)| key.weight(value)).sum();
    }

    pub(super) fn drop_all_keys(&mut self) {
        self.store.clear();
        self.stored_bytes = 0;
    }

    /// The answer for a key that this node does not serve. It refers to the predecessor, unless the
    /// key lies after that node, so that this node itself is to get it.
    fn not_mine(&self, key: Identifier) -> Answer {
        let Table { ring, me, predecessor, .. } = &self.table;
        Answer::NotMine(predecessor.filter(|before| before != me && !ring.up_to(before.id, key, me.id)))
    }

    /// Gives up the keys up to the predecessor `peer`. If it has just joined and `wants_keys`, they
    /// are sent to it.
    pub(super) fn transfer_range_to(&mut self, peer: Peer, wants_keys: bool, fx: &mut Fx<'_, K>) {
        let ring = self.config.ring;
        let me = self.table.me;
        let Some(after) = self.owned_after() else { return };
        if wants_keys && self.has_call(|purpose| *purpose == Purpose::Grant) {
            // One transfer at a time. The keys stay here until the predecessor asks again. If the
            // range was given up without a transfer it would have no owner, and its beginning would
            // be forgotten.
            return;
        }

        // Whether the predecessor lies within the owned range, and so takes a part of it.
        let is_part = ring.between(after, peer.id, me.id);
        if is_part {
            self.owned_after = Some(peer.id);
        }
        if !wants_keys {
            return;
        }

        let keys = self.keys_outside(peer.id);
        if is_part {
            // The predecessor's part begins where this node's range began.
            self.call(peer, Question::Take { keys, after: Some(after), leaving: None }, Purpose::Grant, fx);
        } else if after == peer.id {
            // This node's range already begins at the predecessor, for example after a crash of the
            // previous owner. The beginning of the granted range is then unknown, and the receiver
            // uses its own predecessor.
            self.call(peer, Question::Take { keys, after: None, leaving: None }, Purpose::Grant, fx);
        }
    }

    /// The stored keys that are not in the range from `after` (exclusive) to this node.
    fn keys_outside(&self, after: Identifier) -> Vec<(K, Bytes)> {
        let outside =
            |key: &K| !self.config.ring.up_to(after, key.position(self.config.ring), self.table.me.id);
        self.store
            .iter()
            .filter(|(key, _)| outside(key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Accepts a range from another node.
    pub(super) fn on_take(
        &mut self,
        keys: Vec<(K, Bytes)>,
        after: Option<Identifier>,
        leaving: Option<Departure>,
    ) -> Answer {
        if let Some(departure) = leaving {
            return self.take_over(departure, keys, after);
        }
        // A node that already has its range only confirms a repeated grant.
        if self.owned_after.is_none() {
            let begin = after.or(self.table.predecessor.map(|peer| peer.id));
            self.owned_after = Some(begin.unwrap_or(self.table.me.id));
            self.store_keys(keys);
        }
        Answer::Taken
    }

    /// Accepts the range of a leaving node. Only the owner of the next range can do so.
    fn take_over(
        &mut self,
        Departure { peer, predecessor }: Departure,
        keys: Vec<(K, Bytes)>,
        after: Option<Identifier>,
    ) -> Answer {
        let ring = self.config.ring;
        let me = self.table.me;
        // A node that has joined between the leaving node and this one is the true successor.
        if let Some(before) = self.table.predecessor
            && ring.between(peer.id, before.id, me.id)
        {
            return Answer::NotMine(Some(before));
        }
        if self.owned_after() != Some(peer.id) {
            return Answer::NotMine(None);
        }
        let added: usize = keys.iter().map(|(key, value)| key.weight(value)).sum();
        if self.stored_bytes + added > K::STORE_BYTES_MAX {
            return Answer::Full;
        }

        self.owned_after = after;
        self.store_keys(keys);
        if self.table.predecessor == Some(peer) {
            self.table.predecessor = predecessor;
        }
        Answer::Taken
    }

    /// Removes the transferred keys, because the new owner has them.
    pub(super) fn on_range_taken(&mut self, peer: Peer) {
        let ring = self.config.ring;
        let me = self.table.me;
        self.keep_keys(|position| ring.up_to(peer.id, position, me.id));
    }

    /// Handles the command to leave. From here on the node serves no keys, unless its successor has
    /// no room for them.
    pub(super) fn leave(&mut self, id: RequestId, fx: &mut Fx<'_, K>) {
        if self.membership != Membership::Member {
            fx.reply(id, Reply::NotAMember);
            return;
        }
        let alone = self.table.head() == Some(self.table.me);
        let busy = self.owned_after.is_none() || self.has_call(|purpose| *purpose == Purpose::Grant);
        if alone || busy {
            // A node that is alone has nobody to hand its keys to, and a range that is being
            // transferred cannot be handed over.
            fx.reply(id, Reply::Unavailable);
            return;
        }
        self.membership = Membership::Leaving { id };
        self.try_leave(fx);
    }

    /// Offers this node's keys to its successor, unless an offer is under way.
    pub(super) fn try_leave(&mut self, fx: &mut Fx<'_, K>) {
        let Membership::Leaving { .. } = self.membership else { return };
        if self.has_call(|purpose| *purpose == Purpose::Leave) {
            return;
        }
        match self.table.head().filter(|head| *head != self.table.me) {
            Some(head) => self.hand_over_to(head, fx),
            None => self.leave_later(fx),
        }
    }

    fn hand_over_to(&mut self, peer: Peer, fx: &mut Fx<'_, K>) {
        let keys = self.store.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        let departure = Departure { peer: self.table.me, predecessor: self.table.predecessor };
        let question = Question::Take { keys, after: self.owned_after, leaving: Some(departure) };
        self.call(peer, question, Purpose::Leave, fx);
    }

    pub(super) fn on_leave_answer(&mut self, answer: Answer, fx: &mut Fx<'_, K>) {
        let Membership::Leaving { id } = self.membership else { return };
        match answer {
            Answer::Taken => {
                self.membership = Membership::Outside { left: true };
                self.owned_after = None;
                self.drop_all_keys();
                self.table = Table::new(self.config.ring, self.table.me, self.config.successors);
                self.searches.clear();
                fx.reply(id, Reply::Left);
                fx.emit(Event::Left);
            }
            Answer::Full => {
                self.membership = Membership::Member;
                fx.reply(id, Reply::Full);
            }
            Answer::NotMine(Some(nearer)) if nearer != self.table.me => self.hand_over_to(nearer, fx),
            _ => self.leave_later(fx),
        }
    }

    pub(super) fn leave_later(&mut self, fx: &mut Fx<'_, K>) {
        fx.arm(Timer::Leave, self.config.retry_after..=self.config.retry_after);
    }

    /// Whether this node is transferring keys to another one.
    pub fn is_granting(&self, to: NodeId) -> bool {
        self.calls.values().any(|pending| pending.purpose == Purpose::Grant && pending.peer.node == to)
    }
}
