//! What a guard saves and sends, and the comparison of a node with a sighting of it.
//!
//! A *life* is one start of a node on its disk. A *sighting* is the last that a node has seen of a
//! peer: its disk, its life and the length of its log. A disk's *generation* rises when it takes a
//! node's id over from another disk. The crate's documentation has the rules.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::cmp::Ordering;

use serde::{Deserialize, Serialize};
use synod_machine::NodeId;

use crate::{Flaws, Refusal};

/// The number of its own lives that a node remembers. A sighting of an older life is judged by the
/// length of the log alone.
const LIVES_MAX: usize = 16;

/// What a guard keeps on disk: its own past, and its sightings of peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ledger {
    /// A number that rises with each change, by which the guard knows what is saved.
    pub(crate) revision: u64,
    pub(crate) own: Identity,
    /// Whether the disk began empty, and the node has not been let in yet. It is let in when it has
    /// accepted a peer and awaits no other, or at once if it is the only member.
    pub(crate) is_new: bool,
    pub(crate) peers: BTreeMap<NodeId, Sighting>,
    /// Why an earlier life had to stop, as long as that concerns later ones.
    pub(crate) refusal: Option<Refusal>,
    /// The node's own log is known to have had this many durable records. A start with fewer is
    /// refused.
    pub(crate) records: u64,
}

/// The first message between two lives.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Greeting {
    pub(crate) sender: Identity,
    /// The sender's sighting of the receiver; `None` if it has never accepted that node.
    pub(crate) receiver: Option<Sighting>,
}

/// A node's own account of its disk and its past.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// A random number: that of the life in which the disk was first used, or last took over.
    pub disk: u64,
    /// Of two disks with the same node id, the one with the higher generation replaces the other.
    generation: u64,
    /// The list of members, if it never changes.
    pub members: Option<BTreeSet<NodeId>>,
    /// The number of lives before those in `lives`.
    forgotten: u64,
    /// The latest lives, oldest first: the random number of each, and the number of records in the
    /// log at its start.
    lives: VecDeque<(u64, u64)>,
}

/// The last that a node has seen of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Sighting {
    pub disk: u64,
    pub generation: u64,
    /// The number of lives before this one.
    pub earlier: u64,
    /// The random number of the life.
    pub life: u64,
    /// The highest number of durable records that this life has stated.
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
    /// Whether two sightings differ at most in their numbers of records.
    pub(crate) fn is_of_life(&self, other: &Sighting) -> bool {
        Sighting { records: other.records, ..*self } == *other
    }
}

impl Identity {
    pub(crate) fn new(disk: u64, generation: u64) -> Identity {
        Identity { disk, generation, members: None, forgotten: 0, lives: VecDeque::new() }
    }

    /// Adds a life that starts on a log with this many records.
    pub(crate) fn begin(&mut self, life: u64, records: u64) {
        self.lives.push_back((life, records));
        if self.lives.len() > LIVES_MAX {
            self.lives.pop_front();
            self.forgotten += 1;
        }
    }

    /// Makes this a new disk in the eyes of the peers, with the number of the present `life`.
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

    /// Compares this identity with a sighting of the same node id. With `is_trusted`, which only a
    /// flaw sets, another disk of the same generation passes for the one that was seen.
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
        // `nth` below advances this past the life that was seen. If that life is forgotten, all
        // remembered lives are later ones.
        let mut later = self.lives.iter();
        if let Some(index) = seen.earlier.checked_sub(self.forgotten) {
            let own = later.nth(index.try_into().unwrap_or(usize::MAX));
            if own.is_none_or(|(life, _)| *life != seen.life) {
                return false;
            }
        }
        // Each later life must have begun with all the records that were seen.
        later.all(|(_, records)| seen.records <= *records)
    }
}
