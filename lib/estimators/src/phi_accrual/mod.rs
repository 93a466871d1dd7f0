//! The level of suspicion φ, from the gaps between the heartbeats of a process (Hayashibara,
//! Défago, Yared and Katayama, "The φ Accrual Failure Detector", 2004).
//!
//! [`Gaps`] keeps the last gaps, [`Config::estimate`] gives their mean and deviation, and
//! [`Fit::phi`] says how unlikely a silence is.

mod config;
mod fit;
mod gaps;
mod phi;

pub use config::Config;
pub use fit::{Fit, PHI_MAX};
pub use gaps::Gaps;
pub use phi::Phi;
