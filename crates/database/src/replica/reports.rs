//! Reports between the members: which of them are in touch, and what they hold.
//!
//! Every member sends its [`Report`] to all others. They choose the replicas for their calls by it,
//! and refuse changes of shards with too few replicas. The leader also settles the map by it.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_machine::{NodeId, Output};
use synod_raft::Index;
use synod_storage::kv::Kv;

use super::state::State;
use crate::ShardFlaw;
use crate::node::{Done, Node, ShardStatus};
use crate::shard_map::{CopyProgress, Plan, Report, ShardChange};

#[derive(Default)]
pub(super) struct Reports {
    peers: BTreeMap<NodeId, Peer>,
    sent: u64,
    /// When this member's next report is due.
    due: Duration,
    /// When the leader may propose the next settlement.
    settles_at: Duration,
    /// The last status that the node was given.
    status: Option<ShardStatus>,
    /// The map's version in that status; `None` if the status has to be computed again.
    status_of: Option<Index>,
}

#[derive(Default)]
struct Peer {
    /// A peer that was never heard counts as heard at the start.
    heard: Duration,
    is_down: bool,
    report: Option<Report>,
}

impl Reports {
    /// Whether this member has heard from another lately.
    pub fn is_in_touch<K: Kv>(&self, state: &State<K>, member: NodeId) -> bool {
        let peer = self.peers.get(&member);
        let silent_for = state.now - peer.map_or(Duration::ZERO, |peer| peer.heard);
        member == state.config.me
            || (silent_for <= state.config.sharding.silence && !peer.is_some_and(|peer| peer.is_down))
    }

    /// The last report of another member.
    pub fn of(&self, member: NodeId) -> Option<&Report> {
        self.peers.get(&member)?.report.as_ref()
    }

    /// The members to ask for the keys of a shard, the most promising first.
    pub fn sources<K: Kv>(&self, state: &State<K>, rank: usize) -> Vec<NodeId> {
        let (me, map) = (state.config.me, &state.map);
        let (shard, span) = (&map.shards[rank], map.span(rank));
        if state.holdings.held().covers(&span) {
            return vec![me];
        }
        let mut members: Vec<NodeId> =
            shard.replicas.union(&shard.target).copied().filter(|id| *id != me).collect();
        // Each member begins with the replica that follows it, which spreads the load.
        let following = members.partition_point(|member| *member < me);
        let spread = (following + rank + (me.0 % 61) as usize) % members.len().max(1);
        members.rotate_left(spread);
        let lacks = |member| self.of(member).is_some_and(|report| !report.held.covers(&span));
        members.retain(|member| self.is_in_touch(state, *member));
        members.sort_by_key(|member| (state.cluster.is_corrupt(*member), lacks(*member)));
        members
    }

    pub fn note_heard<K: Kv>(&mut self, state: &State<K>, member: NodeId) {
        if !self.is_in_touch(state, member) {
            self.forget(member);
        }
        let peer = self.peers.entry(member).or_default();
        (peer.heard, peer.is_down) = (state.now, false);
    }

    pub fn note_down(&mut self, member: NodeId) {
        self.peers.entry(member).or_default().is_down = true;
        self.review_status();
    }

    /// A member that returns may have lost its disk meanwhile, so its last report no longer counts.
    pub fn forget(&mut self, member: NodeId) {
        self.peers.entry(member).or_default().report = None;
        self.review_status();
    }

    pub fn take(&mut self, from: NodeId, report: Report) {
        let known = &mut self.peers.entry(from).or_default().report;
        if known.as_ref().is_none_or(|known| known.number < report.number) {
            *known = Some(report);
        }
    }

    /// This member's next report.
    pub fn own<K: Kv>(&mut self, state: &State<K>, copying: Vec<CopyProgress>) -> Report {
        self.sent += 1;
        let (applied, (persisted, persisted_held)) = (state.point.index, state.holdings.persisted.clone());
        assert!(
            persisted <= applied || state.config.flaws.apply_again_after_restart,
            "expected a durable entry up to the applied {applied}, found {persisted}"
        );
        let (number, revision, held) =
            ((state.boot, self.sent), state.store.revision(), state.holdings.held().clone());
        Report { number, applied, revision, held, persisted, persisted_held, copying }
    }

