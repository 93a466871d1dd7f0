//! Reports between the members: which of them are in touch, and what they hold.
//!
//! Every member sends its [`Report`] to all others. They choose the replicas for their calls by it,
//! and refuse changes of shards with too few replicas. The leader also settles the map by it.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{NodeId, Output};
use synod_storage::kv::Kv;

use super::ShardFlaw;
use super::messages::ShardMessage;
use crate::routing::{Status, ToNode};
use crate::shard_map::{Plan, Report, ShardChange};
use crate::{Node, Replica};

#[derive(Default)]
pub(super) struct Reports {
    peers: BTreeMap<NodeId, Peer>,
    sent: u64,
    /// When this member's next report is due.
    due: Duration,
    /// When the leader may propose the next settlement.
    settles_at: Duration,
    /// The map's version in the last status; `None` if the status has to be computed again.
    status_of: Option<synod_raft::Index>,
}

#[derive(Default)]
struct Peer {
    /// A peer that was never heard counts as heard at the start.
    heard: Duration,
    is_down: bool,
    report: Option<Report>,
}

impl<K: Kv> Replica<K> {
    /// Whether this member has heard from another lately. Meaningful in a divided keyspace only.
    pub fn is_in_touch(&self, member: NodeId) -> bool {
        let peer = self.sharding.reports.peers.get(&member);
        let silent_for = self.sharding.now - peer.map_or(Duration::ZERO, |peer| peer.heard);
        member == self.config.me
            || (silent_for <= self.sharding.config.silence && !peer.is_some_and(|peer| peer.is_down))
    }

    /// The last report of another member.
    pub fn report_of(&self, member: NodeId) -> Option<&Report> {
        self.sharding.reports.peers.get(&member)?.report.as_ref()
    }

    /// Whether this member is a replica of a shard that it does not have on disk, and can expect to
    /// get from another replica. That is so after a lost disk, or after a long absence.
    pub fn is_restoring_shards(&self) -> bool {
        let (me, (_, held)) = (self.config.me, self.persisted_keys());
        let mut own = self.sharding.map.iter().filter(|(_, shard)| shard.replicas.contains(&me));
        own.any(|(span, shard)| {
            let may_hold = |id: &NodeId| self.report_of(*id).is_none_or(|report| report.held.covers(&span));
            !held.covers(&span) && shard.replicas.iter().filter(|id| **id != me).any(may_hold)
        })
    }

    /// The members to ask for the keys of a shard, the most promising first.
    pub(super) fn sources(&self, rank: usize) -> Vec<NodeId> {
        let (me, map) = (self.config.me, &self.sharding.map);
        let (shard, span) = (&map.shards[rank], map.span(rank));
        if self.held_keys().covers(&span) {
            return vec![me];
        }
        let mut members: Vec<NodeId> =
            shard.replicas.union(&shard.target).copied().filter(|id| *id != me).collect();
        // Each member begins with the replica that follows it, which spreads the load.
        let following = members.partition_point(|member| *member < me);
        let spread = (following + rank + (me.0 % 61) as usize) % members.len().max(1);
        members.rotate_left(spread);
        let lacks = |member| self.report_of(member).is_some_and(|report| !report.held.covers(&span));
        members.retain(|member| self.is_in_touch(*member));
        members.sort_by_key(|member| (self.is_corrupt(*member), lacks(*member)));
        members
    }

    pub(super) fn note_heard(&mut self, member: NodeId) {
        if !self.is_in_touch(member) {
            self.forget_report(member);
        }
        let peer = self.sharding.reports.peers.entry(member).or_default();
        (peer.heard, peer.is_down) = (self.sharding.now, false);
    }

    /// A member that returns may have lost its disk meanwhile, so its last report no longer counts.
    fn forget_report(&mut self, member: NodeId) {
        self.sharding.reports.peers.entry(member).or_default().report = None;
        self.sharding.reports.status_of = None;
    }

    pub(super) fn take_report(&mut self, from: NodeId, report: Report) {
        let known = &mut self.sharding.reports.peers.entry(from).or_default().report;
        if known.as_ref().is_none_or(|known| known.number < report.number) {
            *known = Some(report);
        }
    }

    pub(super) fn link(&mut self, peer: NodeId, up: bool, out: &mut Output<Node>) {
        if up {
            self.forget_report(peer);
            let report = self.report();
            return self.send(peer, ShardMessage::Report(report));
        }
        self.sharding.reports.peers.entry(peer).or_default().is_down = true;
        self.sharding.reports.status_of = None;
        self.fail_calls_to(peer, out);
    }

