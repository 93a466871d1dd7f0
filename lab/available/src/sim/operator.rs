//! The operator of a simulated group, who adds and removes members and restores an old backup.

use std::time::Duration;

use synod_machine::NodeId;
use synod_sim::{Intervention, LogSource, Plan, Stream};
use synod_storage::kv::MemoryKv;

use super::story::{CHANGE, NOTICED, Story};
use crate::Command;

/// Orders are repeated to the end of the run, since any of them may be lost.
#[derive(Debug)]
pub struct Operator {
    pub founders: Vec<NodeId>,
    /// The time from which each node is told to join, by index.
    joins: Vec<Duration>,
    /// The time from which each order is given, and the node that gets it, unless any may.
    orders: Vec<(Duration, Option<NodeId>, Command)>,
    backup: Option<Backup>,
}

#[derive(Debug)]
struct Backup {
    node: NodeId,
    taken_at: Duration,
    restored_at: Duration,
    engine: Option<MemoryKv>,
    is_restored: bool,
}

impl Operator {
    fn idle(plan: &Plan) -> Operator {
        assert!(plan.nodes >= 3, "expected at least 3 nodes, found {}", plan.nodes);
        Operator {
            founders: (1..=plan.nodes).map(NodeId).collect(),
            joins: vec![Duration::ZERO; plan.nodes as usize],
            orders: Vec::new(),
            backup: None,
        }
    }

    pub fn of_story(plan: &Plan, story: Story) -> Operator {
        let mut operator = Operator::idle(plan);
        let leaves = [1, 2, 3].map(NodeId).map(|node| (CHANGE, Some(node), Command::Leave(node)));
        match story {
            Story::Partition => {}
            Story::Quarrel => {
                let removal = |node| (NOTICED.start, Some(NodeId(3)), Command::Remove(NodeId(node)));
                operator.orders = [1, 2].map(removal).into();
            }
            Story::Leaves => operator.orders = leaves.into(),
            Story::Joins => {
                operator.founders.truncate(3);
                operator.joins[3..].fill(CHANGE);
            }
            Story::Exodus => {
                operator.founders.truncate(3);
                operator.joins[3..].fill(2 * CHANGE);
                operator.orders = leaves.into();
            }
        }
        operator
    }

    pub fn draw(plan: &Plan, draw: &mut Stream) -> Operator {
        let mut operator = Operator::idle(plan);
        // A real group begins with one node. Nobody could join it if that one lost its disk.
        let is_grown = plan.tolerance.wipes_max == 0 && draw.below(4) == 0;
        let founders = if is_grown { 1 } else { draw.between(3, plan.nodes) };
        operator.founders.truncate(founders as usize);
        let time = |draw: &mut Stream| draw.duration(Duration::ZERO, plan.safety);
        for join in &mut operator.joins[founders as usize..] {
            *join = time(draw);
        }
        if is_grown {
            return operator;
        }
        // Two founders always stay, so that a quorum of two can be had.
        operator.orders.extend((draw.below(3) == 0).then(|| (time(draw), None, Command::Leave(NodeId(1)))));
        let may_remove = founders > 3 || operator.orders.is_empty();
        // With W = 2 a run may lose one disk, and a plan that wipes has used that up.
        match draw.below(3) {
            _ if plan.tolerance.wipes_max > 0 => {}
            0 if may_remove => operator.orders.push((time(draw), None, Command::ForceRemove(NodeId(2)))),
            1 => {
                let (node, one, other) = (NodeId(draw.between(1, plan.nodes)), time(draw), time(draw));
                let (taken_at, restored_at) = (one.min(other), one.max(other));
                operator.backup =
                    Some(Backup { node, taken_at, restored_at, engine: None, is_restored: false });
            }
            _ => {}
        }
        operator
    }

    /// Founders are told too, in case they have lost their disk.
    pub fn is_joining(&self, node: NodeId, now: Duration) -> bool {
        self.joins[node.0 as usize - 1] <= now
    }

    pub fn orders(&self, now: Duration) -> impl Iterator<Item = (Option<NodeId>, Command)> {
        self.orders
            .iter()
            .filter(move |(at, ..)| *at <= now)
            .map(|(_, node, command)| (*node, command.clone()))
    }

    pub fn dismisses(&self, node: NodeId) -> bool {
        let dismissals = [Command::Leave, Command::Remove, Command::ForceRemove].map(|command| command(node));
        self.orders.iter().any(|(.., command)| dismissals.contains(command))
    }

    /// Whether a node may lack records, or be removed, without knowing it.
    pub fn hides_a_loss(&self) -> bool {
        self.removals() > 0 || self.backup.is_some()
    }

    fn removals(&self) -> u64 {
        self.orders.iter().filter(|(.., command)| !matches!(command, Command::Leave(_))).count() as u64
    }

    pub fn intervene<'a>(
        &mut self,
        now: Duration,
        engine: impl Fn(NodeId) -> Option<&'a MemoryKv>,
    ) -> Option<Intervention> {
        let backup = self.backup.as_mut().filter(|backup| !backup.is_restored && backup.taken_at <= now)?;
        if backup.engine.is_none() {
            backup.engine.insert(engine(backup.node)?.clone()).crash(0);
            return Some(Intervention::CopyLog(backup.node));
        }
        backup.is_restored = backup.restored_at <= now;
        backup.is_restored.then_some(Intervention::Restart(backup.node, LogSource::Copy))
    }

    /// The engine of the backup, for the start that restores it.
    pub fn restored_engine(&mut self, node: NodeId) -> Option<MemoryKv> {
        self.backup.as_mut().filter(|backup| backup.is_restored && backup.node == node)?.engine.take()
    }

    pub fn exercised(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("operator.joins", (self.joins.len() - self.founders.len()) as u64),
            ("operator.removals", self.removals()),
            ("operator.restores", self.backup.as_ref().is_some_and(|backup| backup.is_restored).into()),
        ]
    }
}
