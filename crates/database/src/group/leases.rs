//! Requests about leases, the revocation of expired ones, and checkpoints of the others.
//!
//! Only the leader knows how much time a lease has left, so requests are sent to it. There they
//! wait for a read index like a linearizable read: a deposed leader that does not know it yet
//! renews nothing.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, Mono, RequestId};
use synod_raft as raft;
use synod_storage::mvcc::{LeaseId, Operation};

use super::{ClientLeaseRequest, Fx, Group, RaftRequest};
use crate::pending_reads::{LeaseRequest, PendingRead};
use crate::proposal::{Change, Envelope};
use crate::session::INTERNAL;
use crate::{LeaseTime, Level, Message, Refusal, Reply};

impl Group {
    pub(super) fn request_lease(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        lease: LeaseId,
        renew: bool,
        fx: &mut Fx<'_, '_>,
    ) {
        if self.lease_requests.len() + self.reads.len() >= self.config.reads_max {
            fx.reply(id, Reply::Refused(Refusal::Overloaded));
            return;
        }
        self.lease_requests.insert(id, ClientLeaseRequest { lease, renew, since: cx.now });
        self.ask_leader(cx, id, fx);
    }

    fn ask_leader(&mut self, cx: &Context<'_>, id: RequestId, fx: &mut Fx<'_, '_>) {
        let Some(ClientLeaseRequest { lease, renew, .. }) = self.lease_requests.get(&id) else { return };
        let (group, boot, lease, renew) = (self.group, self.boot, *lease, *renew);
        match self.leader {
            Some(leader) if leader == self.me && self.lessor.leads() => {
                let request = LeaseRequest { lease, from: self.me, boot, id, renew };
                self.reads.add(PendingRead::Lease(request), cx.now);
            }
            Some(leader) if leader != self.me => {
                fx.send(leader, Message::Lease { group, boot, id, lease, renew })
            }
            _ => {}
        }
        self.arm_resend_timer(fx);
    }

    /// Sends all unanswered requests to the leader.
    pub(super) fn ask_leader_again(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let ids: Vec<RequestId> = self.lease_requests.keys().copied().collect();
        for id in ids {
            self.ask_leader(cx, id, fx);
        }
        self.request_read_index(fx);
    }

    /// Answers a request that has waited since `since`. A client learns that a lease is gone only
    /// when its revocation is applied, so that it does not find the lease's keys any more.
    pub(super) fn answer_lease_request(
        &mut self,
        cx: &Context<'_>,
        request: LeaseRequest,
        since: Mono,
        fx: &mut Fx<'_, '_>,
    ) {
        let (group, LeaseRequest { lease, from, boot, id, renew }) = (self.group, request);
        if !self.lessor.leads() {
            if from == self.me {
                self.arm_resend_timer(fx);
            } else {
                fx.send(from, Message::LeaseRefused { group, boot, id });
            }
            return;
        }
        let time: Option<LeaseTime> =
            if renew { self.lessor.renew(lease, cx.now) } else { self.lessor.time(lease, cx.now) };
        let must_record = renew && time.is_some() && self.lessor.has_checkpoint(lease);
        if must_record && self.lessor.propose_renewal(lease) {
            self.propose_internal(RaftRequest::Renew(lease), Change::LeaseCheckpoint(vec![(lease, 0)]));
        }
        if must_record || time.is_none() && self.lessor.contains(lease) {
            self.awaiting_lease_entry.insert(request, since);
            self.arm_request_timer(cx, fx);
            self.arm_lease_timer(cx, fx);
            return;
        }
        if renew && time.is_some() {
            fx.note("lease renewed", 1);
        }
        self.arm_lease_timer(cx, fx);
        if from != self.me {
            fx.send(from, Message::LeaseAnswer { group, boot, id, lease, time });
        } else if self.lease_requests.remove(&id).is_some() {
            fx.reply(id, Reply::Lease(time));
        }
    }

    /// Answers the requests that waited for an entry about their lease, if it is applied or this
    /// node does not lead any more.
    pub(super) fn answer_awaiting_lease_entry(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        for (request, since) in std::mem::take(&mut self.awaiting_lease_entry) {
            let LeaseRequest { lease, .. } = request;
            let awaits_entry = self.lessor.has_checkpoint(lease) || self.lessor.time(lease, cx.now).is_none();
            if self.lessor.leads() && self.lessor.contains(lease) && awaits_entry {
                self.awaiting_lease_entry.insert(request, since);
            } else {
                self.answer_lease_request(cx, request, since, fx);
            }
        }
    }

    pub(super) fn promote_lessor(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if !self.lessor.leads() && self.established.is_some_and(|index| self.applied >= index) {
            self.lessor.promote(cx.now);
            self.arm_lease_timer(cx, fx);
            self.ask_leader_again(cx, fx);
        }
    }

    pub(super) fn revoke_expired(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        for lease in self.lessor.expired(cx.now, self.config.lease_ends_max) {
            let change = Change::Store(Operation::LeaseRevoke { id: lease });
            fx.note("lease expired", 1);
            match self.leader {
                // A bug of etcd 3.5 before 3.5.10: a deposed leader sends its decision to the
                // successor.
                Some(leader) if leader != self.me && self.config.flaws.lessor_outlives_leadership => {
                    let envelopes = vec![internal(change)];
                    fx.send(leader, Message::Forward { group: self.group, envelopes });
                }
                _ => self.propose_internal(RaftRequest::Revoke(lease), change),
            }
        }
    }

    /// Records for the next leader how much time is left of leases that were not renewed for long.
    pub(super) fn checkpoint_leases(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let mut due = self.lessor.due_checkpoints(cx.now, self.config.lease_ends_max);
        let may_raise_level = self.level > Level::FIRST
            || cx.now.since(self.started) >= self.config.first_lease_checkpoint_after;
        if due.is_empty() || !may_raise_level || !self.may_write(Level::LEASE_CHECKPOINTS, fx) {
            return;
        }
        // The log may already replace a lease by another one with the same id, which has all its
        // time.
        for entry in self.raft.log().range(self.applied, self.raft.last_index()) {
            if let Some(Envelope { change, .. }) = Envelope::of(entry)
                && let Some(Operation::LeaseGrant { id: granted, .. }) = change.operation()
            {
                due.retain(|(id, _)| id != granted);
            }
        }
        due.iter().for_each(|(id, _)| self.lessor.propose_checkpoint(*id));
        // Rounded up: a lease may last longer, but never shorter.
        let seconds = |remaining: Duration| remaining.as_secs() + u64::from(remaining.subsec_nanos() > 0);
        let leases = due.into_iter().map(|(id, remaining)| (id, seconds(remaining))).collect();
        fx.note("leases checkpointed", 1);
        self.propose_internal(RaftRequest::Untracked, Change::LeaseCheckpoint(leases));
    }

    /// Proposes a change of this leader's own, which no later leader may make in its name.
    pub(super) fn propose_internal(&mut self, request: RaftRequest, change: Change) {
        self.request_raft(request, raft::Command::ProposeInTerm(self.term, internal(change)));
    }
}

pub(super) fn internal(change: Change) -> Bytes {
    Envelope { origin: INTERNAL, boot: 0, sequence: 0, floor: 0, change }.encode()
}
