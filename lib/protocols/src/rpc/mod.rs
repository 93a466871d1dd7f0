//! Remote procedure calls, how often a call is executed, and calls within one machine.

pub mod call;
pub mod lightweight;
