//! Proposals: from a client of this node to the leader's log, and back when the replica has applied
//! them.
//!
//! A proposal is sent to each leader once a term, and again whenever it is not applied in time. The
//! session table lets only the first copy take effect. A leader does not propose again what is in
//! its own log in its own term. So sending again costs messages, but no space in the log.

use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, NodeId, RequestId};
use synod_raft as raft;
use synod_storage::mvcc::Operation;

use super::{Fx, Group, RaftRequest};
use crate::auth::AuthError;
use crate::lessor::LEASE_SECONDS_MAX;
use crate::proposal::{Change, Envelope};
use crate::session::INTERNAL;
use crate::{Applied, Level, Message, Refusal, Reply};

/// No node starts more often.
const BOOTS_MAX: u64 = 1 << 32;
/// No node gets more requests in one boot.
const SEQUENCES_MAX: u64 = 1 << 62;

impl Group {
    pub(super) fn propose(&mut self, cx: &Context<'_>, id: RequestId, change: Change, fx: &mut Fx<'_, '_>) {
        assert!(id.0 >= self.next_sequence, "command ids must grow: {} after {}", id.0, self.next_sequence);
        self.first_sequence.get_or_insert(id.0);
        self.next_sequence = id.0 + 1;
        if self.is_recovering() {
            return fx.reply(id, Reply::Refused(Refusal::Overloaded));
        }
        if self.proposals.len() >= self.config.proposals_max
            || self.proposals.bytes() >= self.config.pending_bytes_max()
            || (self.is_log_full() && change.operation().is_some())
        {
            fx.reply(id, Reply::Refused(Refusal::Overloaded));
            return;
        }
        if let Some(Err(error)) = change.operation().map(|operation| self.check_replicas(operation)) {
            return fx.reply(id, Reply::Denied(error));
        }
        let floor = self.proposals.floor(id.0);
        let envelope = Envelope { origin: self.me, boot: self.boot, sequence: id.0, floor, change }.encode();
        if !self.fits_entry(&envelope) {
            return fx.reply(id, Reply::Denied(AuthError::ChangeTooLarge));
        }
        self.proposals.add(id.0, envelope, cx.now);
    }

    /// Whether Raft takes an envelope. It would refuse the whole batch of one that is too large.
    pub(super) fn fits_entry(&self, envelope: &Bytes) -> bool {
        envelope.len() <= self.config.raft.command_bytes_max
    }

    /// Proposes a change, unless some member cannot read it yet.
    pub(super) fn propose_if_read(
        &mut self,
        cx: &Context<'_>,
        id: RequestId,
        change: Change,
        fx: &mut Fx<'_, '_>,
    ) {
        // A change of members or alarms with a caller has an older form without one.
        let level = match change.level() {
            _ if change.membership().is_some() => Level::MEMBERS,
            Level::CALLERS => Level::ALARMS,
            level => level,
        };
        match self.outdated_member(level, fx) {
            None => self.propose(cx, id, change, fx),
            Some(member) => fx.reply(id, Reply::Refused(Refusal::Outdated(member))),
        }
    }

    /// Sends the leader the proposals of the window that it does not have yet, and those that it
    /// was sent longer than `resend_after` ago.
    pub(super) fn send_proposals(
        &mut self,
        cx: &Context<'_>,
        resend_after: Option<Duration>,
        fx: &mut Fx<'_, '_>,
    ) {
        if self.proposals.is_empty() {
            return;
        }
        self.arm_resend_timer(fx);
        let Some(leader) = self.leader else { return };
        // A proposal in this node's own log stays there for as long as the node leads.
        let resend_after = resend_after.filter(|_| leader != self.me);
        let window = self.config.window_bytes(leader == self.me);
        let mut due = self.proposals.due(leader, self.term, cx.now, resend_after, window);
        due.retain_mut(|(sequence, envelope)| {
            // A member with an older program may have joined since it was accepted.
            let Some(readable) = self.readable_form(std::mem::take(envelope), fx) else {
                self.proposals.refused(*sequence, false);
                return false;
            };
            *envelope = readable;
            leader != self.me || !self.inquire(cx, envelope, fx)
        });
        if due.is_empty() {
            return;
        }
        if leader == self.me {
            let (sequences, envelopes) = due.into_iter().unzip();
            self.request_raft(RaftRequest::Proposals(sequences), raft::Command::ProposeBatch(envelopes));
            return;
        }
        self.proposals.mark_sent(due.iter().map(|(sequence, _)| *sequence));
        let mut batch = Vec::new();
        let mut bytes = 0;
        for (_, envelope) in due {
            if !batch.is_empty() && bytes + envelope.len() > self.config.forward_bytes_max {
                let envelopes = std::mem::take(&mut batch);
                fx.send(leader, Message::Forward { group: self.group, envelopes });
                bytes = 0;
            }
            bytes += envelope.len();
            batch.push(envelope);
        }
        fx.send(leader, Message::Forward { group: self.group, envelopes: batch });
    }

