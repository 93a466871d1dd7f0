//! The conditions of consensus, except termination (Fischer, Lynch and Paterson, 1985, section 2,
//! which calls them partial correctness).

use alloc::collections::BTreeSet;
use alloc::format;

use synod_machine::NodeId;

use crate::BrokenInvariant;

use super::{BinaryProcess, Bit};

/// The values that were proposed and decided so far, also by processes that have crashed since.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    proposed: BTreeSet<Bit>,
    /// The first process that decided, and its value.
    decided: Option<(NodeId, Bit)>,
}

impl History {
    /// Observes a process after one of its steps.
    ///
    /// # Errors
    /// `agreement`: no two processes decide different values. `validity`: a value that is decided
    /// was the input of a process.
    pub fn observe(&mut self, process: &impl BinaryProcess) -> Result<(), BrokenInvariant> {
        if let Some(input) = process.input() {
            self.proposed.insert(input);
        }

        let Some(value) = process.decision() else { return Ok(()) };
        let (first, known) = *self.decided.get_or_insert((process.id(), value));
        if known != value {
            let sentence = format!("{first} has decided {known}, and {} {value}", process.id());
            return Err(BrokenInvariant::new("agreement", sentence));
        }
        if !self.proposed.contains(&value) {
            let sentence = format!("{} has decided {value}, which nobody proposed", process.id());
            return Err(BrokenInvariant::new("validity", sentence));
        }
        Ok(())
    }

    /// The value that was decided first, and by whom.
    pub fn decided(&self) -> Option<(NodeId, Bit)> {
        self.decided
    }
}
