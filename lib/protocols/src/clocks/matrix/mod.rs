//! The matrix clock: what each process knows of what the others know, and a log that discards the
//! records that all of them have.
//!
//! # The problem
//!
//! Processes write records into a log that all of them should have. Messages may be lost, so a
//! record is sent until its receiver is known to have it, and kept until all are. A vector clock
//! shows which events a process knows, but not which events the others know.
//!
//! # The rules
//!
//! Wuu and Bernstein 1984 ("Efficient solutions to the replicated log and dictionary problems").
//! `MC[k]` is the vector clock of process `k` as far as this process knows it, and `MC[i]` is its
//! own.
//!
//! 1. Each process counts its events in `MC[i][i]`. The number of a record is that of its event.
//! 2. A message carries the matrix, and the records that its receiver `k` is not known to have:
//!    those of `j` with a number above `MC[k][j]`.
//! 3. A receiver adds the records that are new to it. It takes the maximum of its own row and the
//!    sender's, and of each other row and the same row of the message.
//! 4. It discards the records that every row covers: those of `j` with a number of at most
//!    `MC[k][j]` for all `k`, its author and this process included.
//!
//! [`MatrixClock`] is the clock alone, [`ReplicatedLog`] the log with it.
//!
//! # What is guaranteed
//!
//! If an event happened before another, its record was in the log of the other's process then, or
//! was already discarded there. Every row is true: its process has all these records. So a record
//! is discarded only when all processes have it. The own row is a [vector clock](super::vector),
//! and represents exactly what happened before what. `invariants.rs` checks this.
//!
//! # What is assumed
//!
//! The processes are known, and stay the same. Messages may be lost, repeated and reordered. A
//! process that restarts must continue its clock and its log, or use a new id.
//!
//! # What it costs
//!
//! N² numbers per message and process. If all processes send to all others, a record is discarded
//! after two rounds of messages. A silent process prevents this: its row does not advance, so the
//! others keep all later records.
//!
//! # What is left out
//!
//! The dictionary of the paper, which applies the records as insertions and deletions. Its second
//! algorithm, which sends a part of the matrix only. Removal of a process that is gone for good,
//! which the others must agree on.
//!
//! # Example
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::clocks::ReplicatedLog;
//!
//! let (p1, p2) = (NodeId(1), NodeId(2));
//! let (mut one, mut two) = (ReplicatedLog::new(p1, [p1, p2]), ReplicatedLog::new(p2, [p1, p2]));
//! one.append("x");
//! assert_eq!(two.receive(p1, &one.send_to(p2)).len(), 1);
//! assert_eq!((one.len(), two.len()), (1, 0), "p1 does not know yet that p2 has x");
//! one.receive(p2, &two.send_to(p1));
//! assert_eq!((one.len(), two.len()), (0, 0));
//! ```

pub mod invariants;
mod log;

use alloc::collections::BTreeMap;

use synod_machine::NodeId;

use super::version_vector::{Dot, VersionVector};

pub use log::{ReplicatedLog, Update};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The vector clock of each process, as far as one process knows it.
pub type Matrix = BTreeMap<NodeId, VersionVector>;

/// The clock of one process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MatrixClock {
    me: NodeId,
    /// A row for each process.
    rows: Matrix,
}

impl MatrixClock {
    /// The clock of the process `me` before its first event.
    pub fn new(me: NodeId, processes: impl IntoIterator<Item = NodeId>) -> Self {
        let rows = processes.into_iter().chain([me]).map(|process| (process, VersionVector::new()));
        MatrixClock { me, rows: rows.collect() }
    }

    /// Its own row: the vector of the last event.
    pub fn now(&self) -> &VersionVector {
        &self.rows[&self.me]
    }

    /// The vector clock of each process, as far as this one knows it.
    pub fn rows(&self) -> &Matrix {
        &self.rows
    }

    /// Records a local event or a send, and returns its dot: this process and the event's number.
    pub fn tick(&mut self) -> Dot {
        self.rows.entry(self.me).or_default().advance(self.me)
    }

    /// Records the receive of a message with the matrix `sent` (rule 3), and returns its dot.
    pub fn receive(&mut self, from: NodeId, sent: &Matrix) -> Dot {
        // The sender's own row, which is its vector clock.
        let theirs = sent.get(&from).map(|row| self.credible_part(row)).unwrap_or_default();
        for (process, row) in &mut self.rows {
            let Some(sent_row) = sent.get(process) else { continue };
            for (node, count) in sent_row.iter() {
                // The sender cannot know that a process has an event of which it does not know
                // itself. So a higher count is invalid.
                if count <= theirs.get(node) {
                    row.raise(*node, count);
                }
            }
        }
        self.rows.entry(self.me).or_default().merge(&theirs);
        self.tick()
    }

    /// The counters of a sender's own row that can be true.
    fn credible_part(&self, row: &VersionVector) -> VersionVector {
        let own = self.now();
        // No other process can know more events of this one than it does itself.
        let possible =
            row.credible_to(own).filter(|(node, count)| **node != self.me || *count <= own.get(node));
        possible.map(|(node, count)| (*node, count)).collect()
    }

    /// Whether a process is known to have the record of an event.
    pub fn is_known_to(&self, process: NodeId, event: &Dot) -> bool {
        self.rows.get(&process).is_some_and(|row| row.contains(event))
    }

    /// Whether every row covers an event (rule 4).
    pub fn is_known_to_all(&self, event: &Dot) -> bool {
        self.rows.values().all(|row| row.contains(event))
    }
}
