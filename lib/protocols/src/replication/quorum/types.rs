//! Serials and timers, which do not depend on the type of the keys, and the texts of copies.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use synod_machine::words;

use super::{Tag, VersionedValue};
use crate::words::text;

/// Identifies one phase of a request at its coordinator, so that late answers to an earlier phase
/// are recognised. It begins at a random number after each restart, so that answers to earlier
/// requests are recognised, too.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Serial(pub u64);

/// The timers of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// The coordinator repeats the requests of this phase that were not answered.
    Again(Serial),
    /// The coordinator stops waiting for the answers of this phase.
    GiveUp(Serial),
    /// Offer hints to their owners.
    Offer,
}

pub(crate) fn list(parts: impl Iterator<Item: ToString>) -> String {
    parts.map(|part| part.to_string()).collect::<Vec<_>>().join(", ")
}

// This table defines the `Debug` texts that traces and diagrams show.
words! {
    // A serial counts from a random number, so its last digits are enough.
    Serial { Self(number) => "#{}", number % 10_000; }
    Tag { Self { counter, node, .. } => "ts={counter}.{node}"; }
    VersionedValue {
        Self::Nothing => "nothing";
        Self::Tagged { tag, value } => "{} {tag:?}", text(value);
        Self::Siblings(all) => "{}", list(all.iter().map(|(dot, value)| format!("{} {dot}", text(value))));
    }
    Timer {
        Self::Again(serial) => "again {serial:?}";
        Self::GiveUp(serial) => "give up {serial:?}";
        Self::Offer => "offer";
    }
}
