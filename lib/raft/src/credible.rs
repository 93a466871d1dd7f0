//! How far a peer may raise a number that only rises: a term, a ballot, an incarnation or an index.
//!
//! A node that hears of a higher number adopts it, so that members that were separated agree again.
//! So a single invalid message with the highest possible number would leave no next one. A fixed
//! limit does not help: a message with the limit itself is accepted, and the next number is beyond
//! it.
//!
//! Therefore there are two bounds. Up to [`COUNT_MAX`] every number is accepted, whatever the
//! receiver knows. Above it, where no valid number ever gets, a number is accepted if it is at most
//! [`LEAP_MAX`] higher than what the receiver knows. So it takes about 2^32 messages to use up all
//! numbers.

/// The highest number that is always accepted. At one step per millisecond it takes 8,900 years to
/// get there.
pub const COUNT_MAX: u64 = 1 << 48;

/// How far above a known number a higher one is always accepted.
pub const LEAP_MAX: u64 = 1 << 32;

/// The highest number that a node accepts from a peer if the highest it knows is `known`. A higher
/// one is either invalid, or its sender has accepted invalid numbers that this node has not seen.
/// In the second case it is accepted later, once `known` has risen far enough.
///
/// ```
/// use synod_raft::credible::{COUNT_MAX, LEAP_MAX, credible_max};
///
/// assert_eq!(credible_max(7), COUNT_MAX);
/// assert_eq!(credible_max(COUNT_MAX), COUNT_MAX + LEAP_MAX);
/// assert_eq!(credible_max(u64::MAX - 1), u64::MAX);
/// ```
pub const fn credible_max(known: u64) -> u64 {
    let near = known.saturating_add(LEAP_MAX);
    if near > COUNT_MAX { near } else { COUNT_MAX }
}
