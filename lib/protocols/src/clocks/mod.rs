//! Logical clocks: the order of events without a clock that all nodes share.
//!
//! [`LamportClock`] never contradicts causality, [`VectorClock`] represents it exactly,
//! [`DifferentialClock`] does so with fewer numbers over FIFO channels, and [`HybridClock`] also
//! stays close to the wall clock. [`Stamped`] adds any of them to any machine. [`Execution`] knows
//! the actual happens-before relation, to check clocks against it. [`MatrixClock`] knows what the
//! others know, and [`ReplicatedLog`] discards the records that all processes have.
//! [`VersionVector`] counts updates of replicas instead of events, and [`Siblings`] are the
//! concurrent versions of a key.

mod describe;
pub mod differential;
pub mod dotted;
pub mod happens_before;
pub mod hybrid;
pub mod lamport;
pub mod matrix;
pub mod stamped;
pub mod vector;
pub mod version_vector;

pub use describe::FirstClock;
pub use differential::DifferentialClock;
pub use dotted::{Siblings, Version};
pub use happens_before::{EventId, Execution};
pub use hybrid::{HybridClock, HybridTimestamp};
pub use lamport::{LamportClock, Timestamp};
pub use matrix::{MatrixClock, ReplicatedLog};
pub use stamped::{LogicalClock, Stamped, StampedMessage};
pub use vector::VectorClock;
pub use version_vector::{Dot, VersionVector};