    /// Proposes what another node forwarded, without copies of what is in the log already.
    pub(super) fn propose_forwarded(
        &mut self,
        cx: &Context<'_>,
        from: NodeId,
        envelopes: Vec<Bytes>,
        fx: &mut Fx<'_, '_>,
    ) {
        let (mut names, mut taken) = (Vec::new(), Vec::new());
        for bytes in envelopes {
            // An entry that cannot be decoded stops every replica, so it must not get into the log.
            let Some(envelope) = Envelope::decode(bytes.clone()) else {
                fx.note("forwarded bytes that are no envelope", 1);
                continue;
            };
            if !self.fits_entry(&bytes) {
                fx.note("forwarded change that is too large", 1);
                continue;
            }
            if !self.can_be_from(from, &envelope) {
                fx.note("forwarded change that its sender cannot have made", 1);
                continue;
            }
            let Some(bytes) = self.readable_form(bytes, fx) else {
                fx.note("forwarded change that not every member reads", 1);
                continue;
            };
            if envelope.origin == INTERNAL {
                taken.push(bytes);
            } else if self.forwarded.insert(envelope.name()) {
                if !self.inquire(cx, &bytes, fx) {
                    names.push(envelope.name());
                    taken.push(bytes);
                }
            } else {
                fx.note("forwarded copy of what is under way", 1);
            }
        }
        if !taken.is_empty() {
            self.request_raft(RaftRequest::Forwarded(names), raft::Command::ProposeBatch(taken));
        }
    }

    /// Whether a peer can have made this change. All replicas apply what is in the log, and the
    /// session table keeps its numbers forever.
    fn can_be_from(&self, from: NodeId, envelope: &Envelope) -> bool {
        let Envelope { origin, boot, sequence, floor, change } = envelope;
        let is_internal = *origin == INTERNAL && self.config.flaws.lessor_outlives_leadership;
        let lasts = match change.operation() {
            Some(Operation::LeaseGrant { ttl_seconds, .. }) => *ttl_seconds,
            _ => 0,
        };
        (*origin == from || is_internal)
            && *boot <= BOOTS_MAX
            && floor <= sequence
            && *sequence <= SEQUENCES_MAX
            && (0..=LEASE_SECONDS_MAX).contains(&lasts)
    }

    /// Records that entries are committed.
    pub(super) fn handle_committed(&mut self, entries: &[raft::Entry]) {
        for entry in entries {
            let expected = self.committed.next();
            let found = entry.index;
            assert!(found == expected, "expected {expected} to be committed next, found {found}");
            self.committed = expected;
            if let raft::Payload::Command(bytes) = &entry.payload {
                self.raise_level(Envelope::peek_level(bytes));
                match Envelope::peek_name(bytes) {
                    Some((origin, boot, sequence)) if origin == self.me => {
                        self.check_own_change(boot, sequence)
                    }
                    Some(name) => _ = self.forwarded.remove(&name),
                    None => {}
                }
            }
        }
        self.unapplied.add(self.committed, entries.iter().map(raft::Entry::bytes).sum());
        // In a divided keyspace, a snapshot may have brought the replica further.
        self.unapplied.finish(self.applied);
    }

    pub(super) fn handle_applied(&mut self, cx: &Context<'_>, applied: Applied, fx: &mut Fx<'_, '_>) {
        self.set_applied(applied.index);
        for sequence in applied.sequences {
            // A snapshot may have brought it.
            self.check_own_change(self.boot, sequence);
            self.proposals.remove(sequence);
        }
        self.advance_window(cx, fx);
        for (lease, ttl) in applied.leases {
            match ttl {
                Some(ttl) => self.lessor.grant(lease, ttl, cx.now),
                None => self.lessor.revoke(lease),
            }
        }
        for (lease, remaining) in applied.checkpoints {
            self.lessor.record(lease, remaining);
        }
        self.promote_lessor(cx, fx);
        self.configure(cx, fx);
        self.release_reads(cx, fx);
        self.answer_awaiting_lease_entry(cx, fx);
        self.arm_lease_timer(cx, fx);
    }

    /// Records how far the replica has applied the log.
    pub(super) fn set_applied(&mut self, index: raft::Index) {
        let least = self.applied;
        assert!(index >= least, "expected a replica that has applied at least {least}, found one at {index}");
        self.applied = index;
        self.unapplied.finish(index);
    }
}
