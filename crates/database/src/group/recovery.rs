//! The group's part in the recovery of a member that has lost data.
//!
//! Such a member has also forgotten its boot numbers, which name its changes, its requests about
//! leases and its calls to other replicas. So it has the boot number 0 and sends none of these. To
//! its clients it has no leader. When Raft has recovered and the replica has applied the barrier,
//! the session table has the member's last boot, and the node continues with a later one.

use synod_machine::{Context, NodeId};
use synod_raft::{self as raft, Raft, RecoveryFlaw, RecoveryMessage};

use super::scope::RaftOutput;
use super::{Fx, Group};
use crate::routing::ToReplica;
use crate::{Job, MemberMessage, Message};

/// The stage of a group's recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Recovery {
    /// There is none, or it is over.
    #[default]
    None,
    CatchingUp,
    /// The replica has been asked for the last boot.
    Asked,
    /// It has answered with this number.
    Answered(u64),
}

impl Group {
    /// Whether this member has lost data, and does not serve clients yet.
    pub fn is_recovering(&self) -> bool {
        self.recovery != Recovery::None
    }

    pub(crate) fn recover(&mut self, flaw: Option<RecoveryFlaw>) {
        self.recovery = Recovery::CatchingUp;
        self.raft.recover();
        self.raft.set_recovery_flaw(flaw);
    }

    pub(crate) fn receive_recovery_message(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        message: RecoveryMessage,
        fx: &mut Fx<'_, '_>,
    ) {
        self.with_raft(fx, |raft: &mut Raft, fx| raft.receive_recovery_message(cx, from, message, fx));
        self.run_raft(cx, fx);
    }

    pub(super) fn send_recovery_message(&mut self, fx: &mut Fx<'_, '_>) {
        if let Some((to, message)) = self.raft.take_recovery_message() {
            fx.send(to, Message::Member(MemberMessage::Recovery(message)));
        }
    }

    /// Asks the replica for the last boot, once it has applied the barrier.
    pub(super) fn advance_recovery(&mut self, fx: &mut Fx<'_, '_>) {
        if self.recovery == Recovery::CatchingUp
            && self.raft.recovered_at().is_some_and(|barrier| barrier <= self.applied)
        {
            self.recovery = Recovery::Asked;
            fx.work(ToReplica::LastBoot.into_job());
        }
    }

    /// The last boot of this member that has changed something, if that is all that recovery needs.
    pub(crate) fn last_boot(&self) -> Option<u64> {
        match self.recovery {
            Recovery::Answered(boot) => Some(boot),
            _ => None,
        }
    }

    /// Ends the recovery, and continues with this boot number.
    pub(crate) fn finish_recovery(&mut self, cx: &Context<'_>, boot: u64, fx: &mut Fx<'_, '_>) {
        (self.recovery, self.boot) = (Recovery::None, boot);
        fx.work(Job::Apply { group: self.group, boot, entries: Vec::new() });
        let (role, term, leader) = (self.raft.role(), self.raft.term(), self.raft.leader());
        self.raft_outputs.push_back(RaftOutput::Event(raft::Event::Role { role, term, leader }));
        self.run_raft(cx, fx);
    }
}
