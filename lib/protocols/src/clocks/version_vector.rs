//! Version vectors: which updates of each replica a state includes.
//!
//! # The problem
//!
//! Two copies of an object are compared. Does one include all updates of the other, so that it can
//! replace it? Or did both change, so that replacing one would lose updates? Wall clocks cannot
//! tell, but one counter per replica can.
//!
//! # The rules
//!
//! Parker et al. 1983 ("Detection of mutual inconsistency in distributed systems", section III).
//! The structure is the same as in the vector clocks of Fidge 1988 and Mattern 1989, but it counts
//! updates, not events.
//!
//! - A replica that updates an object increments its own counter: [`VersionVector::advance`]. The
//!   pair of replica and counter identifies the update for ever: a [`Dot`].
//! - A state that includes two others has the maximum of each counter: [`VersionVector::merge`].
//! - A state includes another iff none of its counters is lower. This is `a >= b`. If neither state
//!   includes the other they are *concurrent*, and `partial_cmp` returns `None`.
//!
//! The counter of a missing replica is zero, and zeros are not stored. So equal vectors are equal
//! values, and the length is the number of replicas that made updates.
//!
//! # What is guaranteed
//!
//! The vectors form a lattice: merging is commutative, associative and idempotent, and gives the
//! lowest vector that includes both. If only the replica itself advances its counter, `a <= b` iff
//! `b` includes every update that `a` includes.
//!
//! # What is assumed
//!
//! No two replicas advance the same counter, and a replica never forgets its counter: one whose
//! disk was wiped returns under another id. A state that includes an update also includes the
//! updates that its author had seen before.
//!
//! # What it costs
//!
//! One counter per replica for every object and every message about it. Comparing and merging take
//! time proportional to the sum of both lengths.
//!
//! # What is left out
//!
//! Removal of the counters of replicas that are gone for good, which requires agreement that no
//! state without them is left. Interval tree clocks and bounded counters, which rename replicas.
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::clocks::VersionVector;
//!
//! let mut at_n1 = VersionVector::new();
//! at_n1.advance(NodeId(1));
//! let mut at_n2 = at_n1.clone();
//! at_n2.advance(NodeId(2));
//! assert!(at_n1 < at_n2, "n2 has seen the update of n1");
//!
//! at_n1.advance(NodeId(1));
//! assert_eq!(at_n1.partial_cmp(&at_n2), None, "both changed: concurrent");
//! ```

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use core::cmp::Ordering;
use core::fmt;

use serde::{Deserialize, Deserializer, Serialize};
use synod_machine::NodeId;

use crate::credible::credible_max;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("version_vector.rs");

/// Identifies an update: number `counter` of that replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot<R = NodeId> {
    /// The replica that made it.
    pub replica: R,
    /// The number of the update, from 1.
    pub counter: u64,
}

impl<R: fmt::Display> fmt::Display for Dot<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.replica, self.counter)
    }
}

impl<R: fmt::Debug> fmt::Debug for Dot<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.replica, self.counter)
    }
}

/// A counter for each replica; a missing one is zero.
#[derive(Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(transparent)]
pub struct VersionVector<R: Ord = NodeId>(BTreeMap<R, u64>);

impl<'de, R: Ord + Deserialize<'de>> Deserialize<'de> for VersionVector<R> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut counters = BTreeMap::<R, u64>::deserialize(from)?;
        // Comparisons rely on the absence of zeros.
        counters.retain(|_, counter| *counter > 0);
        Ok(VersionVector(counters))
    }
}

impl<R: Ord> Default for VersionVector<R> {
    fn default() -> Self {
        VersionVector(BTreeMap::new())
    }
}

impl<R: Ord + Clone> VersionVector<R> {
    /// The vector that includes no updates.
    pub fn new() -> Self {
        Self::default()
    }

    /// How many updates of a replica are included.
    pub fn get(&self, replica: &R) -> u64 {
        self.0.get(replica).copied().unwrap_or(0)
    }

    /// Whether an update is included.
    pub fn contains(&self, dot: &Dot<R>) -> bool {
        dot.counter <= self.get(&dot.replica)
    }

    /// Adds the next update of a replica, and returns its dot.
    pub fn advance(&mut self, replica: R) -> Dot<R> {
        let counter = self.0.entry(replica.clone()).or_insert(0);
        *counter = counter.checked_add(1).expect("2^64 updates take longer than any replica lives");
        Dot { replica, counter: *counter }
    }

    /// Adds the first `counter` updates of a replica.
    pub fn raise(&mut self, replica: R, counter: u64) {
        match self.0.entry(replica) {
            Entry::Occupied(mut known) => *known.get_mut() = counter.max(*known.get()),
            Entry::Vacant(unknown) if counter > 0 => {
                unknown.insert(counter);
            }
            Entry::Vacant(_) => {}
        }
    }

    /// Adds everything that `other` includes: takes the maximum of each counter.
    pub fn merge(&mut self, other: &Self) {
        for (replica, counter) in other.iter() {
            self.raise(replica.clone(), counter);
        }
    }

    /// Its counters, except those that are impossibly far ahead of `known`: after the highest
    /// possible counter a replica could make no further update.
    pub fn credible_to<'a>(&'a self, known: &'a Self) -> impl Iterator<Item = (&'a R, u64)> {
        self.iter().filter(move |(replica, counter)| *counter <= credible_max(known.get(replica)))
    }

    /// Whether none of its counters is impossibly far ahead of `known`.
    pub fn is_credible_to(&self, known: &Self) -> bool {
        self.credible_to(known).count() == self.len()
    }

    /// Whether neither vector includes the other.
    pub fn concurrent(&self, other: &Self) -> bool {
        self.partial_cmp(other).is_none()
    }

    /// The replicas and their counters, which are never zero, ordered by replica.
    pub fn iter(&self) -> impl Iterator<Item = (&R, u64)> {
        self.0.iter().map(|(replica, counter)| (replica, *counter))
    }

    /// Number of replicas that made updates.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether no updates are included.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn includes(&self, other: &Self) -> bool {
        // Zeros are not stored, so a shorter vector lacks the updates of some replica.
        self.len() >= other.len() && other.iter().all(|(replica, counter)| counter <= self.get(replica))
    }
}

impl<R: Ord + Clone> PartialOrd for VersionVector<R> {
    /// `Less` if the other vector includes this one and more, `None` if they are concurrent.
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self.includes(other), other.includes(self)) {
            (true, true) => Some(Ordering::Equal),
            (true, false) => Some(Ordering::Greater),
            (false, true) => Some(Ordering::Less),
            (false, false) => None,
        }
    }
}

impl<R: Ord + Clone> FromIterator<(R, u64)> for VersionVector<R> {
    /// If a replica occurs twice the higher counter is used.
    fn from_iter<I: IntoIterator<Item = (R, u64)>>(counters: I) -> Self {
        let mut vector = Self::new();
        for (replica, counter) in counters {
            vector.raise(replica, counter);
        }
        vector
    }
}

impl<R: Ord + fmt::Debug> fmt::Debug for VersionVector<R> {
    /// `{n1:2 n3:1}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (index, (replica, counter)) in self.0.iter().enumerate() {
            write!(f, "{}{replica:?}:{counter}", if index == 0 { "" } else { " " })?;
        }
        f.write_str("}")
    }
}

impl<R: Ord + fmt::Display> fmt::Display for VersionVector<R> {
    /// `{n1:2 n3:1}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (index, (replica, counter)) in self.0.iter().enumerate() {
            write!(f, "{}{replica}:{counter}", if index == 0 { "" } else { " " })?;
        }
        f.write_str("}")
    }
}
