//! [`DatabaseSubject`]: the database as a subject of the simulator. It starts and crashes nodes, calls the
//! clients, and decides when each check is made.

mod checks;
mod timers;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_database::detector::DetectorFlaw;
use synod_database::node::{Job, Message, Node, NodeConfig, Refusal, Reply, Write};
use synod_database::raft::{self, invariants};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_database::{DamageFlaw, MemberMessage, ShardingConfig};
use synod_machine::{Describe, Kinds, Machine, NodeId, RequestId};
use synod_sim::{
    Boot, Clients, ClusterView, Crash, Intervention, LogFormat, Plan, RoleNames, SavedLog, Step, Stream,
    Subject, Violation,
};
use synod_storage::kv::MemoryKv;

use super::bit_rot::{BitRot, lacks_sound_copy};
use super::bursts::Bursts;
use super::clients::{ClientPool, NextTimer};
use super::disk::WalFormat;
use super::driver::{Driver, DriverFlaw};
use super::guarded_reads::GuardedReplica;
use super::illness::Illness;
use super::incidents::Incidents;
use super::judges::last_copy::{Disk, LastCopyJudge};
use super::judges::truth::TruthJudge;
use super::leases::Leases;
use super::maintenance::Maintainers;
use super::nodes::Nodes;
use super::operator::Operator;
use super::oracle::{Horizon, MARKED_KEYS_MIN, Oracle};
use super::progress::ProgressJudge;
use super::properties::{HELD_HISTORY, HOLD_ENDS, LAST_COPY, MARKS, TRUTH};
use super::recovery::{Recovery, probes};
use super::replicas::ReplicaComparison;
use super::run_config::RunConfig;
use super::scenario::Scenario;
use super::shards;
use super::shards::copies::Durability;
use super::shards::planner::Planner;
use super::sizes::{self, Sizes};
use super::strain::Strain;
use super::users::Administrator;
use super::watchers::Watchers;
use super::workload::Keys;
use crate::client_history::ClientHistory;

/// How long before the end of the world's own time limit recovery counts as failed. The violation
/// can then name the condition that failed.
const BEFORE_THE_END: Duration = Duration::from_secs(2);

/// The kinds of Raft's messages, and those of the database itself.
pub const MESSAGE_KINDS: [&str; raft::Message::KINDS.len() + 9] = {
    let mut kinds = [""; raft::Message::KINDS.len() + 9];
    let (of_raft, own) = kinds.split_at_mut(raft::Message::KINDS.len());
    of_raft.copy_from_slice(raft::Message::KINDS);
    own.copy_from_slice(&[
        "forward",
        "lease?",
        "lease",
        "level",
        "shard-report",
        "shard-call",
        "recovery",
        "probe",
        "repair",
    ]);
    kinds
};

/// Several database nodes and their clients.
pub struct DatabaseSubject {
    config: RunConfig,
    heal: Duration,
    pub(super) driver: Driver,
    /// Whether the timer of drivers and incidents has fired.
    is_tick_due: bool,
    incidents: Incidents,
    operator: Operator,
    administrator: Administrator,
    pub(super) maintainers: Maintainers,
    /// The operator of the shards, in a world that has some.
    planner: Option<Planner>,
    pub(super) sharding: ShardingConfig,
    durability: Durability,
    sizes: Option<Sizes>,
    /// The judge of progress, in a world with sizes whose members stay the same.
    judge: Option<ProgressJudge>,
    illness: Option<Illness>,
    strain: Option<Strain>,
    rot: Option<BitRot>,
    /// Whether the damage has left keys without any copy, after which nothing can be judged.
    has_lost_keys: bool,
    last_copy: Option<LastCopyJudge>,
    truth: Option<TruthJudge>,
    /// What a check has found while a node started.
    violation: Option<Violation>,
    pub(super) damage_flaw: Option<DamageFlaw>,
    /// Whether a cluster that will be restored stays whole until then.
    is_restored_whole: bool,
    pub(super) detector_flaw: Option<DetectorFlaw>,
    consensus: invariants::History,
    oracle: Oracle,
    /// All committed entries, if a new cluster will inherit some of them.
    log: Option<Vec<raft::Entry>>,
    /// The number of entries that the present cluster has taken over from another.
    inherited: u64,
    comparison: ReplicaComparison,
    pool: ClientPool,
    watchers: Watchers,
    leases: Leases,
    lives: BTreeMap<NodeId, u64>,
    recovery: Option<Recovery>,
    messages: u64,
    /// The last mark, with its time. It becomes the oracle's horizon at the next mark.
    next_horizon: (Duration, Horizon),
    /// The number of operations at the last mark.
    marked_at: u64,
}

