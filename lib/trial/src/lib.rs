//! What trials on real processes share: child processes, relays between them, and load. This crate
//! only serves Synod's own crates, and offers no API.

pub mod load;
#[cfg(feature = "relay")]
pub mod relay;

use std::io;
use std::ops::{Deref, DerefMut};
use std::process::Command;

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

/// A child process that is killed when this is dropped.
#[derive(Debug)]
pub struct Child(std::process::Child);

impl Child {
    /// Starts a command.
    pub fn spawn(command: &mut Command) -> io::Result<Child> {
        command.spawn().map(Child)
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }
}

impl From<std::process::Child> for Child {
    fn from(child: std::process::Child) -> Self {
        Child(child)
    }
}

impl Deref for Child {
    type Target = std::process::Child;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Child {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        // This fails only if the process has ended already.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}
