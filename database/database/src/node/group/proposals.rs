//! Proposals: from a client of this node to the leader's log, and back when the replica has applied
//! them.
//!
//! A proposal is sent to each leader once a term, and again whenever it is not applied in time. The
//! session table lets only the first copy take effect. A leader does not propose again what is in
//! its own log in its own term. So sending again costs messages, but no space in the log.
//!
//! A node sends only the oldest proposals, up to a *window* of bytes (`pending_proposals.rs`). This
//! file also has the leader's side, which checks what other nodes forward.
//!
//! A change travels in an *envelope*, which gives it a *name*: its origin, that node's boot number
//! and a sequence number. The envelope's *floor* is the origin's lowest pending sequence number.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use synod_machine::{Context, NodeId, RequestId};
use synod_raft as raft;
use synod_storage::mvcc::{KeyRange, Operation};

use super::consensus::{Consensus, RaftRequest};
use super::members::Members;
use super::pending_proposals::PendingProposals;
use crate::auth::Caller;
use crate::change::{Change, ChangeName, Envelope};
use crate::decided::Decided;
use crate::lessor::LEASE_SECONDS_MAX;
use crate::node::effects::Fx;
use crate::node::{GroupConfig, Message, Refusal, Reply};
use crate::session::INTERNAL;

/// No node starts more often, so a forwarded change with a higher boot number is invalid.
const BOOTS_MAX: u64 = 1 << 32;
/// The ids of commands stay below this, so a higher sequence number is invalid too.
pub(super) const SEQUENCES_MAX: u64 = 1 << 62;

/// The changes of this node's clients, and those that peers have forwarded to it.
#[derive(Default)]
pub(super) struct Proposals {
    pub pending: PendingProposals,
    /// The sequence number of this boot's first proposal.
    first_sequence: Option<u64>,
    /// All requests so far have lower sequence numbers.
    next_sequence: u64,
    /// The proposals of other nodes in the uncommitted part of this leader's log. Further copies of
    /// them are dropped, or a leader that falls behind would get more work the further it is
    /// behind. This only saves work: the session table lets only the first copy take effect in any
    /// case.
    forwarded: BTreeSet<ChangeName>,
}

impl Proposals {
    /// Records the id of a client's change, which is its sequence number.
    pub fn note_id(&mut self, id: RequestId) {
        assert!(id.0 >= self.next_sequence, "command ids must grow: {} after {}", id.0, self.next_sequence);
        self.first_sequence.get_or_insert(id.0);
        self.next_sequence = id.0 + 1;
    }

    /// Whether this boot may have proposed a change with this sequence number.
    pub fn has_made(&self, sequence: u64) -> bool {
        self.first_sequence.is_some_and(|first| (first..self.next_sequence).contains(&sequence))
    }

    /// Whether so many changes are pending that further ones are refused.
    pub fn is_full(&self, config: &GroupConfig) -> bool {
        self.pending.len() >= config.proposals_max || self.pending.bytes() >= config.pending_bytes_max()
    }

    /// Whether further changes that would wait for slow replicas are refused. They may take only
    /// half of the room, so that changes of other shards still get through.
    pub fn is_waiting_full(&self, config: &GroupConfig) -> bool {
        let waiting = self.pending.awaiting_replicas();
        waiting.count >= config.proposals_max.div_ceil(2) || waiting.bytes >= config.pending_bytes_max() / 2
    }

    /// Keeps a client's change until it is applied. [`Proposals::send`] sends it.
    pub fn add(
        &mut self,
        cx: &Context<'_>,
        consensus: &Consensus,
        id: RequestId,
        change: Change,
        fx: &mut Fx<'_, '_>,
    ) {
        let name = (consensus.me, consensus.boot, id.0);
        let envelope = Envelope::new(name, self.pending.floor(id.0), change).encode();
        if fits_entry(fx.config, &envelope) {
            self.pending.add(id.0, envelope, cx.now);
        } else {
            fx.reply(id, Reply::Refused(Refusal::TooLarge));
        }
    }

