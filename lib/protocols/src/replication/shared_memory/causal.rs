//! The causal level: a node applies a write only after all writes that the writer had applied
//! before. A write carries these as a vector of counts, and waits in `delayed` until the receiver's
//! own vector, `applied`, covers them.

use synod_machine::NodeId;

use super::{Body, Fx, Key, Replica, Value};
use crate::clocks::VersionVector;

/// A write of another node that may have to wait.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Update {
    key: Key,
    value: Value,
    /// The writes that its node had applied before, by writer.
    seen: VersionVector,
}

impl Replica {
    pub(super) fn write_causal(&mut self, key: Key, value: Value, fx: &mut Fx<'_>) {
        let seen = self.applied.clone();
        self.store(key, value);
        self.applied.advance(self.me);
        for peer in self.peers.clone() {
            self.send(peer, Body::Update { key, value, seen: seen.clone() }, fx);
        }
    }

    pub(super) fn on_update(
        &mut self,
        from: NodeId,
        key: Key,
        value: Value,
        seen: &VersionVector,
        fx: &mut Fx<'_>,
    ) {
        // Implausibly high counts are dropped, or the write would wait for ever.
        let seen = seen.credible_to(&self.applied).map(|(writer, count)| (*writer, count)).collect();
        self.delayed.entry(from).or_default().push_back(Update { key, value, seen });
        self.apply_delayed();
        // The new write is the last of its writer, so it waits if any of them does.
        if self.delayed.contains_key(&from) {
            fx.note("memory.delayed", 1);
        }
    }

    /// Applies every waiting write whose dependencies are all applied.
    fn apply_delayed(&mut self) {
        while let Some(writer) = self.next_writer() {
            let Some(writes) = self.delayed.get_mut(&writer) else { return };
            let update = writes.pop_front();
            if writes.is_empty() {
                self.delayed.remove(&writer);
            }
            if let Some(Update { key, value, .. }) = update {
                self.store(key, value);
                self.applied.advance(writer);
            }
        }
    }

    /// A node whose next write can be applied.
    fn next_writer(&self) -> Option<NodeId> {
        // The channel keeps the order of one writer, so only the others' writes can be missing.
        let is_ready = |writer: &NodeId, update: &Update| {
            update.seen.iter().all(|(other, count)| other == writer || count <= self.applied.get(other))
        };
        let mut next = self.delayed.iter().filter_map(|(writer, writes)| Some((writer, writes.front()?)));
        next.find(|(writer, update)| is_ready(writer, update)).map(|(writer, _)| *writer)
    }
}
