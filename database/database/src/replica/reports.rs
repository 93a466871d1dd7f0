//! Reports between the members: which of them are in touch, and what they hold.
//!
//! In a divided keyspace, every member sends its [`Report`] to all others. From it they take its
//! [`Condition`], choose the replicas for their calls, set the [pace](super::pace) of writers, and
//! refuse changes of shards with too few replicas. The leader also *settles* the map by the
//! reports: it proposes which members count as replicas, and how far the log may be truncated.
//!
//! The *rank* of a shard is its place in the map, and its *sources* are the members that can be
//! asked for its keys. All times are on the replica's clock, which is the sum of the node's ticks.
//!
//! A member is *in touch* if its link is up, and any message of it has arrived within the
//! configured `silence`. It is *behind* if it says that it is busy, or if its report lacks entries
//! that this member had applied more than `lag_max` and one interval of reports before. A *trail*,
//! the entries that a member had applied at recent times, shows that, and how fast a member
//! advances. Members also send a report of their *load*, which has their zone and the peers that
//! they hear.
//!
//! The node sees no reports. It gets a summary, the [`ShardStatus`], whenever that changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_machine::{NodeId, Output};
use synod_raft::Index;
use synod_raft::quorum::Voters;
use synod_storage::kv::{Kv, Span};

use super::pace::{self, Pace, Trail, UNLIMITED};
use super::state::{PersistedKeys, State};
use crate::ShardFlaw;
use crate::node::{Done, Node, ShardStatus};
use crate::shard_map::messages::LoadReport;
use crate::shard_map::{Condition, CopyProgress, Plan, Report, ShardChange};

/// A request waits up to this multiple of the configured `patience` for a replica that works off a
/// backlog.
const BACKLOG_PATIENCES: u32 = 10;
/// The *floor* is the number of entries that the log may always be ahead of a replica. For a member
/// that is behind, it is the configured `lag_entries_min` divided by this.
const BEHIND_FLOOR_DIVISOR: u64 = 64;
/// A member reports early once the entries that it has applied since its last report exceed
/// `lag_entries_min` divided by this.
const PROGRESS_FLOOR_DIVISOR: u64 = 16;
/// After a call has timed out, its member is asked last for this multiple of the configured
/// `silence`.
const SLOW_SILENCES: u32 = 4;
/// A member's id modulo this shifts its order of the sources of a shard.
const SPREAD_MODULUS: u64 = 61;

#[derive(Default)]
pub(super) struct Reports {
    peers: BTreeMap<NodeId, Peer>,
    /// The sequence number of this member's last report.
    last_sequence: u64,
    /// The applied entry in this member's last report to all.
    reported_index: Index,
    /// This member's own progress, against which the lag of the others is measured.
    trail: Trail,
    /// When this member's next report is due.
    next_report_at: Duration,
    /// When the leader may propose the next settlement.
    settles_at: Duration,
    /// The last status that the node was given.
    status: Option<ShardStatus>,
    /// The map's version in that status; `None` if the status has to be computed again.
    status_version: Option<Index>,
}

#[derive(Default)]
struct Peer {
    /// When its last message arrived. A peer that was never heard counts as heard at the start.
    heard: Duration,
    /// Whether its link has gone down since that message.
    is_down: bool,
    report: Option<Report>,
    /// When that report arrived.
    reported_at: Duration,
    load: Option<LoadReport>,
    /// The applied entries in its last reports.
    trail: Trail,
    /// Whether its node has said since its last report that its replica is busy.
    is_busy: bool,
    /// It is asked last until this time, because a call has timed out.
    slow_until: Duration,
}

/// What speaks against a member as a source of a shard. The member with the lowest value is asked
/// first: the better condition wins, and among equal ones a member that is not slow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Drawbacks {
    condition: Condition,
    /// Whether a call to it has timed out lately.
    is_slow: bool,
}

/// The result of [`Reports::cover`]. It names shards by their ranks.
#[derive(Default)]
pub(super) struct Cover {
    /// The shards to ask each member for.
    pub shares: BTreeMap<NodeId, Vec<usize>>,
    /// The shards that none of the sources holds.
    pub unassigned: Vec<usize>,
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

    /// Whether the last report of another member has arrived after this time of the replica.
    pub fn has_reported_after(&self, member: NodeId, time: Duration) -> bool {
        self.peers.get(&member).is_some_and(|peer| peer.report.is_some() && peer.reported_at > time)
    }