impl DatabaseSubject {
    /// The database of a plan with this configuration.
    pub fn new(plan: &Plan, mut config: RunConfig) -> Self {
        config.shard.flaws = config.flaws;
        let mut draw = Stream::named(plan.workload, "streams");
        let operator = Operator::new(plan);
        if operator.has_work() {
            // Without these, a removed node that keeps running disturbs the others (thesis, section
            // 4.2.3).
            (config.shard.raft.pre_vote, config.shard.raft.check_quorum) = (true, true);
        }
        let mut pool = ClientPool::new(&config.load, config.judges_at_once, operator.members.clone());
        pool.logins.has_users = config.has_users;
        pool.founders.clone_from(&operator.founders);
        let mut planner = Planner::new(plan, Keys { count: config.load.keys });
        let sizes = Sizes::of(plan);
        pool.bursts = sizes.as_ref().map(|sizes| Bursts::new(plan, sizes));
        let judge =
            sizes.clone().filter(|_| !operator.has_work()).and_then(|it| ProgressJudge::new(plan, it));
        let strain = Strain::of(plan);
        planner.iter_mut().filter(|_| strain.is_some()).for_each(Planner::leave_early);
        let sharding = match (&sizes, &strain) {
            (Some(sizes), _) => sizes.sharding(),
            (_, Some(strain)) => strain.sharding(),
            _ => shards::draw_config(plan, &mut config),
        };
        let illness = Illness::of(plan);
        let is_quick = sizes.is_none() && strain.is_none() && illness.is_none();
        DatabaseSubject {
            last_copy: Some(LastCopyJudge::new(plan)),
            truth: Some(TruthJudge::new(plan, is_quick)),
            violation: None,
            driver: Driver::new(plan, operator.bootstrap()),
            maintainers: Maintainers::new(plan, &mut config, &operator),
            is_tick_due: false,
            inherited: 0,
            incidents: Incidents::new(plan, operator.members.len()),
            log: Scenario::of(plan).ends_cluster().then(Vec::new),
            heal: plan.heal,
            consensus: invariants::History::default(),
            oracle: if planner.is_some() {
                Oracle::with_shards(operator.bootstrap())
            } else {
                Oracle::default()
            },
            planner,
            sharding,
            strain,
            is_restored_whole: Stream::named(plan.workload, "restored whole").below(2) == 0,
            sizes,
            judge,
            illness,
            detector_flaw: None,
            rot: BitRot::of(plan),
            has_lost_keys: false,
            damage_flaw: None,
            durability: Durability::default(),
            comparison: ReplicaComparison::default(),
            pool,
            operator,
            administrator: Administrator::new(plan, config.has_users),
            watchers: Watchers::new(&config.load, &mut draw),
            leases: Leases::new(plan),
            lives: BTreeMap::new(),
            recovery: None,
            messages: 0,
            next_horizon: Default::default(),
            marked_at: 0,
            config,
        }
    }

    /// This database without times and backups, for which the released types have no changes.
    #[doc(hidden)]
    #[must_use]
    pub fn without_history(mut self) -> Self {
        self.maintainers.keepers = None;
        self
    }

    /// Drops the judges of the last copy, of the truth and of the history, unless they judge one of
    /// `properties`. They would notice many planted bugs before the check that is meant to.
    pub(super) fn keep_judges_of(&mut self, properties: &[&str]) {
        if !properties.contains(&LAST_COPY) {
            self.last_copy = None;
        }
        if !properties.contains(&TRUTH) {
            self.truth = None;
        }
        if ![MARKS, HELD_HISTORY, HOLD_ENDS].iter().any(|property| properties.contains(property)) {
            self.maintainers.keepers = None;
        }
    }

    /// The history of operations on keys.
    pub fn client_history(&mut self) -> &mut ClientHistory {
        &mut self.pool.client_history
    }

