//! [`Illness`]: worlds in which disks, links or a process are slow and stay so.
//!
//! Such a world has the server's default times, a light load, and one [`Ailment`]. Its judge knows
//! what a failure detector has to make of that ailment:
//! - every member that is not the patient answers a write and a read within a bound;
//! - there are no more elections than the ailment calls for;
//! - a patient that leads is relieved, and only one whose disk hangs sends its clients away;
//! - no entry is sent twice over a link that is only thin.
//!
//! A plan states its ailment by its faults and speeds, so that it alone repeats a run.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_database::change::Change;
use synod_database::node::{Command, Message, Node};
use synod_database::raft::{self, Index, Term};
use synod_database::{Consistency, GroupConfig, Query};
use synod_machine::{Effect, NodeId};
use synod_sim::{Delay, FaultKind, NetworkShape, Plan, Script, Step, Stream, Violation};
use synod_storage::mvcc::{KeyRange, Operation, PutRequest, RangeRequest};

use super::bursts::padded;
use super::clients::ClientPool;
use super::nodes::Nodes;
use super::properties::{LIVENESS, RELIEF, SENT_ONCE, STABLE_LEADER};
use super::run_config::RunConfig;
use super::scenario::Scenario;
use super::{operator, shards};

/// One in this many worlds of three or five nodes without incidents and shards is ill.
const WORLDS_BETWEEN: u64 = 3;
/// How long an ailment lasts.
const LENGTH: Duration = Duration::from_secs(16);
/// A slow leader is relieved within this time. It counts anew if a starved one is re-elected.
const RELIEF_TIME: Duration = Duration::from_secs(7);
/// A member whose disk hangs sends its clients away within this time.
const SHEDDING_TIME: Duration = Duration::from_secs(3);
/// The time for a write and a read where no disk or link is slow for all.
const ANSWER_TIME: Duration = Duration::from_secs(4);
/// A thin link, and a value that needs 2.8 s on it.
const THIN_BYTES_PER_SECOND: u64 = 25_000;
const LARGE_BYTES: usize = 70_000;

/// What is wrong in an ill world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ailment {
    /// All syncs take from 1.1 to 2.5 s.
    SlowDisks,
    /// The same, and the patient is killed.
    SlowDisksAndKill,
    /// All links are thin, and some values are large.
    ThinLinks,
    /// The patient's syncs do not end.
    HungDisk,
    /// The patient's round trips take about 150 ms.
    Far,
    /// The patient runs for 10 ms in every 400 ms.
    Starved,
    /// The patient reaches nobody.
    Silent,
    /// The patient and one other member do not reach each other.
    BadLink,
}

const AILMENTS: [Ailment; 8] = {
    use Ailment::*;
    [SlowDisks, SlowDisksAndKill, ThinLinks, HungDisk, Far, Starved, Silent, BadLink]
};

/// The ailment of a world, and its judge.
pub struct Illness {
    ailment: Ailment,
    nodes: u64,
    patient: NodeId,
    sync: Duration,
    /// The term of the first leader.
    first_term: Option<Term>,
    /// The last term that the patient has led, and when it was elected.
    elected: Option<(Term, Duration)>,
    /// When the present round of probes began, and the client that probes each node.
    round: Option<(Duration, BTreeMap<NodeId, usize>)>,
    /// The last large entry that each member was sent.
    sent: BTreeMap<NodeId, Index>,
    /// The number of rounds that ended within their bound.
    pub rounds: u64,
}

impl Illness {
    /// The kinds of faults that ailments are made of.
    pub const FAULTS: [&str; 5] = ["kill", "stall", "slow", "pause", "partition"];

    /// The illness of a plan, if it has one.
    pub fn of(plan: &Plan) -> Option<Illness> {
        let (illness, mut ill) = Illness::is_possible(plan).then(|| (Illness::drawn(plan), plan.clone()))?;
        illness.shape(&mut ill);
        (ill == *plan).then_some(illness)
    }

    /// Whether a hunt makes a plan ill.
    pub fn is_drawn(plan: &Plan) -> bool {
        Illness::is_possible(plan) && Stream::named(plan.seed, "is ill").below(WORLDS_BETWEEN) == 0
    }

    /// Makes a plan ill, with another workload if an ailment is given.
    pub fn impose(plan: &mut Plan, ailment: Option<Ailment>) {
        while ailment.is_some_and(|it| Illness::drawn(plan).ailment != it || operator::changes_members(plan))
        {
            plan.workload = plan.workload.wrapping_add(1);
        }
        Illness::drawn(plan).shape(plan);
    }

    fn is_possible(plan: &Plan) -> bool {
        [3, 5].contains(&plan.nodes)
            && !plan.heal.is_zero()
            && Scenario::of(plan) == Scenario::Ordinary
            && shards::Layout::of(plan).is_none()
            && !operator::changes_members(plan)
    }

