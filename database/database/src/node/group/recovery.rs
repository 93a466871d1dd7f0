//! Notices that a member has lost data, and follows its recovery.
//!
//! Such a member has also forgotten its boot numbers, which name its changes, its requests about
//! leases and its calls to other replicas. So it sends none of these, and to its clients it has no
//! leader. It gets a new number in three steps:
//!
//! 1. Raft's recovery ends with a barrier, an empty entry that the leader appends for it. When the
//!    replica has applied that, the session table has the member's last boot that made a change.
//! 2. The member proposes a *claim*: a change without any effect, whose boot number is far above
//!    that one. Its own number, which was 0 so far, is now far above the claim's.
//! 3. When the session table has reached the claim's number, the member serves again.
//!
//! If the member loses its data once more, the next barrier follows the claim in the log. So the
//! next life gets a higher number, even if no other change of this life has been applied yet.

use bytes::Bytes;
use synod_raft::{self as raft, Contradiction, Index, Raft};
use synod_storage::mvcc::{Operation, TxnRequest};

use super::consensus::{Consensus, RaftRequest};
use super::proposals::SEQUENCES_MAX;
use crate::Level;
use crate::change::{Change, Envelope};
use crate::level::exit_with;
use crate::lives::REPLACE;
use crate::node::effects::Fx;
use crate::node::{Job, Message, NodeConfig};

/// The sequence number of a claim. No client's request has it.
const CLAIM_SEQUENCE: u64 = SEQUENCES_MAX;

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
    /// The session table has not reached the claim's boot number yet.
    Claiming(Claim),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Claim {
    boot: u64,
    /// Whether it has been seen among the committed entries. It is not sent again then.
    is_committed: bool,
    /// The applied index at which the replica was last asked for the last boot.
    asked_at: Index,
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

    /// Asks the replica for the last boot: once it has applied the barrier, and again whenever it may
    /// have applied the claim. A snapshot can bring the claim, so the log need not show it.
    pub fn advance(&mut self, consensus: &Consensus, fx: &mut Fx<'_, '_>) {
        let applied = consensus.applied();
        match &mut self.stage {
            Stage::CatchingUp if consensus.raft.recovered_at().is_some_and(|barrier| barrier <= applied) => {
                self.stage = Stage::Asked;
                fx.work(Job::LastBoot);
            }
            Stage::Claiming(claim) if claim.asked_at < applied => {
                claim.asked_at = applied;
                fx.work(Job::LastBoot);
            }
            _ => {}
        }
    }

    /// Takes the replica's answer. Returns whether it ends the recovery, because it shows the claim.
    pub fn take_last_boot(&mut self, last: u64) -> bool {
        match self.stage {
            Stage::Asked => self.stage = Stage::Answered(last),
            Stage::Claiming(claim) if last >= claim.boot => {
                self.stage = Stage::None;
                return true;
            }
            // The replica may have been asked several times for the claim.
            _ => {}
        }
        false
    }

    /// The last boot of this member that has changed something, once the replica has told it. The
    /// node then begins the claim. `None` in all other stages.
    pub fn last_boot(&self) -> Option<u64> {
        if let Stage::Answered(boot) = self.stage { Some(boot) } else { None }
    }

    /// Begins to send the claim of this boot number.
    pub fn claim(&mut self, boot: u64, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        self.stage = Stage::Claiming(Claim { boot, is_committed: false, asked_at: Index(0) });
        self.send_claim(consensus, fx);
    }

    /// Records that a change in this member's name is committed, with these numbers. Only the claim
    /// counts: an earlier life's change may have its boot number, and never reach the session table.
    pub fn note_committed(&mut self, boot: u64, sequence: u64) {
        if let Stage::Claiming(claim) = &mut self.stage {
            claim.is_committed |= boot == claim.boot && sequence == CLAIM_SEQUENCE;
        }
    }

    /// Sends the claim to the leader, if there is one. The timer repeats that until it is committed.
    pub fn send_claim(&self, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        let Stage::Claiming(Claim { boot, is_committed: false, .. }) = self.stage else { return };
        fx.arm_resend_timer();
        let Some(leader) = consensus.raft.leader() else { return };

        let claim = encode_claim(consensus, boot);
        if leader == consensus.me {
            consensus.request(RaftRequest::Untracked, raft::Command::ProposeInTerm(consensus.term, claim));
        } else {
            fx.send(leader, Message::Forward(vec![claim]));
        }
    }
}

/// The envelope of a claim. An empty list of checkpoints never has an effect, while an empty
/// transaction takes a revision in a divided keyspace. But a leader drops a change that would raise
/// the format level while a member is down. So a log below the level of checkpoints, which cannot be
/// divided, gets the transaction.
fn encode_claim(consensus: &Consensus, boot: u64) -> Bytes {
    let change = if consensus.level() >= Level::LEASE_CHECKPOINTS {
        Change::LeaseCheckpoint(Vec::new())
    } else {
        Change::Store(Operation::Txn(TxnRequest::default()))
    };
    let name = (consensus.me, boot, CLAIM_SEQUENCE);
    let floor = 0;
    Envelope::new(name, floor, change).encode()
}
