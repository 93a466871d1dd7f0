//! The description of the token ring: its options, texts and invariants.

use alloc::format;
use alloc::string::{String, ToString};

use synod_machine::*;

use super::*;
use crate::mutex::describe as shared;
use crate::words::few;

impl Describe for Process {
    type Config = Config;
    type History = ();

    const INVARIANTS: &'static [StateInvariant<Self>] = &[
        shared::exclusion(),
        StateInvariant { property: "one token", holds: |processes| one_token(processes.iter().copied()) },
    ];
    const ROLES: &'static [(char, &'static str)] = shared::ROLES;

    fn default_config(nodes: &[NodeId]) -> Config {
        Config::of(nodes.iter().copied())
    }

    fn set_option(config: &mut Config, name: &str, value: &str) -> Result<(), TextError> {
        match (name, value) {
            ("attempts", _) => config.attempts = parse(value)?,
            ("delay-max", _) => config.delay_max = parse(value)?,
            ("round-max", _) => config.round_max = parse(value)?,
            ("rest", _) => config.rest = parse(value)?,
            ("regeneration", "asked") => config.regeneration = Regeneration::Asked,
            ("regeneration", "unasked") => config.regeneration = Regeneration::Unasked,
            ("regeneration", "never") => config.regeneration = Regeneration::Never,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(config: &Config, node: NodeId) -> Self {
        Process::new(node, config.clone())
    }

    fn parse_command(name: &str, _: &Arguments<'_>) -> Result<Command, TextError> {
        shared::parse_command(name)
    }

    fn role_letter(&self) -> char {
        shared::role_letter(self.is_inside(), self.waits())
    }

    fn summary(&self) -> String {
        let state = if self.is_inside() {
            "INSIDE"
        } else if self.is_silent() {
            "silent"
        } else if self.inquires() {
            "inquires"
        } else if self.waits() {
            "waits"
        } else {
            "idle"
        };
        let token = self.token().map(|token| format!(", has token {}", token.number)).unwrap_or_default();
        let known = if self.number().count == 0 { "no number".into() } else { self.number().to_string() };
        format!("{state}{token}, knows {known}")
    }
}

// These tables define the `Debug` texts that traces and diagrams show.
messages! {
    Message {
        Self::Token(token) => "token {token:?}";
        Self::Inquiry(number) => "inquiry {number}";
        Self::Consent(number) => "consent {number}";
        Self::Refusal { number, known } => "refusal {number}, knows {known}";
    }
}

words! {
    Number { number => "{number}"; }
    Token {
        Self { number, hops, absent } if absent.is_empty() => "{number}, hop {hops}";
        Self { number, hops, absent } => "{number}, hop {hops}, without {}", few(absent, 3);
    }
    Timer { Self::Join => "join"; Self::Missing => "missing"; Self::Retry => "retry"; Self::Pass => "pass"; }
}
