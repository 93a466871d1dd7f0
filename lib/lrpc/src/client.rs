//! The calling side of a binding.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::channel::{Channel, Interruption, Side, status};
use crate::error::Error;
use crate::greeting::Greeting;
use crate::limits::BIND_TIMEOUT;
use crate::socket;
use crate::stack::Stack;

/// A binding to a server. It makes one call at a time, so bind once for each calling thread.
#[derive(Debug)]
pub struct Client {
    channel: Channel,
    results: Vec<u8>,
    timeout: Option<Duration>,
}

impl Client {
    /// Binds to the server that exports its interface on `path`.
    ///
    /// # Errors
    ///
    /// [`Error::Bind`], [`Error::TooManyClients`] or [`Error::Protocol`].
    pub fn bind(path: impl AsRef<Path>) -> Result<Client, Error> {
        let path = path.as_ref();
        let failed = |cause: io::Error| match cause.kind() {
            io::ErrorKind::InvalidData => Error::Protocol(cause.to_string()),
            io::ErrorKind::WouldBlock => {
                let cause = io::Error::new(io::ErrorKind::TimedOut, format!("no answer in {BIND_TIMEOUT:?}"));
                Error::Bind { path: path.to_owned(), cause }
            }
            _ => Error::Bind { path: path.to_owned(), cause },
        };
        let socket = socket::connect(path).map_err(failed)?;
        let (greeting, file) = Greeting::receive(&socket).map_err(failed)?;
        let file = file.ok_or(Error::TooManyClients { limit: greeting.clients_max })?;
        let stack = Stack::open(&file, greeting.stack_bytes).map_err(failed)?;
        let channel = Channel::new(stack, Arc::new(socket), Side::Client, greeting.spin);
        Ok(Client { channel, results: Vec::new(), timeout: None })
    }

    /// Limits the time of each later call. By default, a call waits as long as the server lives.
    pub fn set_timeout(&mut self, timeout: Option<Duration>) {
        self.timeout = timeout;
    }

    /// The most bytes that the arguments or the results of a call may have.
    pub fn stack_bytes(&self) -> usize {
        self.channel.capacity()
    }

    /// Calls a procedure, and returns a private copy of its results.
    ///
    /// If an earlier call has timed out, this one first waits for its answer and discards it.
    ///
    /// # Errors
    ///
    /// Each variant of [`Error`] says whether the procedure may have run.
    pub fn call(&mut self, procedure: u32, arguments: &[u8]) -> Result<&[u8], Error> {
        let limit = self.stack_bytes();
        if arguments.len() > limit {
            return Err(Error::ArgumentsTooLarge { bytes: arguments.len(), limit });
        }
        let deadline = self.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        if self.channel.is_in_call() {
            // The stack is the server's until it answers.
            self.receive(deadline).map_err(|error| match error {
                Error::TimedOut { .. } => Error::Busy,
                other => other,
            })?;
        }
        self.channel.send(procedure, arguments);
        match self.receive(deadline)? {
            status::RETURNED => Ok(&self.results),
            status::FAILED => {
                Err(Error::Failed { procedure, message: String::from_utf8_lossy(&self.results).into_owned() })
            }
            status::UNKNOWN_PROCEDURE => Err(Error::UnknownProcedure { procedure }),
            status::PANICKED => Err(Error::Panicked { procedure }),
            status::TOO_LARGE => Err(Error::ResultsTooLarge { procedure, limit }),
            other => Err(Error::Protocol(format!("expected the status of an answer, found {other}"))),
        }
    }

    fn receive(&mut self, deadline: Option<Instant>) -> Result<u32, Error> {
        self.channel.receive(&mut self.results, deadline).map_err(|interruption| match interruption {
            Interruption::Deadline => Error::TimedOut { timeout: self.timeout.unwrap_or_default() },
            Interruption::Gone => Error::ServerGone,
            Interruption::Nonsense(problem) => Error::Protocol(problem),
            Interruption::System(cause) => Error::Wait(cause),
        })
    }
}
