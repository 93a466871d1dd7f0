//! Mechanisms of distributed systems as state machines without I/O. Each is a
//! [`Machine`](synod_machine::Machine) in a module of its family, and begins with a text that
//! explains the problem, the rules and the guarantees.
//!
//! Raft is the crate `synod-raft`, and the arithmetic of φ accrual, local health and NTP's clock
//! filter is `synod-estimators`. A program that needs no more can depend on these alone.
#![no_std]

extern crate alloc;

mod adapter;
pub mod clocks;
pub mod commit;
pub mod consensus;
pub mod data;
pub mod failure;
pub mod fields;
pub mod gossip;
pub mod kerberos;
pub mod merkle;
pub mod mutex;
mod pacer;
mod pictures;
pub mod position;
mod released;
pub mod replication;
pub mod retry;
pub mod role;
pub mod routing;
pub mod rpc;
pub mod snapshot;
pub mod time_sync;

pub use synod_machine::BrokenInvariant;
#[doc(hidden)]
pub use synod_raft::words;
pub use synod_raft::{credible, quorum};

use synod_machine::config_error;

#[allow(deprecated)]
pub use crate::released::Broken;

/// Turns the sentence of a failed check into the violation of `property`.
fn broken(property: &'static str) -> impl Fn(alloc::string::String) -> BrokenInvariant {
    move |sentence| BrokenInvariant::new(property, sentence)
}
