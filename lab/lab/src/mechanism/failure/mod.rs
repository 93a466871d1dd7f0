//! Failure detection and membership in the laboratory.
//!
//! The detectors with heartbeats share their properties and the way that they are measured.

mod detectors;
pub mod heartbeat;
mod mistakes;
pub mod phi_accrual;
pub mod swim;
