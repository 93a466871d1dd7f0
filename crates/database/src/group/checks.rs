//! Ends a member that finds out that it, or another member, has lost acknowledged data.

use synod_protocols::consensus::raft::Contradiction;

use super::Group;
use crate::level::exit_with;
use crate::lives::REPLACE;

impl Group {
    /// Ends the member if its leader has contradicted its log.
    pub(super) fn check_leader(&self) {
        let Some(contradiction) = self.raft.contradiction() else { return };
        exit_with(match contradiction {
            Contradiction::Committed { leader, .. } => format!(
                "{contradiction}. The leader, {:x}, was elected by a member on an empty disk or an older copy of its \
                 directory, and lacks acknowledged writes that this member has. Keep this directory. To go on with its \
                 writes, stop all members and start this one with --force-new-cluster; to go on without them, {REPLACE}",
                leader.0
            ),
            _ => format!(
                "{contradiction}. Its data directory is an older copy, or has lost its end: {REPLACE}"
            ),
        })
    }

    /// Ends the member if the log has a change in its name that this life did not propose. Its
    /// result would be mistaken for the answer to a client that is waiting now.
    pub(super) fn check_own_change(&self, boot: u64, sequence: u64) {
        let is_proposed =
            self.first_sequence.is_some_and(|first| (first..self.next_sequence).contains(&sequence));
        if boot > self.boot || (boot == self.boot && !is_proposed) {
            exit_with(format!(
                "expected changes of this member's start number {} or earlier ones in the log, found one of another \
                 start with the number {boot}. Its data directory is an older copy: {REPLACE}",
                self.boot
            ));
        }
    }
}
