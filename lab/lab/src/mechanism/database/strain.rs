//! [`Strain`]: worlds whose shards have to bear a load, and to look after themselves.
//!
//! Such a world has the server's times between replicas, and the planner's times scaled down. An
//! operator divides the keyspace, turns the planner on, and leaves. A plan states its [`Burden`] by
//! its layout, so that it alone repeats a run.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use synod_database::change::{Change, Envelope};
use synod_database::node::{Command, Job};
use synod_database::raft::{self, Index};
use synod_database::replica::Replica;
use synod_database::shard_map::SpanSet;
use synod_database::{GroupConfig, ShardingConfig};
use synod_machine::NodeId;
use synod_sim::{Delay, FaultKind, NetworkShape, Plan, Script, Stream, Violation};
use synod_storage::kv::MemoryKv;
use synod_storage::mvcc::{DeleteRequest, KeyRange, Operation, PutRequest};

use super::bursts::padded;
use super::clients::ClientPool;
use super::nodes::Nodes;
use super::properties::{BOUNDED_LAG, PLANS_STOP, REPAIRED, SPREAD};
use super::run_config::{Mix, RunConfig};
use super::scenario::{self, Scenario};
use super::shards::Layout;

/// The numbers of nodes that such a world can have.
const NODES: std::ops::RangeInclusive<u64> = 5..=7;
/// One in this many worlds with shards and without incidents has a burden, if it can.
const WORLDS_BETWEEN: u64 = 5;
/// The load begins when the keyspace has been divided.
const ONSET: Duration = Duration::from_secs(4);

/// The writers of a flood, and the puts of each.
const FLOOD: (u64, u64) = (8, 300);
const FLOOD_LENGTH: Duration = Duration::from_secs(16);
/// Most replicas of every shard have applied all entries that are older than this.
const LAG_MAX: Duration = Duration::from_secs(4);

/// The usual quota, in bytes. Some members have twice as much.
const QUOTA_BYTES: u64 = 100_000;
/// The keys grow for this time, until their copies have this share of all quotas.
const GROWTH_LENGTH: Duration = Duration::from_secs(40);
const GROWTH_PERCENT: u64 = 50;
/// Below this share of all quotas no member may be full.
const ROOMY_PERCENT: u64 = 60;
/// Then the load is steady for this time. Its second half may have this number of late plans.
const STEADY_LENGTH: Duration = Duration::from_secs(36);
const LATE_PLANS_MAX: u64 = 3;
/// The keys that the steady load rewrites.
const BUSY_KEYS: usize = 10;
const COMPACT_EVERY: Duration = Duration::from_secs(2);
/// The time after which a member is replaced. One that keeps crashing is down for half of it, and
/// then runs for a quarter.
const REPLACE_AFTER: Duration = Duration::from_secs(8);
/// The zones of the members, of unequal size.
const ZONES: [&str; 2] = ["abcabca", "abcaaba"];

/// The load of a world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Burden {
    /// Clients put as fast as one member answers. The others apply slowly, each at its own speed.
    Flood,
    /// Keys of mixed sizes grow beyond any quota, and some are then rewritten. One link is bad.
    Growth,
    /// Keys grow in the same way, while old ones are deleted. The zones are of unequal size, and
    /// one member is lost or keeps crashing.
    Loss,
}

const BURDENS: [Burden; 3] = [Burden::Flood, Burden::Growth, Burden::Loss];

impl Burden {
    /// A layout that no other world has.
    fn layout(self) -> Layout {
        Layout { shards: [14, 15, 13][self as usize], copies: 3 }
    }
}

/// The burden of a world, and its judge.
pub struct Strain {
    burden: Burden,
    /// For each node, its time for a change of its own keys, and its quota.
    members: Vec<(Duration, u64)>,
    /// The member that fails, and a letter for the zone of each member.
    victim: Option<NodeId>,
    zones: &'static str,
    held: BTreeMap<NodeId, SpanSet>,
    /// The newest applied entry at recent times.
    trail: VecDeque<(Duration, Index)>,
    /// The keys that were written, with the sizes of their values, and the sum of these.
    keys: Vec<(Bytes, usize)>,
    bytes: u64,
    deleted: usize,
    rounds: u64,
    compacted_at: Duration,
    /// The last plan, and the number of late ones.
    plans: (Index, u64),
    draw: Stream,
}

