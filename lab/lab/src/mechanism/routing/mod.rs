//! Routing in the laboratory: Chord under churn, and hash rings.

pub mod chord;
mod hash_ring;
