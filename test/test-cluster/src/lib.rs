//! Starts programs and real clusters. `xtask` and `synod-torture` share it.
//!
//! It has no client and no asynchronous runtime, so that `cargo xtask` builds in seconds.

mod cluster;
pub mod command;
pub mod debian;
mod process;
mod program;
pub mod released;
pub mod repository;

pub use cluster::{Cluster, Member, Origin, POLL, Place, READY_LINE, READY_WAIT_MAX};
pub use process::{Process, Resource, Signal};
pub use program::{Program, ServerKind};
