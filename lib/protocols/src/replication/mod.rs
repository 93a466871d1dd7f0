//! Replication of data, with different guarantees.

pub mod chain;
pub mod primary_backup;
pub mod quorum;
pub mod shared_memory;
pub mod view_service;
