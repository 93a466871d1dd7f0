//! Ends a member that finds out that it, or another member, has lost acknowledged data.

use synod_raft::Contradiction;

use super::Group;
use crate::level::exit_with;
use crate::lives::REPLACE;

impl Group {
    /// Whether this member has ended because its own log lacks what it once had. It can
    /// [recover](crate::Node::recover) at its next start.
    pub fn has_lost_data(&self) -> bool {
        self.has_lost_data
    }

    /// Ends the member if its leader has contradicted its log.
    pub(super) fn check_leader(&mut self) {
        let Some(contradiction) = self.raft.contradiction() else { return };
        self.has_lost_data = matches!(contradiction, Contradiction::Acknowledged { .. });
        exit_with(match contradiction {
            Contradiction::Committed { leader, .. } => format!(
                "{contradiction}. The leader, {:x}, was elected by a member on an empty disk or an older copy of its \
                 directory, and lacks acknowledged writes that this member has. Keep this directory. To go on with its \
                 writes, stop all members and start this one with --force-new-cluster; to go on without them, {REPLACE}",
                leader.0
            ),
            _ => format!("{contradiction}. Its data directory is an older copy, or has lost its end"),
        })
    }

    /// Ends the member if the log has a change in its name that this life did not propose. Its
    /// result would be mistaken for the answer to a client that is waiting now.
    pub(super) fn check_own_change(&mut self, boot: u64, sequence: u64) {
        let is_proposed =
            self.first_sequence.is_some_and(|first| (first..self.next_sequence).contains(&sequence));
        if !self.is_recovering() && (boot > self.boot || (boot == self.boot && !is_proposed)) {
            self.has_lost_data = true;
            exit_with(format!(
                "expected changes of this member's start number {} or earlier ones in the log, found one of another \
                 start with the number {boot}. Its data directory is an older copy",
                self.boot
            ));
        }
    }
}
