//! Mechanisms of distributed systems as state machines without I/O. Each is a
//! [`Machine`](synod_machine::Machine) in a module of its family, and begins with a text that
//! explains the problem, the rules and the guarantees.
//!
//! Without the feature `all`, which is on by default, there is only Raft. The feature `detectors`
//! adds the failure detectors and the synchronization of clocks.
#![no_std]

extern crate alloc;

#[cfg(feature = "detectors")]
pub mod clocks;
#[cfg(feature = "all")]
pub mod commit;
mod config_error;
pub mod consensus;
pub mod credible;
#[cfg(feature = "detectors")]
pub mod failure;
#[cfg(feature = "detectors")]
pub mod fields;
#[cfg(feature = "all")]
pub mod gossip;
#[cfg(feature = "all")]
pub mod kerberos;
#[cfg(feature = "all")]
pub mod merkle;
#[cfg(feature = "all")]
pub mod mutex;
#[cfg(feature = "all")]
pub mod position;
pub mod quorum;
#[cfg(feature = "all")]
pub mod replication;
#[cfg(feature = "all")]
pub mod retry;
#[cfg(feature = "all")]
pub mod role;
#[cfg(feature = "all")]
pub mod routing;
#[cfg(feature = "all")]
pub mod rpc;
#[cfg(feature = "all")]
pub mod snapshot;
#[cfg(feature = "detectors")]
pub mod time_sync;
#[doc(hidden)]
pub mod words;

pub use synod_machine::BrokenInvariant;

/// The former name of [`BrokenInvariant`].
#[deprecated(note = "renamed to BrokenInvariant")]
pub type Broken = BrokenInvariant;

/// Turns the sentence of a failed check into the violation of `property`.
#[cfg(feature = "detectors")]
fn broken(property: &'static str) -> impl Fn(alloc::string::String) -> BrokenInvariant {
    move |sentence| BrokenInvariant::new(property, sentence)
}