impl Strain {
    /// The strain of a plan, if it has one.
    pub fn of(plan: &Plan) -> Option<Strain> {
        let burden = BURDENS.into_iter().find(|it| Layout::of(plan) == Some(it.layout()))?;
        let mut strained = plan.clone();
        let victim = Strain::shape(&mut strained, burden);
        let victim = (burden == Burden::Loss).then_some(victim);
        let mut draw = Stream::named(plan.workload, "strain");
        let mut member = |id| match burden {
            Burden::Flood => (Duration::from_millis(if id == 1 { 0 } else { draw.between(5, 9) }), 0),
            Burden::Growth | Burden::Loss => (Duration::ZERO, QUOTA_BYTES * draw.pick(&[1, 1, 1, 2])),
        };
        (strained == *plan && NODES.contains(&plan.nodes)).then(|| Strain {
            burden,
            members: (1..=plan.nodes).map(&mut member).collect(),
            victim,
            zones: victim.map_or("", |_| Stream::named(plan.workload, "zones").pick::<&str>(&ZONES)),
            held: BTreeMap::new(),
            trail: VecDeque::new(),
            keys: Vec::new(),
            bytes: 0,
            deleted: 0,
            rounds: 0,
            compacted_at: Duration::ZERO,
            plans: (Index(0), 0),
            draw: Stream::named(plan.workload, "strained keys"),
        })
    }

    /// The burden that a hunt draws for a plan, if any.
    pub fn drawn(plan: &Plan) -> Option<Burden> {
        let mut draw = Stream::named(plan.seed, "is strained");
        let is_possible = NODES.contains(&plan.nodes)
            && Layout::of(plan).is_some()
            && Scenario::of(plan) == Scenario::Ordinary;
        (is_possible && draw.below(WORLDS_BETWEEN) == 0).then(|| *draw.pick(&BURDENS))
    }

    /// Gives a plan a burden, with a workload that has no users and keeps its members.
    pub fn impose(plan: &mut Plan, burden: Burden) {
        burden.layout().impose(plan, false);
        plan.workload |= 1;
        while scenario::has_users(plan) {
            plan.workload += 2;
        }
        Strain::shape(plan, burden);
    }

    /// Returns the member that the faults are about.
    fn shape(plan: &mut Plan, burden: Burden) -> NodeId {
        let mut draw = Stream::named(plan.workload, "bad link");
        let one = draw.between(1, plan.nodes);
        let link = FaultKind::Partition(vec![vec![NodeId(one)], vec![NodeId(one % plan.nodes + 1)]]);
        (plan.faults, plan.safety) = match burden {
            Burden::Flood => (Script::default(), ONSET + FLOOD_LENGTH),
            Burden::Growth => {
                let at = draw.duration(ONSET, GROWTH_LENGTH / 2);
                (Script::default().at_for(at, link, GROWTH_LENGTH / 2), ONSET + GROWTH_LENGTH + STEADY_LENGTH)
            }
            Burden::Loss => {
                let (mut at, end) =
                    (draw.duration(2 * ONSET, GROWTH_LENGTH / 2), ONSET + GROWTH_LENGTH + STEADY_LENGTH);
                let (mut script, down) = (Script::default(), *draw.pick(&[REPLACE_AFTER / 2, end]));
                while at < end {
                    script = script.at_for(at, FaultKind::Kill(NodeId(one)), down.min(end - at));
                    at += down + REPLACE_AFTER / 4;
                }
                (script, end)
            }
        };
        let (delay, link_notice) = (Delay::micros(200, 300), Some(Delay::micros(200, 2_000)));
        plan.network = NetworkShape { delay, fifo: true, link_notice, ..NetworkShape::default() };
        (plan.disk.sync, plan.work, plan.client) =
            (Delay::micros(100, 500), Delay::micros(10, 200), Delay::micros(100, 500));
        plan.leave_dead = 0;
        plan.commands_lost.clear();
        NodeId(one)
    }

    /// Replaces the drawn times and limits by the server's, and leaves the other clients little to do.
    pub fn configure(config: &mut RunConfig) {
        let heartbeat_at_rest = Some(Duration::from_millis(250));
        config.shard = GroupConfig::new(raft::Config { heartbeat_at_rest, ..raft::Config::default() });
        (config.persist_entries, config.compact_step_changes) = (200, 1_000);
        let load = &mut config.load;
        load.mix = Mix { put: 1, delete: 0, txn: 0, read: 1, local_read: 0, lease: 0, compact: 0, upkeep: 0 };
        (load.clients, load.streams, load.value_bytes_max, load.batch_max) = (2, load.streams.min(1), 16, 1);
        (load.think, load.patience) =
            (Duration::from_secs(1), config.shard.request_time + Duration::from_secs(2));
    }

