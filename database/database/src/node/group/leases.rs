//! Requests about leases, the revocation of expired ones, and checkpoints of the others.
//!
//! Only the leader knows how much time a lease has left, so requests are sent to it. There they
//! wait for a read index like a linearizable read: a deposed leader that does not know it yet
//! renews nothing.
//!
//! The [`Lessor`] has the deadlines, and its module has the rules. A *checkpoint* is an entry that
//! records the remaining time of leases for the next leader. A renewal after a checkpoint needs an
//! entry too, and its answer waits for that.
//!
//! Expired leases are revoked in waves. Once `REVOCATIONS_MAX` are under way, the leader waits
//! until most of them are applied, and then pauses: for 60 ms if they took 30 ms.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{Context, Mono, RequestId};
use synod_storage::mvcc::{LeaseId, Operation};

use super::consensus::{Consensus, RaftRequest, internal};
use super::pending_reads::{LeaseRequest, PendingRead};
use super::reused_leases::ReusedLeases;
use crate::change::Change;
use crate::lessor::Lessor;
use crate::node::effects::Fx;
use crate::node::{GroupConfig, Message, Refusal, Reply, Timer};
use crate::{LeaseTime, Level};

/// The most revocations of expired leases that are proposed and not applied. A client's change
/// waits behind them in the log.
const REVOCATIONS_MAX: usize = 256;
/// When more than half of these are applied, the leader pauses for this multiple of the time that
/// they took. Otherwise a follower that is only a little slower would fall behind by seconds.
const REVOCATION_PAUSE_FACTOR: u32 = 2;
/// The longest such pause. The measured time includes the commit, so without a limit a distant
/// follower would delay expiries a lot.
const REVOCATION_PAUSE_MAX: Duration = Duration::from_millis(100);
/// In a checkpoint, this number of seconds records a renewal: the lease has its full time again.
const RENEWED: u64 = 0;

/// The times of the leases, and the requests about them.
pub(in crate::node) struct Leases {
    lessor: Lessor,
    /// When the node started.
    pub started: Mono,
    /// Unanswered requests of this node's clients.
    requests: BTreeMap<RequestId, ClientRequest>,
    /// Requests to this leader that wait until the revocation of an expired lease is applied, or
    /// the renewal of one with a checkpoint; with the time since when they wait.
    awaiting_entry: BTreeMap<LeaseRequest, Mono>,
    /// When [`Timer::Lease`] fires; `None` while it is not armed.
    timer: Option<Mono>,
    revocations: Revocations,
    reused: ReusedLeases,
    /// Whether this cluster ends leases. It does, except in some phases of a move.
    ends_leases: bool,
}

/// Whether further expired leases may be revoked.
#[derive(Clone, Copy)]
enum Revocations {
    AllowedFrom(Mono),
    /// [`REVOCATIONS_MAX`] were under way at this time, and most of them still are.
    FullSince(Mono),
}

/// What a client wants of a lease.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::node) enum LeaseAction {
    Renew,
    ReadTime,
}

#[derive(Clone, Copy)]
struct ClientRequest {
    lease: LeaseId,
    renew: bool,
    since: Mono,
}

impl Leases {
    pub fn new(config: &GroupConfig, leases: Vec<(LeaseId, Duration)>) -> Self {
        let mut lessor = Lessor::default().with_checkpoints(config.lease_checkpoint_every);
        lessor.replace(leases, Mono::ZERO);
        Leases {
            lessor,
            started: Mono::ZERO,
            requests: BTreeMap::new(),
            awaiting_entry: BTreeMap::new(),
            timer: None,
            revocations: Revocations::AllowedFrom(Mono::ZERO),
            reused: ReusedLeases::default(),
            ends_leases: true,
        }
    }

    /// The number of leases.
    pub fn len(&self) -> usize {
        self.lessor.len()
    }

    /// When the timer for the next expiry or checkpoint fires.
    pub fn timer(&self) -> Option<Mono> {
        self.timer
    }

    /// Whether clients of this node wait for an answer.
    pub fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Since when the oldest request waits.
    pub fn oldest(&self) -> Option<Mono> {
        let own = self.requests.first_key_value().map(|(_, request)| request.since);
        self.awaiting_entry.values().copied().chain(own).min()
    }

    /// Takes the request of a client of this node.
    pub fn request(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        id: RequestId,
        lease: LeaseId,
        action: LeaseAction,
        fx: &mut Fx<'_, '_>,
    ) {
        if self.requests.len() + consensus.reads.len() >= fx.config.reads_max {
            return fx.reply(id, Reply::Refused(Refusal::Overloaded));
        }
        let request = ClientRequest { lease, renew: action == LeaseAction::Renew, since: cx.now };
        self.ask_leader(cx, consensus, id, &request, fx);
        self.requests.insert(id, request);
    }

