//! The description of Ben-Or's consensus: its options, texts and invariants.

use alloc::format;
use alloc::string::String;

use synod_machine::*;

use super::invariants::History;
use super::{Arc, Coin, Command, Config, Decision, Event, Message, Process, Step};
use crate::consensus::binary::describe;

impl Describe for Process {
    type Config = Arc<Config>;
    type History = History;

    const ROLES: &'static [(char, &'static str)] =
        &[('0', "decided 0"), ('1', "decided 1"), ('r', "reporting"), ('p', "proposing")];

    fn default_config(nodes: &[NodeId]) -> Arc<Config> {
        Arc::new(Config::of(nodes.iter().copied()))
    }

    fn set_option(config: &mut Arc<Config>, name: &str, value: &str) -> Result<(), TextError> {
        let config = Arc::make_mut(config);
        match name {
            // Each process waits for at least one other, or it would go through rounds without end.
            "faults" => {
                let most = config.processes.len().saturating_sub(2);
                config.faults = most.min(parse(value)?);
            }
            "common-coin" => config.coin = Coin::Common { seed: parse(value)? },
            "bug" => config.flaws.set(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Arc<Config>, node: NodeId) -> Self {
        // The option `faults` may allow too many crashes, to show what goes wrong.
        Process::new_unchecked(node, config.clone())
    }

    fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
        describe::parse_command(name, arguments)
    }

    fn role_letter(&self) -> char {
        describe::role_letter(self, if self.step == Step::Report { 'r' } else { 'p' })
    }

    fn summary(&self) -> String {
        match (self.decided, self.value) {
            (Some(Decision { round, value }), _) => format!("has decided {value} in round {round}"),
            (None, Some(value)) => format!("has {value}, waits for {:?}s of round {}", self.step, self.round),
            (None, None) => "has not begun".into(),
        }
    }

    fn observe(history: &mut History, _: NodeId, seen: Observed<'_, Self>) -> Result<(), BrokenInvariant> {
        if let Observed::Step(process) = seen { history.observe(process) } else { Ok(()) }
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message {
        Self { step: Step::Report, value: Some(value), round } => "report {value}, round {round}";
        Self { step: Step::Report, value: None, round } => "report ?, round {round}";
        Self { step: Step::Proposal, value: Some(value), round } => "proposal {value}, round {round}";
        Self { step: Step::Proposal, value: None, round } => "proposal ?, round {round}";
    }
}

words! {
    Step { step => "{}", step.name(); }
    Event { Self::Decided { value, round } => "decided {value}, round {round}"; }
}