    /// Lets drivers, incidents and the maintenance act.
    pub(super) fn act_between_steps(
        &mut self,
        view: &dyn Nodes,
        clients: &mut Clients<Node>,
    ) -> Result<Option<Intervention>, Violation> {
        if let Some(violation) = self.violation.take() {
            return Err(violation);
        }
        self.look_for_lost_keys(view)?;
        if self.has_lost_keys {
            return Ok(None);
        }
        if let Some(rot) = &self.rot {
            for span in rot.unreadable_spans(view, &self.operator.members) {
                self.watchers.unreadable.note(span, self.oracle.revision());
            }
        }
        let is_tick_due = std::mem::take(&mut self.is_tick_due);
        if is_tick_due {
            self.driver.tick(view);
            if let Some(truth) = &mut self.truth {
                truth.look(view, &self.operator.members);
            }
            if let Some(rot) = &mut self.rot {
                rot.tick(view, &self.operator.members, self.recovery.is_some(), &mut self.driver, clients);
            }
            let probes = self.judge.as_mut().map(|judge| judge.look(view, &mut self.pool)).transpose()?;
            let illness = self.illness.as_mut().filter(|_| self.recovery.is_none());
            let more = illness.map(|illness| illness.look(view, &mut self.pool)).transpose()?;
            let strain = self.strain.as_mut().filter(|_| self.recovery.is_none());
            let load = strain.map(|strain| strain.look(view, &mut self.pool)).transpose()?;
            probes.into_iter().chain(more).chain(load).flatten().for_each(|index| self.act(index, clients));
        }
        if is_tick_due || self.driver.laggard.is_some() {
            if self.recovery.is_none()
                && self.may_lose(None)
                && self.incidents.act(view, &mut self.driver, &mut self.operator, clients)
            {
                self.begin_epoch(clients)?;
            }
            self.driver.laggard = None;
            self.follow_operator();
        }
        self.maintain(view, is_tick_due, clients)?;
        self.driver.intervene(clients)
    }

    /// Ends the checks when the only copy of a shard has given up keys.
    fn look_for_lost_keys(&mut self, view: &dyn Nodes) -> Result<(), Violation> {
        let is_lost = |rot: &BitRot| rot.has_lost_last_copy(view, &self.operator.members);
        if self.has_lost_keys || !self.rot.as_ref().is_some_and(is_lost) {
            return Ok(());
        }
        self.has_lost_keys = true;
        self.driver.count("damage.runs that end with lost keys");
        self.leases.judge_all(&self.oracle)?;
        self.pool.judge_remaining(view.time())
    }

    /// Begins the recovery, and sends probes to the survivors.
    pub(super) fn begin_recovery(
        &mut self,

        survivors: &[NodeId],
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        let now = clients.now().since_start();
        let ends = now + self.heal.saturating_sub(BEFORE_THE_END);
        let obstacle = "no check has run".to_owned();
        let current: Vec<NodeId> =
            survivors.iter().copied().filter(|node| self.driver.is_current(*node)).collect();
        self.recovery = Some(Recovery {
            founders: self.operator.bootstrap(),
            up: survivors.to_vec(),
            survivors: current.clone(),
            ends,
            obstacle,
        });
        for node in current {
            let mut probes = probes(node);
            if self.planner.is_some() {
                probes.extend(shards::workload::probes(node, Keys { count: self.config.load.keys }));
            }
            let index = self.pool.add_probes(node, probes);
            self.act(index, clients);
        }
        self.judge.iter_mut().for_each(ProgressJudge::heal);
        DatabaseSubject::await_recovery(clients);
        Ok(())
    }

    /// Whether the survivors have recovered.
    pub(super) fn has_recovered(&mut self, view: &dyn Nodes) -> bool {
        let Some(recovery) = &mut self.recovery else { return true };
        match recovery.missing(view, &self.driver, &self.pool, &self.oracle, &mut self.watchers) {
            Ok(()) if self.maintainers.awaits_limit(view, &recovery.survivors) => {
                recovery.obstacle = "the founders have not limited their votes".to_owned();
                false
            }
            Ok(()) if self.maintainers.awaits_release(view, &recovery.survivors, &self.oracle) => {
                recovery.obstacle = "history is still kept for a backup whose writer is gone".to_owned();
                false
            }
            Ok(()) => self.judge.as_ref().is_none_or(|judge| !judge.owes_round),
            Err(_)
                if view.time() + BEFORE_THE_END >= recovery.ends
                    && lacks_sound_copy(view, &recovery.survivors) =>
            {
                self.driver.count("damage.runs that end without a sound copy");
                true
            }
            Err(obstacle) => {
                recovery.obstacle = obstacle;
                false
            }
        }
    }

