//! Golden scripts: a coordinator and its participants steered by hand, in the words of the
//! literature. Run the tests with `UPDATE_GOLDENFILES=1` to write their output anew, and read what
//! changed.

use std::sync::Arc;

use synod_machine::NodeId;
use synod_protocols::commit::two_phase::*;

use crate::steered::commit::{Group, Protocol, balances, nodes_text, work_text};
use crate::steered::{Outcome as Parsed, Script, run_all, short_words};

pub type Node = TwoPhase<Accounts>;

impl Protocol for Node {
    type Config = Config;

    fn plain() -> Config {
        Config { cooperative: false, ..Config::default() }
    }

    fn start(node: NodeId, config: &Arc<Config>) -> Node {
        TwoPhase::new(node, config.clone())
    }

    fn set(config: &mut Config, name: &str, value: &str) -> Parsed<()> {
        match name {
            "presume" => config.presumption = presumption(value)?,
            "cooperative" => config.cooperative = value == "yes",
            "outcomes" => config.outcomes_max = value.parse()?,
            "records" => config.records_max = value.parse()?,
            other => return Err(format!("no such option: {other}").into()),
        }
        Ok(())
    }

    fn timer(name: &str, transaction: TransactionId) -> Parsed<Timer> {
        match name {
            "votes" => Ok(Timer::Votes(transaction)),
            "acks" => Ok(Timer::Acks(transaction)),
            "doubt" => Ok(Timer::InDoubt(transaction)),
            other => Err(format!("expected a timer such as votes/n1.7, found {other}").into()),
        }
    }

    fn message(message: &Message<Vec<Operation>>) -> (String, String) {
        short_words(message)
    }

    fn write(record: &Record<Accounts>) -> String {
        format!("{record:?}")
    }

    fn status(&self) -> Vec<String> {
        let mut parts = balances(&self.log_state().resource.balances);
        for (transaction, work) in self.in_doubt() {
            parts.push(format!("in doubt {transaction}, locks {}", work_text(work)));
        }
        for (transaction, phase) in self.coordinating() {
            parts.push(match phase {
                Phase::Voting { votes, work, .. } => {
                    format!("coordinates {transaction}, {} of {} votes", votes.len(), work.len())
                }
                Phase::Telling { outcome, unacknowledged } => {
                    let waits = nodes_text(unacknowledged);
                    format!("coordinates {transaction}, {}, waits for {waits}", outcome.name())
                }
            });
        }
        parts
    }
}

fn presumption(name: &str) -> Parsed<Presumption> {
    match name {
        "nothing" => Ok(Presumption::Nothing),
        "abort" => Ok(Presumption::Abort),
        "commit" => Ok(Presumption::Commit),
        other => Err(format!("no such presumption: {other}").into()),
    }
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group<Node>>>("two_phase/scripts", 9);
}