    fn drawn(plan: &Plan) -> Illness {
        let mut draw = Stream::named(plan.workload, "illness");
        let (ailment, patient) = (*draw.pick(&AILMENTS), NodeId(draw.between(1, plan.nodes)));
        let is_slow = matches!(ailment, Ailment::SlowDisks | Ailment::SlowDisksAndKill);
        let sync =
            Duration::from_millis(if is_slow { draw.between(1_100, 2_500) } else { draw.between(1, 8) });
        Illness {
            ailment,
            nodes: plan.nodes,
            patient,
            sync,
            first_term: None,
            elected: None,
            round: None,
            sent: BTreeMap::new(),
            rounds: 0,
        }
    }

    /// When the ailment begins: after the first election.
    fn onset(&self) -> Duration {
        Duration::from_secs(3) + self.sync * 8
    }

    fn shape(&self, plan: &mut Plan) {
        let (patient, onset, ms) = (self.patient, self.onset(), Duration::from_millis);
        let others: Vec<NodeId> = (1..=self.nodes).map(NodeId).filter(|node| *node != patient).collect();
        let lasting = |script: Script, what| script.at_for(onset, what, LENGTH);
        let script = Script::default();
        plan.faults = match self.ailment {
            Ailment::SlowDisks | Ailment::ThinLinks => script,
            Ailment::SlowDisksAndKill => script.at(onset, FaultKind::Kill(patient)),
            Ailment::HungDisk => lasting(script, FaultKind::Stall(patient)),
            Ailment::Far => {
                let links = others.iter().flat_map(|other| [(patient, *other), (*other, patient)]);
                links.map(|(from, to)| FaultKind::Slow { from, to, factor: 300 }).fold(script, lasting)
            }
            Ailment::Starved => (0..40).fold(script, |script, turn| {
                script.at_for(onset + ms(400) * turn, FaultKind::Pause(patient), ms(390))
            }),
            Ailment::Silent => lasting(script, FaultKind::Partition(vec![vec![patient], others])),
            Ailment::BadLink => lasting(script, FaultKind::Partition(vec![vec![patient], vec![others[0]]])),
        };
        plan.network = NetworkShape {
            delay: Delay::micros(200, 300),
            fifo: true,
            bytes_per_second: (self.ailment == Ailment::ThinLinks).then_some(THIN_BYTES_PER_SECOND),
            link_notice: Some(Delay::micros(200, 2_000)),
            ..NetworkShape::default()
        };
        let micros = self.sync.as_micros() as u64;
        plan.disk.sync = Delay::micros(micros - micros / 20, micros);
        (plan.work, plan.client) = (Delay::micros(10, 200), Delay::micros(100, 500));
        (plan.safety, plan.leave_dead) = (onset + LENGTH + (self.sync * 8).max(SHEDDING_TIME + ms(1_000)), 0);
        plan.commands_lost.clear();
    }

    /// Replaces the drawn times and limits by the server's.
    pub fn configure(config: &mut RunConfig) {
        let heartbeat_at_rest = Some(Duration::from_millis(250));
        config.shard = GroupConfig::new(raft::Config { heartbeat_at_rest, ..raft::Config::default() });
        // A change of the users would refuse a slow probe, which would then begin again.
        config.has_users = false;
        let load = &mut config.load;
        // A transfer is an election that no ailment calls for.
        (load.value_bytes_max, load.batch_max, load.mix.upkeep) = (16, 1, 0);
        load.think = load.think.max(Duration::from_millis(200));
        load.patience = config.shard.request_time + Duration::from_secs(2);
    }

    /// Looks at the world. Returns the clients of a new round, which must act next.
    pub fn look(&mut self, view: &dyn Nodes, pool: &mut ClientPool) -> Result<Vec<usize>, Violation> {
        self.check_elections(view)?;
        self.check_patient(view)?;
        let now = view.time();
        if let Some((began, clients)) = &self.round {
            let Some((node, _)) = clients.iter().find(|(_, client)| pool.is_probing(**client)) else {
                (self.round, self.rounds) = (None, self.rounds + 1);
                return Ok(Vec::new());
            };
            // An election, the first entry, and a write that has just missed a sync, with one split
            // vote. A large value is forwarded and sent back.
            let bound = ANSWER_TIME * if self.ailment == Ailment::ThinLinks { 3 } else { 1 } + self.sync * 10;
            let sentence = format!(
                "expected {node} to answer a write and a read within {bound:.1?} with {:?}, found no success since {began:.1?}",
                self.ailment
            );
            return if now <= *began + bound {
                Ok(Vec::new())
            } else {
                Err(Violation::new(LIVENESS, [*node], sentence))
            };
        }
        let is_excused = !matches!(self.ailment, Ailment::SlowDisks | Ailment::ThinLinks | Ailment::BadLink);
        let nodes = (1..=self.nodes).map(NodeId).filter(|node| !(is_excused && *node == self.patient));
        let large_at = (self.ailment == Ailment::ThinLinks).then_some(NodeId(1 + self.rounds % self.nodes));
        let add = |node: NodeId| {
            let key = Bytes::from(format!("probe/{node}"));
            let value = padded(format!("{now:?}"), if large_at == Some(node) { LARGE_BYTES } else { 0 });
            let put = PutRequest { key: key.clone(), value, ..PutRequest::default() };
            let query = Query::Range(RangeRequest { range: KeyRange::key(key), ..RangeRequest::default() });
            let read = Command::Read { query, consistency: Consistency::Linearizable };
            (node, pool.add_probes(node, vec![Command::Propose(Change::Store(Operation::Put(put))), read]))
        };
        let clients: BTreeMap<NodeId, usize> = nodes.map(add).collect();
        Ok(self.round.insert((now, clients)).1.values().copied().collect())
    }