    /// Sends all unanswered requests to the leader.
    pub fn ask_leader_again(&self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        for (id, request) in &self.requests {
            self.ask_leader(cx, consensus, *id, request, fx);
        }
        consensus.request_read_index(fx);
    }

    /// Takes the leader's answer to a request of this boot.
    pub fn take_answer(
        &mut self,
        id: RequestId,
        lease: LeaseId,
        time: Option<LeaseTime>,
        fx: &mut Fx<'_, '_>,
    ) {
        if self.requests.get(&id).is_some_and(|request| request.lease == lease) {
            self.requests.remove(&id);
            fx.reply(id, Reply::Lease(time));
        }
    }

    /// Takes the refusal of a node that does not lead. The request is repeated later.
    pub fn take_refusal(&self, id: RequestId, fx: &mut Fx<'_, '_>) {
        if self.requests.contains_key(&id) {
            fx.arm_resend_timer();
        }
    }

    /// Drops the requests that have waited for `limit`, and returns those of this node's clients.
    pub fn expire(&mut self, now: Mono, limit: Duration) -> Vec<RequestId> {
        self.awaiting_entry.retain(|_, since| now.since(*since) < limit);
        self.requests
            .extract_if(.., |_, request| now.since(request.since) >= limit)
            .map(|(id, _)| id)
            .collect()
    }

    /// Takes the request of a peer.
    pub(super) fn take_request(
        &self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        request: LeaseRequest,
        fx: &mut Fx<'_, '_>,
    ) {
        if consensus.reads.len() + self.awaiting_entry.len() >= fx.config.reads_max {
            fx.note("lease question beyond the limit", 1);
        } else if self.lessor.leads() {
            consensus.reads.add(PendingRead::Lease(request), cx.now);
            consensus.request_read_index(fx);
        } else {
            fx.send(request.from, Message::LeaseRefused { boot: request.boot, id: request.id });
        }
    }

    /// Answers a request that has waited since `since`. A client learns that a lease is gone only
    /// when its revocation is applied, so that it does not find the lease's keys any more.
    pub(super) fn answer(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        request: LeaseRequest,
        since: Mono,
        fx: &mut Fx<'_, '_>,
    ) {
        let LeaseRequest { lease, from, boot, id, renew } = request;
        if !self.lessor.leads() {
            if from != consensus.me {
                fx.send(from, Message::LeaseRefused { boot, id });
            } else if self.has_requests() {
                fx.arm_resend_timer();
            }
            return;
        }

        let time = if renew { self.lessor.renew(lease, cx.now) } else { self.lessor.time(lease, cx.now) };
        let must_record = time.is_some() && self.lessor.has_unrecorded_renewal(lease);
        if must_record {
            self.record_renewal(consensus, lease);
        }
        let awaits_revocation = time.is_none() && self.lessor.contains(lease);
        if must_record || awaits_revocation {
            self.awaiting_entry.insert(request, since);
            self.ensure_request_timer(cx, consensus, fx);
            return self.arm_timer(cx, fx);
        }

        if renew && time.is_some() {
            fx.note("lease renewed", 1);
        }
        self.arm_timer(cx, fx);
        if from != consensus.me {
            fx.send(from, Message::LeaseAnswer { boot, id, lease, time });
        } else if self.requests.remove(&id).is_some() {
            fx.reply(id, Reply::Lease(time));
        }
    }

    /// Proposes the entry for a renewal after a checkpoint, unless it is proposed already.
    fn record_renewal(&mut self, consensus: &mut Consensus, lease: LeaseId) {
        let is_first = self.lessor.propose_renewal(lease);
        if is_first {
            let change = Change::LeaseCheckpoint(vec![(lease, RENEWED)]);
            consensus.propose_internal(RaftRequest::Renew(lease), change);
        }
    }

    /// Arms the timer at which the oldest waiting request times out, unless it is armed.
    fn ensure_request_timer(&self, cx: &Context<'_>, consensus: &Consensus, fx: &mut Fx<'_, '_>) {
        if !fx.timers.request {
            let oldest = self.oldest().into_iter().chain(consensus.reads.oldest()).min();
            fx.arm_request_timer(cx, oldest);
        }
    }

