//! The invariants of the levels of suspicion.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use synod_machine::NodeId;

use super::{Event, Phi};

/// The last threshold that each process has reported for each other one since that one's last
/// heartbeat. A key is the reporting process and the watched one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Levels(BTreeMap<(NodeId, NodeId), Phi>);

impl Levels {
    /// Accruement (Hayashibara and others 2004): from one heartbeat to the next the level only
    /// rises, so a threshold is reached once, after all lower ones.
    ///
    /// # Errors
    /// The threshold that was reached, and the one before.
    pub fn observe(&mut self, node: NodeId, event: &Event) -> Result<(), String> {
        match event {
            Event::Trusted(other) => {
                self.0.remove(&(node, *other));
            }
            Event::Reached(other, phi) => {
                let before = self.0.insert((node, *other), *phi);
                if let Some(before) = before
                    && before >= *phi
                {
                    return Err(format!(
                        "{node} reports {other} at phi {phi:?}: expected a level above {before:?}, where it was"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Forgets what a process has reported, because it has restarted.
    pub fn restarted(&mut self, node: NodeId) {
        self.0.retain(|(by, _), _| *by != node);
    }
}
