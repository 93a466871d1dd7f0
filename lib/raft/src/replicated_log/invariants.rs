//! The guarantees of every replicated log to its state machines and its clients.
//!
//! A [`History`] sees what nodes report and answer, not their state. So the same one serves all
//! implementations.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use synod_machine::{BrokenInvariant, NodeId, Observed, RequestId};

use super::{Entry, ReplicatedLog, Report, Slot, Value};

/// The part of a group's past that the properties need.
#[derive(Clone, Debug, Default, Hash)]
pub struct History {
    /// The common log, with the first node that reported each value.
    log: BTreeMap<Slot, (NodeId, Value)>,
    /// The last slot that each node has reported since its last start.
    reported: BTreeMap<NodeId, Slot>,
    /// For each unanswered read, the last slot that any node had reported when it arrived.
    reads: BTreeMap<RequestId, Slot>,
}

impl History {
    /// The last slot whose value some node has reported.
    pub fn chosen(&self) -> Slot {
        self.log.last_key_value().map_or(Slot(0), |(slot, _)| *slot)
    }

    /// The common log so far.
    pub fn log(&self) -> &BTreeMap<Slot, (NodeId, Value)> {
        &self.log
    }

    /// The last slot that a node has reported since its last start.
    pub fn reported(&self, node: NodeId) -> Slot {
        self.reported.get(&node).copied().unwrap_or_default()
    }

    /// Notes that a node starts, with a state machine that includes the log up to `slot`.
    pub fn started(&mut self, node: NodeId, slot: Slot) {
        self.reported.insert(node, slot);
    }

    /// Checks and notes a node's report.
    ///
    /// # Errors
    /// The property that does not hold: `prefix` or `agreement`.
    pub fn report(&mut self, node: NodeId, report: &Report) -> Result<(), BrokenInvariant> {
        match report {
            Report::Chosen(entries) => entries.iter().try_for_each(|entry| self.entry(node, entry)),
            Report::Restored(slot) if *slot > self.chosen() => {
                let sentence =
                    format!("{node} is restored to {slot}, and only {} slots are chosen", self.chosen());
                Err(BrokenInvariant::new("prefix", sentence))
            }
            Report::Restored(slot) => {
                self.started(node, *slot);
                Ok(())
            }
        }
    }

    /// Checks one reported value for prefix and agreement (Lamport 2001, section 2.1, for each
    /// slot).
    fn entry(&mut self, node: NodeId, entry: &Entry) -> Result<(), BrokenInvariant> {
        let expected = self.reported(node).next();
        if entry.slot != expected {
            let sentence = format!("{node} reports slot {}, and slot {expected} is next", entry.slot);
            return Err(BrokenInvariant::new("prefix", sentence));
        }
        self.reported.insert(node, entry.slot);
        let (first, value) = self.log.entry(entry.slot).or_insert_with(|| (node, entry.value.clone()));
        if *value != entry.value {
            let sentence =
                format!("in slot {} {first} has {value:?}, {node} has {:?}", entry.slot, entry.value);
            return Err(BrokenInvariant::new("agreement", sentence));
        }
        Ok(())
    }

    /// Notes that a client's read arrived at a node when [`History::chosen`] was `chosen`.
    pub fn asked(&mut self, read: RequestId, chosen: Slot) {
        self.reads.insert(read, chosen);
    }

    /// Checks a node's answer to a read, which names the slot to read at.
    ///
    /// # Errors
    /// `linearizable reads`, if more was chosen when the read arrived (Herlihy and Wing 1990).
    pub fn answered(&mut self, node: NodeId, read: RequestId, slot: Slot) -> Result<(), BrokenInvariant> {
        match self.reads.remove(&read) {
            Some(floor) if slot < floor => Err(BrokenInvariant::new(
                "linearizable reads",
                format!("{node} answers a read at {slot}, and {floor} was chosen when the read arrived"),
            )),
            _ => Ok(()),
        }
    }
}

/// The `Describe::History` of an implementation: one history for its own invariants, and one for
/// those of the log.
#[derive(Clone, Debug, Default)]
pub struct Histories<H> {
    /// The history for the implementation's own invariants.
    pub own: H,
    /// The history of the log.
    pub log: History,
    /// The reports of the current step. They are checked after the implementation's own
    /// invariants, which name the cause of a violation more exactly.
    reports: Vec<(NodeId, Report)>,
}

impl<H> Histories<H> {
    /// Checks the log after the implementation has checked its own invariants.
    ///
    /// # Errors
    /// The property of the log that does not hold.
    pub fn observe<L: ReplicatedLog>(
        &mut self,
        node: NodeId,
        seen: Observed<'_, L>,
    ) -> Result<(), BrokenInvariant> {
        match seen {
            Observed::Restart { .. } => self.log.started(node, Slot(0)),
            Observed::Event(event) => {
                if let Some(report) = L::report(event) {
                    self.reports.push((node, report));
                }
            }
            // A step is observed after its events, so its reports are complete by then.
            _ => {
                for (node, report) in self.reports.drain(..) {
                    self.log.report(node, &report)?;
                }
            }
        }
        Ok(())
    }
}
