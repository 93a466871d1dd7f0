//! The invariants of the heartbeat detectors.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use synod_machine::NodeId;

use super::{Detector, Event, State};

/// For each process, the processes that have suspected it so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Suspicions(BTreeMap<NodeId, BTreeSet<NodeId>>);

impl Suspicions {
    /// Records an event of the detector of `node`.
    pub fn observe(&mut self, node: NodeId, event: &Event) {
        if let Event::Suspected(suspect) = event {
            self.0.entry(*suspect).or_default().insert(node);
        }
    }

    /// Confirmation: a process counts as failed only after the configured number of processes have
    /// suspected it.
    ///
    /// # Errors
    /// The process that counts as failed, and how many have suspected it.
    pub fn confirmation(&self, node: NodeId, detector: &Detector) -> Result<(), String> {
        let wanted = detector.config().confirmations as usize;
        for failed in detector.in_state(State::Failed) {
            let suspecting = self.0.get(&failed).map_or(0, BTreeSet::len);
            if suspecting < wanted {
                return Err(format!(
                    "{node} considers {failed} failed: expected {wanted} processes that suspect it, found {suspecting}"
                ));
            }
        }
        Ok(())
    }
}
