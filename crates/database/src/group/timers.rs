//! The group's timers. Each is armed for the oldest pending request, and disarmed while there is
//! none.

use synod_machine::{Context, RequestId};

use super::{Fx, Group};
use crate::pending_reads::PendingRead;
use crate::{GroupTimer, Refusal, Reply, Timer};

impl Group {
    pub(super) fn expire_requests(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        self.request_timer = false;
        let limit = self.config.request_time;
        let refused = Reply::Refused(Refusal::TimedOut { leader_known: self.leader.is_some() });
        for sequence in self.proposals.expire(cx.now, limit) {
            fx.reply(RequestId(sequence), refused.clone());
        }
        self.advance_window(cx, fx);
        // The node that sent the request answers its client.
        self.awaiting_lease_entry.retain(|_, since| cx.now.since(*since) < limit);
        for read in self.reads.expire(cx.now, limit) {
            // Lease requests of this node's clients are answered below, others by their nodes.
            if let PendingRead::Query { id, .. } = read {
                fx.reply(id, refused.clone());
            }
        }
        for (id, _) in self.lease_requests.extract_if(.., |_, request| cx.now.since(request.since) >= limit) {
            fx.reply(id, refused.clone());
        }
        self.arm_request_timer(cx, fx);
    }

    pub(super) fn arm_request_timer(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        if self.request_timer {
            return;
        }
        let oldest_lease_request = self.lease_requests.first_key_value().map(|(_, request)| request.since);
        let oldest_awaiting_lease_entry = self.awaiting_lease_entry.values().min().copied();
        let oldest =
            [self.proposals.oldest(), self.reads.oldest(), oldest_lease_request, oldest_awaiting_lease_entry];
        if let Some(oldest) = oldest.into_iter().flatten().min() {
            let wait = (oldest + self.config.request_time).since(cx.now);
            fx.arm(Timer::Shard(self.group, GroupTimer::Request), wait..=wait);
            self.request_timer = true;
        }
    }

    pub(super) fn arm_resend_timer(&mut self, fx: &mut Fx<'_, '_>) {
        let waits = !self.proposals.is_empty()
            || !self.lease_requests.is_empty()
            || self.reads.gathering()
            || !self.inquiries.is_empty()
            || self.must_configure();
        if waits && !self.resend_timer {
            let after = self.config.resend_after;
            fx.arm(Timer::Shard(self.group, GroupTimer::Resend), after..=after + after / 4);
            self.resend_timer = true;
        }
    }

    pub(super) fn arm_lease_timer(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let next = [self.lessor.next_deadline(), self.lessor.next_checkpoint()].into_iter().flatten().min();
        if next == self.lease_timer {
            return;
        }
        self.lease_timer = next;
        let timer = Timer::Shard(self.group, GroupTimer::Lease);
        match next {
            Some(deadline) => {
                let wait = deadline.since(cx.now);
                fx.arm(timer, wait..=wait);
            }
            None => fx.disarm(timer),
        }
    }
}
