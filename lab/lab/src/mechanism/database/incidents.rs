//! [`Incidents`]: the mishaps of a [`Scenario`], and the operator's reactions to them.
//!
//! Unlike the faults of a plan, they wait for the state of the cluster. A member loses data only
//! while the others make a settled majority, and only after each of them has seen it later than its
//! copy: nobody can notice a loss that no peer has witnessed.

use std::time::Duration;

use synod_database::node::Node;
use synod_database::raft::Configuration;
use synod_database::replica::Replica;
use synod_database::{MemberList, MembershipAction, VOTERS_MAX};
use synod_machine::NodeId;
use synod_sim::{Clients, Plan, Stream};

use super::driver::{Backup, DirectoryCopy, Driver, Start, votes};
use super::judges::forced_start::{Outage, Reaction};
use super::nodes::Nodes;
use super::operator::{Operator, VOTERS_MIN};
use super::scenario::Scenario;
use super::shards::disasters::{self, LostMajority};

/// The incidents of a run.
pub struct Incidents {
    scenario: Scenario,
    stage: Stage,
    /// The earliest time of the next stage.
    next_at: Duration,
    /// The nodes that have not been members yet, the next one last.
    spares: Vec<NodeId>,
    /// Whether members lose parts of their logs instead of whole directories.
    damages_logs: bool,
    /// Whether a forced start follows the loss of most disks, and not the operator's whim.
    has_outage: bool,
    draw: Stream,
}

/// Whether the forced start of a plan, if it has one, follows the loss of most disks.
pub fn has_outage(plan: &Plan) -> bool {
    Stream::named(plan.workload, "outage").below(2) == 0
}

/// The stage of an incident.
enum Stage {
    Calm,
    /// The directory of this member was copied.
    Copied(NodeId, Box<DirectoryCopy>),
    /// This member lacks some of its data, until it has repaired itself.
    Repairing(NodeId),
    /// This member is lost, and the operator requests this many further removals.
    Lost(NodeId, u64),
    BackedUp(Box<Backup>),
    Over,
}

impl Incidents {
    /// The incidents of a plan, whose cluster begins with this number of `founders`.
    pub fn new(plan: &Plan, founders: usize) -> Self {
        let mut draw = Stream::named(plan.workload, "incidents");
        Incidents {
            scenario: Scenario::of(plan),
            stage: Stage::Calm,
            next_at: draw.duration(Duration::from_millis(500), Duration::from_secs(4)),
            spares: (founders as u64 + 1..=plan.nodes).rev().map(NodeId).collect(),
            damages_logs: Stream::named(plan.workload, "damaged logs").below(3) == 0,
            has_outage: has_outage(plan),
            draw,
        }
    }

    /// Advances to the next stage if the cluster is ready. Returns whether a new cluster has
    /// replaced it.
    pub fn act(
        &mut self,
        view: &dyn Nodes,
        driver: &mut Driver,
        operator: &mut Operator,
        clients: &mut Clients<Node>,
    ) -> bool {
        let has_free_vote =
            |list: &MemberList| !list.observers.is_empty() && list.voters().count() < VOTERS_MAX;
        operator.awaits_vote = votes::newest_list(view, operator).is_some_and(has_free_vote);
        let now = view.time();
        if now < self.next_at {
            return false;
        }
        let stage = std::mem::replace(&mut self.stage, Stage::Over);
        let was_over = matches!(stage, Stage::Over);
        self.stage = match (self.scenario, stage) {
            (Scenario::Replacement, Stage::Calm) => self.copy(view, driver, operator),
            (Scenario::LostMember, Stage::Calm) => self.lose(driver, operator),
            (Scenario::ForcedNewCluster, Stage::Calm) => self.force(view, driver, operator, clients),
            (Scenario::LostMajority, Stage::Calm) => self.lose_majority(view, driver, operator),
            (Scenario::Restore, Stage::Calm) => self.back_up(view, operator),

            (Scenario::Takeover, Stage::Calm) => self.lose_voter(view, driver, operator),
            (_, Stage::Copied(node, _)) if self.damages_logs => {
                driver.damage_log(view, node);
                Stage::Repairing(node)
            }
            (_, Stage::Copied(node, copy)) => self.strike(node, copy, driver, operator),
            (_, Stage::Repairing(node)) => self.await_repair(view, node, driver, operator),
            (_, Stage::Lost(node, left)) => self.remove_healthy(view, (node, left), driver, operator),
            (_, Stage::BackedUp(backup)) => self.restore(&backup, driver, operator, clients),
            (Scenario::Ordinary | Scenario::BitRot, Stage::Calm) | (_, Stage::Over) => Stage::Over,
        };
        self.scenario.ends_cluster() && !was_over && matches!(self.stage, Stage::Over)
    }