    /// Replaces a pending transaction over several shards by one with its
    /// [decision](crate::decided). That makes it larger, and perhaps too large for an entry.
    ///
    /// Such a transaction takes effect only with a decision. So if its first decision does not fit,
    /// no copy that was sent can take effect, and the client is refused. If a later one does not
    /// fit, a copy with the earlier decision may still take effect, so the proposal stays as it is.
    pub fn add_decision(
        &mut self,
        sequence: u64,
        caller: Caller,
        mut decided: Box<Decided>,
        fx: &mut Fx<'_, '_>,
    ) {
        let Some(pending) = self.pending.envelope(sequence) else { return };
        let former = Envelope::decode(pending.clone()).expect("this node has encoded it");
        let encode =
            |decided| Envelope { change: Change::Decided(caller.clone(), decided), ..former }.encode();

        let mut envelope = encode(decided.clone());
        if !fits_entry(fx.config, &envelope) {
            // One range of all keys is shorter than their list. A decision that rests on more keys
            // is outdated more often, but never wrong.
            decided.keys = vec![KeyRange::all()];
            envelope = encode(decided);
        }

        if fits_entry(fx.config, &envelope) {
            self.pending.replace(sequence, envelope);
        } else if !matches!(former.change, Change::Decided(..)) {
            self.pending.remove(sequence);
            fx.reply(RequestId(sequence), Reply::Refused(Refusal::TooLarge));
        }
    }

    /// Sends the leader the proposals of the window that it does not have yet, and those that it
    /// was sent longer than `resend_after` ago.
    pub fn send(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        members: &mut Members,
        resend_after: Option<Duration>,
        fx: &mut Fx<'_, '_>,
    ) {
        if self.pending.is_empty() {
            return;
        }
        fx.arm_resend_timer();
        let Some(leader) = consensus.leader else { return };

        let leads = leader == consensus.me;
        // A proposal in this node's own log stays there for as long as the node leads.
        let resend_after = if leads { None } else { resend_after };
        let window_bytes = fx.config.window_bytes(leads);
        let mut due = self.pending.due(leader, consensus.term, cx.now, resend_after, window_bytes);
        // Each envelope is put into a form that all members read, and stays only if it can go now.
        due.retain_mut(|(sequence, envelope)| {
            // A member with an older program may have joined since the change was accepted. If no
            // form suits it, the proposal is not given up, and is due again at the next call.
            let Some(readable) = consensus.readable_form(std::mem::take(envelope), fx) else {
                self.pending.note_refusal(*sequence);
                return false;
            };
            *envelope = readable;
            // A change of the members first waits for a round of heartbeats, and `members` then
            // proposes it.
            let awaits_heartbeats = leads && members.inquire(cx, consensus, envelope, fx);
            !awaits_heartbeats
        });
        if due.is_empty() {
            return;
        }

        if leads {
            let (sequences, envelopes) = due.into_iter().unzip();
            consensus.request(RaftRequest::Proposals(sequences), raft::Command::ProposeBatch(envelopes));
        } else {
            self.pending.note_may_take_effect(due.iter().map(|(sequence, _)| *sequence));
            forward(leader, due.into_iter().map(|(_, envelope)| envelope), fx);
        }
    }

    /// How long a forwarded change is waited for before it is sent again. Many bytes take longer,
    /// and their copies would slow the link down further. So the configured wait counts once for
    /// each full message in the window, up to half of a request's time, but at least once.
    pub fn resend_after(&self, config: &GroupConfig) -> Duration {
        let GroupConfig { resend_after, request_time, forward_bytes_max, .. } = *config;
        let under_way = self.pending.bytes_within(config.follower_window_bytes());
        let messages = u32::try_from(under_way / forward_bytes_max.max(1)).unwrap_or(u32::MAX);
        resend_after.saturating_mul(messages).min(request_time / 2).max(resend_after)
    }

    /// Refuses the changes that have waited half their time for a place in the window, or for
    /// their replicas. Otherwise, under lasting overload, each would be proposed just before it times
    /// out, and none would succeed.
    pub fn shed(&mut self, cx: &Context<'_>, consensus: &Consensus, fx: &mut Fx<'_, '_>) {
        let Some(leader) = consensus.leader else { return };
        let window = fx.config.window_bytes(leader == consensus.me);
        for sequence in self.pending.shed(window, cx.now, fx.config.request_time / 2) {
            fx.reply(RequestId(sequence), Reply::Refused(Refusal::Overloaded));
        }
    }

    /// Records that Raft has refused proposals of this node. If it is overloaded, those without an
    /// earlier copy are given up.
    pub fn take_refusal(&mut self, sequences: Vec<u64>, is_overloaded: bool, fx: &mut Fx<'_, '_>) {
        for sequence in sequences {
            self.pending.note_refusal(sequence);
            if !is_overloaded {
                continue;
            }
            let is_given_up = self.pending.try_to_give_up(sequence);
            if is_given_up {
                fx.reply(RequestId(sequence), Reply::Refused(Refusal::Overloaded));
            }
        }
    }

