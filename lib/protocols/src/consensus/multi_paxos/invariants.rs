//! The invariants of a group, beside those of every replicated log
//! ([`replicated_log::invariants`](crate::consensus::replicated_log::invariants)): the requirements
//! of "Paxos Made Simple" for each slot.
//!
//! A [`History`] observes a node after each of its steps, before the effects are carried out, and
//! remembers what each disk has.

use alloc::collections::BTreeMap;
use alloc::format;
use core::hash::{Hash, Hasher};

use synod_machine::{Fingerprint, NodeId};

use super::{Ballot, MultiPaxos, Slot, Value};
use crate::BrokenInvariant;

/// The part of a group's past that the properties need.
#[derive(Clone, Debug, Default)]
pub struct History {
    nodes: BTreeMap<NodeId, Disk>,
    /// The digest of the value that each ballot has proposed in each slot.
    proposed: BTreeMap<(Slot, Ballot), u64>,
    /// The last slot that some node knows to be chosen.
    chosen: Slot,
}

/// The content of a node's disk.
#[derive(Clone, Debug, Default)]
struct Disk {
    promised: Ballot,
    /// The votes and the chosen values after the node's snapshot.
    slots: BTreeMap<Slot, Held>,
    /// The last slot up to which the node knows all values to be chosen, and has them on disk.
    all: Slot,
}

/// A value on a disk.
#[derive(Clone, Copy, Debug)]
struct Held {
    /// The ballot of the vote, or the default ballot if the value is known to be chosen.
    ballot: Ballot,
    digest: u64,
}

impl History {
    /// Notes that a node's disk was wiped, and with it every promise that the node made.
    pub fn wiped(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    /// Observes one node. After a step, it is enough to observe the node that made it.
    ///
    /// # Errors
    /// The first property that does not hold, as a sentence.
    pub fn observe(&mut self, node: &MultiPaxos) -> Result<(), BrokenInvariant> {
        self.promises_kept(node)?;
        self.votes_kept(node)?;
        self.chosen_is_durable(node)
    }

    /// P1a: an acceptor never withdraws a durable promise.
    fn promises_kept(&mut self, node: &MultiPaxos) -> Result<(), BrokenInvariant> {
        let disk = self.nodes.entry(node.id()).or_default();
        let old = disk.promised;
        let new = node.durable_promise();
        if new < old {
            let sentence = format!("{} had promised {old}, and now has only {new}", node.id());
            return Err(BrokenInvariant::new("P1a", sentence));
        }
        disk.promised = new;
        Ok(())
    }

    /// A durable vote is replaced only by one of a higher ballot or by the chosen value, and a
    /// ballot proposes one value in a slot.
    fn votes_kept(&mut self, node: &MultiPaxos) -> Result<(), BrokenInvariant> {
        let disk = self.nodes.entry(node.id()).or_default();
        let id = node.id();
        let log = node.log();
        // A restart may forget that votes are chosen, but not the votes. So `all` can go back. The
        // slots in the snapshot are no longer tracked.
        disk.all = disk.all.min(log.chosen()).max(log.snapshot().slot);
        while disk.slots.first_key_value().is_some_and(|(slot, _)| *slot <= log.snapshot().slot) {
            disk.slots.pop_first();
        }

        // Compares each vote with the other votes of its ballot, and records it if it is durable.
        for (slot, vote) in log.votes() {
            let value = digest(&vote.value);
            let first = *self.proposed.entry((*slot, vote.ballot)).or_insert(value);
            if first != value {
                let sentence = format!("{} proposed {vote:?} and another value in slot {slot}", vote.ballot);
                return Err(BrokenInvariant::new("one value a ballot", sentence));
            }
            if node.is_durable(*slot) {
                let before = disk.slots.insert(*slot, Held { ballot: vote.ballot, digest: value });
                let old = before.map_or(Ballot::default(), |held| held.ballot);
                if old > vote.ballot {
                    let sentence = format!("{id} had a vote of {old} in slot {slot}, and now {vote:?}");
                    return Err(BrokenInvariant::new("votes kept", sentence));
                }
            }
        }

        // Records the chosen values that have become durable.
        while disk.all < log.chosen() && node.is_durable(disk.all.next()) {
            disk.all = disk.all.next();
            let value = log.value(disk.all).map_or(0, digest);
            disk.slots.insert(disk.all, Held { ballot: Ballot::default(), digest: value });
        }

        // Each slot that had a durable value must still have a vote, or be chosen.
        let is_lost = |slot: &&Slot| **slot > log.chosen() && !log.votes().contains_key(slot);
        match disk.slots.keys().rev().take_while(|slot| **slot > disk.all).find(is_lost) {
            Some(slot) => Err(BrokenInvariant::new(
                "votes kept",
                format!("{} had accepted a value in slot {slot}, and has forgotten it", node.id()),
            )),
            None => Ok(()),
        }
    }

    /// A value that is known to be chosen is on the disks of a majority of the members that choose
    /// its slot.
    fn chosen_is_durable(&mut self, node: &MultiPaxos) -> Result<(), BrokenInvariant> {
        let log = node.log();
        while self.chosen < log.chosen() {
            let slot = self.chosen.next();
            let Some(value) = log.value(slot) else {
                let sentence = format!("{} has a snapshot of slot {slot} before it was chosen", node.id());
                return Err(BrokenInvariant::new("durability", sentence));
            };
            let has = |node: NodeId| {
                let disk = self.nodes.get(&node);
                let held = disk.and_then(|disk| disk.slots.get(&slot));
                held.is_some_and(|held| held.digest == digest(value))
            };
            if !log.members().decide(slot, has) {
                let id = node.id();
                let members = log.members().at(slot);
                let sentence = format!(
                    "{id} reports {value:?} in slot {slot}, which no majority of {members:?} has on disk"
                );
                return Err(BrokenInvariant::new("durability", sentence));
            }
            self.chosen = slot;
        }
        Ok(())
    }
}

fn digest(value: &Value) -> u64 {
    let mut fingerprint = Fingerprint::default();
    value.hash(&mut fingerprint);
    fingerprint.finish()
}