    fn report(&mut self) -> Report {
        self.sharding.reports.sent += 1;
        let (persisted, persisted_held) = self.sharding.holdings.persisted.clone();
        Report {
            number: (self.boot, self.sharding.reports.sent),
            applied: self.point.index,
            revision: self.store.revision(),
            held: self.held_keys().clone(),
            persisted,
            persisted_held,
            copying: self.copy_progress(),
        }
    }

    pub(super) fn tick_reports(&mut self, is_log_large: bool, out: &mut Output<Node>) {
        let (me, now, own) = (self.config.me, self.sharding.now, self.report());
        let next = now + self.sharding.config.report_every;
        self.sharding.reports.status_of = None;
        if self.sharding.reports.due <= now {
            self.sharding.reports.due = next;
            let peers: Vec<NodeId> = self.point.configuration.members().filter(|id| *id != me).collect();
            peers.into_iter().for_each(|peer| self.send(peer, ShardMessage::Report(own.clone())));
        }
        if self.sharding.leader == Some(me) && self.sharding.reports.settles_at <= now {
            let reports = self.sound_reports(&own);
            let repair = is_log_large.then(|| self.repair()).flatten().map(ShardChange::Plan);
            let settle = || self.sharding.map.settlement(&reports, self.sharding.config.flaw);
            if let Some(change) = repair.or_else(|| settle().map(ShardChange::Settle)) {
                self.sharding.reports.settles_at = next;
                out.done(ToNode::Propose(change).into_done());
            }
        }
    }

    /// The reports of the members that are in touch and not corrupt, with this member's `own`.
    fn sound_reports<'r>(&'r self, own: &'r Report) -> BTreeMap<NodeId, &'r Report> {
        let peers = self.sharding.reports.peers.iter().filter(|(id, _)| self.is_in_touch(**id));
        let reports = peers.filter_map(|(id, peer)| Some((*id, peer.report.as_ref()?)));
        reports.chain([(self.config.me, own)]).filter(|(id, _)| !self.is_corrupt(*id)).collect()
    }

    /// The plan that frees the log from replicas that are away. Otherwise it would reach its bound,
    /// and the changes of all shards would be refused.
    fn repair(&self) -> Option<Plan> {
        let is_learner =
            |id| self.list.as_ref().is_some_and(|list| list.members.get(&id).is_none_or(|it| it.is_learner));
        // A corrupt member gives no copies, and those that it takes do not count.
        let is_present = |id: &NodeId| self.is_in_touch(*id) && !is_learner(*id) && !self.is_corrupt(*id);
        self.sharding.map.repair(&self.point.configuration.members().filter(is_present).collect())
    }

    /// Sends this member's report at the next tick.
    pub(super) fn report_soon(&mut self) {
        self.sharding.reports.due = Duration::ZERO;
    }

    /// Makes the next job compute the status again.
    pub(super) fn review_status(&mut self) {
        self.sharding.reports.status_of = None;
    }

    /// Makes the next job repeat the status, because the last one has reached no node.
    pub(in crate::replica) fn forget_status(&mut self) {
        (self.sharding.status, self.sharding.reports.status_of) = (None, None);
    }

    /// Tells the node what has changed for it.
    pub(in crate::replica) fn report_status(&mut self, out: &mut Output<Node>) {
        let map = &self.sharding.map;
        if self.sharding.reports.status_of.replace(map.version) == Some(map.version) {
            return;
        }
        let unavailable = map.iter().filter_map(|(span, shard)| {
            let in_touch = shard.replicas.iter().filter(|member| self.is_in_touch(**member)).count();
            (in_touch <= shard.replicas.len() / 2)
                .then_some((span, (in_touch as u8, shard.replicas.len() as u8)))
        });
        let (persisted, persisted_held) = self.sharding.holdings.persisted.clone();
        let own = Report { persisted, persisted_held, ..Report::default() };
        let trusts_absent = self.sharding.has(ShardFlaw::AbsentReplicasCount);
        let status = Status {
            tick: self.sharding.config.tick,
            divided: map.divided.unwrap_or_default(),
            truncation: map.truncation.min(self.sharding.holdings.persisted.0),
            log_bytes_max: self.sharding.config.log_bytes_max as u64,
            starts: map.shards.iter().map(|shard| shard.start.clone()).collect(),
            unavailable: unavailable.collect(),
            holders: if trusts_absent { Vec::new() } else { map.holders() },
            are_holders_confirmed: trusts_absent || map.is_confirmed_by(&self.sound_reports(&own)),
            skips_validation: self.sharding.has(ShardFlaw::DecisionUnchecked),
            ignores_users: self.sharding.has(ShardFlaw::DecisionKeepsPermission),
        };
        if self.sharding.status.as_ref() != Some(&status) {
            out.done(ToNode::Status(status.clone()).into_done());
            self.sharding.status = Some(status);
        }
    }
}
