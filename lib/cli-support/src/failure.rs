//! Exit codes, and errors with their messages.

use std::io;
use std::process::ExitCode;

/// Exit codes. Scripts rely on these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// 0: success.
    Fine,
    /// 1: a request was refused, the cluster is unhealthy, or a property is violated.
    Bad,
    /// 2: part of the answer is missing, or the result is inconclusive.
    Partial,
    /// 64: the command line or the configuration is invalid.
    Usage,
    /// 64: the answer has no such output format. etcdctl has a code of its own for that.
    Unsupported,
    /// 69: no server answered.
    Unreachable,
    /// 70: an internal error, or an error of the system.
    Internal,
    /// The exit code of a command that was run, or of the etcd tool that this program replaces.
    OfCommand(u8),
}

impl Exit {
    /// The number that the process exits with.
    pub fn code(self) -> u8 {
        match self {
            Exit::Fine => 0,
            Exit::Bad => 1,
            Exit::Partial => 2,
            Exit::Usage | Exit::Unsupported => 64,
            Exit::Unreachable => 69,
            Exit::Internal => 70,
            Exit::OfCommand(code) => code,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// Why a command failed.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    /// The kind of failure, which scripts see as the exit code.
    pub exit: Exit,
    /// The message for standard error. `None` if there is nothing to report, for example because
    /// the reader of a pipe has exited.
    pub message: Option<String>,
}

impl Failure {
    /// The user has to change the command line, the configuration or a file.
    pub fn usage(message: impl Into<String>) -> Self {
        Self { exit: Exit::Usage, message: Some(message.into()) }
    }

    /// The answer cannot be printed in this format of `-w`.
    pub fn unsupported_format(format: &str) -> Self {
        Self { exit: Exit::Unsupported, message: Some(format!("{format} not supported as output format")) }
    }

    /// A server has answered, and the answer is no.
    pub fn refused(message: impl Into<String>) -> Self {
        Self { exit: Exit::Bad, message: Some(message.into()) }
    }

    /// No server has answered, so another attempt may succeed.
    pub fn unreachable(message: impl Into<String>) -> Self {
        Self { exit: Exit::Unreachable, message: Some(message.into()) }
    }

    /// The program or the system has failed.
    pub fn internal(message: impl Into<String>) -> Self {
        Self { exit: Exit::Internal, message: Some(message.into()) }
    }

    /// Adds context to the message: `context (message)`.
    pub fn within(self, context: &str) -> Self {
        Self { exit: self.exit, message: self.message.map(|message| format!("{context} ({message})")) }
    }
}

/// An error while writing output. It is not an error if the reader has exited
/// (`synod get … | head`).
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self { exit: Exit::Fine, message: None }
        } else {
            Self::internal(format!("cannot write the output: {error}"))
        }
    }
}
