//! The entries of the releases up to 0.1.2; see `mechanism/released.rs`.

#![allow(deprecated)]

#[allow(dead_code, clippy::duplicate_mod, reason = "it is compiled for another machine")]
#[path = "ensemble.rs"]
mod ensemble;

use synod_sim::Plan;

use super::ChordMechanism;
use crate::entry::*;
use crate::mechanism::released::released_entry;

released_entry!(Chord: ChordMechanism, ensemble::ChordNodes, ensemble::ChordNodes::of);

mod machine {
    use synod_protocols::routing::chord::Identifier;
    use synod_protocols::routing::chord::invariants::Members;
    pub use synod_protocols::routing::chord::{Chord, Command, Reply};

    pub fn key(position: Identifier) -> Identifier {
        position
    }

    pub fn put(key: Identifier, value: u64) -> Command {
        Command::Put { key, value: value.to_string().into() }
    }

    pub fn members<'a>(nodes: impl Iterator<Item = &'a Chord>) -> Members<'a> {
        Members::of(nodes)
    }
}
