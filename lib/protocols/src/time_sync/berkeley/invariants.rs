//! The invariants of clocks that are corrected together.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use synod_machine::NodeId;

use super::Agreement;
use crate::time_sync::ntp::Offset;

/// A corrected clock, compared with true time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Corrected {
    /// The node that has this clock.
    pub node: NodeId,
    /// The round that last corrected it, and the error of that measurement.
    pub agreement: Agreement,
    /// How far it is ahead of true time, once the correction is made.
    pub ahead: Offset,
}

/// Two clocks that were corrected in the same round differ by at most the errors with which the
/// master measured them (Gusella and Zatti 1989), and by the `drift` since the round began. Clocks
/// of different rounds always pass.
///
/// # Errors
/// A sentence with the difference and the bound.
pub fn agree(one: &Corrected, other: &Corrected, drift: Duration) -> Result<(), String> {
    let is_same_round =
        one.agreement.master == other.agreement.master && one.agreement.round == other.agreement.round;
    let bound = one.agreement.error.saturating_add(other.agreement.error).saturating_add(drift);
    let apart = (one.ahead - other.ahead).magnitude();
    if !is_same_round || apart <= bound {
        return Ok(());
    }
    Err(format!(
        "{} and {} were corrected in the same round, and their clocks are {apart:?} apart; expected at most {bound:?}",
        one.node, other.node
    ))
}
