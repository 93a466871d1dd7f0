//! [`Votes`]: the settings and the checks of observers, and the losses that they make up for.
//!
//! In the scenario [`Takeover`](super::scenario::Scenario::Takeover) voters are lost for good, one
//! after the other, and no operator removes them. Five voters survive more than two such losses
//! only if observers have taken the votes of the first ones.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_database::change::{Change, Envelope, command_of};
use synod_database::node::{Job, Node, NodeConfig};
use synod_database::raft::{Entry, Index};
use synod_database::{Level, MemberList, VOTERS_MAX, VoteChange, VoteConfig};
use synod_machine::{Effect, NodeId};
use synod_sim::{Plan, Step, Stream, Violation};

use super::{Driver, DriverFlaw};
use crate::mechanism::database::nodes::Nodes;
use crate::mechanism::database::operator::Operator;
use crate::mechanism::database::properties::VOTES;

/// The failures that five voters survive.
const LOST_VOTERS_MAX: usize = VOTERS_MAX / 2;

/// The settings of all nodes, and the facts for the checks.
pub struct Votes {
    config: VoteConfig,
    observer_delay: Duration,
    /// The furthest entry that each node has had on disk.
    durable: BTreeMap<NodeId, Index>,
    /// The last move that was checked.
    checked: Index,
}

impl Votes {
    /// The settings of a plan. Votes move so soon that ordinary faults move them, too.
    pub fn new(plan: &Plan) -> Self {
        let (mut draw, mut config) = (Stream::named(plan.workload, "votes"), VoteConfig::default());
        config.replace_after = draw.duration(Duration::from_millis(300), Duration::from_millis(2_500));
        let observer_delay = Duration::from_millis(*draw.pick(&[0, 10, 10, 100]));
        Votes { config, observer_delay, durable: BTreeMap::new(), checked: Index(0) }
    }
}

impl Driver {
    /// Gives a node the settings for observers.
    pub fn set_up_votes(&self, node: &mut NodeConfig) {
        (node.votes, node.observer_delay) = (self.votes.config, self.votes.observer_delay);
        node.votes.ignores_log = self.flaw == Some(DriverFlaw::VoteIgnoresLog);
    }

    /// Checks the moves of votes that a step has committed. Consensus is safe with any voters, but
    /// one that lacks the log is a failure that the cluster has chosen for itself.
    pub fn check_votes(&mut self, group: &Node, step: &Step<'_, Node>) -> Result<(), Violation> {
        let durable = self.votes.durable.entry(step.node).or_default();
        *durable = group.raft().durable_index().max(*durable);
        let committed = step.effects.iter().flat_map(|effect| match effect {
            Effect::Work(Job::Apply { entries, .. }) => &entries[..],
            _ => &[],
        });
        for (index, version, to) in committed.filter_map(move_of) {
            if index <= self.votes.checked {
                continue;
            }
            self.votes.checked = index;
            self.count("votes.moved to an observer");
            let has = self.votes.durable.get(&to).copied().unwrap_or_default();
            if has < version {
                let sentence = format!(
                    "the entry at {index} gives {to} a vote, but its log ends at {has}, before the last change of \
                     the members at {version}"
                );
                return Err(Violation::new(VOTES, [step.node, to], sentence));
            }
        }
        Ok(())
    }

    /// Checks that no vote is free or with a lost member, while a running observer could have it.
    /// The error says what is missing.
    pub fn has_given_out_votes(&self, list: &MemberList, running: &[NodeId]) -> Result<(), String> {
        let Some(observer) = running.iter().find(|node| list.observers.contains(node)) else { return Ok(()) };
        match list.voters().find(|voter| !self.is_current(*voter)) {
            Some(lost) => Err(format!("{lost} is lost and votes, while {observer} observes")),
            None if list.voters().count() < VOTERS_MAX => {
                Err(format!("a vote is free, while {observer} observes"))
            }
            None => Ok(()),
        }
    }
}

/// The index of an entry that gives an observer a vote, the version in it, and the observer.
fn move_of(entry: &Entry) -> Option<(Index, Index, NodeId)> {
    let bytes = command_of(entry).filter(|bytes| Envelope::peek_level(bytes) == Level::OBSERVERS)?;
    match Envelope::decode(bytes.clone())?.change {
        Change::Votes(_, VoteChange::Move { version, to, .. }) => Some((entry.index, version, to?)),
        _ => None,
    }
}

/// The newest list that a running member has applied.
pub fn newest_list<'v>(view: &'v dyn Nodes, operator: &Operator) -> Option<&'v MemberList> {
    let lists = operator.members.iter().filter_map(|node| view.replica(*node)?.member_list());
    lists.max_by_key(|list| list.version)
}

/// A voter that the cluster can lose now, and must then replace. The leader is a frequent choice.
pub fn voter_to_lose(
    view: &dyn Nodes,
    driver: &Driver,
    operator: &Operator,
    draw: &mut Stream,
) -> Option<NodeId> {
    let list = newest_list(view, operator).filter(|_| !operator.has_work())?;
    let configuration = list.configuration();
    // Only a committed configuration is sure to have dropped the voters that were lost earlier.
    let has_followed = |node: &NodeId| {
        view.replica(*node).is_some_and(|replica| {
            replica.member_list() == Some(list) && replica.point().configuration == configuration
        })
    };
    let (running, lost): (Vec<NodeId>, Vec<NodeId>) =
        list.voters().partition(|node| driver.is_current(*node));
    let is_allowed = !list.observers.is_empty()
        && configuration.voters.len() == VOTERS_MAX
        && lost.len() < LOST_VOTERS_MAX
        && running.iter().all(has_followed);
    let leads = |node: &NodeId| view.node(*node).and_then(Node::leader) == Some(*node);
    is_allowed.then(|| {
        let leader = running.iter().copied().find(leads).filter(|_| draw.below(3) == 0);
        leader.unwrap_or_else(|| *draw.pick(&running))
    })
}
