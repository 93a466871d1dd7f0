//! The workloads of the assignment on two-phase commit. n1 coordinates, and the others take part.
//!
//! A client gives each participant its work, asks the coordinator to commit, and then asks one
//! participant for the outcome. At the end it asks all of them about all transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use synod_machine::NodeId;
use synod_sim::Violation;

use super::{Call, Judge, Outcome, PROTOCOL, Turn, USUAL, Workload};
use crate::message::Names;

pub const COMMIT: Workload = Workload {
    name: "two-phase-commit",
    properties: &["agreement", "validity"],
    requests: &["commit"],
    judge: |given, _| Box::new(Commit { nodes: given.nodes, ..Commit::default() }),
    ..USUAL
};
/// Without faults, a transaction that all participants can do must commit.
pub const COMMIT_WITHOUT_FAULTS: Workload = Workload {
    judge: |given, _| Box::new(Commit { nodes: given.nodes, must_commit: true, ..Commit::default() }),
    ..COMMIT
};
const COORDINATOR: NodeId = NodeId(1);

#[derive(Default)]
struct Commit {
    nodes: u64,
    must_commit: bool,
    /// The first transaction after the faults.
    first_late: usize,
    /// The ids are the indices.
    transactions: Vec<Transaction>,
    /// The requests that each client has yet to send for its transaction, the next one last.
    agenda: BTreeMap<usize, Vec<(NodeId, Value)>>,
}

#[derive(Default)]
struct Transaction {
    /// The participants that may have done their work.
    able: BTreeSet<NodeId>,
    /// The first outcome that a client has learnt, and its request.
    outcome: Option<(String, String)>,
    decided: BTreeSet<NodeId>,
}

impl Commit {
    fn undecided(&self, node: NodeId) -> Option<usize> {
        self.transactions
            .iter()
            .position(|transaction| node != COORDINATOR && !transaction.decided.contains(&node))
    }
}

impl Judge for Commit {
    fn next(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        let (agenda, txn) = (self.agenda.entry(turn.client).or_default(), self.transactions.len());
        if agenda.is_empty() {
            self.transactions.push(Transaction::default());
            agenda.push((NodeId(turn.draw.between(2, self.nodes)), json!({ "type": "outcome", "txn": txn })));
            agenda.push((COORDINATOR, json!({ "type": "commit", "txn": txn })));
            let work =
                |node| (NodeId(node), json!({ "type": "work", "txn": txn, "ok": turn.draw.below(8) > 0 }));
            agenda.extend((2..=self.nodes).map(work));
        }
        agenda.pop()
    }

    fn last(&mut self, turn: Turn<'_>) -> Option<(NodeId, Value)> {
        self.undecided(turn.node).map(|txn| (turn.node, json!({ "type": "outcome", "txn": txn })))
    }

    fn end(&mut self, call: &Call, outcome: &Outcome, _: Duration) -> Result<(), Violation> {
        let txn = call.number("txn");
        let transaction = &mut self.transactions[txn as usize];
        if call.kind == "work" {
            let is_able = call.request["ok"] == true && !matches!(outcome, Outcome::Refused(_));
            transaction.able.extend(is_able.then_some(call.node));
            return Ok(());
        }
        let Outcome::Ok(reply) = outcome else { return Ok(()) };
        let said: String = call.field(reply, "outcome", "a string")?;
        let says = |property, but: String| {
            Err(call.violation(property, &format!("says that transaction {txn} is {said}, but {but}")))
        };
        let unable = (2..=self.nodes).map(NodeId).find(|node| !transaction.able.contains(node));
        match (said.as_str(), unable) {
            ("prepared", _) if call.kind == "outcome" => return Ok(()),
            ("committed", Some(node)) => return says("validity", format!("{node} has not done its work")),
            ("aborted", None) if self.must_commit && call.kind == "commit" => {
                return says("validity", "all have done their work, and there is no fault".to_owned());
            }
            ("committed" | "aborted", _) => {}
            _ => {
                return says(
                    PROTOCOL,
                    "expected committed, aborted, or from a participant also prepared".to_owned(),
                );
            }
        }
        transaction.decided.insert(call.node);
        match transaction.outcome.get_or_insert_with(|| (said.clone(), call.words())) {
            (first, source) if *first != said => says("agreement", format!("{source} said {first}")),
            _ => Ok(()),
        }
    }

    fn heal(&mut self) {
        self.first_late = self.transactions.len();
    }

    fn unproven(&self) -> Option<String> {
        let mut outcomes = self.transactions[self.first_late..].iter().flat_map(|it| &it.outcome);
        outcomes
            .all(|(outcome, _)| outcome != "committed")
            .then(|| "no new transaction has committed".to_owned())
    }

    fn missing(&self, survivors: &[NodeId], _: Names) -> Option<String> {
        let (node, txn) = survivors.iter().find_map(|node| Some((node, self.undecided(*node)?)))?;
        Some(format!("{node} has not decided transaction {txn}"))
    }
}
