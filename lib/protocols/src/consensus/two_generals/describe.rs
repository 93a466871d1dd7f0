//! The description of the two generals: their options, texts and invariant.

use alloc::format;
use alloc::string::String;

use synod_machine::*;

use super::invariants::coordination;
use super::{Command, Event, General, Message, Protocol, Timer};

impl Describe for General {
    type Config = Protocol;
    type History = ();

    const INVARIANTS: &'static [StateInvariant<Self>] = &[StateInvariant {
        property: "coordination",
        holds: |generals| coordination(generals.iter().copied()).map_err(|broken| broken.sentence),
    }];

    const ROLES: &'static [(char, &'static str)] = &[('a', "will attack"), ('A', "attacks"), ('s', "stays")];

    fn default_config(_: &[NodeId]) -> Protocol {
        Protocol::of(3)
    }

    /// `messages` resets the other options except `dawn`, so it must be set first. The needs of the
    /// generals can only be lowered.
    fn set_option(protocol: &mut Protocol, name: &str, value: &str) -> Result<(), TextError> {
        match name {
            "messages" => *protocol = Protocol { dawn: protocol.dawn, ..Protocol::of(parse(value)?) },
            "dawn" => protocol.dawn = parse(value)?,
            "first-needs" => protocol.first_needs = protocol.first_needs.min(parse(value)?),
            "second-needs" => protocol.second_needs = protocol.second_needs.min(parse(value)?),
            "messengers" => protocol.messengers = parse(value)?,
            _ => return Err(TextError::Unknown),
        }
        Ok(())
    }

    fn boot(protocol: &Protocol, node: NodeId) -> Self {
        General::new(node, *protocol)
    }

    fn parse_command(name: &str, _: &Arguments<'_>) -> Result<Command, TextError> {
        if name == "attack" { Ok(Command::Attack) } else { Err(TextError::Unknown) }
    }

    fn role_letter(&self) -> char {
        match self.done {
            Some(Event::Attacks) => 'A',
            Some(Event::Stays) => 's',
            None if self.is_resolved() => 'a',
            None => '·',
        }
    }

    fn summary(&self) -> String {
        let intention = if self.is_resolved() { "attack" } else { "stay" };
        format!("has received {}, would {intention}", self.received)
    }
}

// The `Debug` texts, which traces and diagrams show. A message's first word is its kind.
messages! {
    Message {
        Self { number: 0 | 1 } => "attack";
        Self { number } => "received {}", number - 1;
    }
}

words! {
    Command { Self::Attack => "attack at dawn"; }
    Event { Self::Attacks => "attacks"; Self::Stays => "stays"; }
    Timer { Self::Dawn => "dawn"; }
}