    /// The last report of a member's load, also of this member's own.
    pub fn load_of(&self, member: NodeId) -> Option<&LoadReport> {
        self.peers.get(&member)?.load.as_ref()
    }

    /// Whether a member's program knows all kinds of requests that this one does. The older
    /// programs send no report of their load.
    pub fn knows_all_requests<K: Kv>(&self, state: &State<K>, member: NodeId) -> bool {
        member == state.config.me || self.load_of(member).is_some()
    }

    /// Whether all [`Reports::sources`] of a shard know all kinds of requests.
    pub fn do_sources_know_all_requests<K: Kv>(&self, state: &State<K>, rank: usize) -> bool {
        self.sources(state, rank).into_iter().all(|member| self.knows_all_requests(state, member))
    }

    /// The zones that the members have reported, or else those of the last plan.
    pub fn zones<K: Kv>(&self, state: &State<K>) -> BTreeMap<NodeId, String> {
        let zone_of = |id| {
            let reported = self.load_of(id).map(|load| &load.zone);
            let zone = reported.or_else(|| state.map.zones.get(&id))?;
            (!zone.is_empty()).then(|| (id, zone.clone()))
        };
        state.point.configuration.members().filter_map(zone_of).collect()
    }

    /// The condition of a member, for the shards that it holds.
    pub fn condition<K: Kv>(&self, state: &State<K>, member: NodeId) -> Condition {
        let is_behind = |peer: &Peer| {
            let expected = self.trail.before(state.now, own_trail_length(state));
            peer.is_busy || peer.report.as_ref().is_some_and(|report| report.applied < expected)
        };
        if !self.is_in_touch(state, member) {
            Condition::Absent
        } else if state.cluster.is_corrupt(member) {
            Condition::Corrupt
        } else if self.peers.get(&member).is_some_and(is_behind) {
            Condition::Behind
        } else {
            Condition::Sound
        }
    }

    /// The condition of a member as a replica of the shard with these keys.
    pub fn condition_for<K: Kv>(&self, state: &State<K>, member: NodeId, span: &Span) -> Condition {
        let held = if member == state.config.me {
            Some(state.holdings.held())
        } else {
            self.of(member).map(|report| &report.held)
        };
        let lacks = held.is_some_and(|held| !held.covers(span));
        // Conditions are ordered from the best to the worst.
        self.condition(state, member).max(if lacks { Condition::Lacking } else { Condition::Sound })
    }

    /// Whether no running member holds a shard. A member that is out of touch with this one may
    /// still run and hold it, if a peer reports that it hears that member.
    pub fn is_lost<K: Kv>(&self, state: &State<K>, rank: usize) -> bool {
        let shard = &state.map.shards[rank];
        let span = state.map.span(rank);
        let is_heard = |member: &NodeId| {
            let peers = self.peers.iter().filter(|(id, _)| self.is_in_touch(state, **id));
            peers.filter_map(|(_, peer)| peer.load.as_ref()).any(|load| load.in_touch.contains(member))
        };
        shard.replicas.union(&shard.target).all(|member| match self.condition_for(state, *member, &span) {
            Condition::Sound | Condition::Behind => false,
            Condition::Absent => !is_heard(member),
            Condition::Lacking | Condition::Corrupt => true,
        })
    }

