//! Notices that a member has lost data, and follows its recovery.
//!
//! Such a member has also forgotten its boot numbers, which name its changes, its requests about
//! leases and its calls to other replicas. So it has the boot number 0 and sends none of these. To
//! its clients it has no leader. Raft's recovery ends with a barrier, an empty entry that the
//! leader appends for it. When the replica has applied that, the session table has the member's
//! last boot, and the node continues with a later one.

use synod_raft::{Contradiction, Raft};

use super::consensus::Consensus;
use crate::level::exit_with;
use crate::lives::REPLACE;
use crate::node::effects::Fx;
use crate::node::{Job, NodeConfig};

pub(in crate::node) struct Recovery {
    stage: Stage,
    has_lost_data: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// There is no recovery, or it is over.
    None,
    /// Raft has not recovered yet, or the replica has not applied the barrier.
    CatchingUp,
    /// The replica has been asked for the last boot.
    Asked,
    /// The replica has answered with this boot number.
    Answered(u64),
}

impl Recovery {
    /// Begins the recovery, if the configuration asks for one.
    pub fn new(config: &NodeConfig) -> Self {
        Recovery {
            stage: if config.recovers { Stage::CatchingUp } else { Stage::None },
            has_lost_data: false,
        }
    }

    pub fn is_under_way(&self) -> bool {
        self.stage != Stage::None
    }

    /// Whether this member has ended because its own log lacks what it once had.
    pub fn has_lost_data(&self) -> bool {
        self.has_lost_data
    }

    /// Ends the member if its leader has contradicted its log.
    pub fn follow_step(&mut self, raft: &Raft) {
        if let Some(contradiction) = raft.contradiction() {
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
    }

    /// Ends the member if the log has a change in its name that this life did not propose. Its
    /// result would be mistaken for the answer to a client that is waiting now. `boot` is the
    /// change's boot number, and `has_known_sequence` says that this life has used its sequence
    /// number.
    pub fn check_own_change(&mut self, own_boot: u64, boot: u64, has_known_sequence: bool) {
        let is_of_other_life = boot > own_boot || (boot == own_boot && !has_known_sequence);
        if is_of_other_life && !self.is_under_way() {
            self.has_lost_data = true;
            exit_with(format!(
                "expected changes of this member's start number {own_boot} or earlier ones in the log, found one of \
                 another start with the number {boot}. Its data directory is an older copy"
            ));
        }
    }

    /// Asks the replica for the last boot, once it has applied the barrier.
    pub fn advance(&mut self, consensus: &Consensus, fx: &mut Fx<'_, '_>) {
        if self.stage == Stage::CatchingUp
            && consensus.raft.recovered_at().is_some_and(|barrier| barrier <= consensus.applied())
        {
            self.stage = Stage::Asked;
            fx.work(Job::LastBoot);
        }
    }

    pub fn take_last_boot(&mut self, boot: u64) {
        self.stage = Stage::Answered(boot);
    }

    /// The last boot of this member that has changed something, once the replica has told it. The
    /// node then ends the recovery. `None` in all other stages.
    pub fn last_boot(&self) -> Option<u64> {
        if let Stage::Answered(boot) = self.stage { Some(boot) } else { None }
    }

    pub fn finish(&mut self) {
        self.stage = Stage::None;
    }
}
