//! A node's durable state: the write-ahead log and the multi-version store. The crate knows bytes
//! and revisions, and nothing of consensus.

mod arena;
#[cfg(feature = "disk")]
pub mod bbolt;
pub mod kv;
pub mod mvcc;
mod progress;
mod released;
pub mod wal;

pub use progress::Progress;
