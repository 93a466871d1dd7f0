//! Linearizable reads: a read index confirms that the state is current, then the replica answers.

use synod_machine::{Context, RequestId};
use synod_raft as raft;

use super::{Fx, Group, RaftRequest};
use crate::Job;
use crate::pending_reads::PendingRead;

impl Group {
    /// Requests a read index for the waiting reads, unless a round is in progress.
    pub(super) fn request_read_index(&mut self, fx: &mut Fx<'_, '_>) {
        if self.leader.is_none() {
            if self.reads.gathering() {
                self.arm_resend_timer(fx);
            }
            return;
        }
        let round = RequestId(self.next_raft_request);
        if self.reads.begin(round) {
            self.request_raft(RaftRequest::ReadIndex, raft::Command::ReadIndex);
        }
    }

    /// Answers the reads whose read index the replica has reached.
    pub(super) fn release_reads(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        for read in self.reads.ready(self.applied) {
            match read {
                PendingRead::Query { id, query } => fx.work(Job::Read { group: self.group, id, query }),
                PendingRead::Lease(request) => self.answer_lease_request(cx, request, cx.now, fx),
            }
        }
    }
}