    /// Whether a request to these replicas has failed, because its `deadline` has passed. The
    /// request gets more time while one of them is behind, but works off its backlog.
    pub fn is_overdue<'m, K: Kv>(
        &self,
        state: &State<K>,
        deadline: Duration,
        mut replicas: impl Iterator<Item = &'m NodeId>,
    ) -> bool {
        let works_off_backlog = |member: &NodeId| {
            self.condition(state, *member) == Condition::Behind
                && self.peers.get(member).is_some_and(|peer| peer.is_busy || peer.trail.progress() > 0)
        };
        let extended_deadline = deadline + state.config.sharding.patience * (BACKLOG_PATIENCES - 1);
        deadline < state.now && (extended_deadline < state.now || !replicas.any(works_off_backlog))
    }

    /// The members to ask for the keys of a shard, the most promising first. If this member holds
    /// the shard, it is the only one.
    pub fn sources<K: Kv>(&self, state: &State<K>, rank: usize) -> Vec<NodeId> {
        let is_held = state.holdings.held().covers(&state.map.span(rank));
        if is_held { vec![state.config.me] } else { self.other_sources(state, rank) }
    }

    /// The other members to ask for the keys of a shard, whether or not this one holds it.
    pub fn other_sources<K: Kv>(&self, state: &State<K>, rank: usize) -> Vec<NodeId> {
        let me = state.config.me;
        let shard = &state.map.shards[rank];
        let span = state.map.span(rank);
        let mut members: Vec<NodeId> =
            shard.replicas.union(&shard.target).copied().filter(|id| *id != me).collect();

        // The list is rotated by an amount that differs between members and between shards, which
        // spreads the load. The sort is stable, so equally promising members keep that order.
        let lower_ids = members.partition_point(|member| *member < me);
        let spread = (lower_ids + rank + (me.0 % SPREAD_MODULUS) as usize) % members.len().max(1);
        members.rotate_left(spread);
        members.retain(|member| self.is_in_touch(state, *member));
        members.sort_by_key(|member| self.drawbacks(state, *member, &span));
        members
    }

    /// Chooses a source for each of the shards with these `ranks`, so that few members are asked.
    /// The `avoided` members are never chosen. Each value of `turn` prefers another one among
    /// equally promising sources.
    pub fn cover<K: Kv>(
        &self,
        state: &State<K>,
        ranks: impl Iterator<Item = usize>,
        avoided: &BTreeSet<NodeId>,
        turn: u64,
    ) -> Cover {
        let mut cover = Cover::default();
        for rank in ranks {
            let span = state.map.span(rank);
            let mut sources = self.sources(state, rank);
            sources.retain(|member| !avoided.contains(member));
            let skipped = turn.checked_rem(sources.len() as u64).unwrap_or(0);
            sources.rotate_left(skipped as usize);

            // Among equal sources, one that has a share already comes first, as `false` is less.
            let candidates = sources.into_iter().map(|member| (member, self.drawbacks(state, member, &span)));
            let best =
                candidates.min_by_key(|(member, drawbacks)| (*drawbacks, !cover.shares.contains_key(member)));
            match best {
                Some((member, Drawbacks { condition: Condition::Sound | Condition::Behind, .. })) => {
                    cover.shares.entry(member).or_default().push(rank)
                }
                _ => cover.unassigned.push(rank),
            }
        }
        cover
    }

    fn drawbacks<K: Kv>(&self, state: &State<K>, member: NodeId, span: &Span) -> Drawbacks {
        Drawbacks {
            condition: self.condition_for(state, member, span),
            is_slow: self.peers.get(&member).is_some_and(|peer| state.now < peer.slow_until),
        }
    }

    /// Follows a tick: notes this member's progress, and lets the status be computed again.
    pub fn tick<K: Kv>(&mut self, state: &State<K>) {
        self.trail.note(state.now, state.point.index, own_trail_length(state));
        let progress = state.point.index.0.saturating_sub(self.reported_index.0);
        if progress > state.config.sharding.lag_entries_min / PROGRESS_FLOOR_DIVISOR {
            self.report_soon();
        }
        self.invalidate_status();
    }

    pub fn note_timeout<K: Kv>(&mut self, state: &State<K>, member: NodeId) {
        self.peers.entry(member).or_default().slow_until =
            state.now + state.config.sharding.silence * SLOW_SILENCES;
    }

    pub fn note_busy(&mut self, member: NodeId) {
        self.peers.entry(member).or_default().is_busy = true;
    }

    /// Notes that a message of a member has arrived.
    pub fn note_heard<K: Kv>(&mut self, state: &State<K>, member: NodeId) {
        if !self.is_in_touch(state, member) {
            self.forget(member);
        }
        let peer = self.peers.entry(member).or_default();
        peer.heard = state.now;
        peer.is_down = false;
    }

    pub fn note_down(&mut self, member: NodeId) {
        self.peers.entry(member).or_default().is_down = true;
        self.invalidate_status();
    }

    /// Forgets the reports of a member that returns, since it may have lost its disk meanwhile.
    pub fn forget(&mut self, member: NodeId) {
        let peer = self.peers.entry(member).or_default();
        *peer = Peer { heard: peer.heard, is_down: peer.is_down, ..Peer::default() };
        self.invalidate_status();
    }

    /// Takes a peer's report, unless it has been overtaken by a newer one.
    pub fn take<K: Kv>(&mut self, state: &State<K>, from: NodeId, report: Report) {
        let peer = self.peers.entry(from).or_default();
        // A late report from before the loss of a disk may have a higher number than all that
        // follow. So any report replaces one that is old.
        let is_outdated = peer.reported_at + state.config.sharding.silence <= state.now;
        if is_outdated || peer.report.as_ref().is_none_or(|known| known.number < report.number) {
            peer.trail.note(state.now, report.applied, state.config.sharding.report_every);
            peer.report = Some(report);
            peer.reported_at = state.now;
            peer.is_busy = false;
        }
    }

    /// Takes a member's report of its load, unless it has been overtaken by a newer one. A known
    /// load that is of another boot than the member's last report is always replaced.
    pub fn take_load(&mut self, from: NodeId, report: LoadReport) {
        let Peer { load, report: last, .. } = self.peers.entry(from).or_default();
        let is_of_other_boot = |known: &LoadReport| {
            let (known_boot, _) = known.number;
            last.as_ref().is_some_and(|&Report { number: (boot, _), .. }| boot != known_boot)
        };
        if load.as_ref().is_none_or(|known| known.number < report.number || is_of_other_boot(known)) {
            *load = Some(report);
        }
    }

    /// Makes this member's own report, with a new sequence number.
    pub fn next_report<K: Kv>(&mut self, state: &State<K>, copying: Vec<CopyProgress>) -> Report {
        self.last_sequence += 1;
        let applied = state.point.index;
        let PersistedKeys { index: persisted, held: persisted_held } = state.holdings.persisted.clone();
        assert!(
            persisted <= applied || state.config.flaws.apply_again_after_restart,
            "expected a durable entry up to the applied {applied}, found {persisted}"
        );
        Report {
            number: (state.boot, self.last_sequence),
            applied,
            revision: state.store.revision(),
            held: state.holdings.held().clone(),
            persisted,
            persisted_held,
            copying,
        }
    }

    /// Whether it is time to send this member's report. If so, the next one is due an interval
    /// later.
    pub fn take_turn<K: Kv>(&mut self, state: &State<K>) -> bool {
        let is_due = self.next_report_at <= state.now;
        if is_due {
            self.next_report_at = state.now + state.config.sharding.report_every;
            self.reported_index = state.point.index;
        }
        is_due
    }

    /// Sends this member's report at the next tick.
    pub fn report_soon(&mut self) {
        self.next_report_at = Duration::ZERO;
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

        let change = if is_log_large && let Some(plan) = self.repair_plan(state) {
            ShardChange::Plan(plan)
        } else {
            let is_damaged = |id: &NodeId| self.load_of(*id).is_some_and(|load| load.fitness.is_damaged);
            let damaged = state.point.configuration.members().filter(is_damaged).collect();
            let reports = self.fresh_reports(state, own);
            let settlement = state.map.settlement(&reports, &damaged, state.config.sharding.flaw)?;
            ShardChange::Settle(settlement)
        };
        self.settles_at = state.now + state.config.sharding.report_every;
        Some(change)
    }

    /// Makes the next job compute the status again.
    fn invalidate_status(&mut self) {
        self.status_version = None;
    }

    /// Makes the next job repeat the status. This is for a replay, whose output reaches no node.
    pub fn forget_status(&mut self) {
        self.status = None;
        self.status_version = None;
    }

    /// Follows a persist. `before` is what was durable until then.
    pub fn note_persisted<K: Kv>(
        &mut self,
        state: &State<K>,
        before: &PersistedKeys,
        out: &mut Output<Node>,
    ) {
        // The leader counts a report only if its durable state is from after the last plan, and
        // counts only the keys that are durable.
        if before.index < state.map.planned || before.held != state.holdings.persisted.held {
            self.report_soon();
        }
        self.invalidate_status();
        self.report_status(state, out);
    }

    /// Gives the node the status of the shards, if it has changed. A whole keyspace has no status.
    pub fn report_status<K: Kv>(&mut self, state: &State<K>, out: &mut Output<Node>) {
        let map = &state.map;
        let config = &state.config.sharding;
        let Some(divided) = map.divided else { return };
        if self.status_version == Some(map.version) {
            return;
        }
        self.status_version = Some(map.version);

        let unavailable = map.iter().filter_map(|(span, shard)| {
            let replicas = shard.replicas.len();
            let in_touch = shard.replicas.iter().filter(|member| self.is_in_touch(state, **member)).count();
            let lacks_majority = in_touch <= replicas / 2;
            lacks_majority.then_some((span, (in_touch as u8, replicas as u8)))
        });
        let PersistedKeys { index: persisted, held: persisted_held } = state.holdings.persisted.clone();
        // This stands for the member's own report, of which only the durable state is needed here.
        let own = Report { persisted, persisted_held, ..Report::default() };
        let trusts_absent = state.has(ShardFlaw::AbsentReplicasCount);
        let status = ShardStatus {
            tick: config.tick,
            report_every: config.report_every,
            divided,
            truncation: map.truncation.min(persisted),
            log_bytes_max: config.log_bytes_max as u64,
            starts: map.shards.iter().map(|shard| shard.start.clone()).collect(),
            unavailable: unavailable.collect(),
            limits: self.limits(state),
            zones: self.zones(state),
            away: state.intents.away.keys().copied().collect(),
            holders: if trusts_absent { Vec::new() } else { map.holders() },
            are_holders_confirmed: trusts_absent || map.is_confirmed_by(&self.fresh_reports(state, &own)),
            skips_validation: state.has(ShardFlaw::DecisionUnchecked),
            ignores_users: state.has(ShardFlaw::DecisionKeepsPermission),
        };

        if self.status.as_ref() != Some(&status) {
            out.done(Done::ShardStatus(Box::new(status.clone())));
            self.status = Some(status);
        }
    }

    /// For each shard, the entry from which on its changes wait. It follows from the limit of each
    /// replica: the entry that it has applied, plus its recent progress, plus the floor. A replica
    /// that reports entry 1,000 and has lately applied 200 has the limit 1,200 plus the floor.
    fn limits<K: Kv>(&self, state: &State<K>) -> Vec<Index> {
        let pace = |member| {
            let floor = match self.condition(state, member) {
                Condition::Absent => return None,
                Condition::Behind => state.config.sharding.lag_entries_min / BEHIND_FLOOR_DIVISOR + 1,
                _ => state.config.sharding.lag_entries_min,
            };
            let progress =
                self.peers.get(&member).filter(|peer| !peer.is_busy).map_or(0, |peer| peer.trail.progress());
            // A member without a report has no limit, and that includes this one.
            let limit = match self.of(member) {
                Some(report) if !state.has(ShardFlaw::WritersOutrunReplicas) => {
                    Index(report.applied.0.saturating_add(progress).saturating_add(floor))
                }
                _ => UNLIMITED,
            };
            Some((member, Pace { limit, is_advancing: progress > 0 }))
        };
        pace::limits(&state.map, &state.point.configuration.members().filter_map(pace).collect())
    }

    /// The recent reports of the members that are in touch and not corrupt, with this member's `own`.
    fn fresh_reports<'r, K: Kv>(&'r self, state: &State<K>, own: &'r Report) -> BTreeMap<NodeId, &'r Report> {
        let is_fresh = |peer: &Peer| state.now < peer.reported_at + state.config.sharding.silence;
        let peers = self.peers.iter().filter(|(id, peer)| self.is_in_touch(state, **id) && is_fresh(peer));
        let reports = peers.filter_map(|(id, peer)| Some((*id, peer.report.as_ref()?)));
        reports.chain([(state.config.me, own)]).filter(|(id, _)| !state.cluster.is_corrupt(*id)).collect()
    }

    /// The plan that replaces the absent replicas for which the log is kept, if one is possible.
    /// Otherwise the log would reach its bound, and the changes of all shards would be refused.
    fn repair_plan<K: Kv>(&self, state: &State<K>) -> Option<Plan> {
        // Without a majority, the plan would be committed only by the return of members that it
        // drops.
        let members = &state.point.configuration;
        if !Voters::joint(&members.voters, &members.outgoing).decided_by(|id| self.is_in_touch(state, id)) {
            return None;
        }
        // This plan may lower the number of copies, so it keeps the replicas that are only behind.
        // The conditions that are better than `Corrupt` are `Sound`, `Behind` and `Lacking`.
        let is_present =
            |id: &NodeId| self.condition(state, *id) < Condition::Corrupt && !state.cluster.is_learner(*id);
        state.map.repair(&members.members().filter(is_present).collect())
    }
}

/// The age of the entry that a peer must have applied in order not to be behind. It is the allowed
/// lag plus one interval, because the peer's last report may be that old.
fn own_trail_length<K: Kv>(state: &State<K>) -> Duration {
    state.config.sharding.lag_max + state.config.sharding.report_every
}