    /// Makes the last checks of a run.
    pub(super) fn check_at_end(&mut self, view: &dyn Nodes) -> Result<(), Violation> {
        for node in view.ids() {
            if self.driver.is_current(node) {
                self.comparison.compare(&self.oracle, view, node)?;
            }
        }
        self.leases.judge_all(&self.oracle)?;
        self.pool.judge_remaining(view.time())
    }

    /// Checks a step of a node.
    pub(super) fn check_after_step(
        &mut self,
        view: &dyn Nodes,
        step: &Step<'_, Node>,
    ) -> Result<(), Violation> {
        sizes::check_limits(self.sizes.as_ref(), step)?;
        self.driver.stepped(view.replica(step.node).expect("a node that steps is up"), step);
        self.illness.iter_mut().try_for_each(|illness| illness.check_step(step))?;
        self.driver.follow_detours(view, step);
        if let Some(truth) = &mut self.truth {
            truth.look_at(view, step.node);
        }
        if self.driver.is_in_epoch(step.node) { self.check_step(view, step) } else { Ok(()) }
    }

    /// Lets the members do their maintenance, and after the faults lets the operator make room.
    fn maintain(
        &mut self,
        view: &dyn Nodes,
        is_tick_due: bool,
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        self.maintainers.check()?;
        if is_tick_due {
            self.maintainers.tick(view);
            self.keep_history(view, clients)?;
            if let Some(Recovery { survivors, .. }) = &self.recovery
                && let Some((node, command)) =
                    self.maintainers.make_room(survivors, view.time(), &self.oracle)?
            {
                self.pool.known.compaction = self.pool.known.compaction.max(self.oracle.revision());
                let index = self.pool.add_probes(node, vec![command]);
                self.act(index, clients);
            }
        }
        while let Some(node) = self.maintainers.take_due() {
            if self.driver.is_current(node) {
                self.maintainers.step(node, &self.oracle, clients)?;
            }
        }
        Ok(())
    }

    /// Lets the members review their history, and the writer of a backup report.
    fn keep_history(&mut self, view: &dyn Nodes, clients: &mut Clients<Node>) -> Result<(), Violation> {
        let Some(keepers) = &mut self.maintainers.keepers else { return Ok(()) };
        let mut running = view.ids();
        running.retain(|node| self.driver.is_current(*node));
        let survivors = self.recovery.as_ref().map(|recovery| recovery.survivors.as_slice());
        keepers.tick(view, &running, survivors, &self.oracle, clients)
    }

    fn replica_config(&self, me: NodeId) -> ReplicaConfig {
        let mut config = ReplicaConfig::new(me, self.driver.founders());
        config.persist_entries = self.config.persist_entries;
        config.persist_bytes =
            self.sizes.as_ref().map_or(config.persist_bytes, |it| it.scaled(config.persist_bytes));
        config.compact_step_changes = self.config.compact_step_changes;
        config.chunk_bytes = self.config.chunk_bytes;
        config.marked_keys_min = MARKED_KEYS_MIN;
        config.flaws = self.config.flaws;
        config.damage_flaw = self.damage_flaw;
        config.sharding = self.sharding.clone();
        self.maintainers.set_up(&mut config);
        config.quota_bytes_max = self.strain.as_ref().map_or(config.quota_bytes_max, |it| it.quota_bytes(me));
        config.zone = self.strain.as_ref().map(|strain| strain.zone(me)).unwrap_or_default();
        config
    }

