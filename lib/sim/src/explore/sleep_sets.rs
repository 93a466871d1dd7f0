//! Sleep sets of states that several paths of one level lead to.
//!
//! A state in the frontier carries the sleep set of the first path to it. The intersection of those
//! of all other paths is kept here, by fingerprint, until the state is expanded. An intersection
//! does not depend on order, so the result does not depend on which thread found the state first.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::sync::{Mutex, PoisonError};

use super::FastHasher;
use super::footprint::SleepSet;

type ByFingerprint = HashMap<u64, SleepSet, BuildHasherDefault<FastHasher>>;

/// Enough that threads seldom wait for each other.
const SHARDS: u64 = 64;

#[derive(Debug)]
pub(super) struct SleepSets {
    /// The sleep sets of the level that is being expanded.
    current: Vec<ByFingerprint>,
    /// The sleep sets of the next level.
    next: Vec<Mutex<ByFingerprint>>,
}

impl SleepSets {
    pub(super) fn new() -> Self {
        SleepSets {
            current: (0..SHARDS).map(|_| ByFingerprint::default()).collect(),
            next: (0..SHARDS).map(|_| Mutex::default()).collect(),
        }
    }

    /// Starts the next level.
    pub(super) fn begin_level(&mut self) {
        for (current, next) in self.current.iter_mut().zip(&mut self.next) {
            *current = std::mem::take(next.get_mut().unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// Adds another path to a state of the next level.
    pub(super) fn add(&self, fingerprint: u64, sleep_set: SleepSet) {
        let shard = &self.next[(fingerprint % SHARDS) as usize];
        let mut sets = shard.lock().unwrap_or_else(PoisonError::into_inner);
        match sets.get_mut(&fingerprint) {
            Some(known) => known.intersect(&sleep_set),
            None => {
                sets.insert(fingerprint, sleep_set);
            }
        }
    }

    /// The intersection over all paths but the first to a state of the current level; none if there
    /// was only one path.
    pub(super) fn of_other_paths(&self, fingerprint: u64) -> Option<&SleepSet> {
        self.current[(fingerprint % SHARDS) as usize].get(&fingerprint)
    }
}
