//! Runs a mechanism of the simulator as real processes, on the runtime `synod-run`.
//!
//! - [`NodeOptions::run`] runs one node for a person, who types its commands and reads its events.
//! - [`Processes`] is the host of a [live run](synod_sim::live): a group of child processes, each
//!   of which calls [`guest`].
//! - [`main`] offers both as the commands of a program. `synod lab new` writes such a program.
//!
//! The crate needs a Unix system.

mod channel;
mod guest;
mod node;
mod processes;
mod program;

pub use guest::guest;
pub use node::{NodeError, NodeOptions};
pub use processes::Processes;
pub use program::main;
