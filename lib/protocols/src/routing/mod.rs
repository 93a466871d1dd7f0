//! Finding the node that has a key, on a ring of identifiers.

pub mod chord;
pub mod hash_ring;
