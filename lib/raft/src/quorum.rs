//! Majorities, also of two sets at once.
//!
//! Consensus relies on one fact: any two majorities of a set have a member in common. During a
//! change of membership a decision needs a majority of the old set *and* one of the new (joint
//! consensus; Ongaro and Ousterhout 2014, section 6). So it has a member in common with every
//! decision of the old set alone and of the new set alone. A single set is the joint case with an
//! empty second set, which needs no majority.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use synod_machine::NodeId;

/// The size of a majority of `members`.
pub fn majority(members: usize) -> usize {
    members / 2 + 1
}

/// The voters of a decision: one set, or two while the membership changes.
#[derive(Clone, Copy, Debug)]
pub struct Voters<'a> {
    incoming: &'a BTreeSet<NodeId>,
    outgoing: &'a BTreeSet<NodeId>,
}

/// The result of a vote so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tally {
    /// Each set has a majority in favour.
    Won,
    /// One set cannot reach a majority any more.
    Lost,
    /// Not decided yet.
    Open,
}

impl<'a> Voters<'a> {
    /// Decisions need a majority of `incoming`, and one of `outgoing` unless `outgoing` is empty.
    pub fn joint(incoming: &'a BTreeSet<NodeId>, outgoing: &'a BTreeSet<NodeId>) -> Self {
        Voters { incoming, outgoing }
    }

    /// Whether the nodes in favour are a majority of each set; never for an empty `incoming`.
    pub fn decided_by(self, in_favour: impl Fn(NodeId) -> bool) -> bool {
        let enough = |set: &BTreeSet<NodeId>| {
            set.iter().filter(|node| in_favour(**node)).count() >= majority(set.len())
        };
        enough(self.incoming) && (self.outgoing.is_empty() || enough(self.outgoing))
    }

    /// The result of a vote, given the answer of each node, or `None` if it has not answered.
    pub fn tally(self, vote: impl Fn(NodeId) -> Option<bool>) -> Tally {
        if self.decided_by(|node| vote(node) == Some(true)) {
            return Tally::Won;
        }
        // The vote is lost if the nodes that have not answered cannot turn it.
        if self.decided_by(|node| vote(node) != Some(false)) { Tally::Open } else { Tally::Lost }
    }

    /// The highest value that a majority of each set has reached; `None` for an empty `incoming`.
    pub fn reached<T: Ord + Copy>(self, value: impl Fn(NodeId) -> T) -> Option<T> {
        let incoming = reached_by(self.incoming, &value)?;
        match reached_by(self.outgoing, &value) {
            Some(outgoing) => Some(incoming.min(outgoing)),
            None => Some(incoming),
        }
    }
}

/// The highest value that a majority of one set has reached; `None` for an empty set.
fn reached_by<T: Ord + Copy>(set: &BTreeSet<NodeId>, value: &impl Fn(NodeId) -> T) -> Option<T> {
    // Memberships are small: up to seven values are sorted without allocating.
    const SMALL: usize = 7;
    // In ascending order, the values from this index on are those of a bare majority.
    let index = set.len().checked_sub(majority(set.len()))?;
    let mut values = set.iter().map(|node| value(*node));
    if set.len() <= SMALL {
        let mut small = [values.next()?; SMALL];
        for (slot, next) in small[1..].iter_mut().zip(values) {
            *slot = next;
        }
        let small = &mut small[..set.len()];
        small.sort_unstable();
        return Some(small[index]);
    }
    let mut values: Vec<T> = values.collect();
    values.sort_unstable();
    Some(values[index])
}
