//! The parts of the command line that all commands share.
//!
//! Commands that correspond to etcdctl's take its flags, its `ETCDCTL_` variables and its syntax,
//! which [`go_flags`] rewrites for clap. [`Program`] is the name under which the program runs.

mod global;
pub mod go_flags;
pub mod password;
mod program;

pub use global::{GlobalOptions, hide_unused};
pub(crate) use go_flags::{parse_script_line, parse_switch};
pub use program::{API_VERSION, ETCD_VERSION, Program};

/// The layout of every help text: the examples come before the usage and the options.
pub const TEMPLATE: &str =
    "{about-with-newline}\n{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}";

/// The section of a help text with a single example.
pub fn example(arguments: &str) -> String {
    format!("Example:\n  synod {arguments}\n")
}
