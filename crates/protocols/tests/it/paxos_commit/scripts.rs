//! Golden scripts: participants, acceptors and leaders steered by hand, in the words of the paper.
//! Run the tests with `UPDATE_GOLDENFILES=1` to write their output anew, and read what changed.

use std::sync::Arc;

use synod_machine::NodeId;
use synod_protocols::commit::paxos_commit::*;
use synod_protocols::commit::{Accounts, Message, Operation, Timeout, TransactionId, Vote};
use synod_protocols::consensus::paxos::{Ballot, Proposal};

use crate::steered::commit::{Group, Protocol, balances, work_text};
use crate::steered::{Outcome as Parsed, Script, nodes, run_all};

pub type Node = PaxosCommit<Accounts>;

impl Protocol for Node {
    type Config = Config;

    /// One acceptor: two-phase commit.
    fn plain() -> Config {
        Config::new([NodeId(1)])
    }

    fn start(node: NodeId, config: &Arc<Config>) -> Node {
        PaxosCommit::new(node, config.clone())
    }

    fn set(config: &mut Config, name: &str, value: &str) -> Parsed<()> {
        match name {
            "acceptors" => config.acceptors = nodes(value)?.into_iter().collect(),
            "faster" => config.faster = value == "yes",
            other => return Err(format!("no such option: {other}").into()),
        }
        Ok(())
    }

    fn timer(_: &str, transaction: TransactionId) -> Parsed<Timeout> {
        Ok(Timeout(transaction))
    }

    fn message(message: &Message<Body<Vec<Operation>>>) -> (String, String) {
        let Message { transaction, body } = message;
        let rest = match body {
            Body::Prepare { work, .. } => work_text(work),
            Body::Phase1a(ballot) => format!("ballot {}", ballot_text(*ballot)),
            Body::Phase1b { ballot, accepted } => {
                format!("ballot {}, accepted {}", ballot_text(*ballot), accepted_text(accepted))
            }
            Body::Phase2a { ballot, votes, .. } | Body::Phase2b { ballot, votes } => {
                format!("ballot {} {}", ballot_text(*ballot), votes_text(votes))
            }
            Body::Rejected(promised) => format!("promised {}", ballot_text(*promised)),
            Body::Decision(_) => String::new(),
        };
        (body.name().to_owned(), format!("{transaction} {rest}").trim_end().to_owned())
    }

    fn write(record: &Record<Accounts>) -> String {
        match record {
            Record::Prepared { transaction, work, .. } => {
                format!("{transaction} prepared {}", work_text(work))
            }
            Record::Pledged { transaction, pledge } => {
                let votes = pledge.accepted.iter().map(|(node, proposal)| (*node, proposal.value)).collect();
                format!("{transaction} promised {} {}", ballot_text(pledge.promised), votes_text(&votes))
                    .trim_end()
                    .to_owned()
            }
            Record::Resolved { transaction, outcome } => format!("{transaction} {}", outcome.name()),
            Record::Checkpoint(_) => "a checkpoint".to_owned(),
        }
    }

    fn status(&self) -> Vec<String> {
        let mut parts = balances(&self.log_state().participant.resource.balances);
        for (transaction, work) in self.in_doubt() {
            parts.push(format!("in doubt {transaction}, locks {}", work_text(work)));
        }
        for (transaction, round) in self.rounds().iter().filter(|(_, round)| round.client.is_some()) {
            parts.push(format!("leads {transaction} in ballot {}", ballot_text(round.ballot)));
        }
        parts
    }
}

fn ballot_text(ballot: Ballot) -> String {
    if ballot == Ballot::default() { "0".to_owned() } else { ballot.to_string() }
}

fn vote_text(vote: Vote) -> &'static str {
    if vote == Vote::Yes { "yes" } else { "no" }
}

fn votes_text(votes: &Votes) -> String {
    votes.iter().map(|(node, vote)| format!("{node}:{}", vote_text(*vote))).collect::<Vec<_>>().join(" ")
}

fn accepted_text(accepted: &Accepted) -> String {
    let one = |(node, proposal): (&NodeId, &Proposal<Vote>)| {
        format!("{node}:{} in {}", vote_text(proposal.value), ballot_text(proposal.ballot))
    };
    if accepted.is_empty() {
        return "nothing".to_owned();
    }
    accepted.iter().map(one).collect::<Vec<_>>().join(" ")
}

#[test]
fn scripts_read_as_they_did() {
    run_all::<Script<Group<Node>>>("paxos_commit/scripts", 6);
}
