//! [`Operator`]: adds, promotes and removes members while clients work and nodes fail.
//!
//! In half of the worlds with at least five nodes it has a list of changes from the beginning. Some
//! of their nodes found the group, and the others wait to be added. Three voters always stay, so
//! the one node that a plan may lose for good leaves a majority. [Incidents](super::incidents) give
//! it further changes. It makes one after the other, as root, and repeats each until it was made,
//! as people do.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_database::auth::{Caller, ROOT};
use synod_database::change::Change;
use synod_database::node::{Command, Node, Reply};
use synod_database::{
    Attributes, ListedMember, MembershipAction, MembershipChange, MembershipRefusal, Observed, VOTERS_MAX,
    raft,
};
use synod_machine::{NodeId, RequestId};
use synod_sim::{Clients, Plan, Stream};

use super::scenario::Scenario;
use super::workload::LANE;

/// The least number of voters.
pub const VOTERS_MIN: u64 = 3;
/// The least number of nodes of a world whose members change.
const NODES_MIN: u64 = 5;
/// How long the operator waits for an answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// How often a change is refused before the operator gives up. Continuing with the next one could
/// leave too few voters.
const REFUSALS_MAX: u32 = 40;

/// Changes the members of the group.
pub struct Operator {
    /// The members with which the cluster began.
    pub founders: BTreeMap<NodeId, ListedMember>,
    /// The members that can take requests, as far as the operator knows, the oldest first.
    pub members: Vec<NodeId>,
    /// The remaining tasks.
    tasks: VecDeque<Task>,
    waiting: Option<(RequestId, Duration)>,
    refusals: u32,
    /// The nodes whose addition was requested.
    additions: BTreeSet<NodeId>,
    /// The number of changes made.
    pub changes: u64,
    /// An observer has yet to take a free vote. A further removal could leave too few voters.
    pub awaits_vote: bool,
}

enum Task {
    Publish(NodeId),
    Change(MembershipAction),
    /// A change that is requested only once.
    Attempt(MembershipAction),
}

/// Whether the operator of a plan has a list of changes from the beginning.
pub fn changes_members(plan: &Plan) -> bool {
    let has_incidents = matches!(
        Scenario::of(plan),
        Scenario::Replacement | Scenario::LostMember | Scenario::LostMajority | Scenario::Takeover
    );
    plan.nodes >= NODES_MIN && plan.workload.is_multiple_of(2) && !has_incidents
}

impl Operator {
    /// The operator of a plan. In a world whose members do not change, it has nothing to do.
    pub fn new(plan: &Plan) -> Self {
        let mut draw = Stream::named(plan.workload, "members");
        let scenario = Scenario::of(plan);
        let founders = match scenario {
            _ if changes_members(plan) => draw.between(VOTERS_MIN, plan.nodes),
            Scenario::Replacement if plan.nodes > VOTERS_MAX as u64 => VOTERS_MAX as u64,
            Scenario::Replacement => VOTERS_MIN,
            Scenario::ForcedNewCluster if plan.nodes > VOTERS_MIN => plan.nodes - 1,
            Scenario::Takeover => draw.between(VOTERS_MAX as u64, plan.nodes),
            _ => plan.nodes,
        };
        let mut operator = Operator {
            founders: (1..=founders).map(|id| (NodeId(id), listed(NodeId(id), false))).collect(),
            members: (1..=founders).map(NodeId).collect(),
            tasks: VecDeque::new(),
            waiting: None,
            refusals: 0,
            additions: BTreeSet::new(),
            changes: 0,
            awaits_vote: false,
        };
        if changes_members(plan) || scenario != Scenario::Ordinary {
            operator.tasks.extend(operator.members.iter().copied().map(Task::Publish));
        }
        if changes_members(plan) {
            operator.draw_tasks(plan.nodes, &mut draw);
        }
        if scenario == Scenario::Takeover {
            operator.draw_observers(plan.nodes, &mut draw);
        }
        operator
    }

    /// Adds all nodes that are no founders.
    fn draw_observers(&mut self, nodes: u64, draw: &mut Stream) {
        for id in self.members.len() as u64 + 1..=nodes {
            self.add(NodeId(id), draw.below(3) == 0);
        }
    }

