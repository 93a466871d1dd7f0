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
    /// The end of the *chosen prefix*: the node knows all values up to this slot to be chosen, and
    /// has them on disk.
    all: Slot,
}

/// A value on a disk.
#[derive(Clone, Copy, Debug)]
struct Held {
    /// The ballot of the vote, or the default ballot if the value is known to be chosen.
    ballot: Ballot,
    digest: u64,
}

impl Disk {
    /// Stops tracking the slots in the node's snapshot, and shortens the chosen prefix if needed: a
    /// restart may forget that votes are chosen, but not the votes.
    fn follow_restart_and_snapshot(&mut self, node: &MultiPaxos) {
        let log = node.log();
        self.all = self.all.min(log.chosen()).max(log.snapshot().slot);
        while self.slots.first_key_value().is_some_and(|(slot, _)| *slot <= log.snapshot().slot) {
            self.slots.pop_first();
        }
    }

    /// Extends the chosen prefix by the chosen values that have become durable.
    fn record_chosen(&mut self, node: &MultiPaxos) {
        let log = node.log();
        while self.all < log.chosen() && node.is_durable(self.all.next()) {
            self.all = self.all.next();
            let value = log.value(self.all).map_or(0, digest);
            self.slots.insert(self.all, Held { ballot: Ballot::default(), digest: value });
        }
    }

    /// Checks that each slot that had a durable value still has a vote, or is chosen.
    fn check_none_forgotten(&self, node: &MultiPaxos) -> Result<(), BrokenInvariant> {
        let log = node.log();
        let is_lost = |slot: &&Slot| **slot > log.chosen() && !log.votes().contains_key(slot);
        let mut after_prefix = self.slots.keys().rev().take_while(|slot| **slot > self.all);
        match after_prefix.find(is_lost) {
            Some(slot) => Err(BrokenInvariant::new(
                "votes kept",
                format!("{} had accepted a value in slot {slot}, and has forgotten it", node.id()),
            )),
            None => Ok(()),
        }
    }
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
        disk.follow_restart_and_snapshot(node);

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

        disk.record_chosen(node);
        disk.check_none_forgotten(node)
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
            let has_on_disk = |node: NodeId| {
                let disk = self.nodes.get(&node);
                let held = disk.and_then(|disk| disk.slots.get(&slot));
                held.is_some_and(|held| held.digest == digest(value))
            };
            if !log.members().decide(slot, has_on_disk) {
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
