//! Starts programs and real clusters. `xtask`, `synod-torture` and the program's tests share it.
//!
//! It has no client and no asynchronous runtime, so that `cargo xtask` builds in seconds.

mod cluster;
pub mod command;
pub mod debian;
mod process;
mod program;
pub mod released;
pub mod repository;
mod shell_directory;

pub use cluster::{Cluster, Member, Origin, POLL, Place, READY_LINE, READY_WAIT_MAX};
pub use process::{Process, Resource, Signal};
pub use program::{Program, ServerKind};
pub use shell_directory::ShellDirectory;
