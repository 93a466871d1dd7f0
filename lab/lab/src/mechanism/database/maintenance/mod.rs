//! [`Maintainers`]: drives each member's [maintenance](synod_database::maintenance), as the
//! server's task does, and checks its decisions.
//!
//! - [`room`]: the quotas of a world, and the operator who makes room after the faults;
//! - [`history`]: the size of keys and history, by a model that shares no code with the store;
//! - [`keepers`]: the times of revisions and a backup's hold, in the worlds that have them.
//!
//! A member runs its maintenance only in a world that has work for it: quotas, comparisons, or more
//! founders than votes. No replica of a simulated world is corrupt.

mod history;
pub mod keepers;
pub mod room;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_database::change::Change;
use synod_database::maintenance::{
    Action, Facts, HashJob, Maintenance, MaintenanceConfig, MaintenanceFlaw, Purpose, Verdict,
};
use synod_database::node::{Command, Node, Reply};
use synod_database::replica::{Replica, ReplicaConfig};
use synod_database::{AlarmKind, VOTERS_MAX};
use synod_machine::{Mono, NodeId, RequestId};
use synod_sim::{Clients, InputKind, Plan, Step, Stream, Violation};
use synod_storage::kv::MemoryKv;

use super::nodes::Nodes;
use super::operator::Operator;
use super::oracle::Oracle;
use super::properties::{FULL_LEADER, SOUND_REPLICAS};
use super::run_config::RunConfig;
use super::scenario::Scenario;
use super::workload::LANE;
use keepers::Keepers;
use room::{Room, Sample};

/// One in this many worlds compares its replicas.
const COMPARING_WORLDS_BETWEEN: u64 = 3;

/// The maintenance of all members.
pub struct Maintainers {
    /// The bug that is switched on.
    pub flaw: Option<MaintenanceFlaw>,
    /// `None` in a world without work for it.
    config: Option<MaintenanceConfig>,
    room: Option<Room>,
    /// `None` in a world that records no times.
    pub keepers: Option<Keepers>,
    members: BTreeMap<NodeId, Maintainer>,
    /// The members whose maintenance must be stepped now.
    due: BTreeSet<NodeId>,
    /// The commands under way. One that a process has left behind has no purpose any more.
    requests: BTreeMap<RequestId, (NodeId, Option<Purpose>)>,
    violation: Option<Violation>,
    draw: Stream,
    /// The counts of events, by name.
    pub counts: BTreeMap<&'static str, u64>,
}

/// The maintenance of one process, and the state that the process has published for it.
struct Maintainer {
    maintenance: Maintenance,
    facts: Facts,
    leader: Option<NodeId>,
    sample: Sample,
    /// It runs at one of the next ticks, so members hash stores that have changed since.
    job: Option<HashJob>,
}

/// Whether the world of a plan compares its replicas. A story does not.
pub fn compares(plan: &Plan) -> bool {
    !plan.heal.is_zero() && Stream::named(plan.workload, "compares").below(COMPARING_WORLDS_BETWEEN) == 0
}

impl Maintainers {
    /// The maintenance of a plan. A world with quotas gets deletions and compactions.
    pub fn new(plan: &Plan, run: &mut RunConfig, operator: &Operator) -> Self {
        let (mut draw, ms) = (Stream::named(plan.workload, "maintenance"), Duration::from_millis);
        let mut config = MaintenanceConfig::default();
        config.check_every = ms(draw.between(100, 500));
        config.compare_soon_after = ms(draw.between(200, 2_000));
        config.compare_every =
            Some(if compares(plan) { ms(draw.between(700, 5_000)) } else { Duration::ZERO });
        config.comparing_share = 1;
        // The faults of other worlds count on the votes of all founders.
        if Scenario::of(plan) == Scenario::Takeover {
            config.founders = operator.founders.clone().into_iter().collect();
            draw.shuffle(&mut config.founders);
        }
        let room = Room::draw(plan, run);
        let has_work = room.is_some() || compares(plan) || config.founders.len() > VOTERS_MAX;
        Maintainers {
            flaw: None,
            config: has_work.then_some(config),
            room,
            keepers: Keepers::of(plan),
            members: BTreeMap::new(),
            due: BTreeSet::new(),
            requests: BTreeMap::new(),
            violation: None,
            draw,
            counts: BTreeMap::new(),
        }
    }

