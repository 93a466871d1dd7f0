//! What members and `synod repair` exchange about damaged data.
//!
//! The replica decides about the repair of its store (`replica/damage/repairs.rs`), and the node
//! about that of its log (`node/group/log_repair.rs`).

pub(crate) mod message;
#[doc(hidden)]
pub mod outside_copy;
pub(crate) mod remnant;
