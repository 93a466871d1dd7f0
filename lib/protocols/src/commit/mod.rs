//! Atomic commitment of transactions on several nodes.

mod common {
    //! The common parts of the protocols: commands and outcomes, the data that transactions change,
    //! the participant's log, and the conditions that must hold.

    pub(super) mod describe;
    pub mod invariants;
    pub(super) mod journal;
    mod log_state;
    mod resource;
    mod symmetry;
    mod types;

    pub(super) use log_state::drop_oldest;
    pub use log_state::{Coordinated, LogState, Prepared};
    pub use resource::{Accounts, Operation, Resource};
    pub(super) use symmetry::rename_keys;
    pub use types::*;
}
pub mod paxos_commit;
pub mod three_phase;
pub mod two_phase;

pub use common::*;
