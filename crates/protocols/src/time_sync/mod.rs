//! Synchronization of physical clocks.

pub mod berkeley;
pub mod cristian;
pub mod ntp;
