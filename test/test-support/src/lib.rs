//! What the tests of several crates share.

pub mod manual;
mod ports;

pub use ports::free_ports;
