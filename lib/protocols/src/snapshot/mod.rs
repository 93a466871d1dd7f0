//! Snapshots of the global state of a system while it runs.

pub mod chandy_lamport;
mod describe;
pub mod lai_yang;
pub mod stable_property;
pub mod transfers;

pub use describe::{Setup, WithColours, WithMarkers, money};