    /// Answers the requests that waited for an entry about their lease, if it is applied or this
    /// node does not lead any more.
    pub fn answer_awaiting(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        for (request, since) in std::mem::take(&mut self.awaiting_entry) {
            let LeaseRequest { lease, .. } = request;
            let awaits_entry = self.lessor.has_checkpoint(lease) || self.lessor.time(lease, cx.now).is_none();
            if self.lessor.leads() && self.lessor.contains(lease) && awaits_entry {
                self.awaiting_entry.insert(request, since);
            } else {
                self.answer(cx, consensus, request, since, fx);
            }
        }
        self.arm_timer(cx, fx);
    }

    /// Takes what the replica has applied. In `leases`, a time to live is a grant and `None` a
    /// revocation. In `checkpoints`, a time is what remains and `None` a renewal.
    pub fn apply(
        &mut self,
        cx: &Context<'_>,
        leases: Vec<(LeaseId, Option<Duration>)>,
        checkpoints: BTreeMap<LeaseId, Option<Duration>>,
    ) {
        for (lease, ttl) in leases {
            match ttl {
                Some(ttl) => self.lessor.grant(lease, ttl, cx.now),
                None => self.lessor.revoke(lease),
            }
        }
        for (lease, remaining) in checkpoints {
            self.lessor.record(lease, remaining);
        }
    }

    /// Takes the leases of a snapshot.
    pub fn replace(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        leases: Vec<(LeaseId, Duration)>,
        fx: &mut Fx<'_, '_>,
    ) {
        self.lessor.replace(leases, cx.now);
        self.answer_awaiting(cx, consensus, fx);
    }

    /// Begins to keep the time of the leases, once this leader knows all of them, unless the other
    /// cluster of a move ends them.
    pub fn promote(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        if !self.lessor.leads() && self.ends_leases && consensus.leads_with_state() {
            self.lessor.promote(cx.now);
            self.arm_timer(cx, fx);
            self.ask_leader_again(cx, consensus, fx);
        }
    }

    /// Drops all deadlines, because a move has entered a new phase. If this cluster `ends_leases`
    /// in it, the next applied entries set them again.
    pub fn restart(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        ends_leases: bool,
        fx: &mut Fx<'_, '_>,
    ) {
        self.ends_leases = ends_leases;
        self.step_down(cx, consensus, fx);
    }

    /// Leaves the time of the leases to the next leader.
    pub fn step_down(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        if !fx.config.flaws.lessor_outlives_leadership {
            self.lessor.demote();
        }
        self.reused = ReusedLeases::default();
        self.answer_awaiting(cx, consensus, fx);
    }

    /// Extends the leases by the time for which their leader stood still.
    pub fn postpone(&mut self, cx: &Context<'_>, stood_still: Duration, fx: &mut Fx<'_, '_>) {
        if self.lessor.leads() {
            self.lessor.postpone(stood_still, cx.now);
            self.arm_timer(cx, fx);
        }
    }

    /// Revokes the expired leases, and records the time of those whose checkpoint is due.
    pub fn fire(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        // A new phase of a move restarts the leases, so no entry about their old times may follow
        // it in the log.
        if consensus.has_unapplied_phase() {
            let wait = fx.config.resend_after;
            self.timer = Some(cx.now + wait);
            return fx.arm(Timer::Lease, wait..=wait);
        }
        self.timer = None;
        self.revoke_expired(cx, consensus, fx);
        self.checkpoint(cx, consensus, fx);
        self.arm_timer(cx, fx);
    }

    /// Schedules another attempt at a revocation that Raft has refused.
    pub fn retry_revocation(&mut self, cx: &Context<'_>, lease: LeaseId, fx: &mut Fx<'_, '_>) {
        self.lessor.retry_revoke(&[lease], cx.now + fx.config.resend_after);
        self.arm_timer(cx, fx);
    }

    /// Notes that Raft has refused the entry of a renewal. The lease counts as having only its
    /// checkpoint again, so the waiting requests propose the renewal anew when they are repeated.
    pub fn retry_renewal(&mut self, lease: LeaseId) {
        self.lessor.propose_checkpoint(lease);
    }

    /// Sends a request to the leader, or queues it for a read index if this node keeps the
    /// deadlines. Otherwise only the resend timer brings it further.
    fn ask_leader(
        &self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        id: RequestId,
        request: &ClientRequest,
        fx: &mut Fx<'_, '_>,
    ) {
        let ClientRequest { lease, renew, .. } = *request;
        let from = consensus.me;
        let boot = consensus.boot;
        match consensus.leader {
            Some(leader) if leader != from => fx.send(leader, Message::Lease { boot, id, lease, renew }),
            Some(_) if self.lessor.leads() => {
                consensus.reads.add(PendingRead::Lease(LeaseRequest { lease, from, boot, id, renew }), cx.now)
            }
            _ => {}
        }
        fx.arm_resend_timer();
    }

