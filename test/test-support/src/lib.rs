//! What the tests of several crates share.

pub mod manual;
mod ports;
mod wait;

pub use ports::free_ports;
pub use wait::{PATIENCE, Wait, wait_for, wait_until};
