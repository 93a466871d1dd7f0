//! Consensus: agreement on one value, or on a log of them.

pub mod ben_or;
pub mod binary {
    //! The common parts of the protocols that agree on one bit: the bit, commands and replies, and
    //! the conditions that must hold.

    pub(super) mod describe;
    pub mod invariants;
    mod types;

    pub use types::*;
}
mod describe;
pub mod flp;
pub mod multi_paxos;
pub mod paxos;
pub mod replicated;
pub mod two_generals;

pub use synod_raft as raft;
pub use synod_raft::replicated_log;
