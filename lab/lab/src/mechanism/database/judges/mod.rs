//! The judges of a store that acts by itself: it keeps the last copy, its health tells the truth,
//! and its advice works.

pub mod forced_start;
pub mod last_copy;
pub mod truth;
