//! The procedures and settings of a server, before they are exported.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use crate::error::Error;
use crate::greeting::Greeting;
use crate::limits::{CLIENTS_DEFAULT, SPIN_DEFAULT, SPIN_MAX, STACK_BYTES_DEFAULT, STACK_BYTES_MAX};
use crate::server::{Procedure, Server};

/// The error of a procedure. The client gets its message in [`Error::Failed`].
pub type Failure = Box<dyn std::error::Error>;

/// Numbered procedures, and the settings with which a server exports them.
#[must_use = "nothing is served until the interface is exported"]
pub struct Interface {
    procedures: BTreeMap<u32, Procedure>,
    duplicate: Option<u32>,
    settings: Greeting,
    mode: u32,
}

impl Interface {
    /// An interface without procedures, which only this user may bind to.
    pub fn new() -> Interface {
        let settings =
            Greeting { clients_max: CLIENTS_DEFAULT, stack_bytes: STACK_BYTES_DEFAULT, spin: SPIN_DEFAULT };
        Interface { procedures: BTreeMap::new(), duplicate: None, settings, mode: 0o600 }
    }

    /// Adds a procedure, which gets its arguments and an empty buffer for its results. The calls of
    /// different clients run at the same time, on different threads.
    pub fn procedure(
        mut self,
        number: u32,
        procedure: impl Fn(&[u8], &mut Vec<u8>) -> Result<(), Failure> + Send + Sync + 'static,
    ) -> Interface {
        if self.procedures.insert(number, Box::new(procedure)).is_some() {
            self.duplicate = Some(number);
        }
        self
    }

    /// Sets the number of clients at a time, by default [`CLIENTS_DEFAULT`]. Each takes a thread,
    /// a file descriptor, a stack, and two buffers that grow to its largest arguments and results.
    pub fn clients_max(mut self, clients: usize) -> Interface {
        self.settings.clients_max = clients;
        self
    }

    /// Sets the most bytes of arguments or results, by default [`STACK_BYTES_DEFAULT`]. Only the
    /// pages that calls touch take memory.
    pub fn stack_bytes(mut self, bytes: usize) -> Interface {
        self.settings.stack_bytes = bytes;
        self
    }

    /// Sets how long the server and its clients spin before they sleep, by default
    /// [`SPIN_DEFAULT`]. Zero saves CPU time if calls are rare or slow.
    pub fn spin(mut self, spin: Duration) -> Interface {
        self.settings.spin = spin;
        self
    }

    /// Sets the permissions of the socket file, by default `0o600`. Every user who may write to it
    /// may call every procedure.
    pub fn mode(mut self, mode: u32) -> Interface {
        self.mode = mode;
        self
    }

    /// Starts to serve on a socket at `path`, which should be in a directory that no other user may
    /// write to. A socket that a dead server has left there is replaced. The server also creates
    /// an empty file whose name ends in `.lock` beside it, and leaves that behind.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`], [`Error::PathInUse`] or [`Error::Export`].
    pub fn export(self, path: impl AsRef<Path>) -> Result<Server, Error> {
        let Greeting { clients_max, stack_bytes, spin } = self.settings;
        let problem = if let Some(number) = self.duplicate {
            format!("expected one procedure with the number {number}, found several")
        } else if clients_max == 0 {
            "expected a `clients_max` of at least 1, found 0".to_owned()
        } else if !(1..=STACK_BYTES_MAX).contains(&stack_bytes) {
            format!("expected `stack_bytes` from 1 to {STACK_BYTES_MAX}, found {stack_bytes}")
        } else if spin > SPIN_MAX {
            format!("expected a `spin` of at most {SPIN_MAX:?}, found {spin:?}")
        } else if self.mode > 0o777 || self.mode & 0o200 == 0 {
            format!("expected a `mode` that lets the owner write, such as 0o660, found {:#o}", self.mode)
        } else {
            return Server::start(path.as_ref(), self.mode, self.settings, self.procedures);
        };
        Err(Error::Invalid(problem))
    }
}

impl Default for Interface {
    fn default() -> Interface {
        Interface::new()
    }
}

impl fmt::Debug for Interface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Interface").field("procedures", &self.procedures.keys()).finish_non_exhaustive()
    }
}