    /// Makes the node and the worker of a replica.
    fn start(&mut self, replica: Replica<MemoryKv>) -> (Node, GuardedReplica) {
        let me = replica.node();
        let state =
            replica.start_state().unwrap_or_else(|error| panic!("expected {me}'s leases, found: {error}"));
        let life = self.lives.entry(me).or_default();
        *life += 1;
        self.pool.node_started(me, *life);
        let mut config = NodeConfig::new(me, self.config.shard.clone());
        match self.driver.flaw {
            Some(DriverFlaw::ForwardNotCut) => config.group.forward_bytes_max = usize::MAX,
            Some(DriverFlaw::ForwardWithoutWindow) => config.group.raft.inflight_bytes_max = usize::MAX,
            Some(DriverFlaw::WriteNotCut) => config.leaves_writes_uncut = true,
            _ => {}
        }
        config.detector_flaw = self.detector_flaw;
        self.driver.set_up_votes(&mut config);
        if self.driver.set_up_recovery(&mut config) {
            self.consensus.lost_data(me);
            self.pool.node_lost_data(me);
        }
        let (readers, rot) =
            (self.pool.logins.readers.clone(), self.rot.as_ref().map(|it| it.orders.clone()));
        (Node::new(config, state), GuardedReplica { replica, readers, rot })
    }

    /// Copies the operator's list of members to the clients.
    fn follow_operator(&mut self) {
        self.pool.members.clone_from(&self.operator.members);
        self.pool.founders.clone_from(&self.operator.founders);
    }
}

impl Subject for DatabaseSubject {
    type Machine = Node;
    type Worker = GuardedReplica;
    type Persisted = MemoryKv;

