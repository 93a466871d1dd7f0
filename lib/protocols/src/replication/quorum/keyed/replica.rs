//! A node that has copies: it merges the copies that it receives, and acknowledges them once they
//! are durable.
//!
//! With sloppy quorums a node also stands in for others. It keeps such a copy apart from its own,
//! as a *hint* for the copy's *owner*.

use synod_machine::{NodeId, Ticket};

use super::{Fx, LocalAnswer, Message, Quorum, Record, RingKey, Serial, VersionedValue, weight};

/// A copy of up to this many bytes is logged even if a merge has not changed it. That costs little,
/// and saved runs of the laboratory depend on these writes.
const RELOGGED_BYTES_MAX: usize = 1 << 10;

impl<K: RingKey> Quorum<K> {
    /// Answers with the copy of a key, including copies that are kept for other nodes.
    pub(super) fn on_fetch(&mut self, from: NodeId, serial: Serial, key: &K, fx: &mut Fx<'_, K>) {
        let copy = self.merged_copy(key);
        // The answer waits until the copy is durable. Otherwise, after a crash, a later read could
        // return less, or this node could give a new write the id (the dot) of one that was seen.
        match self.unsynced() {
            Some(ticket) => fx.hold(ticket, |fx| fx.send(from, Message::Fetched { serial, copy })),
            None => fx.send(from, Message::Fetched { serial, copy }),
        }
    }

    /// This node's own copy of a key, merged with all hints for that key.
    pub(super) fn merged_copy(&self, key: &K) -> VersionedValue {
        let mut copy = self.copies.get(key).cloned().unwrap_or_default();
        for (_, kept) in self.hints.iter().filter(|((_, hinted), _)| hinted == key) {
            copy.merge(kept);
        }
        copy
    }

    /// Stores a copy for another node's request. A repair has no `serial`, and gets no answer.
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

    /// Merges a copy into this node's own, or keeps it as a hint if `owner` is another node.
    /// Returns the write after which it is durable, or `None` if there is no room for a hint.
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
            // The copy is in the log already, but that write may not be durable yet.
            return self.last_write;
        }
        let copy = ours.clone();
        self.record(Record::Copy { key: key.clone(), copy }, fx)
    }

    /// Keeps a copy for another node.
    fn keep_hint(&mut self, owner: NodeId, key: &K, copy: &VersionedValue, fx: &mut Fx<'_, K>) -> Ticket {
        let kept = self.hints.entry((owner, key.clone())).or_default();
        let has_changed = kept.merge(copy);
        if !has_changed && weight(kept) > RELOGGED_BYTES_MAX {
            return self.last_write;
        }
        let copy = kept.clone();
        self.record(Record::Hint { owner, key: key.clone(), copy }, fx)
    }

    /// The last write, if it is not durable yet.
    fn unsynced(&self) -> Option<Ticket> {
        (self.last_write > self.durable).then_some(self.last_write)
    }

    /// Passes this node's answer to its own coordinator. Like the answers of others, it counts only
    /// when all writes so far are durable.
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