    /// The times of the replicas and of the planner.
    pub fn sharding(&self) -> ShardingConfig {
        let (mut config, seconds) = (ShardingConfig::default(), Duration::from_secs);
        (config.lag_entries_min, config.sweep_delay) = (64, Duration::from_millis(300));
        if self.burden != Burden::Flood {
            // A copy holds the history for some patiences. At a server, that is less than the time
            // between two compactions. Otherwise each move would make all shards swell.
            config.patience = COMPACT_EVERY / 4;
        }
        let planner = &mut config.planner;
        (planner.rest, planner.load_lasts, planner.peak_period) = (seconds(1), seconds(5), COMPACT_EVERY * 2);
        planner.changes_min = if self.burden == Burden::Growth { 8 } else { planner.changes_min };
        planner.replace_after = self.victim.map_or(planner.replace_after, |_| REPLACE_AFTER);
        config
    }

    pub fn quota_bytes(&self, node: NodeId) -> u64 {
        self.members[node.0 as usize - 1].1
    }

    pub fn zone(&self, node: NodeId) -> String {
        self.zones.chars().skip(node.0 as usize - 1).take(1).collect()
    }

    /// The members that do not fail.
    fn survivors(&self) -> Vec<NodeId> {
        (1..=self.members.len() as u64).map(NodeId).filter(|node| Some(*node) != self.victim).collect()
    }

    fn quotas(&self) -> u64 {
        self.survivors().into_iter().map(|node| self.quota_bytes(node)).sum()
    }

    /// A member takes its time only for the keys that it holds.
    pub fn job_time(&self, node: NodeId, job: &Job) -> Duration {
        let (time, _) = self.members[node.0 as usize - 1];
        let (Job::Apply { entries, .. }, Some(held), false) = (job, self.held.get(&node), time.is_zero())
        else {
            return Duration::ZERO;
        };
        let is_own = |it: &Envelope| matches!(it.change.operation(), Some(Operation::Put(put)) if held.contains(&put.key));
        time * entries.iter().filter_map(Envelope::of).filter(is_own).count() as u32
    }

    /// Looks at the world. Returns new clients, which must act next.
    pub fn look(&mut self, view: &dyn Nodes, pool: &mut ClientPool) -> Result<Vec<usize>, Violation> {
        let survivors = self.survivors();
        let replicas: Vec<&Replica<MemoryKv>> =
            survivors.iter().filter_map(|node| view.replica(*node)).collect();
        self.held = replicas.iter().map(|replica| (replica.node(), replica.held_keys().clone())).collect();
        let newest = replicas.iter().max_by_key(|replica| replica.point().index).filter(|it| it.is_divided());
        let (Some(newest), Some(time)) = (newest, view.time().checked_sub(ONSET)) else {
            return Ok(Vec::new());
        };
        self.rounds += 1;
        let lists = if self.burden == Burden::Flood {
            self.check_lag(time, newest, view)?;
            (0..FLOOD.0).filter(|_| self.rounds == 1).map(|writer| (NodeId(1), flood(writer))).collect()
        } else {
            self.check_room(&replicas)?;
            self.check_plans(time, newest)?;
            self.check_repair(time, newest)?;
            vec![(survivors[self.rounds as usize % survivors.len()], self.grow(time, newest))]
        };
        Ok(lists.into_iter().map(|(node, commands)| pool.add_probes(node, commands)).collect())
    }

    /// The changes of one round: new keys, mostly at the end of a prefix, or else a busy one.
    fn grow(&mut self, time: Duration, newest: &Replica<MemoryKv>) -> Vec<Command> {
        let share = time.min(GROWTH_LENGTH).as_millis() as u64 * GROWTH_PERCENT;
        let due = self.quotas() / 3 * share / (100 * GROWTH_LENGTH.as_millis() as u64);
        let has_turnover = self.victim.is_some() && time < GROWTH_LENGTH && self.keys.len() > 4 * BUSY_KEYS;
        let oldest = (has_turnover && self.rounds.is_multiple_of(2)).then(|| self.keys.remove(0));
        if let Some((_, bytes)) = oldest {
            (self.bytes, self.deleted) = (self.bytes - bytes as u64 - 48, self.deleted + 1);
        }
        let first = self.keys.len();
        while self.bytes < due {
            let (prefix, bytes) =
                *self.draw.pick(&[("events", 100), ("events", 200), ("events", 300), ("pods", 700)]);
            let number = if prefix == "pods" {
                self.draw.below(1 << 20)
            } else {
                (self.keys.len() + self.deleted) as u64
            };
            self.keys.push((format!("r/{prefix}/{number:07}").into(), bytes));
            self.bytes += bytes as u64 + 48;
        }
        // A round of all busy keys is much shorter than the planner's memory, so the load is steady.
        let old = (time > GROWTH_LENGTH).then(|| self.rounds as usize % BUSY_KEYS * first / BUSY_KEYS);
        let written = (first..self.keys.len()).chain(old).filter_map(|number| self.keys.get(number));
        let mut commands: Vec<Command> =
            written.map(|(key, bytes)| put(key.clone(), padded(format!("{time:?}"), *bytes))).collect();
        let deletion = oldest.map(|(key, _)| DeleteRequest { range: KeyRange::key(key), prev_kv: false });
        commands.extend(deletion.map(|it| Command::Propose(Change::Store(Operation::Delete(it)))));
        if time >= self.compacted_at + COMPACT_EVERY && newest.revision() > newest.compacted() {
            self.compacted_at = time;
            commands
                .push(Command::Propose(Change::Store(Operation::Compact { revision: newest.revision() })));
        }
        commands
    }

