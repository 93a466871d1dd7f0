//! What a guard saves and sends, and the comparison of a node with a sighting of it.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::cmp::Ordering;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::{Flaws, Refusal};

/// The lives that a node remembers. An older sighting is judged by the length of the log alone.
const LIVES_MAX: usize = 16;

/// What a guard keeps on disk: its own past, and its sightings of peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ledger {
    /// Rises with each change.
    pub(crate) revision: u64,
    pub(crate) own: Identity,
    /// Whether the disk began empty, and the node has not been let in yet.
    pub(crate) is_new: bool,
    pub(crate) peers: BTreeMap<NodeId, Sighting>,
    /// Why an earlier life had to stop, as long as that concerns later ones.
    pub(crate) refusal: Option<Refusal>,
    /// The least number of durable records in the node's own log.
    pub(crate) records: u64,
}

/// The first message between two lives.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Greeting {
    pub(crate) sender: Identity,
    pub(crate) receiver: Option<Sighting>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub disk: u64,
    generation: u64,
    pub members: Option<BTreeSet<NodeId>>,
    /// The number of lives before those in `lives`.
    forgotten: u64,
    /// The latest lives, each with the number of records at its start.
    lives: VecDeque<(u64, u64)>,
}

/// The last that a node has seen of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Sighting {
    pub disk: u64,
    pub generation: u64,
    /// The number of lives before this one.
    pub earlier: u64,
    pub life: u64,
    pub records: u64,
}

/// How a node relates to a sighting of its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    /// It has all that was seen, or has replaced the disk that was seen.
    Continues,
    /// It has the same disk, but not all that was seen on it.
    Old,
    /// The disk that was seen has replaced its own.
    Replaced,
    /// It has another disk of the same generation.
    Other,
}

impl Ledger {
    pub(crate) fn new(own: Identity, is_new: bool) -> Ledger {
        Ledger { revision: 0, own, is_new, peers: BTreeMap::new(), refusal: None, records: 0 }
    }
}

impl Sighting {
    pub(crate) fn is_of_life(&self, other: &Sighting) -> bool {
        Sighting { records: other.records, ..*self } == *other
    }
}

impl Identity {
    pub(crate) fn new(disk: u64, generation: u64) -> Identity {
        Identity { disk, generation, members: None, forgotten: 0, lives: VecDeque::new() }
    }

    pub(crate) fn begin(&mut self, life: u64, records: u64) {
        self.lives.push_back((life, records));
        if self.lives.len() > LIVES_MAX {
            self.lives.pop_front();
            self.forgotten += 1;
        }
    }

    pub(crate) fn take_over(&mut self, life: u64, generation: u64) {
        self.disk = life;
        self.generation = generation.max(self.generation);
    }

    /// The sighting of the present life. Only a damaged greeting has none.
    pub(crate) fn sighting(&self) -> Option<Sighting> {
        let &(life, records) = self.lives.back()?;
        let earlier = self.forgotten.checked_add(self.lives.len() as u64 - 1)?;
        Some(Sighting { disk: self.disk, generation: self.generation, earlier, life, records })
    }

    /// Only a flaw makes another disk `is_trusted`.
    pub(crate) fn fit(&self, seen: &Sighting, flaws: Flaws, is_trusted: bool) -> Fit {
        match self.generation.cmp(&seen.generation) {
            Ordering::Greater => Fit::Continues,
            Ordering::Less if flaws.replaced_node_returns => Fit::Continues,
            Ordering::Less => Fit::Replaced,
            _ if self.disk != seen.disk && is_trusted => Fit::Continues,
            _ if self.disk != seen.disk => Fit::Other,
            _ if self.includes(seen) || flaws.old_copy_votes => Fit::Continues,
            _ => Fit::Old,
        }
    }

    /// Whether the life that was seen is one of this disk, and got as far as it was seen to get.
    fn includes(&self, seen: &Sighting) -> bool {
        let mut later = self.lives.iter();
        if let Some(index) = seen.earlier.checked_sub(self.forgotten) {
            let own = later.nth(index.try_into().unwrap_or(usize::MAX));
            if own.is_none_or(|(life, _)| *life != seen.life) {
                return false;
            }
        }
        later.all(|(_, records)| seen.records <= *records)
    }
}
