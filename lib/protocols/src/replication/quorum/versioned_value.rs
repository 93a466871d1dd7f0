//! The value of a key at one node, with its version. Values can be merged in any order, any number
//! of times.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::clocks::{Siblings, VersionVector};
use crate::credible::credible_max;

/// Orders the writes of a register (Lynch and Shvartsman 1997: counter, then writer).
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Tag {
    /// One more than the highest that the writer saw.
    pub counter: u64,
    /// The coordinator of the write.
    pub node: NodeId,
    /// Random, because a coordinator may use a counter again after a crash.
    pub nonce: u64,
}

/// A node's copy of a key.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum VersionedValue {
    /// The key was never written here.
    #[default]
    Nothing,
    /// A register's value. The higher tag wins.
    Tagged {
        /// The tag of the write.
        tag: Tag,
        /// The bytes of the write with this tag.
        value: Bytes,
    },
    /// The values that no later write replaced.
    Siblings(Siblings<Bytes>),
}

impl VersionedValue {
    /// Merges another copy into this one. Returns whether this one changed. Copies of different
    /// kinds do not occur on one ring; they are not merged.
    pub fn merge(&mut self, other: &VersionedValue) -> bool {
        match (&mut *self, other) {
            (_, VersionedValue::Nothing) => false,
            (VersionedValue::Nothing, _) => {
                *self = other.clone();
                true
            }
            (VersionedValue::Tagged { tag, .. }, VersionedValue::Tagged { tag: theirs, .. })
                if theirs > tag =>
            {
                *self = other.clone();
                true
            }
            (VersionedValue::Siblings(ours), VersionedValue::Siblings(theirs)) => ours.merge(theirs),
            _ => false,
        }
    }

    /// Whether merging the other copy would change this one.
    pub fn lacks(&self, other: &VersionedValue) -> bool {
        match (self, other) {
            (_, VersionedValue::Nothing) => false,
            (VersionedValue::Nothing, _) => true,
            (VersionedValue::Tagged { tag, .. }, VersionedValue::Tagged { tag: theirs, .. }) => theirs > tag,
            (VersionedValue::Siblings(ours), VersionedValue::Siblings(theirs)) => ours.lacks(theirs),
            _ => false,
        }
    }

    /// Whether the counters in a peer's copy are plausible, compared with those of this one. An
    /// implausibly high one must be refused, because no write could follow the highest possible
    /// counter.
    pub fn believes(&self, other: &VersionedValue) -> bool {
        match other {
            VersionedValue::Nothing => true,
            VersionedValue::Tagged { tag, .. } => tag.counter <= credible_max(self.tag().counter),
            VersionedValue::Siblings(siblings) => siblings.context().is_credible_to(&self.context()),
        }
    }

    /// The tag, or the lowest one if there is none.
    pub fn tag(&self) -> Tag {
        match self {
            VersionedValue::Tagged { tag, .. } => *tag,
            _ => Tag::default(),
        }
    }

    /// No value before the first write, one for a register, and one for each sibling.
    pub fn values(&self) -> Vec<Bytes> {
        match self {
            VersionedValue::Nothing => Vec::new(),
            VersionedValue::Tagged { value, .. } => Vec::from([value.clone()]),
            VersionedValue::Siblings(siblings) => siblings.values().cloned().collect(),
        }
    }

    /// The writes that these siblings include or have replaced. A reader passes this context to its
    /// next write, which then replaces them. It is empty for a register.
    pub fn context(&self) -> VersionVector {
        match self {
            VersionedValue::Siblings(siblings) => siblings.context().clone(),
            _ => VersionVector::new(),
        }
    }
}