    fn check_lag(
        &mut self,
        time: Duration,
        newest: &Replica<MemoryKv>,
        view: &dyn Nodes,
    ) -> Result<(), Violation> {
        self.trail.push_back((time, newest.point().index));
        let Some((_, old)) = self.trail.pop_front_if(|(at, _)| *at + LAG_MAX <= time) else { return Ok(()) };
        let has_it =
            |node: &&NodeId| view.replica(**node).is_some_and(|replica| replica.point().index >= old);
        let mut shards = newest.shard_map().shards.iter();
        let Some(shard) =
            shards.find(|it| it.replicas.iter().filter(has_it).count() <= it.replicas.len() / 2)
        else {
            return Ok(());
        };
        let sentence = format!(
            "expected most replicas of the shard from {:?} to have applied {old}, which is {LAG_MAX:?} old, found most behind it",
            shard.start
        );
        Err(Violation::new(BOUNDED_LAG, shard.replicas.iter().copied(), sentence))
    }

    fn check_room(&self, replicas: &[&Replica<MemoryKv>]) -> Result<(), Violation> {
        let used: u64 = replicas.iter().map(|replica| replica.quota_bytes()).sum();
        let percent = used * 100 / self.quotas();
        let full = replicas
            .iter()
            .map(|it| (it.node(), it.quota_bytes()))
            .find(|(id, bytes)| *bytes >= self.quota_bytes(*id));
        let Some((node, bytes)) = full.filter(|_| percent < ROOMY_PERCENT) else { return Ok(()) };
        let sentence =
            format!("{node} is full with {bytes} bytes, while the cluster is at {percent} % of its quotas");
        Err(Violation::new(SPREAD, [node], sentence))
    }

    fn check_repair(&self, time: Duration, newest: &Replica<MemoryKv>) -> Result<(), Violation> {
        let Some(victim) = self.victim.filter(|_| time > GROWTH_LENGTH + STEADY_LENGTH / 2) else {
            return Ok(());
        };
        let mut shards = newest.shard_map().shards.iter();
        let Some(shard) = shards.find(|it| it.names(victim) || it.replicas.len() < 3) else { return Ok(()) };
        let sentence = format!(
            "expected three replicas of the shard from {:?} without {victim}, which fails, found {:?}",
            shard.start, shard.replicas
        );
        Err(Violation::new(REPAIRED, [victim], sentence))
    }

    fn check_plans(&mut self, time: Duration, newest: &Replica<MemoryKv>) -> Result<(), Violation> {
        let (is_late, planned) = (time > GROWTH_LENGTH + STEADY_LENGTH / 2, newest.shard_map().planned);
        self.plans = (planned, self.plans.1 + u64::from(is_late && planned != self.plans.0));
        if self.plans.1 <= LATE_PLANS_MAX {
            return Ok(());
        }
        let sentence = format!(
            "expected at most {LATE_PLANS_MAX} plans after {:?} of a steady load, found another one at {planned}",
            STEADY_LENGTH / 2
        );
        Err(Violation::new(PLANS_STOP, [newest.node()], sentence))
    }
}

fn flood(writer: u64) -> Vec<Command> {
    (0..FLOOD.1)
        .map(|number| put(format!("r/{writer}/{}", number % 4).into(), format!("{writer}.{number}").into()))
        .collect()
}

fn put(key: Bytes, value: Bytes) -> Command {
    Command::Propose(Change::Store(Operation::Put(PutRequest { key, value, ..PutRequest::default() })))
}
