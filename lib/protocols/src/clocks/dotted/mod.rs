//! Dotted version vectors: which versions of a key replace each other and which are siblings, with
//! one counter per replica for any number of clients.
//!
//! # The problem
//!
//! Two clients read the same version of a key at one replica, and both write. Neither has seen the
//! other's write, so both values must be kept as *siblings* until a client that has seen both
//! merges them. A version vector with one entry per server cannot express this. Both writes go
//! through one server, so the second gets the higher counter and seems to include the first, which
//! is lost. A vector with one entry per client can, but it grows with every client that ever
//! writes.
//!
//! # The rules
//!
//! Preguiça, Baquero, Almeida, Fonte, Gonçalves 2010 ("Dotted version vectors: logical clocks for
//! optimistic replication") and Almeida et al. 2014 ("Scalable and accurate causality tracking for
//! eventually consistent stores", sections 4 and 5).
//!
//! - The clock of a version is the dot of its write and a version vector of what the writer had
//!   *read*: [`Version`]. There may be a gap between the vector's counter for that replica and the
//!   dot: the writes that the client had not seen.
//! - `b` replaces `a` iff `b`'s past contains `a`'s dot. This compares a single counter.
//! - A read returns all values with one [`Siblings::context`]. The client returns this context with
//!   its next write.
//! - [`Siblings::put`]: the coordinating replica removes the values whose dots the context
//!   contains, and stores the new value with a new dot of its own.
//! - [`Siblings::merge`]: a value that both sides have stays. A value that only one side has stays
//!   unless the other side's context contains its dot, because then the other side has seen it
//!   replaced.
//!
//! [`Siblings`] is the set form of the 2014 paper, section 5: one vector for the whole set, and a
//! dot for each value.
//!
//! # What is guaranteed
//!
//! There are no false siblings and no lost ones: two versions are both kept iff neither writer had
//! seen the other's write. The clock has at most one counter for each replica that coordinated a
//! write of the key. `merge` is commutative, associative and idempotent, so replicas that exchanged
//! their states in any order are equal. `invariants.rs` checks all this against complete causal
//! histories.
//!
//! # What is assumed
//!
//! A replica never uses a dot twice: its set for a key is durable before the write is acknowledged
//! or sent, and a wiped replica returns under another id. Clients return contexts unchanged.
//! Replicas exchange whole sets. A single version cannot be merged into a plain vector, which
//! cannot express "up to 3, and 5".
//!
//! # What it costs
//!
//! One counter per coordinating replica and key, and one dot per sibling. A put or merge takes time
//! proportional to the number of siblings, times the logarithm of the number of replicas.
//!
//! # What is left out
//!
//! Deletion, except by a value that means it: if the clock of a key is dropped, a replica that was
//! down can restore the key. See the death certificates of `crate::gossip`. Pruning of long
//! vectors, as in Riak and Dynamo, because it gives up the guarantee.
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::clocks::{Siblings, VersionVector};
//!
//! let mut key = Siblings::default();
//! key.put(NodeId(1), &VersionVector::new(), "milk");
//! let seen = key.context().clone();                  // two clients read "milk" …
//! key.put(NodeId(1), &seen, "milk, eggs");           // … and both write at n1
//! key.put(NodeId(1), &seen, "milk, bread");
//! assert_eq!(key.values().collect::<Vec<_>>(), [&"milk, eggs", &"milk, bread"]);
//!
//! let seen = key.context().clone();                  // a client that has seen both replaces both
//! key.put(NodeId(2), &seen, "milk, eggs, bread");
//! assert_eq!(key.values().collect::<Vec<_>>(), [&"milk, eggs, bread"]);
//! assert_eq!(key.context().len(), 2, "one counter per replica");
//! ```

pub mod invariants;

use alloc::collections::BTreeMap;
use core::cmp::Ordering;

use serde::{Deserialize, Deserializer, Serialize, de};
use synod_machine::NodeId;

use super::version_vector::{Dot, VersionVector};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// The clock of a version: the dot of its write, and what the writer had seen.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Version<R: Ord = NodeId> {
    /// The dot of the write.
    pub dot: Dot<R>,
    /// The writes that the writer had read.
    pub past: VersionVector<R>,
}

