//! The workloads of the assignment on primary-backup replication: `lin-kv` on two nodes, of which an
//! operator may tell one to go on alone.

use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::NodeId;
use synod_sim::{Step, Violation};

use super::registers::{LIN_KV, Registers};
use super::{Call, Explained, Judge, Outcome, Turn, Workload};
use crate::message::{Message, Names};
use crate::node::Node;

pub const REPLICATION: Workload =
    Workload { name: "primary-backup", judge: |_, _| Box::<Failover>::default(), ..LIN_KV };
pub const FAILOVER: Workload = Workload {
    judge: |given, draw| {
        let order =
            (*draw.pick(&[PRIMARY, BACKUP, BACKUP]), draw.duration(given.length / 4, given.length * 3 / 4));
        Box::new(Failover { order: Some(order), ..Failover::default() })
    },
    ..REPLICATION
};
const PRIMARY: NodeId = NodeId(1);
const BACKUP: NodeId = NodeId(2);
const TAKE_OVER: &str = "take_over";

#[derive(Default)]
struct Failover {
    registers: Registers,
    /// The node that is told to go on alone, and the time from which on.
    order: Option<(NodeId, Duration)>,
    /// The node that has got this order, and whether it has confirmed it.
    alone: Option<NodeId>,
    is_confirmed: bool,
}

impl Judge for Failover {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        match self.order.filter(|(_, from)| turn.now >= *from && !self.is_confirmed) {
            Some((node, _)) if turn.draw.below(2) == 0 => Some((node, json!({ "type": TAKE_OVER }))),
            _ => self.registers.next(turn),
        }
    }

    fn begin(&mut self, call: &Call) {
        if call.kind != TAKE_OVER {
            self.registers.begin(call);
        }
    }

    fn observe(&mut self, step: &Step<'_, Node>, input: Option<&Message>) -> Result<(), Violation> {
        if step.cause.is_none() && input.is_some_and(|request| request.kind() == TAKE_OVER) {
            self.alone = Some(step.node);
        }
        Ok(())
    }

    /// A primary that goes on alone must need nothing from its backup.
    fn cuts_links(&self) -> bool {
        self.is_confirmed && self.alone == Some(PRIMARY)
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, now: Duration) -> Result<(), Violation> {
        let is_ok = matches!(outcome, Outcome::Ok(_));
        if call.kind == TAKE_OVER {
            self.is_confirmed |= is_ok;
            return Ok(());
        }
        if is_ok && call.node == BACKUP && self.alone != Some(BACKUP) {
            return Err(call.violation("one primary", "has succeeded, although n2 is only the backup"));
        }
        self.registers.end(call, outcome, now)
    }

    fn missing(&self, _: &[NodeId], _: Names) -> Option<String> {
        self.alone
            .filter(|_| !self.is_confirmed)
            .map(|node| format!("{node} has not confirmed `{TAKE_OVER}`"))
    }

    fn last(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        (self.alone == Some(turn.node) && !self.is_confirmed)
            .then(|| (turn.node, json!({ "type": TAKE_OVER })))
    }

    fn judge(&mut self) -> Result<(), Box<Explained>> {
        self.registers.judge()
    }

    fn doubt(&self) -> Option<String> {
        self.registers.doubt()
    }

    fn history(&self) -> Option<&str> {
        self.registers.history()
    }
}