    /// Whether anything is left to do.
    pub fn has_work(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// The member whose removal is the next task.
    pub fn next_removal(&self) -> Option<NodeId> {
        match self.tasks.front()? {
            Task::Change(MembershipAction::Remove(id)) => Some(*id),
            _ => None,
        }
    }

    /// Whether the addition of a node may be in some log.
    pub fn has_requested_addition(&self, node: NodeId) -> bool {
        self.additions.contains(&node)
    }

    /// The configuration of consensus at the beginning.
    pub fn bootstrap(&self) -> raft::Configuration {
        raft::Configuration::of(self.founders.keys().copied())
    }

    /// Adds every node that is not a member yet, and removes members while enough are left.
    fn draw_tasks(&mut self, nodes: u64, draw: &mut Stream) {
        let mut members = self.members.clone();
        let mut outside = (members.len() as u64 + 1..=nodes).map(NodeId);
        loop {
            let joins = outside.next();
            if let Some(id) = joins {
                self.add(id, draw.below(2) == 0);
                members.push(id);
            }
            let may_leave = members.len() as u64 > VOTERS_MIN;
            if may_leave && (joins.is_none() || draw.below(3) > 0) {
                let leaves = members.remove(draw.below(members.len() as u64) as usize);
                self.tasks.push_back(Task::Change(MembershipAction::Remove(leaves)));
            } else if joins.is_none() {
                return;
            }
        }
    }

    /// Adds a voter, which may be a learner first.
    pub fn add(&mut self, id: NodeId, is_learner: bool) {
        self.tasks
            .extend([Task::Change(MembershipAction::Add(id, listed(id, is_learner))), Task::Publish(id)]);
        if is_learner {
            self.tasks.push_back(Task::Change(MembershipAction::Promote(id)));
        }
    }

    /// Removes a member, and stops sending requests to it.
    pub fn remove(&mut self, id: NodeId) {
        self.members.retain(|member| *member != id);
        self.tasks.push_back(Task::Change(MembershipAction::Remove(id)));
    }

    /// Requests a change once, whatever the outcome.
    pub fn attempt(&mut self, action: MembershipAction) {
        self.tasks.push_back(Task::Attempt(action));
    }

    /// Switches to a new cluster of which these `members` run. A restored one has its own
    /// `founders`.
    pub fn begin_anew(&mut self, members: Vec<NodeId>, founders: Option<&raft::Configuration>) {
        (self.waiting, self.refusals) = (None, 0);
        self.tasks.clear();
        match founders {
            Some(founders) => self.founders = founders.members().map(|id| (id, listed(id, false))).collect(),
            None => self.tasks.extend(members.iter().copied().map(Task::Publish)),
        }
        self.members = members;
    }

    /// Requests the next change, unless an answer is still expected. Returns the pause until the
    /// next call.
    pub fn act(&mut self, clients: &mut Clients<Node>) -> Duration {
        let now = clients.now().since_start();
        if self.waiting.take_if(|(_, since)| now > *since + PATIENCE).is_some() {
            self.tasks.pop_front_if(|task| matches!(task, Task::Attempt(_)));
        }
        let is_early =
            |task: &Task| self.awaits_vote && matches!(task, Task::Change(MembershipAction::Remove(_)));
        if let Some(task) = self.tasks.front().filter(|task| self.waiting.is_none() && !is_early(task)) {
            let command = match task {
                Task::Publish(id) => publish(*id),
                Task::Change(action) | Task::Attempt(action) => {
                    Command::Propose(change(Caller::certified(ROOT), &self.founders, action.clone()))
                }
            };
            if let Task::Change(MembershipAction::Add(id, _)) = task {
                self.additions.insert(*id);
            }
            let node = *clients.draw.pick(&self.members);
            self.waiting = Some((clients.send(LANE, node, command), now));
        }
        Duration::from_millis(clients.draw.between(10, 200))
    }

    /// Whether the operator awaits the answer to this request.
    pub fn awaits(&self, id: RequestId) -> bool {
        self.waiting.is_some_and(|(waiting, _)| waiting == id)
    }

    /// Takes the answer that it waited for. After an error that leaves the outcome unknown, the
    /// change is requested again.
    pub fn answered(&mut self, reply: &Reply) {
        self.waiting = None;
        match reply {
            Reply::Completed | Reply::Membership(Ok(())) => self.done(),
            // An earlier request had its effect.
            Reply::Membership(Err(
                MembershipRefusal::IdExists
                | MembershipRefusal::UnknownMember
                | MembershipRefusal::NotLearner,
            )) => self.done(),
            _ if matches!(self.tasks.front(), Some(Task::Attempt(_))) => drop(self.tasks.pop_front()),
            Reply::Membership(Err(_)) => {
                self.refusals += 1;
                if self.refusals > REFUSALS_MAX {
                    self.tasks.clear();
                }
            }
            _ => {}
        }
    }

    fn done(&mut self) {
        self.refusals = 0;
        let Some(Task::Change(action) | Task::Attempt(action)) = self.tasks.pop_front() else { return };
        self.changes += 1;
        match action {
            MembershipAction::Add(id, _) => self.members.push(id),
            MembershipAction::Remove(id) => self.members.retain(|member| *member != id),
            _ => {}
        }
    }
}

/// A change of the members of a cluster with these `founders`.
pub fn change(caller: Caller, founders: &BTreeMap<NodeId, ListedMember>, action: MembershipAction) -> Change {
    Change::Membership(
        Some(caller),
        MembershipChange { founders: founders.clone(), observed: Observed::default(), action },
    )
}

/// A node as an entry of the list of members.
pub fn listed(id: NodeId, is_learner: bool) -> ListedMember {
    ListedMember { peer_urls: vec![format!("http://{id}:2380")], is_learner }
}

fn publish(id: NodeId) -> Command {
    Command::Propose(Change::Publish(Attributes {
        member: id,
        home: id.0,
        name: id.to_string(),
        client_urls: vec![format!("http://{id}:2379")],
    }))
}
