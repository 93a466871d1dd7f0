//! Golden scripts: members of transactions steered by hand, in the words of the literature. Run the
//! tests with `UPDATE_GOLDENFILES=1` to write their output anew, and read what changed.
//!
//! A message that is dropped is one that its sender did not get to send before it crashed, or that
//! a partition stopped.

use std::sync::Arc;

use synod_machine::NodeId;
use synod_protocols::commit::three_phase::*;
use synod_protocols::commit::{Accounts, Message, Operation, Timeout, TransactionId};

use crate::steered::commit::{Group, Protocol, balances, nodes_text, work_text};
use crate::steered::{Outcome as Parsed, Script, run_all};

pub type Node = ThreePhase<Accounts>;

impl Protocol for Node {
    type Config = Config;

    fn plain() -> Config {
        Config::default()
    }

    fn start(node: NodeId, config: &Arc<Config>) -> Node {
        ThreePhase::new(node, config.clone())
    }

    fn set(_: &mut Config, name: &str, _: &str) -> Parsed<()> {
        Err(format!("no such option: {name}").into())
    }

    fn timer(_: &str, transaction: TransactionId) -> Parsed<Timeout> {
        Ok(Timeout(transaction))
    }

    fn message(message: &Message<Body<Vec<Operation>>>) -> (String, String) {
        let Message { transaction, body } = message;
        let rest = match body {
            Body::Prepare { work, .. } => format!("{transaction} {}", work_text(work)),
            Body::State(state) => format!("{transaction} {}", state.name()),
            _ => transaction.to_string(),
        };
        (body.name().to_owned(), rest)
    }

    fn write(record: &Record<Accounts>) -> String {
        match record {
            Record::Prepared { transaction, work, .. } => {
                format!("{transaction} prepared {}", work_text(work))
            }
            Record::Precommitted { transaction, participants } => {
                format!("{transaction} pre-commit, tell {}", nodes_text(participants))
            }
            Record::Resolved { transaction, outcome } => format!("{transaction} {}", outcome.name()),
            Record::Checkpoint(_) => "a checkpoint".to_owned(),
        }
    }

    fn status(&self) -> Vec<String> {
        let mut parts = balances(&self.log_state().resource.balances);
        for (transaction, state, work) in self.in_doubt() {
            parts.push(format!("{} {transaction}, locks {}", state.name(), work_text(work)));
        }
        for (transaction, phase) in self.phases() {
            match phase {
                Phase::Voting { participants, willing, .. } => {
                    let (yes, all) = (willing.len(), participants.len());
                    parts.push(format!("coordinates {transaction}, {yes} of {all} votes"));
                }
                Phase::Precommitting { silent, .. } => {
                    let waits = nodes_text(silent);
                    parts.push(format!("coordinates {transaction}, pre-commit, waits for {waits}"));
                }
                Phase::Electing | Phase::Collecting { .. } | Phase::Recovering { .. } => {}
            }
        }
        parts
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group<Node>>>("three_phase/scripts", 8);
}
