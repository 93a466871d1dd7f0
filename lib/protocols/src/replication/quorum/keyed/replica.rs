//! A node that has copies: it merges the copies that it receives, and acknowledges them once they
//! are durable.

use synod_machine::{NodeId, Ticket};

use super::{Fx, LocalAnswer, Message, Quorum, Record, RingKey, Serial, VersionedValue, weight};

/// A copy of up to this weight is logged even if nothing changed. That costs little, and saved runs
/// depend on it.
const RELOGGED_BYTES_MAX: usize = 1 << 10;

impl<K: RingKey> Quorum<K> {
    /// Answers with the copy of a key, including copies that are kept for other nodes.
    pub(super) fn on_fetch(&mut self, from: NodeId, serial: Serial, key: &K, fx: &mut Fx<'_, K>) {
        let copy = self.merged_copy(key);
        // The answer waits until the copy is durable. Otherwise a later read could return less, or
        // a dot that was seen could be used again.
        match self.unsynced() {
            Some(ticket) => fx.hold(ticket, |fx| fx.send(from, Message::Fetched { serial, copy })),
            None => fx.send(from, Message::Fetched { serial, copy }),
        }
    }

    pub(super) fn merged_copy(&self, key: &K) -> VersionedValue {
        let mut copy = self.copies.get(key).cloned().unwrap_or_default();
        for (_, kept) in self.hints.iter().filter(|((_, hinted), _)| hinted == key) {
            copy.merge(kept);
        }
        copy
    }

    /// Stores a copy for another node's request.
    pub(super) fn on_store(
        &mut self,
        from: NodeId,
        serial: Option<Serial>,
        key: &K,
        copy: VersionedValue,
        owner: Option<NodeId>,
        fx: &mut Fx<'_, K>,
    ) {
        let Some(ticket) = self.accept(owner, key, &copy, fx) else { return };
        if let Some(serial) = serial {
            fx.hold(ticket, |fx| fx.send(from, Message::Stored { serial }));
        }
    }

    /// Merges a copy into this node's own, or keeps it apart for its owner. Returns the write after
    /// which it is durable, or `None` if there is no room.
    pub(super) fn accept(
        &mut self,
        owner: Option<NodeId>,
        key: &K,
        copy: &VersionedValue,
        fx: &mut Fx<'_, K>,
    ) -> Option<Ticket> {
        let Some(owner) = owner.filter(|owner| *owner != self.me) else {
            return Some(self.merge(key, copy, fx));
        };
        let is_new = !self.hints.contains_key(&(owner, key.clone()));
        if is_new && self.hints.len() >= self.config.hints_max {
            fx.note("quorum.hints_refused", 1);
            return None;
        }
        fx.note("quorum.hints", u64::from(is_new));
        Some(self.keep_hint(owner, key, copy, fx))
    }

    /// Merges into this node's own copy, and returns the write after which the result is durable.
    pub(super) fn merge(&mut self, key: &K, copy: &VersionedValue, fx: &mut Fx<'_, K>) -> Ticket {
        let ours = self.copies.entry(key.clone()).or_default();
        let has_changed = ours.merge(copy);
        if !has_changed && weight(ours) > RELOGGED_BYTES_MAX {
            return self.last;
        }
        let copy = ours.clone();
        self.record(Record::Copy { key: key.clone(), copy }, fx)
    }

    /// Keeps a copy for another node.
    fn keep_hint(&mut self, owner: NodeId, key: &K, copy: &VersionedValue, fx: &mut Fx<'_, K>) -> Ticket {
        let kept = self.hints.entry((owner, key.clone())).or_default();
        let has_changed = kept.merge(copy);
        if !has_changed && weight(kept) > RELOGGED_BYTES_MAX {
            return self.last;
        }
        let copy = kept.clone();
        self.record(Record::Hint { owner, key: key.clone(), copy }, fx)
    }

    /// The last write, if it is not durable yet.
    fn unsynced(&self) -> Option<Ticket> {
        (self.last > self.durable).then_some(self.last)
    }

    /// An answer of this node to itself, which counts only when it is durable, like the others'.
    pub(super) fn answer_self(&mut self, answer: LocalAnswer, fx: &mut Fx<'_, K>) {
        match self.unsynced() {
            Some(ticket) => self.local_answers.entry(ticket).or_default().push(answer),
            None => self.on_own_answer(answer, fx),
        }
    }

    pub(super) fn on_durable(&mut self, ticket: Ticket, fx: &mut Fx<'_, K>) {
        self.durable = self.durable.max(ticket);
        while let Some(entry) = self.local_answers.first_entry()
            && *entry.key() <= ticket
        {
            for answer in entry.remove() {
                self.on_own_answer(answer, fx);
            }
        }
    }

    fn on_own_answer(&mut self, answer: LocalAnswer, fx: &mut Fx<'_, K>) {
        match answer {
            LocalAnswer::Fetched { serial, copy } => self.on_fetched(self.me, serial, copy, fx),
            LocalAnswer::Stored { serial } => self.on_stored(self.me, serial, fx),
        }
    }
}
