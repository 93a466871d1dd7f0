//! The entries of the catalogue, one folder for each family.

pub mod clocks;
pub mod commit;
pub mod consensus;
pub mod database;
pub mod failure;
pub mod gossip;
pub mod kerberos;
pub(crate) mod moving;
pub mod mutex;
mod released;
pub mod replication;
pub mod routing;
pub mod rpc;
pub mod shorthand;
pub mod snapshot;
pub mod time_sync;
