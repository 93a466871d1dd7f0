//! The goal of the generals.

use alloc::format;

use synod_machine::NodeId;

use super::{Event, FIRST, General, SECOND};
use crate::BrokenInvariant;

/// Coordination (Gray 1978): once it has dawned for both, both have attacked or neither has.
///
/// # Errors
/// When one general attacked alone.
pub fn coordination<'a>(
    generals: impl Iterator<Item = (NodeId, &'a General)>,
) -> Result<(), BrokenInvariant> {
    let mut attacks = None;
    let mut stays = None;
    for (id, general) in generals.filter(|(id, _)| [FIRST, SECOND].contains(id)) {
        match general.done() {
            Some(Event::Attacks) => attacks = Some(id),
            Some(Event::Stays) => stays = Some((id, general.received())),
            None => return Ok(()),
        }
    }
    let (Some(attacks), Some((stays, received))) = (attacks, stays) else { return Ok(()) };
    let plural = if received == 1 { "" } else { "s" };
    let sentence =
        format!("{attacks} attacks alone: {stays} has received {received} message{plural}, and stays");
    Err(BrokenInvariant::new("coordination", sentence))
}
