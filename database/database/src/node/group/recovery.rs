//! Notices that a member has lost data, and follows its recovery.
//!
//! Such a member has also forgotten its boot numbers, which name its changes, its requests about
//! leases and its calls to other replicas. So it has the boot number 0 and sends none of these. To
//! its clients it has no leader. Raft's recovery ends with a barrier, an empty entry that the
//! leader appends for it. When the replica has applied that, the session table has the last boot
//! from which a change of this member was applied.
//!
//! The member then sends a *claim*: a change without any effect, whose boot number is far above
//! that one. Only when the session table has reached that number does the node go on, with a still
//! higher one. If it loses its data again, the next barrier follows the claim, so the next life gets
//! a higher number than this one, even if none of this life's own changes has been applied yet.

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
    /// The replica has answered, and the node has to choose a boot number.
    Answered(LastBoot),
    /// The claim is sent until the session table has reached its boot number.
    Claiming {
        boot: u64,
        /// The applied index at which the replica was last asked for the last boot.
        asked_at: Index,
    },
}

/// The boot number that the session table has for this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum LastBoot {
    BeforeClaim(u64),
    AfterClaim(u64),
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
            Stage::Claiming { asked_at, .. } if *asked_at < applied => {
                *asked_at = applied;
                fx.work(Job::LastBoot);
            }
            _ => {}
        }
    }

    /// Takes the replica's answer. Those that come after the one that shows the claim are ignored.
    pub fn take_last_boot(&mut self, last: u64) {
        match self.stage {
            Stage::Asked => self.stage = Stage::Answered(LastBoot::BeforeClaim(last)),
            Stage::Claiming { boot, .. } if last >= boot => {
                self.stage = Stage::Answered(LastBoot::AfterClaim(last));
            }
            _ => {}
        }
    }

    /// The replica's answer, if the node has to act on it now.
    pub fn last_boot(&self) -> Option<LastBoot> {
        if let Stage::Answered(last) = self.stage { Some(last) } else { None }
    }

    /// Begins to send the claim of this boot number.
    pub fn claim(&mut self, boot: u64, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        self.stage = Stage::Claiming { boot, asked_at: Index(0) };
        self.send_claim(consensus, fx);
    }

    /// Sends the claim to the leader, if there is a claim and a leader. The timer repeats that.
    pub fn send_claim(&self, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        let Stage::Claiming { boot, .. } = self.stage else { return };
        fx.arm_resend_timer();
        let Some(leader) = consensus.raft.leader() else { return };

        let claim = encode_claim(consensus, boot);
        if leader == consensus.me {
            consensus.request(RaftRequest::Untracked, raft::Command::ProposeInTerm(consensus.term, claim));
        } else {
            fx.send(leader, Message::Forward(vec![claim]));
        }
    }

    pub fn finish(&mut self) {
        self.stage = Stage::None;
    }
}

/// The envelope of a claim. Its change must not raise the format level of the log: a leader drops
/// such a change while any member is down. An empty transaction has the first level, but would take
/// a revision in a divided keyspace.
fn encode_claim(consensus: &Consensus, boot: u64) -> Bytes {
    let change = if consensus.level() >= Level::LEASE_CHECKPOINTS {
        Change::LeaseCheckpoint(Vec::new())
    } else {
        Change::Store(Operation::Txn(TxnRequest::default()))
    };
    // No client's request has this sequence number.
    let name = (consensus.me, boot, SEQUENCES_MAX);
    let floor = 0;
    Envelope::new(name, floor, change).encode()
}
