//! The description of two-phase commit: its options, texts and invariants.

use alloc::format;
use alloc::string::String;

use synod_machine::{Arguments, BrokenInvariant, Describe, Observed, TextError, messages, parse, words};

use super::*;
use crate::commit::common::describe as shared;
use crate::commit::invariants::History;
use crate::words::few;

impl Describe for TwoPhase<Accounts> {
    type Config = Arc<Config>;
    type History = History;

    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(_: &[NodeId]) -> Arc<Config> {
        Arc::default()
    }

    fn set_option(config: &mut Arc<Config>, name: &str, value: &str) -> Result<(), TextError> {
        let config = Arc::make_mut(config);
        match (name, value) {
            ("presumption", "nothing") => config.presumption = Presumption::Nothing,
            ("presumption", "abort") => config.presumption = Presumption::Abort,
            ("presumption", "commit") => config.presumption = Presumption::Commit,
            ("cooperative", "yes" | "no") => config.cooperative = value == "yes",
            ("records", _) => config.records_max = parse(value)?,
            ("bug", _) => config.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Arc<Config>, node: NodeId) -> Self {
        TwoPhase::new(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Self::Command, TextError> {
        shared::parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self, &self.log_state)
    }

    fn summary(&self) -> String {
        let in_doubt = self.in_doubt().map(|(id, work)| format!("in doubt {id}, locks {work:?}"));
        let led = self.coordinating.iter().map(|(id, phase)| match phase {
            Phase::Voting { votes, work, .. } => {
                format!("coordinates {id}, {} of {} votes", votes.len(), work.len())
            }
            Phase::Telling { outcome, unacknowledged } => {
                format!("coordinates {id}, {}, waits for {}", outcome.name(), few(unacknowledged, usize::MAX))
            }
        });
        shared::summary(&self.log_state, in_doubt.chain(led))
    }

    fn observe(history: &mut History, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        history.see(node, seen)
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message<W> {
        Self::Prepare { transaction, work, .. } => "prepare {transaction} {work:?}";
        Self::Vote { transaction, vote: Vote::Yes } => "vote-commit {transaction}";
        Self::Vote { transaction, vote: Vote::No } => "vote-abort {transaction}";
        Self::Vote { transaction, vote: Vote::ReadOnly } => "vote-read-only {transaction}";
        Self::Decision { transaction, outcome: Outcome::Commit } => "commit {transaction}";
        Self::Decision { transaction, outcome: Outcome::Abort } => "abort {transaction}";
        Self::Ack { transaction } => "ack {transaction}";
        Self::Inquire { transaction } => "inquire {transaction}";
    }
}

words! {
    Record<R: Resource> {
        Self::Collecting { transaction, participants } =>
            "collecting {transaction} from {}", few(participants, usize::MAX);
        Self::Decided { transaction, outcome, told } =>
            "{} {transaction} for {}", outcome.name(), few(told, usize::MAX);
        Self::Ended { transaction } => "end {transaction}";
        Self::Prepared { transaction, work, .. } => "prepared {transaction} {work:?}";
        Self::Resolved { transaction, outcome } => "{} {transaction}", outcome.name();
        Self::Checkpoint(_) => "checkpoint";
    }
    Timer {
        Self::Votes(transaction) => "votes {transaction}";
        Self::Acks(transaction) => "acks {transaction}";
        Self::InDoubt(transaction) => "in doubt {transaction}";
    }
}
