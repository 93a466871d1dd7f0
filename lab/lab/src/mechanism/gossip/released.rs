//! The entries of the releases up to 0.1.2; see `mechanism/released.rs`.

#![allow(deprecated)]

#[allow(
    dead_code,
    clippy::clone_on_copy,
    clippy::duplicate_mod,
    reason = "it is compiled for another machine"
)]
#[path = "ensemble.rs"]
mod ensemble;

use synod_sim::Plan;

use super::RumorMechanism;
use crate::entry::*;
use crate::mechanism::released::released_entry;

released_entry!(Rumor: RumorMechanism, ensemble::Sites, ensemble::Sites::new);

mod machine {
    pub type Key = u8;
    pub type Value = u64;
    pub type Site = synod_protocols::gossip::epidemic::Epidemic<Key, Value>;

    pub fn key(number: u64) -> Key {
        number as Key
    }

    pub fn value(number: u64) -> Value {
        number
    }
}
