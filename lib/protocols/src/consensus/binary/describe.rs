//! The parts of a description that the protocols for one bit share.

use synod_machine::{Arguments, TextError, words};

use super::{BinaryProcess, Bit, Command, Reply};

/// Parses `propose 0` and `propose 1`.
pub fn parse_command(name: &str, arguments: &Arguments<'_>) -> Result<Command, TextError> {
    match name {
        "propose" => Ok(Command::Propose(Bit::of(arguments.at(0)?))),
        _ => Err(TextError::Unknown),
    }
}

/// A process's letter in diagrams: its decision if it has one, or else `phase` once it has begun.
pub fn role_letter(process: &impl BinaryProcess, phase: char) -> char {
    match (process.decision(), process.input()) {
        (Some(Bit::Zero), _) => '0',
        (Some(Bit::One), _) => '1',
        (None, Some(_)) => phase,
        (None, None) => '·',
    }
}

// The `Debug` texts, which traces and diagrams show.
words! {
    Bit { bit => "{bit}"; }
    Command { Self::Propose(value) => "propose {value}"; }
    Reply { Self::Decided(value) => "decided {value}"; Self::Refused => "refused"; }
}