impl<R: Ord + Clone> Version<R> {
    /// A vector that includes this version and its past. It also includes any writes between the
    /// past and the dot.
    pub fn vector(&self) -> VersionVector<R> {
        let mut vector = self.past.clone();
        vector.raise(self.dot.replica.clone(), self.dot.counter);
        vector
    }

    /// Whether the versions are siblings: neither writer had seen the other's write.
    pub fn concurrent(&self, other: &Self) -> bool {
        self.partial_cmp(other).is_none()
    }
}

impl<R: Ord + Clone> PartialOrd for Version<R> {
    /// `Less` if the other replaces this one; `None` for siblings.
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if self.dot == other.dot {
            return (self.past == other.past).then_some(Ordering::Equal);
        }
        match (other.past.contains(&self.dot), self.past.contains(&other.dot)) {
            (true, false) => Some(Ordering::Less),
            (false, true) => Some(Ordering::Greater),
            // Both at once is impossible in an execution. Such invalid versions from a peer are
            // kept as siblings.
            _ => None,
        }
    }
}

/// The versions of a key that were not replaced, and all writes that are known of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Siblings<V, R: Ord = NodeId> {
    /// All writes of the key that are known here, including those that were replaced.
    context: VersionVector<R>,
    /// The values that were not replaced, by the dots of their writes.
    values: BTreeMap<Dot<R>, V>,
}

impl<'de, V: Deserialize<'de>, R: Ord + Clone + Deserialize<'de>> Deserialize<'de> for Siblings<V, R> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(rename = "Siblings")]
        struct Unchecked<V, R: Ord> {
            context: VersionVector<R>,
            values: BTreeMap<Dot<R>, V>,
        }
        let Unchecked { context, values } = Unchecked::deserialize(from)?;
        // No write could replace a value that the context does not include.
        if !values.keys().all(|dot| context.contains(dot)) {
            return Err(de::Error::custom("expected siblings that their context includes"));
        }
        Ok(Siblings { context, values })
    }
}

impl<V, R: Ord> Default for Siblings<V, R> {
    fn default() -> Self {
        Siblings { context: VersionVector::default(), values: BTreeMap::new() }
    }
}

impl<V, R: Ord + Clone> Siblings<V, R> {
    /// The context of a client that reads now, to be returned with its next write.
    pub fn context(&self) -> &VersionVector<R> {
        &self.context
    }

    /// The values, in the order of their dots.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.values.values()
    }

    /// The values with the dots of their writes.
    pub fn iter(&self) -> impl Iterator<Item = (&Dot<R>, &V)> {
        self.values.iter()
    }

    /// Number of siblings.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Whether there is no value.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Stores a write that `replica` coordinates, from a client with the context `seen`. Returns
    /// the dot of the write. The set must be durable before the write is acknowledged.
    pub fn put(&mut self, replica: R, seen: &VersionVector<R>, value: V) -> Dot<R> {
        self.values.retain(|dot, _| !seen.contains(dot));
        // The context may come from a replica with more writes. These are known from now on, though
        // their values were never here.
        self.context.merge(seen);
        let dot = self.context.advance(replica);
        self.values.insert(dot.clone(), value);
        dot
    }
}

impl<V: Clone, R: Ord + Clone> Siblings<V, R> {
    /// Merges the set of another replica, and keeps what neither side has seen replaced. Returns
    /// whether this set changed.
    pub fn merge(&mut self, other: &Self) -> bool {
        // A value that the other side knows of, but does not have, was replaced there.
        let before = self.values.len();
        self.values.retain(|dot, _| other.values.contains_key(dot) || !other.context.contains(dot));
        let mut changed = self.values.len() != before;
        // Of the other side's values, those in this context are here already or were replaced here.
        for (dot, value) in &other.values {
            if !self.context.contains(dot) {
                self.values.insert(dot.clone(), value.clone());
                changed = true;
            }
        }
        if self.lacks(other) {
            self.context.merge(&other.context);
            changed = true;
        }
        changed
    }

    /// Whether merging the other set would change this one.
    pub fn lacks(&self, other: &Self) -> bool {
        !matches!(self.context.partial_cmp(&other.context), Some(Ordering::Equal | Ordering::Greater))
    }
}