    /// Copies the directory of the oldest member, so that in the end no founder is left.
    fn copy(&mut self, view: &dyn Nodes, driver: &mut Driver, operator: &Operator) -> Stage {
        let members = Configuration::of(operator.members.iter().copied());
        let is_settled = |node: &NodeId| {
            let point = view.replica(*node).map(Replica::point);
            point.is_some_and(|point| point.index.0 > 0 && point.configuration == members)
        };
        let are_enough = operator.members.len() as u64 >= VOTERS_MIN;
        if operator.has_work() || !are_enough || !operator.members.iter().all(is_settled) {
            return Stage::Calm;
        }
        let node = operator.members[0];
        let store = Backup { view: view.replica(node).expect("a settled member is up").view(), pages: None };
        Stage::Copied(node, Box::new(driver.copy(view, node, &store)))
    }

    fn strike(
        &mut self,
        node: NodeId,
        copy: Box<DirectoryCopy>,
        driver: &mut Driver,
        operator: &mut Operator,
    ) -> Stage {
        let mut others = operator.members.iter().filter(|member| **member != node);
        let is_witnessed = others.all(|witness| driver.has_seen_beyond(*witness, node, &copy));
        if !is_witnessed || self.draw.below(4) == 0 {
            // The member lives on for a while, sometimes in another life.
            if self.draw.below(3) == 0 {
                driver.restart(node, Start::Ordinary);
            }
            return Stage::Copied(node, copy);
        }
        match self.draw.below(8) {
            0 => driver.restart(node, Start::Wiped),
            4 => driver.restart(node, Start::Rejoined),
            1 | 2 => driver.restart(node, Start::Copied(*copy)),
            3 => {
                driver.restart(node, Start::Damaged(*copy));
                return self.replace(node, operator);
            }
            // The member is healthy, and may keep running after its removal.
            _ => return self.replace(node, operator),
        }
        Stage::Repairing(node)
    }

    /// Waits until all members have their data again. Meanwhile a second one may lose its disk, if
    /// the others are still a majority, and an impatient operator may replace the first.
    fn await_repair(
        &mut self,
        view: &dyn Nodes,
        node: NodeId,
        driver: &mut Driver,
        operator: &mut Operator,
    ) -> Stage {
        let (lost, sound): (Vec<NodeId>, Vec<NodeId>) =
            operator.members.iter().partition(|member| driver.has_lost_data(**member));
        if lost.is_empty() {
            // The next loss is often another member's, which has been a witness of this one.
            let turns = self.draw.below(2) as usize;
            operator.members.rotate_left(turns);
            return Stage::Calm;
        }
        if lost != [node] || driver.is_impostor(node) || operator.has_work() {
            return Stage::Repairing(node);
        }
        let has_five_voters = |node: &NodeId| {
            view.replica(*node).is_some_and(|replica| {
                let configuration = &replica.point().configuration;
                !replica.is_divided() && !configuration.is_joint() && configuration.voters.len() >= VOTERS_MAX
            })
        };
        match self.draw.below(8) {
            0 => return self.replace(node, operator),
            1..=4 if sound.iter().all(has_five_voters) => {
                driver.restart(*self.draw.pick(&sound), Start::Rejoined)
            }
            _ => {}
        }
        Stage::Repairing(node)
    }

    fn replace(&mut self, node: NodeId, operator: &mut Operator) -> Stage {
        operator.remove(node);
        let Some(spare) = self.spares.pop() else { return Stage::Over };
        operator.add(spare, self.draw.below(3) == 0);
        Stage::Calm
    }

    fn lose(&mut self, driver: &mut Driver, operator: &mut Operator) -> Stage {
        if operator.has_work() {
            return Stage::Calm;
        }
        let node = operator.members.remove(self.draw.below(operator.members.len() as u64) as usize);
        driver.retire(node);
        driver.count("members.lost for good");
        Stage::Lost(node, self.draw.between(2, 8))
    }

    fn lose_voter(&mut self, view: &dyn Nodes, driver: &mut Driver, operator: &mut Operator) -> Stage {
        if let Some(node) = votes::voter_to_lose(view, driver, operator, &mut self.draw) {
            operator.members.retain(|member| *member != node);
            driver.retire(node);
            driver.count("members.voters lost");
            self.next_at = view.time() + self.draw.duration(Duration::ZERO, Duration::from_secs(3));
        }
        Stage::Calm
    }

    /// Requests the removal of a healthy member, mostly while a new leader has to be elected.
    fn remove_healthy(
        &mut self,
        view: &dyn Nodes,
        (lost, left): (NodeId, u64),
        driver: &mut Driver,
        operator: &mut Operator,
    ) -> Stage {
        if operator.has_work() {
            return Stage::Lost(lost, left);
        }
        if left == 0 {
            operator.remove(lost);
            return Stage::Over;
        }
        let leads = |node: &NodeId| view.node(*node).and_then(Node::leader) == Some(*node);
        if let Some(leader) = operator.members.iter().copied().find(leads)
            && self.draw.below(4) > 0
        {
            driver.restart(leader, Start::Ordinary);
        }
        let healthy = *self.draw.pick(&operator.members);
        operator.attempt(MembershipAction::Remove(healthy));
        Stage::Lost(lost, left - 1)
    }