    fn revoke_expired(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        if !matches!(self.revocations, Revocations::AllowedFrom(at) if at <= cx.now) {
            return;
        }

        let room = REVOCATIONS_MAX.saturating_sub(self.lessor.revoking());
        let mut expired = self.lessor.expired(cx.now, room.min(fx.config.lease_ends_max));
        // The unapplied entries may already revoke a lease and grant its id again. Another
        // revocation would end the new lease. So such a lease is put off, and expires later only if
        // that first revocation is refused.
        let reused = self.reused.extract(&mut expired, consensus);
        self.lessor.retry_revoke(&reused, cx.now + fx.config.resend_after);

        for lease in expired {
            let change = Change::Store(Operation::LeaseRevoke { id: lease });
            fx.note("lease expired", 1);
            match consensus.leader {
                // A bug of etcd 3.5 before 3.5.10: a deposed leader sends its decision to the
                // successor.
                Some(leader) if leader != consensus.me && fx.config.flaws.lessor_outlives_leadership => {
                    fx.send(leader, Message::Forward(vec![internal(change)]));
                }
                _ => consensus.propose_internal(RaftRequest::Revoke(lease), change),
            }
        }

        if self.lessor.revoking() >= REVOCATIONS_MAX {
            self.revocations = Revocations::FullSince(cx.now);
        }
    }

    /// Records for the next leader how much time is left of leases that were not renewed for long.
    fn checkpoint(&mut self, cx: &Context<'_>, consensus: &mut Consensus, fx: &mut Fx<'_, '_>) {
        let mut due = self.lessor.due_checkpoints(cx.now, fx.config.lease_ends_max);
        // A first checkpoint raises the format level, after which no member can go back to an older
        // program. So it waits until the node has run for a while.
        let may_raise_level = consensus.level() > Level::FIRST
            || cx.now.since(self.started) >= fx.config.first_lease_checkpoint_after;
        if due.is_empty() || !may_raise_level || !consensus.may_write(Level::LEASE_CHECKPOINTS, fx) {
            return;
        }

        // The log may already replace a lease by another one with the same id, which has all its
        // time.
        for change in consensus.unapplied_changes() {
            if let Some(Operation::LeaseGrant { id: granted, .. }) = change.operation() {
                due.retain(|(id, _)| id != granted);
            }
            // An unapplied renewal may be of an earlier lease with this id. When it is applied, the
            // lessor would forget that this checkpoint is proposed.
            if let Change::LeaseCheckpoint(leases) = change {
                due.retain(|(id, _)| !matches!(leases[..], [(renewed, RENEWED)] if renewed == *id));
            }
        }

        for (id, _) in &due {
            self.lessor.propose_checkpoint(*id);
        }
        // Rounded up: a lease may last longer, but never shorter.
        let seconds = |remaining: Duration| remaining.as_secs() + u64::from(remaining.subsec_nanos() > 0);
        let leases = due.into_iter().map(|(id, remaining)| (id, seconds(remaining))).collect();
        fx.note("leases checkpointed", 1);
        consensus.propose_internal(RaftRequest::Untracked, Change::LeaseCheckpoint(leases));
    }

    /// Sets the timer for the next expiry or checkpoint. It first ends the wait for revocations, if
    /// enough of them are applied.
    fn arm_timer(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if let Revocations::FullSince(since) = self.revocations
            && self.lessor.revoking() < REVOCATIONS_MAX / 2
        {
            let pause = (cx.now.since(since) * REVOCATION_PAUSE_FACTOR).min(REVOCATION_PAUSE_MAX);
            self.revocations = Revocations::AllowedFrom(cx.now + pause);
        }

        let deadline = self.lessor.next_deadline();
        let expiry = match self.revocations {
            Revocations::AllowedFrom(at) => deadline.map(|deadline| deadline.max(at)),
            // Applied revocations end this wait, not the timer. It stays armed all the same,
            // because a late timer shows that the leader has stood still.
            Revocations::FullSince(_) => {
                let soon = cx.now + fx.config.resend_after;
                Some(deadline.map_or(soon, |deadline| deadline.max(soon)))
            }
        };
        let next = [expiry, self.lessor.next_checkpoint()].into_iter().flatten().min();
        if self.timer == next {
            return;
        }

        self.timer = next;
        match next.map(|deadline| deadline.since(cx.now)) {
            Some(wait) => fx.arm(Timer::Lease, wait..=wait),
            None => fx.disarm(Timer::Lease),
        }
    }
}
