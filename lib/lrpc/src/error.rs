//! What can go wrong in exporting, binding and calling.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// Why an interface was not exported, a client was not bound, or a call has no results.
///
/// After [`ServerGone`](Error::ServerGone) or [`Protocol`](Error::Protocol), bind again. After any
/// other error of a call, the client can go on calling.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum Error {
    /// A setting of the interface is out of range.
    #[error("invalid interface: {0}")]
    Invalid(String),
    /// A running server, or a file that is not a socket, has the path.
    #[error("{path} is in use by {owner}: choose another path")]
    #[non_exhaustive]
    PathInUse { path: PathBuf, owner: &'static str },
    /// The system refused a step of exporting.
    #[error("cannot export on {path}: {cause}; expected a short path in a directory that you may write to")]
    #[non_exhaustive]
    Export { path: PathBuf, cause: io::Error },
    /// No server listens on the path, the user may not connect, or the server did not answer.
    #[error("cannot bind to {path}: {cause}; expected a running server that admits this user")]
    #[non_exhaustive]
    Bind { path: PathBuf, cause: io::Error },
    /// The server has as many clients as it admits.
    #[error("the server is at its limit of {limit} clients: try again later, or raise its `clients_max`")]
    #[non_exhaustive]
    TooManyClients { limit: usize },
    /// The arguments do not fit on the stack. The procedure did not run.
    #[error(
        "expected at most {limit} bytes of arguments, found {bytes}: send less, or raise the server's \
         `stack_bytes`"
    )]
    #[non_exhaustive]
    ArgumentsTooLarge { bytes: usize, limit: usize },
    /// The procedure ran, but its results do not fit on the stack.
    #[error(
        "procedure {procedure} ran, but returned more than {limit} bytes: ask for less, or raise the \
         server's `stack_bytes`"
    )]
    #[non_exhaustive]
    ResultsTooLarge { procedure: u32, limit: usize },
    /// The server has no procedure with this number.
    #[error("the server exports no procedure {procedure}: check the number and the server's version")]
    #[non_exhaustive]
    UnknownProcedure { procedure: u32 },
    /// The procedure returned an error. Its message is cut to the size of the stack.
    #[error("procedure {procedure} failed: {message}")]
    #[non_exhaustive]
    Failed { procedure: u32, message: String },
    /// The procedure panicked. The server goes on serving.
    #[error("procedure {procedure} panicked: see the server's standard error")]
    #[non_exhaustive]
    Panicked { procedure: u32 },
    /// The answer did not come in time. The procedure may still run, and its answer is discarded.
    #[error("expected an answer within {timeout:?}; the call may still take effect")]
    #[non_exhaustive]
    TimedOut { timeout: Duration },
    /// An earlier call that timed out ran for all of this call's time. This call was not made.
    #[error("the call was not made, because one that timed out still runs: try again, or bind again")]
    Busy,
    /// The server stopped, died or ended the binding. The procedure may have run.
    #[error("the server is gone, and the call may have taken effect: bind again")]
    ServerGone,
    /// The other side is not a server of this protocol, or broke its rules.
    #[error("the server breaks the protocol: {0}; check the path and the server's version")]
    Protocol(String),
    /// The system refused to let the thread wait. The procedure may still run.
    #[error("cannot wait for the answer: {0}; the call may still take effect")]
    Wait(io::Error),
}
