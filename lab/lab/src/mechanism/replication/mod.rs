//! Replication in the laboratory.

pub mod cap;
pub mod chain;
pub mod consistency;
mod explore;
mod machine;
mod measure;
mod memory;
pub mod primary_backup;
pub mod quorum;
mod registers;
mod released;
mod servers;
mod shared;