    /// Proposes what another node forwarded, without copies of what is in the log already.
    pub fn take_forwarded(
        &mut self,
        cx: &Context<'_>,
        consensus: &mut Consensus,
        members: &mut Members,
        from: NodeId,
        envelopes: Vec<Bytes>,
        fx: &mut Fx<'_, '_>,
    ) {
        let mut names = Vec::new();
        let mut taken = Vec::new();
        for bytes in envelopes {
            // An entry that cannot be decoded stops every replica, so it must not get into the log.
            let Some(envelope) = Envelope::decode(bytes.clone()) else {
                fx.note("forwarded bytes that are no envelope", 1);
                continue;
            };
            if !fits_entry(fx.config, &bytes) {
                fx.note("forwarded change that is too large", 1);
                continue;
            }
            if !can_be_from(fx.config, from, &envelope) {
                fx.note("forwarded change that its sender cannot have made", 1);
                continue;
            }
            let Some(bytes) = consensus.readable_form(bytes, fx) else {
                fx.note("forwarded change that not every member reads", 1);
                continue;
            };

            // Only a planted bug forwards such a change, which has no identity to check for copies.
            if envelope.origin == INTERNAL {
                taken.push(bytes);
                continue;
            }
            let is_first_copy = self.forwarded.insert(envelope.name());
            if !is_first_copy {
                fx.note("forwarded copy of what is under way", 1);
                continue;
            }
            let awaits_heartbeats = members.inquire(cx, consensus, &bytes, fx);
            if !awaits_heartbeats {
                names.push(envelope.name());
                taken.push(bytes);
            }
        }
        if !taken.is_empty() {
            consensus.request(RaftRequest::Forwarded(names), raft::Command::ProposeBatch(taken));
        }
    }

    /// Records that a forwarded proposal is committed.
    pub fn forget_forwarded(&mut self, name: ChangeName) {
        self.forwarded.remove(&name);
    }

    /// Records that forwarded proposals were refused or dropped, so that their next copies count.
    pub fn drop_forwarded(&mut self, consensus: &Consensus, names: Vec<ChangeName>) {
        for name @ (origin, boot, sequence) in names {
            self.forwarded.remove(&name);
            // This node's own proposal is among these if it has waited for a reservation. No other
            // node would send it again.
            if (origin, boot) == (consensus.me, consensus.boot) {
                self.pending.note_refusal(sequence);
            }
        }
    }

    /// Forgets the forwarded proposals, which the next leader may remove from the log.
    pub fn step_down(&mut self) {
        self.forwarded.clear();
    }
}

/// Sends at least one envelope to the leader, in messages of a bounded size.
fn forward(leader: NodeId, envelopes: impl Iterator<Item = Bytes>, fx: &mut Fx<'_, '_>) {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for envelope in envelopes {
        if !batch.is_empty() && bytes + envelope.len() > fx.config.forward_bytes_max {
            fx.send(leader, Message::Forward(std::mem::take(&mut batch)));
            bytes = 0;
        }
        bytes += envelope.len();
        batch.push(envelope);
    }
    fx.send(leader, Message::Forward(batch));
}

/// Whether Raft takes an envelope. It would refuse a whole batch for one envelope that is too
/// large.
fn fits_entry(config: &GroupConfig, envelope: &Bytes) -> bool {
    envelope.len() <= config.raft.command_bytes_max
}

/// Whether the peer `from` can have made this change. The leader must check that, because all
/// replicas apply what is in the log, and the session table keeps its numbers forever.
fn can_be_from(config: &GroupConfig, from: NodeId, envelope: &Envelope) -> bool {
    let Envelope { origin, boot, sequence, floor, change } = envelope;
    let is_internal = *origin == INTERNAL && config.flaws.lessor_outlives_leadership;
    let lease_seconds = match change.operation() {
        Some(Operation::LeaseGrant { ttl_seconds, .. }) => *ttl_seconds,
        _ => 0,
    };
    (*origin == from || is_internal)
        && *boot <= BOOTS_MAX
        && floor <= sequence
        && *sequence <= SEQUENCES_MAX
        && (0..=LEASE_SECONDS_MAX).contains(&lease_seconds)
}
