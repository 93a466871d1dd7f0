//! The description of Paxos Commit: its options, texts and invariants.

use alloc::format;
use alloc::string::String;

use synod_machine::{Arguments, BrokenInvariant, Describe, Observed, TextError, messages, parse, words};

use super::*;
use crate::commit::Accounts;
use crate::commit::common::describe as shared;
use crate::commit::invariants::History;

impl Describe for PaxosCommit<Accounts> {
    type Config = Arc<Config>;
    type History = History;

    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(nodes: &[NodeId]) -> Arc<Config> {
        // An even number of acceptors survives no more failures than one less.
        let failures = nodes.len().saturating_sub(1) / 2;
        let acceptors = nodes.iter().copied().take(2 * failures + 1);
        Arc::new(Config::new(acceptors))
    }

    fn set_option(config: &mut Arc<Config>, name: &str, value: &str) -> Result<(), TextError> {
        let config = Arc::make_mut(config);
        match (name, value) {
            ("acceptors", _) => config.acceptors = parse(value)?,
            ("faster", "yes" | "no") => config.faster = value == "yes",
            ("bug", _) => config.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Arc<Config>, node: NodeId) -> Self {
        PaxosCommit::new(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Self::Command, TextError> {
        shared::parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self, &self.log_state.participant)
    }

    fn summary(&self) -> String {
        let in_doubt = self.in_doubt().map(|(id, work)| format!("in doubt {id}, locks {work:?}"));
        // Only the node that began a transaction has its client.
        let led = self.rounds.iter().filter(|(_, round)| round.client.is_some());
        let led = led.map(|(id, round)| format!("leads {id} in ballot {}", ballot_text(round.ballot)));
        shared::summary(&self.log_state.participant, in_doubt.chain(led))
    }

    fn observe(history: &mut History, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        history.see(node, seen)
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Body<W> {
        Self::Prepare { work, .. } => "prepare {work:?}";
        Self::Phase1a(ballot) => "1a {ballot}";
        Self::Phase1b { ballot, accepted } => "1b {ballot}{}", accepted_text(accepted);
        Self::Phase2a { ballot, votes, .. } => "2a{}", proposal_text(*ballot, votes);
        Self::Phase2b { ballot, votes } => "2b{}", proposal_text(*ballot, votes);
        Self::Rejected(ballot) => "rejected {ballot}";
        Self::Decision(Outcome::Commit) => "commit";
        Self::Decision(Outcome::Abort) => "abort";
    }
}

words! {
    Pledge { Self { promised, accepted } => "ballot {}{}", ballot_text(*promised), accepted_text(accepted); }
    Record<R: Resource> {
        Self::Prepared { transaction, work, .. } => "prepared {transaction} {work:?}";
        Self::Pledged { transaction, pledge } => "pledged {transaction} {pledge:?}";
        Self::Resolved { transaction, outcome } => "{} {transaction}", outcome.name();
        Self::Checkpoint(_) => "checkpoint";
    }
}

/// Shows the default ballot as 0, its name in Paxos Commit. `Display` would show "none".
fn ballot_text(ballot: Ballot) -> String {
    if ballot == Ballot::default() { "0".into() } else { format!("{ballot}") }
}

/// A ballot and its votes: ` 1.n4 n1:yes n2:no`. Ballot 0, that of the participants, is left out.
fn proposal_text(ballot: Ballot, votes: &Votes) -> String {
    let mut text = if ballot == Ballot::default() { String::new() } else { format!(" {ballot}") };
    for (node, vote) in votes {
        text += &format!(" {node}:{}", vote.name());
    }
    text
}

fn accepted_text(accepted: &Accepted) -> String {
    accepted.iter().map(|(node, proposal)| format!(" {node}:{}", proposal.value.name())).collect()
}
