//! Estimates of how a peer, its clock and the node itself are doing, as plain arithmetic.
//!
//! They send no messages and set no timers. The failure detector of Synod's database uses them, and
//! so do the machines of `synod-protocols` that they come from: φ accrual, SWIM and NTP.
#![no_std]

extern crate alloc;

pub mod local_health;
pub mod ntp;
pub mod phi_accrual;
mod released;
