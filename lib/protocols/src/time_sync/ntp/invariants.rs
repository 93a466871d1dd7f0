//! The invariants of nodes that synchronize their clocks.

use alloc::format;
use alloc::string::String;

use synod_machine::NodeId;

use super::{Ntp, Reading, STRATUM_MAX, Timestamp};

/// The true time is within the stated error (RFC 5905, section 11.2: correctness intervals).
///
/// # Errors
/// A sentence with the difference and the stated error.
pub fn within_its_bound(node: NodeId, reading: &Reading, true_time: Timestamp) -> Result<(), String> {
    let Some(error) = reading.error else { return Ok(()) };
    let off = reading.time - true_time;
    // Rounding cuts off half a nanosecond at several places.
    if off.magnitude() <= error + core::time::Duration::from_nanos(10) {
        return Ok(());
    }
    Err(format!("the clock of {node} is off by {off}, but states an error of at most {error:?}"))
}

/// A clock never goes back, except by a step (RFC 5905, section 11.3: slews are slower than time).
///
/// # Errors
/// A sentence with the difference.
pub fn forward(node: NodeId, before: Timestamp, now: Timestamp) -> Result<(), String> {
    if before <= now {
        return Ok(());
    }
    Err(format!("the clock of {node} went back by {} without a step", before - now))
}

/// A node with a reference clock has stratum 1, and any other a stratum from 2 to 16. Stratum 16
/// means unsynchronized (RFC 5905, section 11.1).
///
/// # Errors
/// A sentence with the stratum.
pub fn stratum_in_range(ntp: &Ntp) -> Result<(), String> {
    let stratum = ntp.reading().stratum;
    let is_right = if ntp.is_primary() { stratum == 1 } else { (2..=STRATUM_MAX).contains(&stratum) };
    if is_right {
        return Ok(());
    }
    Err(format!("{} states the impossible stratum {stratum}", ntp.id()))
}

/// No node follows a server that, by its own answer, follows this node (RFC 5905, section 11.1:
/// loops).
///
/// # Errors
/// A sentence with both nodes.
pub fn no_loop(ntp: &Ntp) -> Result<(), String> {
    let Some(followed) = ntp.follows() else { return Ok(()) };
    let me = ntp.id();
    let reference = ntp.associations().get(&followed).and_then(super::Association::reference);
    if reference != Some(me) {
        return Ok(());
    }
    Err(format!("{me} follows {followed}, which in turn follows {me}"))
}
