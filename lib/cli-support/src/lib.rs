//! What every command of the program `synod` needs from its process. This crate only serves that
//! program, and offers no API.
//!
//! A command ends with an [`Exit`] or a [`Failure`]. Its data goes to standard output. Notes,
//! errors, the [`log`] and [`progress`] go to standard error. Values on its command line have
//! [Go's syntax](go_syntax), as in etcd.

mod failure;
pub mod go_syntax;
pub mod input;
pub mod log;
pub mod progress;
mod signals;
mod size;
mod terminal;

pub use failure::{Exit, Failure};
pub use signals::{Signals, end_at_signal_as_init};
pub use size::size;
pub use terminal::printable;

/// Formats a line and writes it to standard error with [`log::note`].
#[macro_export]
macro_rules! note {
    ($($message:tt)*) => { $crate::log::note(&format!($($message)*)) };
}
