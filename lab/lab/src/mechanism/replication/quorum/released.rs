//! The entries of the releases up to 0.1.2; see `mechanism/released.rs`.

#![allow(deprecated)]

#[allow(dead_code, clippy::duplicate_mod, reason = "it is compiled for another machine")]
#[path = "ensemble.rs"]
mod ensemble;

use synod_sim::Plan;

use self::ensemble::Replicas;
use super::{QuorumMechanism, sizes};
use crate::entry::*;
use crate::mechanism::released::released_entry;

released_entry!(Quorum: QuorumMechanism, Replicas, replicas, Replicas::client_history);

impl Replicas {
    #[doc(hidden)]
    #[deprecated(note = "renamed to client_history")]
    pub fn chronicle(&mut self) -> Result<&mut crate::client_history::ClientHistory, &'static str> {
        self.client_history()
    }
}

fn replicas(plan: &Plan, settings: &Settings) -> Replicas {
    Replicas::of(plan, settings, sizes(settings, plan.nodes))
}

mod machine {
    use synod_protocols::clocks::Dot;
    pub use synod_protocols::replication::quorum::{Command, Key as key, Quorum, Record, Reply, invariants};

    pub fn value(number: u64) -> bytes::Bytes {
        number.to_string().into()
    }

    pub fn not_stale(number: u64, reply: &Reply, dot: &Dot) -> Result<(), String> {
        invariants::not_stale(key(number), reply, dot)
    }
}
