//! The machine that the ensemble runs, and its keys and values.

use synod_protocols::data::Value;
use synod_protocols::routing::chord::Identifier;
use synod_protocols::routing::chord::invariants::Members;
use synod_protocols::routing::chord::keyed::Key;
pub use synod_protocols::routing::chord::keyed::{Chord, Command, Reply};

/// Keys are positions, so that a diagram shows which node owns each.
pub fn key(position: Identifier) -> Key {
    Key::At(position)
}

pub fn put(position: Identifier, value: u64) -> Command {
    Command::Put { key: key(position), value: Value::new(value.to_string()).expect("a number is short") }
}

pub fn members<'a>(nodes: impl Iterator<Item = &'a Chord>) -> Members<'a> {
    Members::of_keyed(nodes)
}
