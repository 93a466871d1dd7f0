//! The invariants of siblings, expressed with causal histories. Dotted version vectors are a
//! compact form of these.
//!
//! The causal history of a version is the set of all writes that it includes (Schwarz and Mattern
//! 1994, section 2). It grows without limit, so no system sends it. But it defines what a writer
//! had seen, and so which siblings are false and which were lost (Preguiça et al. 2010, section 3).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use super::Siblings;
use crate::clocks::version_vector::Dot;

/// All writes that a version includes, its own as well.
pub type CausalHistory<R> = BTreeSet<Dot<R>>;

/// The versions of a key at one replica, with their complete histories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histories<R: Ord> {
    versions: BTreeMap<Dot<R>, CausalHistory<R>>,
}

impl<R: Ord> Default for Histories<R> {
    fn default() -> Self {
        Histories { versions: BTreeMap::new() }
    }
}

impl<R: Ord + Clone> Histories<R> {
    /// The causal history that a client gets if it reads now: that of all versions together.
    pub fn seen(&self) -> CausalHistory<R> {
        self.versions.values().flatten().cloned().collect()
    }

    /// The writes that were not replaced.
    pub fn versions(&self) -> impl Iterator<Item = &Dot<R>> {
        self.versions.keys()
    }

    /// Adds the write `dot` by a client with the history `seen`.
    pub fn put(&mut self, dot: Dot<R>, mut seen: CausalHistory<R>) {
        seen.insert(dot.clone());
        self.versions.insert(dot, seen);
        self.keep_maximal();
    }

    /// Merges the versions of another replica.
    pub fn merge(&mut self, other: &Self) {
        self.versions.extend(other.versions.iter().map(|(dot, history)| (dot.clone(), history.clone())));
        self.keep_maximal();
    }

    /// Checks that there are no false siblings and no lost ones, and that the clock has no more
    /// counters than there are `replicas`.
    ///
    /// # Errors
    /// A sentence with the expected and the found state.
    pub fn check<V>(&self, siblings: &Siblings<V, R>, replicas: usize) -> Result<(), String>
    where
        R: core::fmt::Debug,
    {
        if let Some(lost) = self.versions.keys().find(|dot| siblings.iter().all(|(kept, _)| kept != *dot)) {
            return Err(format!("no lost sibling: {lost:?} was replaced by nothing, and is gone"));
        }
        if let Some((kept, _)) = siblings.iter().find(|(kept, _)| !self.versions.contains_key(kept)) {
            return Err(format!("no false sibling: {kept:?} was seen by the writer of a version beside it"));
        }
        if siblings.context().len() > replicas {
            let found = siblings.context().len();
            return Err(format!("clock length: expected at most {replicas} counters, found {found}"));
        }
        Ok(())
    }

    /// Drops the versions that are in the history of another.
    fn keep_maximal(&mut self) {
        let mut replaced = BTreeSet::new();
        for (dot, history) in &self.versions {
            replaced.extend(history.iter().filter(|seen| *seen != dot).cloned());
        }
        self.versions.retain(|dot, _| !replaced.contains(dot));
    }
}