    /// Gives the replica of a starting node its quota.
    pub fn set_up(&self, replica: &mut ReplicaConfig) {
        replica.quota_bytes_max = self.room.as_ref().map_or(0, |room| room.quota_bytes(replica.me));
        replica.maintenance_flaw = self.flaw;
    }

    /// Reports a violation that the last step of a node has shown.
    pub fn check(&mut self) -> Result<(), Violation> {
        self.violation.take().map_or(Ok(()), Err)
    }

    /// The next member whose maintenance must be stepped now.
    pub fn take_due(&mut self) -> Option<NodeId> {
        self.due.pop_first()
    }

    /// Checks that room returns after the faults, and gives the operator's next command for that.
    pub fn make_room(
        &mut self,
        survivors: &[NodeId],
        now: Duration,
        oracle: &Oracle,
    ) -> Result<Option<(NodeId, Command)>, Violation> {
        let Some(room) = &mut self.room else { return Ok(None) };
        for member in survivors.iter().filter_map(|node| self.members.get(node)) {
            room.check_return(&member.sample, member.leader.is_some(), now, oracle)?;
        }
        Ok(room.errand(survivors, now, oracle))
    }

    /// A node's process has ended.
    pub fn crashed(&mut self, node: NodeId) {
        if let Some(keepers) = &mut self.keepers {
            keepers.crashed(node);
        }
        let was_raising = self.members.remove(&node).is_some_and(|member| member.maintenance.is_raising());
        if let Some(room) = self.room.as_mut().filter(|_| was_raising) {
            room.interrupted.insert(node);
        }
        self.requests.values_mut().filter(|(at, _)| *at == node).for_each(|(_, purpose)| *purpose = None);
    }

    /// Publishes a node's state after a step, and checks its alarms.
    pub fn stepped(
        &mut self,
        view: &dyn Nodes,
        step: &Step<'_, Node>,
        oracle: &Oracle,
    ) -> Result<(), Violation> {
        let node = step.node;
        if let Some((keepers, replica)) = self.keepers.as_mut().zip(view.replica(node)) {
            keepers.stepped(replica, oracle)?;
        }
        let (Some(config), Some(group), Some(replica)) = (&self.config, view.node(node), view.replica(node))
        else {
            return Ok(());
        };
        let member = self.members.entry(node).or_insert_with(|| {
            let facts = Facts::of(replica);
            let sample = Sample::of(replica, self.keepers.as_ref().is_some_and(Keepers::has_backup));
            let maintenance = Maintenance::new(config.clone(), step.time, &facts, sample.usage);
            self.due.insert(node);
            Maintainer { maintenance, facts, leader: None, sample, job: None }
        });
        if std::mem::replace(&mut member.leader, group.leader()) != group.leader() {
            self.due.insert(node);
        }
        if step.given != InputKind::Done || !member.publish(replica) {
            return Ok(());
        }
        self.due.insert(node);
        let by_hand = oracle.administration.alarms_after(replica.point().index.0);
        let mut alarms = replica.cluster().alarms.difference(&by_hand);
        match alarms.find(|alarm| alarm.kind == AlarmKind::Corrupt) {
            Some(alarm) => {
                let (index, member) = (replica.point().index, alarm.member);
                let sentence = format!("at {index} a comparison has given {member} the alarm CORRUPT");
                Err(Violation::new(SOUND_REPLICAS, [node], sentence))
            }
            None => Ok(()),
        }
    }

    /// Whether a member passes a client's command on to its node.
    pub fn admits(&mut self, node: NodeId, command: &Command, oracle: &Oracle) -> bool {
        let (Some(room), Some(member), Command::Propose(Change::Store(operation))) =
            (&mut self.room, self.members.get_mut(&node), command)
        else {
            return true;
        };
        let verdict = member.facts.judge_at(operation, member.sample.usage);
        if let Err(violation) = room.check_verdict(&member.sample, operation, verdict, oracle) {
            self.violation.get_or_insert(violation);
        }
        if verdict == Verdict::Full {
            member.maintenance.refused(member.sample.usage);
            member.sample.has_refused = true;
            self.due.insert(node);
        }
        if verdict != Verdict::Accept {
            *self.counts.entry("quota.changes refused").or_default() += 1;
        }
        verdict == Verdict::Accept
    }