    fn check_elections(&mut self, view: &dyn Nodes) -> Result<(), Violation> {
        let rafts = || (1..=self.nodes).filter_map(|node| Some(view.node(NodeId(node))?.raft()));
        self.first_term =
            self.first_term.or(rafts().find(|raft| raft.is_established()).map(|raft| raft.term()));
        let most = match self.ailment {
            Ailment::SlowDisks | Ailment::ThinLinks | Ailment::BadLink => 0,
            Ailment::HungDisk | Ailment::Far => 1,
            // The votes may split once.
            Ailment::SlowDisksAndKill | Ailment::Silent => 2,
            // The patient may wake in time to split the votes, win the next election and hand over.
            Ailment::Starved => 3,
        };
        let Some((first, last)) = self.first_term.zip(rafts().max_by_key(|raft| raft.term())) else {
            return Ok(());
        };
        let found = last.term().0.saturating_sub(first.0);
        let sentence = format!("expected at most {most} elections with {:?}, found {found}", self.ailment);
        if found <= most { Ok(()) } else { Err(Violation::new(STABLE_LEADER, [last.id()], sentence)) }
    }

    fn check_patient(&mut self, view: &dyn Nodes) -> Result<(), Violation> {
        let leading = view.node(self.patient).filter(|group| group.leader() == Some(self.patient));
        if let Some(term) = leading.filter(|_| self.ailment == Ailment::Starved).map(|it| it.raft().term()) {
            self.elected = self.elected.filter(|(last, _)| *last == term).or(Some((term, view.time())));
        }
        let late_by = self.elected.map_or(Duration::ZERO, |(_, time)| time.saturating_sub(self.onset()));
        let has_lasted = |time| (self.onset() + time..self.onset() + LENGTH).contains(&view.time());
        let is_slow = matches!(self.ailment, Ailment::HungDisk | Ailment::Far | Ailment::Starved);
        for (node, group) in
            (1..=self.nodes).filter_map(|node| Some((NodeId(node), view.node(NodeId(node))?)))
        {
            let hangs = self.ailment == Ailment::HungDisk && node == self.patient;
            let found = match group.sheds_clients() {
                true if !hangs || view.time() < self.onset() => "sends its clients away",
                true if view.time() >= self.onset() + LENGTH + SHEDDING_TIME => {
                    "does not take its clients back"
                }
                // The write that shows the hang may come a little later.
                false if hangs && has_lasted(SHEDDING_TIME + ANSWER_TIME / 4) => "keeps its clients",
                _ if is_slow
                    && has_lasted(late_by.min(RELIEF_TIME) + RELIEF_TIME)
                    && group.leader() == Some(self.patient) =>
                {
                    "still follows it"
                }
                _ => continue,
            };
            let sentence = format!("{} has {:?}, and {node} {found}", self.patient, self.ailment);
            return Err(Violation::new(RELIEF, [node], sentence));
        }
        Ok(())
    }

    /// Checks that a step sends no large entry a second time.
    pub fn check_step(&mut self, step: &Step<'_, Node>) -> Result<(), Violation> {
        for effect in step.effects.iter().filter(|_| self.ailment == Ailment::ThinLinks) {
            let Effect::Send { to, message: Message::Raft(message), .. } = effect else { continue };
            let raft::Message::Append { entries, .. } = message else { continue };
            for entry in entries.iter().filter(|entry| entry.bytes() >= LARGE_BYTES) {
                if self.sent.insert(*to, entry.index).is_some_and(|last| last >= entry.index) {
                    let sentence = format!("expected {} to be sent to {to} once, found a copy", entry.index);
                    return Err(Violation::new(SENT_ONCE, [step.node], sentence));
                }
            }
        }
        Ok(())
    }
}
