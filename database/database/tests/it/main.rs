//! The node and its parts, through their public interfaces.

mod auth;
mod bytes;
mod common;
mod detector;
mod full_disk;
mod lessor;
mod maintenance;
mod members;
mod node;
mod pinned;
mod released;
mod replacement;
mod replica;
mod shards;
mod simulated;
mod watch;