    /// Takes a reply if it is for a member's maintenance.
    pub fn takes_reply(&mut self, id: RequestId, reply: &Reply, now: Mono) -> bool {
        if self.keepers.as_mut().is_some_and(|keepers| keepers.takes_reply(id, reply)) {
            return true;
        }
        let Some((node, purpose)) = self.requests.remove(&id) else { return false };
        let (Some(purpose), Some(member)) = (purpose, self.members.get_mut(&node)) else { return true };
        let has_succeeded = !matches!(reply, Reply::Refused(_) | Reply::Denied(_) | Reply::ShardError(_));
        member.maintenance.answered(now, purpose, has_succeeded);
        self.due.insert(node);
        let name = match purpose {
            Purpose::Raise => "quota.alarms raised",
            Purpose::Lower => "quota.alarms lowered",
            Purpose::ReportHashes => "comparison.hashes reported",
            Purpose::LimitVotes => "votes.limited by founders",
            _ => return true,
        };
        *self.counts.entry(name).or_default() += u64::from(has_succeeded);
        true
    }

    /// Whether the founders have yet to limit their votes.
    pub fn awaits_limit(&self, view: &dyn Nodes, survivors: &[NodeId]) -> bool {
        let has_too_many =
            |replica: &Replica<MemoryKv>| replica.point().configuration.voters.len() > VOTERS_MAX;
        self.config.as_ref().is_some_and(|config| !config.founders.is_empty())
            && survivors.iter().filter_map(|node| view.replica(*node)).any(has_too_many)
    }

    /// Whether a backup whose writer is gone has yet to lose its hold.
    pub fn awaits_release(&self, view: &dyn Nodes, survivors: &[NodeId], oracle: &Oracle) -> bool {
        self.keepers.as_ref().is_some_and(|keepers| keepers.awaits_release(view, survivors, oracle))
    }

    /// Runs the jobs, and notes the members whose deadlines have passed.
    pub fn tick(&mut self, view: &dyn Nodes) {
        let now = Mono::from_start(view.time());
        for (node, member) in &mut self.members {
            let Some(replica) = view.replica(*node) else { continue };
            if let Some(room) = &self.room {
                member.sample.usage.disk = room.disk(*node, view.time());
            }
            // The sweep needs no step of the node. New facts are left to the step that checks them.
            if member.facts.are_current(replica) {
                member.sample.follow(replica);
            }
            let job = member.job.take_if(|_| self.draw.below(2) == 0);
            if let Some(job) = job {
                member.maintenance.hashed(now, job.run(&replica.view()));
            }
            if job.is_some() || member.maintenance.deadline().is_some_and(|at| at <= now) {
                self.due.insert(*node);
            }
        }
    }

    /// Steps the maintenance of a member, and does what it asks for.
    pub fn step(
        &mut self,
        node: NodeId,
        oracle: &Oracle,
        clients: &mut Clients<Node>,
    ) -> Result<(), Violation> {
        let Some(member) = self.members.get_mut(&node) else { return Ok(()) };
        let has_refused = std::mem::take(&mut member.sample.has_refused);
        for action in
            member.maintenance.step(clients.now(), &member.facts, member.sample.usage, member.leader)
        {
            match action {
                Action::Request(Purpose::HandOver, _) | Action::EndWatches => {
                    let alarms = &member.facts.cluster().alarms;
                    let sentence =
                        format!("{node} is sound, and asks for {action:?} with the alarms {alarms:?}");
                    return Err(Violation::new(FULL_LEADER, [node], sentence));
                }
                Action::Request(purpose, command) => {
                    if let Some(room) = self.room.as_mut().filter(|_| purpose == Purpose::Raise) {
                        room.interrupted.remove(&node);
                        *self.counts.entry("quota.alarms for a full disk").or_default() +=
                            u64::from(member.sample.is_disk_full());
                        if !has_refused {
                            room.check_full(&member.sample, 0, oracle)?;
                        }
                    }
                    self.requests.insert(clients.send(LANE, node, command), (node, Some(purpose)));
                }
                Action::Hash(job) => member.job = Some(job),
                other => panic!("expected an action that the simulator knows, found {other:?}"),
            }
        }
        Ok(())
    }
}

impl Maintainer {
    /// Takes the replica's state. Returns whether its facts have changed.
    fn publish(&mut self, replica: &Replica<MemoryKv>) -> bool {
        self.sample.follow(replica);
        let has_changed = !self.facts.are_current(replica);
        if has_changed {
            self.facts = Facts::of(replica);
        }
        has_changed
    }
}
