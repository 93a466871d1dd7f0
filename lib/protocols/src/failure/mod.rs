//! Failure detection and group membership.

pub mod heartbeat;
pub mod phi_accrual;
pub mod swim;