    const ROLES: RoleNames = <raft::Raft as Describe>::ROLES;
    const MESSAGE_KINDS: &'static [&'static str] = &MESSAGE_KINDS;

    fn boot(&mut self, boot: Boot<MemoryKv>) -> (Node, GuardedReplica) {
        let me = boot.node;
        let replica = Replica::open(self.replica_config(me), boot.persisted.unwrap_or_default());
        let replica =
            replica.unwrap_or_else(|error| panic!("expected {me}'s engine to open, found: {error}"));
        self.start(replica)
    }

    fn open(
        &mut self,
        boot: Boot<MemoryKv>,
        log: &mut SavedLog<Write>,
    ) -> Result<(Node, GuardedReplica), String> {
        let config = self.replica_config(boot.node);
        let engine = boot.persisted.unwrap_or_default();
        let judge = self.last_copy.as_mut().filter(|_| !self.has_lost_keys);
        if let Some((judge, outcomes)) = judge.zip(self.driver.outcomes_at_start(boot.node)) {
            let disk = Disk { config: config.clone(), engine: &engine, log: log.writes(), outcomes };
            self.violation = self.violation.take().or(judge.judge(disk, &self.oracle).err());
        }
        let replica = self.driver.open(config, engine, log)?;
        Ok(self.start(replica))
    }

    fn connects(
        &mut self,
        view: &ClusterView<'_, Self>,
        from: NodeId,
        to: NodeId,
        is_reachable: bool,
    ) -> bool {
        self.driver.connects(view, from, to, is_reachable)
    }

    fn accepts(&self, from: NodeId, to: NodeId) -> bool {
        self.driver.accepts(from, to)
    }

    fn holds(&self, node: NodeId, id: RequestId) -> bool {
        self.driver.holds(node, id)
    }

    fn intervene(
        &mut self,
        view: &ClusterView<'_, Self>,
        clients: &mut Clients<Node>,
    ) -> Result<Option<Intervention>, Violation> {
        self.act_between_steps(view, clients)
    }

    fn crash_worker(
        &mut self,
        node: NodeId,
        worker: GuardedReplica,
        crash: Crash,
        draw: &mut Stream,
    ) -> MemoryKv {
        if let Some(judge) = &mut self.last_copy {
            judge.crashed(&worker.replica);
        }
        if let Some(truth) = &mut self.truth {
            truth.forgive();
        }
        self.driver.crashed(node);
        self.maintainers.crashed(node);
        self.watchers.node_gone(node);
        self.pool.node_gone(node);
        crash_engine(worker.replica.into_engine(), crash, draw)
    }

    fn encode(&self, write: &Write, out: &mut Vec<u8>) {
        write.encode(out);
    }

    fn decode(&self, bytes: &[u8]) -> Result<Write, String> {
        Write::decode(Bytes::copy_from_slice(bytes))
            .ok_or_else(|| format!("expected a write of this version, found {} other bytes", bytes.len()))
    }

    fn format(&self) -> Box<dyn LogFormat> {
        Box::new(WalFormat)
    }

    fn begin(&mut self, clients: &mut Clients<Node>) {
        self.start_timers(clients);
    }

    fn on_reply(
        &mut self,
        from: NodeId,
        id: RequestId,
        reply: Reply,
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        if self.has_lost_keys {
            return Ok(());
        }
        let has_met_damage =
            self.rot.as_ref().is_some_and(|rot| rot.explains(from, &reply, self.planner.is_some()));
        if let Reply::Watch(output) = &reply {
            if has_met_damage {
                self.watchers.give_up(id);
                return Ok(());
            }
            return self.watchers.output(from, id, output, &self.oracle);
        }
        if reply == Reply::Refused(Refusal::TooLarge) {
            let sentence = format!("{from} refused a request of a permitted size as too large");
            return Err(Violation::new(super::properties::LIMITS, [from], sentence));
        }
        if self.maintainers.takes_reply(id, &reply, clients.now()) || self.driver.takes_reply(from, id) {
            return Ok(());
        }
        if let Some(truth) = &mut self.truth
            && self.operator.members.contains(&from)
        {
            truth.hear(clients.now().since_start(), from, &reply, has_met_damage)?;
        }
        if has_met_damage {
            self.driver.count("damage.requests failed");
            return Ok(());
        }
        if self.operator.awaits(id) {
            if matches!(reply, Reply::Membership(_) | Reply::Denied(_) | Reply::ShardError(_)) {
                self.oracle.check_answer(from, id, &reply)?;
            }
            self.operator.answered(&reply);
            self.follow_operator();
            return Ok(());
        }
        if self.administrator.awaits(id) {
            if matches!(reply, Reply::Completed | Reply::Denied(_) | Reply::ShardError(_)) {
                self.oracle.check_answer(from, id, &reply)?;
            }
            self.administrator.answered(&reply);
            return Ok(());
        }
        let now = clients.now().since_start();
        if let Some(planner) = self.planner.as_mut().filter(|planner| planner.awaits(id)) {
            if let Some(errand) = planner.answered(&reply, now) {
                self.driver.count(errand);
            }
            let is_refused = matches!(reply, Reply::Refused(_));
            return if is_refused { Ok(()) } else { self.oracle.check_answer(from, id, &reply) };
        }
        let free = self.pool.reply(from, id, &reply, now, &mut self.oracle, &mut self.leases)?;
        if let Some(index) = free {
            let is_burden = self.strain.is_some() && self.pool.is_probing(index);
            let think = if is_burden { Duration::ZERO } else { self.config.load.think };
            let think = u64::try_from(think.as_micros()).unwrap_or(u64::MAX);
            let pause = Duration::from_micros(clients.draw.between(0, think * 2));
            let round = self.pool.round(index);
            self.set_timer(index, NextTimer::Think(pause, round), clients);
        }
        Ok(())
    }

    fn on_timer(&mut self, token: u64, clients: &mut Clients<Node>) -> Result<(), Violation> {
        if self.has_lost_keys { Ok(()) } else { self.fire(token, clients) }
    }

    fn check(&mut self, view: &ClusterView<'_, Self>, step: &Step<'_, Node>) -> Result<(), Violation> {
        if self.has_lost_keys { Ok(()) } else { self.check_after_step(view, step) }
    }

    fn heal(
        &mut self,
        _: &ClusterView<'_, Self>,
        survivors: &[NodeId],
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        self.begin_recovery(survivors, clients)
    }

    fn progressed(&mut self, view: &ClusterView<'_, Self>, _: &[NodeId]) -> bool {
        self.has_lost_keys || self.has_recovered(view)
    }

    fn check_end(&mut self, view: &ClusterView<'_, Self>) -> Result<(), Violation> {
        if self.has_lost_keys { Ok(()) } else { self.check_at_end(view) }
    }

    fn exercised(&self) -> Vec<(&'static str, u64)> {
        let revisions = u64::try_from(self.oracle.revision()).unwrap_or(0);
        let judged = self.pool.windows.counts();
        let mut counts = vec![
            ("client.operations", self.pool.known.operations),
            ("client.answers judged", self.pool.answers),
            ("client.abandoned", self.pool.abandoned),
            ("client.windows judged", judged.windows),
            ("client.windows not explained", judged.unexplained),
            ("client.operations held, at most", judged.held_max as u64),
            ("client.old reads judged", judged.old_reads),
            ("client.old reads too old to be judged", judged.old_reads_unjudged),
            ("store.revisions", revisions),
            ("store.compared with the oracle", self.comparison.made),
            ("watch.outputs", self.watchers.outputs),
            ("watch.reopened", self.watchers.reopened),
            ("watch.compacted", self.watchers.compacted),
            ("watch.events too old to be judged", self.watchers.unjudged),
            ("lease.lives", self.leases.len() as u64),
            ("members.changes", self.operator.changes),
            ("users.changes", self.administrator.changes),
            ("users.requests denied", self.pool.logins.denied),
        ];
        counts.extend(self.pool.bursts.as_ref().map(|bursts| ("client.bursts", bursts.count)));
        counts.extend(self.judge.as_ref().map(|judge| ("client.rounds of probes in time", judge.rounds)));
        counts.extend(self.illness.as_ref().map(|it| ("client.rounds of probes in an ill world", it.rounds)));
        if let Some(judge) = &self.last_copy {
            counts.push(("damage.replays on a damaged copy", judge.replays));
            counts.push(("damage.replays on a damaged copy, to the end", judge.whole_replays));
        }
        counts
            .extend(self.truth.as_ref().map(|truth| ("client.answers of a healthy cluster", truth.replies)));
        counts.extend(self.maintainers.counts.clone());
        if let Some(keepers) = &self.maintainers.keepers {
            counts.extend(keepers.counts(&self.oracle));
        }
        counts.extend(self.driver.counts.clone());
        counts
    }

    fn unjudged(&self) -> Vec<(&'static str, &'static str)> {
        let reason = "the checks have ended when the only copy of a shard gave up keys";
        let unjudged = if self.has_lost_keys { super::properties::PROPERTIES } else { &[] };
        unjudged.iter().map(|property| (property.name, reason)).collect()
    }

    fn message_bytes(&self, message: &Message) -> usize {
        sizes::message_bytes(message)
    }

    fn is_urgent(&self, message: &Message) -> bool {
        message.is_urgent()
    }

    fn disk_bytes_per_second(&self, node: NodeId) -> Option<u64> {
        self.sizes.as_ref().map(|sizes| sizes.disk_bytes_per_second(node))
    }

    fn job_time(&self, node: NodeId, job: &Job) -> Duration {
        let of_strain = self.strain.as_ref().map(|strain| strain.job_time(node, job));
        self.sizes.as_ref().map(|sizes| sizes.job_time(node, job)).or(of_strain).unwrap_or_default()
    }

    fn message_kind(&self, message: &Message) -> &'static str {
        message_kind(message)
    }

    fn role(&self, machine: &Node) -> char {
        machine.raft().role_letter()
    }
}

/// What a crash leaves of an engine.
pub fn crash_engine(mut engine: MemoryKv, crash: Crash, draw: &mut Stream) -> MemoryKv {
    let pending = engine.batches_pending() as u64;
    // After a kill, the operating system may keep everything that the process wrote.
    let keep = match crash {
        Crash::Kill if draw.below(2) == 0 => pending,
        _ if draw.below(3) == 0 => 0,
        _ => draw.between(0, pending),
    };
    engine.crash(keep as usize);
    engine
}

/// One of [`MESSAGE_KINDS`].
pub fn message_kind(message: &Message) -> &'static str {
    match message {
        Message::Raft(message) => message.name(),
        Message::Shards(_) if Node::is_routine_message(message) => "shard-report",
        Message::Shards(_) => "shard-call",
        Message::Forward(_) | Message::Expedite => "forward",
        Message::Lease { .. } => "lease?",
        Message::LeaseAnswer { .. } | Message::LeaseRefused { .. } => "lease",
        Message::Member(MemberMessage::Recovery(_)) => "recovery",
        Message::Member(MemberMessage::Probe(_)) => "probe",
        Message::Repair(_) => "repair",
        _ => "level",
    }
}