    fn force(
        &mut self,
        view: &dyn Nodes,
        driver: &mut Driver,
        operator: &mut Operator,
        clients: &mut Clients<Node>,
    ) -> Stage {
        // The hardest case is rare by chance: a member whose roster is ahead of its log.
        if driver.laggard.is_none() && view.time() < self.next_at * 3 / 2 {
            return Stage::Calm;
        }
        let after_outage = self.force_after_outage(view, driver, operator);
        let survivor = after_outage.or(driver.laggard).unwrap_or_else(|| *self.draw.pick(&operator.members));
        if !driver.is_current(survivor) || !driver.has_joined(survivor) {
            return Stage::Calm;
        }
        if self.draw.below(3) == 0 || after_outage.is_some() {
            let others = clients.nodes().filter(|node| *node != survivor && driver.has_joined(*node));
            others.collect::<Vec<_>>().into_iter().for_each(|node| driver.retire(node));
        }
        driver.begin_epoch(survivor, clients);
        driver.restart(survivor, Start::Forced);
        operator.begin_anew(vec![survivor], None);
        // The id of a node is used if the former cluster may have added it.
        let is_unused = |node: &&NodeId| !operator.has_requested_addition(**node);
        if let Some(spare) = self.spares.iter().find(is_unused) {
            operator.add(*spare, self.draw.below(2) == 0);
        }
        Stage::Over
    }

    /// Lets most voters lose their disks. Returns the member that the operator gets to force.
    fn force_after_outage(
        &mut self,
        view: &dyn Nodes,
        driver: &mut Driver,
        operator: &Operator,
    ) -> Option<NodeId> {
        let voters = &operator.members;
        if !self.has_outage || !(VOTERS_MIN as usize..=VOTERS_MAX).contains(&voters.len()) {
            return None;
        }
        let outage = Outage::draw(view, voters, driver.flaw, &mut self.draw)?;
        let reaction =
            *self.draw.pick(&[Reaction::Obeys, Reaction::ForcesEachInTurn, Reaction::ForcesAllAtOnce]);
        driver.count(match reaction {
            Reaction::Obeys => "start.forced as advised",
            _ => "start.forced at all members",
        });
        outage.forced_member(reaction, &mut self.draw).map_err(|violation| driver.report(violation)).ok()
    }

    fn lose_majority(&mut self, view: &dyn Nodes, driver: &mut Driver, operator: &mut Operator) -> Stage {
        let loss = disasters::lose_majority(view, &operator.members, &mut self.draw)
            .filter(|_| !operator.has_work());
        let Some(LostMajority { lost, forced, survivors }) = loss else { return Stage::Calm };
        operator.members.retain(|member| !lost.contains(member));
        lost.into_iter().for_each(|node| driver.retire(node));
        driver.restart(forced, Start::ForcedWith(survivors));
        Stage::Over
    }

    fn back_up(&mut self, view: &dyn Nodes, operator: &Operator) -> Stage {
        let replica = view.replica(*self.draw.pick(&operator.members));
        let Some(replica) = replica.filter(|replica| replica.point().index.0 > 0) else { return Stage::Calm };
        let pages = replica.is_divided().then(|| disasters::pages(view, &operator.members, replica));
        if pages == Some(None) {
            return Stage::Calm;
        }
        self.next_at = view.time() + self.draw.duration(Duration::ZERO, Duration::from_secs(2));
        Stage::BackedUp(Box::new(Backup { view: replica.view(), pages: pages.flatten() }))
    }

    /// Restores a majority under the old names. The other members keep running with their old data.
    fn restore(
        &mut self,
        backup: &Backup,
        driver: &mut Driver,
        operator: &mut Operator,
        clients: &mut Clients<Node>,
    ) -> Stage {
        if backup.pages.is_some() {
            driver.count("shards.divided clusters restored");
        }
        let mut members = operator.members.clone();
        // A node that has yet to join has the first cluster's roster, which a real one would not.
        members.retain(|node| driver.is_current(*node) && driver.has_joined(*node));
        let configuration = Configuration::of(members.iter().copied());
        self.draw.shuffle(&mut members);
        members.truncate(members.len() / 2 + 1);
        driver.begin_epoch(members[0], clients);
        for node in &members {
            driver.restart(*node, Start::Restored(backup.clone(), configuration.clone()));
        }
        operator.begin_anew(members, Some(&configuration));
        Stage::Over
    }
}
