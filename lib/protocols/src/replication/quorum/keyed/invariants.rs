//! The invariants of the copies of a key, and of the values that clients read. Each function
//! returns a sentence if its property does not hold.

use alloc::format;
use alloc::string::String;

use super::{Quorum, Reply, RingKey};
use crate::clocks::Dot;

/// After every key was read, and when no message is in flight, the copies are equal (Dynamo,
/// section 4.4: *eventual consistency*), and no hint for one of these nodes is left.
pub fn converged<'a, K: RingKey + 'a>(
    nodes: impl Iterator<Item = &'a Quorum<K>> + Clone,
    keys: impl Iterator<Item = K>,
) -> Result<(), String> {
    for key in keys {
        let mut copies = nodes.clone().filter(|node| node.preference(&key).contains(&node.me));
        let Some(first) = copies.next() else { continue };
        if let Some(other) = copies.find(|other| other.copy(&key) != first.copy(&key)) {
            return Err(format!("key {}: {} and {} have different copies", key.name(), first.me, other.me));
        }
    }
    for node in nodes.clone() {
        let waits = node.hints.keys().find(|(owner, _)| nodes.clone().any(|other| other.me == *owner));
        if let Some((owner, key)) = waits {
            return Err(format!("{} still keeps a copy of key {} for {owner}", node.me, key.name()));
        }
    }
    Ok(())
}

/// With `R + W > N` a read includes every write that was complete when the read began (Gifford
/// 1979, section 2). `complete` identifies such a write. This check is only for vectors.
pub fn not_stale(key: &impl RingKey, read: &Reply, complete: &Dot) -> Result<(), String> {
    match read {
        Reply::Values { context, .. } if !context.contains(complete) => Err(format!(
            "key {}: write {complete} was complete when the read began, and the read does not include it",
            key.name()
        )),
        _ => Ok(()),
    }
}
