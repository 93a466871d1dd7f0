//! The group's part in a divided keyspace: it carries the replica's messages and proposals, gives
//! it the time, and refuses changes of shards that have too few replicas.

use bytes::Bytes;
use synod_machine::{Context, NodeId, RequestId};
use synod_storage::mvcc::{KeyRange, Operation};

use super::recovery::Recovery;
use super::{Fx, Group, RaftRequest};
use crate::auth::{AuthChange, AuthError, Caller};
use crate::decided::Decided;
use crate::proposal::{Change, Envelope};
use crate::routing::{ROUTER, Status, ToNode, ToReplica, carrier};
use crate::shard_map::ShardError;
use crate::{GroupTimer, Message, Reply, Timer};

impl Group {
    /// Whether the keyspace is divided, as far as the replica has said.
    pub fn is_divided(&self) -> bool {
        self.divided.is_some()
    }

    pub(super) fn handle_routed(&mut self, cx: &Context<'_>, output: ToNode, fx: &mut Fx<'_, '_>) {
        match output {
            ToNode::Status(status) => {
                let truncation = status.truncation;
                match self.divided.replace(status) {
                    Some(before) if before.truncation == truncation => {}
                    Some(_) => self.truncate(truncation),
                    None => self.tick(cx, fx),
                }
            }
            ToNode::LastBoot(boot) => self.recovery = Recovery::Answered(boot),
            ToNode::Send { .. } if self.is_recovering() => {}
            ToNode::Send { to, messages } => fx.send(to, carrier(messages)),
            ToNode::Propose(change) if self.established.is_some() => {
                let change = AuthChange::Shards(change);
                self.propose_internal(RaftRequest::Untracked, Change::Auth(Caller::Member, change));
            }
            ToNode::Propose(_) => {}
            ToNode::Denied { origin, boot, sequence } => self.release_reservation((origin, boot, sequence)),
            ToNode::Observers { version, observers } => {
                (self.votes.version, self.votes.observers) = (version, observers)
            }
            ToNode::Awaits(index) => {
                let is_observer = self.raft.configuration().learners.contains(&self.me);
                if let Some(leader) = self.leader.filter(|_| is_observer && self.raft.last_index() < index) {
                    fx.send(leader, Message::Forward { group: self.group, envelopes: Vec::new() });
                }
            }
            ToNode::Decided { sequence, caller, decided } => {
                self.add_decision(sequence, caller, decided, fx);
                self.send_proposals(cx, None, fx);
            }
        }
    }

    /// Replaces a pending operation by one with a decision, which makes it larger.
    fn add_decision(
        &mut self,
        sequence: u64,
        caller: Caller,
        mut decided: Box<Decided>,
        fx: &mut Fx<'_, '_>,
    ) {
        let Some(pending) = self.proposals.envelope(sequence) else { return };
        let former = Envelope::decode(pending.clone()).expect("this node has encoded it");
        let encode = |decided| {
            Envelope { change: Change::Auth(caller.clone(), AuthChange::Decided(decided)), ..former }.encode()
        };
        let mut envelope = encode(decided.clone());
        if !self.fits_entry(&envelope) {
            // A decision that rests on more keys is outdated more often, but never wrong.
            decided.keys = vec![KeyRange::all()];
            envelope = encode(decided);
        }
        if self.fits_entry(&envelope) {
            self.proposals.replace(sequence, envelope);
        } else if !matches!(former.change, Change::Auth(_, AuthChange::Decided(_))) {
            // No copy has a decision, so none can take effect.
            self.proposals.remove(sequence);
            fx.reply(RequestId(sequence), Reply::Denied(AuthError::ChangeTooLarge));
        }
    }

    pub(super) fn receive_routed(&mut self, from: NodeId, carried: Vec<Bytes>, fx: &mut Fx<'_, '_>) {
        for messages in carried {
            fx.work(ToReplica::Receive { from, messages }.into_job());
        }
    }

    /// Handles a link that has come up or gone down, and tells the replica.
    pub(crate) fn link(&mut self, cx: &Context<'_>, peer: NodeId, up: bool, fx: &mut Fx<'_, '_>) {
        if up && self.leader == Some(peer) {
            // Large changes would be waited for long, although they went down with the old link.
            self.proposals.forget_sent();
            self.send_proposals(cx, None, fx);
        }
        if self.is_divided() {
            fx.work(ToReplica::Link { peer, up }.into_job());
        }
    }

    pub(crate) fn tick(&mut self, cx: &Context<'_>, fx: &mut Fx<'_, '_>) {
        let Some(Status { tick, .. }) = self.divided else { return };
        fx.arm(Timer::Shard(ROUTER, GroupTimer::Resend), tick..=tick);
        fx.work(ToReplica::Tick { leader: self.leader, is_log_large: self.is_log_large() }.into_job());
        self.expire_reservations(cx);
        if self.is_log_full() {
            self.truncate(self.applied);
        }
        self.run_raft(cx, fx);
    }

    /// Refuses an operation that may change a shard of which most replicas are out of touch. Its
    /// entry would have fewer copies than promised. The end of a lease is never refused.
    pub(super) fn check_replicas(&self, operation: &Operation) -> Result<(), AuthError> {
        let unavailable = self.divided.iter().flat_map(|status| &status.unavailable);
        for (span, (in_touch, replicas)) in unavailable {
            if operation.steps(None).iter().any(|step| step.writes() && step.span().overlaps(span)) {
                return Err(AuthError::Shards(ShardError::TooFewReplicas {
                    in_touch: *in_touch,
                    replicas: *replicas,
                }));
            }
        }
        Ok(())
    }
}
