//! The invariants of a group: the conditions of consensus, and the two facts on which they rest.

use alloc::collections::BTreeMap;
use alloc::format;

use synod_machine::NodeId;

use super::Process;
use crate::BrokenInvariant;
use crate::consensus::binary::{BinaryProcess, Bit, invariants};

/// The part of a group's past that the properties need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    /// The history for agreement and validity, which all protocols for one bit share.
    consensus: invariants::History,
    /// For each round, the first process that proposed a value, and that value.
    proposals: BTreeMap<u64, (NodeId, Bit)>,
    /// The decision of the earliest round.
    decided: Option<Decided>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Decided {
    round: u64,
    by: NodeId,
    value: Bit,
}

impl History {
    /// Observes a process after one of its steps.
    ///
    /// # Errors
    /// The first property that does not hold, as a sentence.
    pub fn observe(&mut self, process: &Process) -> Result<(), BrokenInvariant> {
        self.one_proposal_a_round(process)?;
        self.decisions_bind(process)?;
        self.consensus.observe(process)
    }

    /// All proposals of a round name the same value, because each has a majority of all reports.
    fn one_proposal_a_round(&mut self, process: &Process) -> Result<(), BrokenInvariant> {
        let id = process.id();
        let round = process.round();
        let Some(value) = process.proposal() else { return Ok(()) };
        let (first, known) = *self.proposals.entry(round).or_insert((id, value));
        if known == value {
            return Ok(());
        }
        let sentence = format!("in round {round}, {first} proposes {known}, and {id} {value}");
        Err(BrokenInvariant::new("one value a round", sentence))
    }

    /// After a round in which a process has decided, every process has the decided value.
    fn decisions_bind(&mut self, process: &Process) -> Result<(), BrokenInvariant> {
        let id = process.id();
        if let (Some(round), Some(value)) = (process.decided_in(), process.decision())
            && self.decided.is_none_or(|earliest| round < earliest.round)
        {
            self.decided = Some(Decided { round, by: id, value });
        }

        let Some(Decided { round, by: first, value: decided }) = self.decided else { return Ok(()) };
        match process.value() {
            Some(value) if process.round() > round && value != decided => {
                let now = process.round();
                let sentence =
                    format!("{first} has decided {decided} in round {round}, and {id} has {value} in {now}");
                Err(BrokenInvariant::new("decisions bind", sentence))
            }
            _ => Ok(()),
        }
    }
}
