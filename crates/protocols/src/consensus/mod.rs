//! Consensus: agreement on one value, or on a log of them.

#[cfg(feature = "all")]
pub mod ben_or;
#[cfg(feature = "all")]
pub mod binary {
    //! The common parts of the protocols that agree on one bit: the bit, commands and replies, and
    //! the conditions that must hold.

    pub(super) mod describe;
    pub mod invariants;
    mod types;

    pub use types::*;
}
#[cfg(feature = "all")]
pub mod flp;
#[cfg(feature = "all")]
pub mod multi_paxos;
#[cfg(feature = "all")]
pub mod paxos;
pub mod raft;
#[cfg(feature = "all")]
pub mod replicated_log;
#[cfg(feature = "all")]
pub mod two_generals;
