//! The former names of public items, which released programs may use.

#![allow(missing_docs, reason = "each item is documented under its new name")]

use crate::catalogue::{Row, TOPICS};
use crate::client_history::{ClientHistory, PROCESSES_APART};
use crate::mechanism::consensus::{paxos, raft};

#[allow(deprecated)]
pub use synod_sim::Staged;

#[deprecated(note = "renamed to TOPICS")]
pub const SURVEY: &[Row] = TOPICS;
#[doc(hidden)]
#[deprecated(note = "renamed to PROCESSES_APART")]
pub const LANES_APART: u64 = PROCESSES_APART;
#[doc(hidden)]
#[deprecated(note = "renamed to ClientHistory")]
pub type Chronicle = ClientHistory;
#[doc(hidden)]
#[deprecated(note = "renamed to LeanDriver")]
pub type Crowd<M> = crate::lean_driver::LeanDriver<M>;
#[doc(hidden)]
#[deprecated(note = "renamed to ReplayOptions")]
pub type Look = crate::replay::ReplayOptions;

impl paxos::Group {
    #[doc(hidden)]
    #[deprecated(note = "renamed to client_history")]
    pub fn chronicle(&mut self) -> &mut ClientHistory {
        self.client_history()
    }
}

impl raft::Group {
    #[doc(hidden)]
    #[deprecated(note = "renamed to client_history")]
    pub fn chronicle(&mut self) -> &mut ClientHistory {
        self.client_history()
    }
}
