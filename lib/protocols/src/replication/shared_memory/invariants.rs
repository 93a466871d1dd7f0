//! The invariants of the copies. The answers to clients are checked through their history.

use alloc::format;
use alloc::string::String;

use super::Replica;

/// When writes have stopped and all messages have arrived, the copies are equal (Demers et al.
/// 1987). This holds at every level but the causal one.
pub fn converged<'a>(mut replicas: impl Iterator<Item = &'a Replica>) -> Result<(), String> {
    let Some(first) = replicas.next() else { return Ok(()) };
    match replicas.find(|other| !other.copies().eq(first.copies())) {
        Some(other) => Err(format!(
            "expected equal copies, found {:?} at {} and {:?} at {}",
            first.copies, first.me, other.copies, other.me
        )),
        None => Ok(()),
    }
}
