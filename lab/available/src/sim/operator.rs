//! The operator of a simulated group, who adds and removes members and restores an old backup.

use std::time::Duration;

use synod_machine::NodeId;
use synod_sim::{Intervention, LogSource, Plan, Stream};
use synod_storage::kv::MemoryKv;

use crate::Command;

/// Orders are repeated to the end of the run, since any of them may be lost.
#[derive(Debug)]
pub struct Operator {
    pub founders: Vec<NodeId>,
    /// The time from which each node is told to join, by index.
    joins: Vec<Duration>,
    leave: Option<(Duration, NodeId)>,
    removal: Option<(Duration, NodeId)>,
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
    pub fn idle(plan: &Plan) -> Operator {
        assert!(plan.nodes >= 3, "expected at least 3 nodes, found {}", plan.nodes);
        Operator {
            founders: (1..=plan.nodes).map(NodeId).collect(),
            joins: vec![Duration::ZERO; plan.nodes as usize],
            leave: None,
            removal: None,
            backup: None,
        }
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
        operator.leave = (draw.below(3) == 0).then(|| (time(draw), NodeId(1)));
        let may_remove = founders > 3 || operator.leave.is_none();
        // With W = 2 a run may lose one disk, and a plan that wipes has used that up.
        match draw.below(3) {
            _ if plan.tolerance.wipes_max > 0 => {}
            0 if may_remove => operator.removal = Some((time(draw), NodeId(2))),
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

    pub fn orders(&self, now: Duration) -> impl Iterator<Item = Command> + use<> {
        let due =
            |order: Option<(Duration, NodeId)>| order.filter(|(at, _)| *at <= now).map(|(_, node)| node);
        due(self.leave).map(Command::Leave).into_iter().chain(due(self.removal).map(Command::Remove))
    }

    pub fn dismisses(&self, node: NodeId) -> bool {
        self.leave.iter().chain(&self.removal).any(|(_, dismissed)| *dismissed == node)
    }

    /// Whether a node may lack records, or be removed, without knowing it.
    pub fn hides_a_loss(&self) -> bool {
        self.removal.is_some() || self.backup.is_some()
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
            ("operator.removals", self.removal.is_some().into()),
            ("operator.restores", self.backup.as_ref().is_some_and(|backup| backup.is_restored).into()),
        ]
    }
}
