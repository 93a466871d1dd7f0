//! The description of three-phase commit: its options, texts and invariants.

use alloc::format;
use alloc::string::String;

use synod_machine::{Arguments, BrokenInvariant, Describe, Observed, TextError, messages, parse, words};

use super::*;
use crate::commit::Accounts;
use crate::commit::common::describe as shared;
use crate::commit::invariants::History;
use crate::words::few;

impl Describe for ThreePhase<Accounts> {
    type Config = Arc<Config>;
    type History = History;

    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(_: &[NodeId]) -> Arc<Config> {
        Arc::default()
    }

    fn set_option(config: &mut Arc<Config>, name: &str, value: &str) -> Result<(), TextError> {
        let config = Arc::make_mut(config);
        match name {
            "answers-within" => config.answers_within = parse(value)?,
            "patience" => config.patience = parse(value)?,
            "bug" => config.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Arc<Config>, node: NodeId) -> Self {
        ThreePhase::new(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Self::Command, TextError> {
        shared::parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self, &self.log_state)
    }

    fn summary(&self) -> String {
        let in_doubt = self.in_doubt().map(|(id, state, work)| format!("{state:?} {id}, locks {work:?}"));
        let led = self.phases.iter().filter_map(|(id, phase)| match phase {
            Phase::Voting { participants, willing, .. } => {
                Some(format!("coordinates {id}, {} of {} votes", willing.len(), participants.len()))
            }
            Phase::Precommitting { silent, .. } => {
                Some(format!("coordinates {id}, pre-commit, waits for {}", few(silent, usize::MAX)))
            }
            Phase::Electing | Phase::Collecting { .. } | Phase::Recovering { .. } => None,
        });
        shared::summary(&self.log_state, in_doubt.chain(led))
    }

    fn observe(history: &mut History, node: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        history.see(node, seen)
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Body<W> {
        Self::Prepare { work, .. } => "prepare {work:?}";
        Self::Vote(Vote::Yes | Vote::ReadOnly) => "vote-commit";
        Self::Vote(Vote::No) => "vote-abort";
        Self::Precommit => "pre-commit";
        Self::Ack => "ack";
        Self::Decision(Outcome::Commit) => "commit";
        Self::Decision(Outcome::Abort) => "abort";
        Self::Inquire => "inquire";
        Self::State(state) => "state {state:?}";
    }
}

words! {
    State { state => "{}", state.name(); }
    Record<R: Resource> {
        Self::Prepared { transaction, work, .. } => "prepared {transaction} {work:?}";
        Self::Precommitted { transaction, .. } => "precommitted {transaction}";
        Self::Resolved { transaction, outcome } => "{} {transaction}", outcome.name();
        Self::Checkpoint(_) => "checkpoint";
    }
}
