//! Recursive lookups: each node on the path forwards the request to the next one and waits for its
//! acknowledgement.

use synod_machine::NodeId;

use super::{
    Call, Chord, Found, Fx, Identifier, Message, Next, Peer, Purpose, Question, RingKey, STEPS_MAX, Search,
    advise,
};

/// A recursive lookup at one node of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Hop {
    /// The node that began the lookup.
    pub(super) origin: NodeId,
    /// The number of the lookup at that node.
    pub(super) lookup: Call,
    /// The position on the ring whose owner is sought.
    pub(super) key: Identifier,
    /// The number of nodes on the path so far. Includes this one unless it began the lookup.
    pub(super) hops: u32,
    /// The number of dead nodes found so far.
    pub(super) timeouts: u32,
}

impl<K: RingKey> Chord<K> {
    /// Forwards the lookup, or sends the result to its origin if this node's successor owns the
    /// key. A lookup that cannot go on is dropped, and its origin repeats it after a timeout.
    pub(super) fn forward(&mut self, hop: Hop, fx: &mut Fx<'_, K>) {
        let Hop { origin, lookup, key, hops, timeouts } = hop;
        if hops > STEPS_MAX {
            fx.note("chord.lookups_lost", 1);
            return;
        }
        // A new search knows no dead nodes. It does not choose one again, because `on_hop_failed`
        // removes them from the table.
        match Search::new(self.config.ring, key, advise(&self.table, key)).step() {
            Next::Ask(peer) => {
                let question = Question::Forward { origin, lookup, key, hops: hops + 1, timeouts };
                self.call(peer, question, Purpose::Hop(hop), fx);
            }
            Next::Found { owner, predecessor } => {
                let found = Found { key, owner, predecessor, hops, timeouts };
                if origin == self.table.me.node {
                    self.on_arrived(lookup, found, fx);
                } else {
                    fx.send(origin, Message::Arrived { lookup, found });
                }
            }
            Next::Lost => fx.note("chord.lookups_lost", 1),
        }
    }

    /// Forwards the lookup to another node, because the next one is dead.
    pub(super) fn on_hop_failed(&mut self, hop: Hop, dead: Peer, fx: &mut Fx<'_, K>) {
        self.table.forget(dead.node);
        self.forward(Hop { timeouts: hop.timeouts + 1, ..hop }, fx);
    }
}
