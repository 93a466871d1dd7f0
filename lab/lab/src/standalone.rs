//! Each mechanism as a node that a person starts.

use synod_sim::Standalone;

use crate::entry::Entry;

/// The standalone form of an entry. The database has none, because `synod serve` runs it.
pub fn of(entry: &'static dyn Entry) -> Option<Standalone> {
    // An entry of another crate may have the name of one in the catalogue, and no card.
    let standalone = entry.card().standalone.or(crate::catalogue::card(entry.name()).standalone);
    standalone.map(|standalone| standalone(entry))
}
