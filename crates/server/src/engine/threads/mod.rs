//! The work of the three threads that run the node: [`core`], [`disk`] and [`apply`].

pub mod apply;
pub mod core;
mod detection;
pub mod disk;
mod outbox;
pub mod scrub;
