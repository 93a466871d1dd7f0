//! The invariants of a group: the conditions of consensus, and one initial clique.

use alloc::format;

use super::{Clique, Process};
use crate::BrokenInvariant;
use crate::consensus::binary::{BinaryProcess as _, invariants};

/// The part of a group's past that the properties need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The history for agreement and validity, which all protocols for one bit share.
    consensus: invariants::History,
    /// The initial clique that the first process to decide has found.
    clique: Option<Clique>,
}

impl History {
    /// Observes a process after one of its steps.
    ///
    /// # Errors
    /// The first property that does not hold, as a sentence: those of consensus, or that all find
    /// the same initial clique (section 4 of the paper).
    pub fn observe(&mut self, process: &Process) -> Result<(), BrokenInvariant> {
        if process.decision().is_some()
            && let Some(found) = process.clique()
        {
            let first = self.clique.get_or_insert_with(|| found.clone());
            if first.members != found.members {
                let sentence =
                    format!("{} finds the initial clique {found}, and others {first}", process.id());
                return Err(BrokenInvariant::new("one clique", sentence));
            }
        }
        self.consensus.observe(process)
    }
}
