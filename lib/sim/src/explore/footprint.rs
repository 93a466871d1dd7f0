//! Partial-order reduction with sleep sets (Godefroid 1996, chapter 5).
//!
//! Two actions are *independent* if, wherever both are possible, neither disables the other, and
//! both orders lead to the same state. Then one order is enough: the one in which the model lists
//! them. After an action is taken, those listed before it that are independent of it need not be
//! taken in the new state: they are in its *sleep set*. They stay there along further actions of
//! which they are independent. If several paths of the same length lead to a state, its sleep set
//! is the intersection of theirs.
//!
//! Every state is still found, by a shortest path. Proof: of all shortest paths to a state, take
//! the one whose actions come first in the lists, compared from the start. Assume that one of its
//! actions is in the sleep set where the path takes it. Then it was possible at an earlier state of
//! the path, was listed there before the action taken, and is independent of everything taken
//! since. Moving it there gives another path to the same state, just as long, that comes earlier in
//! the lists: a contradiction. The argument needs breadth-first search, because a sleep set must be
//! final before its state is expanded. It depends only on the level before, which is complete by
//! then.
//!
//! This saves transitions, not states, and saves more with more nodes. For Lamport's mutual
//! exclusion with two processes that enter twice, 19 % of 2,213 transitions are left out; with
//! three that enter once, 46 % of 1,572,737. Ample and persistent sets leave out states as well.
//! But they require that no other node can send to a node before it acts, which cannot be known of
//! a machine from outside, and `always` and `sometimes` would miss the states left out.

/// Identifies an action, and says which parts of the state it reads or changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Footprint {
    /// The same in every state in which the action is possible, and different for any two actions
    /// of a state.
    pub identity: u64,
    /// One bit for each part of the state. Actions with no bit in common are independent.
    pub touches: u32,
}

impl Footprint {
    /// The action depends on every other one.
    pub const EVERYTHING: u32 = u32::MAX;

    fn is_independent_of(&self, other: &Footprint) -> bool {
        self.touches & other.touches == 0
    }
}

/// The actions that need not be taken in a state.
#[derive(Clone, Debug, Default)]
pub(super) struct SleepSet(Vec<Footprint>);

impl SleepSet {
    pub(super) fn contains(&self, identity: u64) -> bool {
        self.0.iter().any(|known| known.identity == identity)
    }

    pub(super) fn intersect(&mut self, other: &SleepSet) {
        self.0.retain(|known| other.contains(known.identity));
    }
}

/// The actions of a state that can be in the sleep sets of its successors: its own sleep set, and
/// the actions taken so far.
#[derive(Debug, Default)]
pub(super) struct EarlierActions(Vec<Footprint>);

impl EarlierActions {
    /// Starts with the sleep set of a state, given by the first path to it and the intersection of
    /// all others.
    pub(super) fn begin(&mut self, first: &SleepSet, others: Option<&SleepSet>) {
        self.0.clear();
        self.0.extend(first.0.iter().filter(|known| others.is_none_or(|set| set.contains(known.identity))));
    }

    pub(super) fn push(&mut self, footprint: Footprint) {
        self.0.push(footprint);
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The sleep set after an action: of the first `count` earlier actions, those that are
    /// independent of it.
    pub(super) fn after(&self, count: usize, footprint: Footprint) -> SleepSet {
        SleepSet(
            self.0[..count].iter().filter(|earlier| earlier.is_independent_of(&footprint)).copied().collect(),
        )
    }
}
