//! The work of the three threads that run the node: [`core`], [`disk`] and [`apply`]. Two further
//! threads look after the [`space`] on the disk, and [`scrub`] the files.

pub mod apply;
pub mod core;
mod detection;
pub mod disk;
mod outbox;
mod read_ahead;
pub mod scrub;
pub mod space;
