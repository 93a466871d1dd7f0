//! What every command of the program `synod` needs from its process. This crate only serves that
//! program, and offers no API.
//!
//! A command ends with an [`Exit`] or a [`Failure`]. Its data goes to standard output. Notes,
//! errors, the [`log`] and [`progress`] go to standard error. Values on its command line have
//! [Go's syntax](go_syntax), as in etcd.

mod failure;
pub mod go_syntax;
pub mod log;
pub mod progress;
mod signals;
mod size;

pub use failure::{Exit, Failure};
pub use signals::Signals;
pub use size::size;

/// Formats a line and writes it to standard error with [`log::note`].
#[macro_export]
macro_rules! note {
    ($($message:tt)*) => { $crate::log::note(&format!($($message)*)) };
}
