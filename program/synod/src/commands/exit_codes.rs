//! The exit codes of etcdctl and etcdutl, which apply when the program is started under their
//! names.
//!
//! They depend on the command as well as on the failure.

use synod_cli_support::{Exit, Failure};
use synod_server::api::errors;

use super::{Command, snapshot};

pub const ERROR: u8 = 1;
const BAD_CONNECTION: u8 = 2;
const INVALID_INPUT: u8 = 3;
pub const BAD_FEATURE: u8 = 4;
const INTERRUPTED: u8 = 5;
pub const BAD_ARGUMENTS: u8 = 128;

/// The codes of one command for each kind of failure.
#[derive(Clone, Copy, Debug)]
pub struct ExitCodes {
    usage: u8,
    refused: u8,
    unreachable: u8,
}

impl ExitCodes {
    /// With a user etcdctl connects and logs in before it sends the request.
    pub fn of(command: &Command, has_user: bool) -> Self {
        let (usage, failed) = match command {
            Command::Txn(_) | Command::Check(_) => (INVALID_INPUT, ERROR),
            Command::Watch(arguments) if arguments.is_interactive() => (INVALID_INPUT, ERROR),
            Command::Watch(_) => (BAD_ARGUMENTS, INTERRUPTED),
            Command::Lease(arguments) if !arguments.is_change() => (BAD_ARGUMENTS, BAD_CONNECTION),
            Command::Snapshot(snapshot::Command::Save(_)) => (INTERRUPTED, INTERRUPTED),
            Command::Snapshot(_) | Command::Defrag(_) | Command::Hashkv(_) => (ERROR, ERROR),
            _ => (BAD_ARGUMENTS, ERROR),
        };
        let logs_in = has_user && !matches!(command, Command::Snapshot(_));
        Self { usage, refused: failed, unreachable: if logs_in { BAD_CONNECTION } else { failed } }
    }

    pub fn translate(self, result: Result<Exit, Failure>) -> Result<Exit, Failure> {
        let failure = match result {
            Ok(exit @ (Exit::Fine | Exit::OfCommand(_))) => return Ok(exit),
            Ok(_) => return Ok(Exit::OfCommand(ERROR)),
            Err(failure) => failure,
        };
        let code = match failure.exit {
            Exit::Fine | Exit::OfCommand(_) => return Err(failure),
            Exit::Bad if failure.message.as_deref() == Some(errors::AUTH_FAILED.text) => self.unreachable,
            Exit::Bad => self.refused,
            Exit::Usage => self.usage,
            Exit::Unsupported => BAD_FEATURE,
            Exit::Unreachable => self.unreachable,
            Exit::Partial | Exit::Internal => ERROR,
        };
        Err(Failure { exit: Exit::OfCommand(code), ..failure })
    }
}
