//! The replicated log: it keeps a record until the matrix shows that all processes have it.
//!
//! The rules are numbered as in the parent module. A record is named by the `Dot` of the event that
//! appended it.

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};
use synod_machine::{NodeId, Wall};

use super::{Matrix, MatrixClock};
use crate::clocks::stamped::LogicalClock;
use crate::clocks::version_vector::{Dot, VersionVector};
use crate::words::few;

/// The stamp that a message carries.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Update<T> {
    /// The sender's matrix.
    pub matrix: Matrix,
    /// The records that the receiver is not known to have, causes before effects.
    pub records: Vec<(Dot, T)>,
}

impl<T> fmt::Debug for Update<T> {
    /// The matrix, a row for each process, and the number of records: `[7 0 7|0 0 0|0 0 5], 2 records`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (index, row) in self.matrix.values().enumerate() {
            let counters = self.matrix.keys().map(|process| row.get(process));
            write!(f, "{}{}", if index == 0 { "" } else { "|" }, few(counters, usize::MAX))?;
        }
        write!(f, "], {} records", self.records.len())
    }
}

/// The log of one process, with its clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReplicatedLog<T> {
    clock: MatrixClock,
    /// The records in the order of arrival: causes before effects.
    records: Vec<(Dot, T)>,
    /// Zero, except for a planted bug: a record is discarded although this many processes may lack
    /// it.
    forgotten: usize,
}

impl<T: Clone> ReplicatedLog<T> {
    /// The empty log of the process `me`.
    pub fn new(me: NodeId, processes: impl IntoIterator<Item = NodeId>) -> Self {
        ReplicatedLog { clock: MatrixClock::new(me, processes), records: Vec::new(), forgotten: 0 }
    }

    /// Plants a bug: a record is discarded although this many processes may lack it.
    #[doc(hidden)]
    #[must_use]
    pub fn forgetting(mut self, processes: usize) -> Self {
        self.forgotten = processes;
        self
    }

    /// What this process knows of the events that each process has seen.
    pub fn clock(&self) -> &MatrixClock {
        &self.clock
    }

    /// The records that another process may lack, causes before effects.
    pub fn records(&self) -> &[(Dot, T)] {
        &self.records
    }

    /// Number of records that are kept.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether no record is kept.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Adds a record of this process, and returns its dot.
    pub fn append(&mut self, value: T) -> Dot {
        let event = self.clock.tick();
        self.records.push((event, value));
        self.discard();
        event
    }

    /// Records the send of a message to a process, and returns what it carries (rule 2).
    pub fn send_to(&mut self, to: NodeId) -> Update<T> {
        self.clock.tick();
        let lacks = |(event, _): &&(Dot, T)| !self.clock.is_known_to(to, event);
        Update {
            matrix: self.clock.rows().clone(),
            records: self.records.iter().filter(lacks).cloned().collect(),
        }
    }

    /// Records the receive of a message (rules 3 and 4). Returns the records that are new here,
    /// causes before effects.
    pub fn receive(&mut self, from: NodeId, update: &Update<T>) -> Vec<(Dot, T)> {
        let known = self.clock.now();
        let is_new = |(event, _): &&(Dot, T)| !known.contains(event);
        let records: Vec<(Dot, T)> = update.records.iter().filter(is_new).cloned().collect();
        self.clock.receive(from, &update.matrix);
        self.records.extend(records.iter().cloned());
        self.discard();
        records
    }

    /// Discards the records that all processes have (rule 4).
    fn discard(&mut self) {
        let Self { clock, records, forgotten } = self;
        let lacking = |event: &Dot| clock.rows().values().filter(|row| !row.contains(event)).count();
        records.retain(|(event, _)| lacking(event) > *forgotten);
    }
}

/// As the clock of a `Stamped` machine, the log gets an empty record for each local event.
impl LogicalClock for ReplicatedLog<()> {
    type Stamp = Update<()>;
    type Reading = VersionVector;

    fn local(&mut self, _: Wall) {
        self.append(());
    }

    fn send(&mut self, to: NodeId, _: Wall) -> Update<()> {
        self.send_to(to)
    }

    fn receive(&mut self, from: NodeId, stamp: &Update<()>, _: Wall) {
        ReplicatedLog::receive(self, from, stamp);
    }

    fn reading(&self) -> VersionVector {
        self.clock.now().clone()
    }
}