    /// Whether it is time to send this member's report. If so, the next one is due an interval
    /// later.
    pub fn take_turn<K: Kv>(&mut self, state: &State<K>) -> bool {
        let is_due = self.due <= state.now;
        if is_due {
            self.due = state.now + state.config.sharding.report_every;
        }
        is_due
    }

    /// Sends this member's report at the next tick.
    pub fn report_soon(&mut self) {
        self.due = Duration::ZERO;
    }

    /// The change of the map that is due, if this member leads. `own` is its own report.
    pub fn settle<K: Kv>(
        &mut self,
        state: &State<K>,
        own: &Report,
        is_log_large: bool,
    ) -> Option<ShardChange> {
        if state.leader != Some(state.config.me) || state.now < self.settles_at {
            return None;
        }
        let repair = is_log_large.then(|| self.repair(state)).flatten().map(ShardChange::Plan);
        let settle = || state.map.settlement(&self.sound(state, own), state.config.sharding.flaw);
        let change = repair.or_else(|| settle().map(ShardChange::Settle))?;
        self.settles_at = state.now + state.config.sharding.report_every;
        Some(change)
    }

    /// Makes the next job compute the status again.
    pub fn review_status(&mut self) {
        self.status_of = None;
    }

    /// Makes the next job repeat the status, because the last one has reached no node.
    pub fn forget_status(&mut self) {
        (self.status, self.status_of) = (None, None);
    }

    /// Tells the node what has changed for it.
    pub fn report_status<K: Kv>(&mut self, state: &State<K>, out: &mut Output<Node>) {
        let (map, config) = (&state.map, &state.config.sharding);
        if self.status_of.replace(map.version) == Some(map.version) {
            return;
        }
        let unavailable = map.iter().filter_map(|(span, shard)| {
            let in_touch = shard.replicas.iter().filter(|member| self.is_in_touch(state, **member)).count();
            (in_touch <= shard.replicas.len() / 2)
                .then_some((span, (in_touch as u8, shard.replicas.len() as u8)))
        });
        let (persisted, persisted_held) = state.holdings.persisted.clone();
        let own = Report { persisted, persisted_held, ..Report::default() };
        let trusts_absent = state.has(ShardFlaw::AbsentReplicasCount);
        let status = ShardStatus {
            tick: config.tick,
            divided: map.divided.expect("only a divided keyspace has a status"),
            truncation: map.truncation.min(persisted),
            log_bytes_max: config.log_bytes_max as u64,
            starts: map.shards.iter().map(|shard| shard.start.clone()).collect(),
            unavailable: unavailable.collect(),
            holders: if trusts_absent { Vec::new() } else { map.holders() },
            are_holders_confirmed: trusts_absent || map.is_confirmed_by(&self.sound(state, &own)),
            skips_validation: state.has(ShardFlaw::DecisionUnchecked),
            ignores_users: state.has(ShardFlaw::DecisionKeepsPermission),
        };
        if self.status.as_ref() != Some(&status) {
            out.done(Done::ShardStatus(Box::new(status.clone())));
            self.status = Some(status);
        }
    }

    /// The reports of the members that are in touch and not corrupt, with this member's `own`.
    fn sound<'r, K: Kv>(&'r self, state: &State<K>, own: &'r Report) -> BTreeMap<NodeId, &'r Report> {
        let peers = self.peers.iter().filter(|(id, _)| self.is_in_touch(state, **id));
        let reports = peers.filter_map(|(id, peer)| Some((*id, peer.report.as_ref()?)));
        reports.chain([(state.config.me, own)]).filter(|(id, _)| !state.cluster.is_corrupt(*id)).collect()
    }

    /// The plan that frees the log from replicas that are away. Otherwise it would reach its bound,
    /// and the changes of all shards would be refused.
    fn repair<K: Kv>(&self, state: &State<K>) -> Option<Plan> {
        let is_learner = |id| {
            state.cluster.list().is_some_and(|list| list.members.get(&id).is_none_or(|it| it.is_learner))
        };
        // A corrupt member gives no copies, and those that it takes do not count.
        let is_present =
            |id: &NodeId| self.is_in_touch(state, *id) && !is_learner(*id) && !state.cluster.is_corrupt(*id);
        state.map.repair(&state.point.configuration.members().filter(is_present).collect())
    }
}
