//! The invariants by which Zave (2017) proves Chord correct, and their consequences, for all
//! members at one moment. If one does not hold, its function returns the members that show it, and
//! a sentence.
//!
//! The *extended list* of a node is itself followed by its successors. Only live members are
//! checked: a node in a list that is not among them is dead.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use synod_machine::NodeId;

use super::keyed::{Chord, RingKey};
use super::{Config, Identifier, Peer, Table};

#[allow(deprecated)]
pub use crate::released::Disorder;

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RingViolation {
    /// The members whose tables show it.
    pub nodes: Vec<NodeId>,
    /// A sentence with the expected and the found state.
    pub sentence: String,
}

impl RingViolation {
    fn at<'p>(peers: impl IntoIterator<Item = &'p Peer>, sentence: String) -> Self {
        RingViolation { nodes: peers.into_iter().map(|peer| peer.node).collect(), sentence }
    }
}

impl fmt::Display for RingViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.sentence)
    }
}

/// The members at one moment.
#[derive(Clone, Debug)]
pub struct Members<'a> {
    members: BTreeMap<NodeId, Member<'a>>,
}

/// What the invariants read of a member, whatever the type of its keys.
#[derive(Clone, Copy, Debug)]
struct Member<'a> {
    config: &'a Config,
    table: &'a Table,
    /// The member serves the keys after this identifier up to its own; `None` if it serves none.
    owned_after: Option<Identifier>,
}

impl<'a> Members<'a> {
    /// The members among `nodes`.
    pub fn of_keyed<K: RingKey + 'a>(nodes: impl IntoIterator<Item = &'a Chord<K>>) -> Self {
        let members = nodes.into_iter().filter(|chord| chord.is_member());
        let member = |chord: &'a Chord<K>| Member {
            config: chord.config(),
            table: chord.table(),
            owned_after: chord.owned_after(),
        };
        Members { members: members.map(|chord| (chord.me().node, member(chord))).collect() }
    }

    /// Number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn each(&self) -> impl Iterator<Item = &Member<'a>> + '_ {
        self.members.values()
    }

    fn is_live(&self, peer: &Peer) -> bool {
        self.members.contains_key(&peer.node)
    }

    /// The first live successor: Zave's `bestSucc`.
    fn best_successor(&self, member: &Member<'_>) -> Option<Peer> {
        member.table.successors.iter().find(|peer| self.is_live(peer)).copied()
    }

    /// The owner of a key: the first member at or after it.
    pub fn owner(&self, key: Identifier) -> Option<Peer> {
        let distance = |member: &&Member<'_>| member.config.ring.distance(key, member.table.me.id);
        self.each().min_by_key(distance).map(|member| member.table.me)
    }

    /// *OneLiveSuccessor* (Zave, section 5): every member has a live successor in its list.
    pub fn one_live_successor(&self) -> Result<(), RingViolation> {
        match self.each().find(|member| self.best_successor(member).is_none()) {
            None => Ok(()),
            Some(member) => {
                let me = member.table.me;
                let list = &member.table.successors;
                let sentence =
                    format!("expected a live successor of {me}, found that all of {} are dead", names(list));
                Err(RingViolation::at([&me].into_iter().chain(list), sentence))
            }
        }
    }

    /// The principals: members that are not skipped by any extended list (Zave, section 5).
    pub fn principals(&self) -> Vec<Peer> {
        let all: Vec<Peer> = self.each().map(|member| member.table.me).collect();
        let skipped = |peer: &Peer| self.each().any(|member| skips(member, peer));
        all.into_iter().filter(|peer| !skipped(peer)).collect()
    }

    /// *SufficientPrincipals*: there are at least `successors + 1` principals, or all members are
    /// principals if there are fewer.
    pub fn sufficient_principals(&self) -> Result<(), RingViolation> {
        let Some(list_length) = self.each().map(|member| member.config.successors).max() else {
            return Ok(());
        };
        let principals = self.principals();
        let least = (list_length + 1).min(self.len());
        if principals.len() >= least {
            return Ok(());
        }
        let found = names(&principals);
        let sentence = format!("expected {least} principals among {} members, found {found}", self.len());
        Err(RingViolation::at(&principals, sentence))
    }

    /// *NoDuplicates* and *OrderedSuccessorLists*: an extended list goes round the ring at most
    /// once and has no node twice.
    pub fn ordered_lists(&self) -> Result<(), RingViolation> {
        for member in self.each() {
            let ring = member.config.ring;
            let list = extended_list(member);
            // A member that is alone is its own successor.
            let is_alone = list.len() == 2 && list[0] == list[1];
            let distances: Vec<u64> =
                list.iter().map(|peer| ring.distance(member.table.me.id, peer.id)).collect();
            if !is_alone && !distances.is_sorted_by(|distance, next| distance < next) {
                let me = member.table.me;
                let found = names(&list[1..]);
                let sentence = format!("expected the list of {me} in the order of the ring, found {found}");
                return Err(RingViolation::at(&list, sentence));
            }
        }
        Ok(())
    }

    /// *AtLeastOneRing*, *AtMostOneRing*, *OrderedRing* and *ConnectedAppendages* (Zave 2012,
    /// section 3): following first live successors, all members reach the same cycle, which is
    /// ordered by identifiers and goes round once.
    pub fn one_ordered_ring(&self) -> Result<(), RingViolation> {
        let mut rings: BTreeSet<Vec<Peer>> = BTreeSet::new();
        for member in self.each() {
            rings.insert(self.ring_from(member)?);
        }
        if rings.len() > 1 {
            let texts: Vec<String> = rings.iter().map(|ring| names(ring)).collect();
            let sentence = format!("expected one ring, found {}: {}", texts.len(), texts.join(" and "));
            return Err(RingViolation::at(rings.iter().flatten(), sentence));
        }

        let Some(cycle) = rings.first() else { return Ok(()) };
        // Beginning at the smallest identifier, the identifiers of an ordered cycle only rise.
        if !cycle.is_sorted_by(|peer, next| peer.id < next.id) {
            let sentence = format!("expected a ring in the order of identifiers, found {}", names(cycle));
            return Err(RingViolation::at(cycle, sentence));
        }
        Ok(())
    }

    /// The cycle that a walk from this node reaches, beginning at its smallest identifier.
    fn ring_from(&self, member: &Member<'_>) -> Result<Vec<Peer>, RingViolation> {
        let mut walk: Vec<Peer> = Vec::from([member.table.me]);
        loop {
            let last = walk[walk.len() - 1];
            let successor = self.members.get(&last.node).and_then(|reached| self.best_successor(reached));
            let Some(next) = successor else {
                let me = member.table.me;
                let sentence =
                    format!("expected a way round the ring from {me}, found that it ends at {last}");
                return Err(RingViolation::at(&walk, sentence));
            };
            if let Some(begin) = walk.iter().position(|peer| *peer == next) {
                let mut cycle = walk.split_off(begin);
                // Peers are ordered by their identifiers.
                let smallest = (0..cycle.len()).min_by_key(|index| cycle[*index]).unwrap_or(0);
                cycle.rotate_left(smallest);
                return Ok(cycle);
            }
            walk.push(next);
        }
    }

    /// The *ideal* ring, which stabilization reaches when joins and failures pause: each member
    /// knows its exact predecessor and exactly its next successors.
    pub fn ideal(&self) -> Result<(), RingViolation> {
        let mut all: Vec<Peer> = self.each().map(|member| member.table.me).collect();
        all.sort();
        for (index, me) in all.iter().enumerate() {
            let member = self.members[&me.node];
            let others = (1..all.len()).map(|step| all[(index + step) % all.len()]);
            let mut expected: Vec<Peer> = others.take(member.config.successors).collect();
            if expected.is_empty() {
                expected.push(*me);
            }
            if member.table.successors != expected {
                let expected = names(&expected);
                let found = names(&member.table.successors);
                return Err(RingViolation::at(
                    [me],
                    format!("expected {me} to be followed by {expected}, found {found}"),
                ));
            }

            let before = all[(index + all.len() - 1) % all.len()];
            if member.table.predecessor != Some(before) {
                let found = member.table.predecessor.map_or(String::from("nobody"), |peer| format!("{peer}"));
                return Err(RingViolation::at([me], format!("expected {before} before {me}, found {found}")));
            }
        }
        Ok(())
    }

    /// No key is served by two nodes. Holds while no node crashes.
    pub fn one_owner(&self) -> Result<(), RingViolation> {
        // Each range ends at its owner. So two ranges overlap if one contains the other's owner.
        let owners = || self.each().filter(|member| member.owned_after.is_some());
        for member in self.each() {
            let Some(after) = member.owned_after else { continue };
            let ring = member.config.ring;
            let me = member.table.me;
            let is_inside = |other: &Peer| *other != me && ring.between(after, other.id, me.id);
            if let Some(other) = owners().map(|other| other.table.me).find(is_inside) {
                let key = other.id;
                let sentence = format!(
                    "expected one owner of key {key}, found {other} and {me}, which serves all after {after}"
                );
                return Err(RingViolation::at([&other, &me], sentence));
            }
        }
        Ok(())
    }

    /// Every key has an owner, because each member serves all keys after its predecessor. Holds
    /// when the ring is stable.
    pub fn every_key_owned(&self) -> Result<(), RingViolation> {
        for member in self.each() {
            let expected = member.table.predecessor.map(|peer| peer.id);
            if member.owned_after != expected {
                let me = member.table.me;
                let found = member.owned_after.map(|id| id.0);
                let expected = expected.map(|id| id.0);
                let sentence = format!("expected {me} to serve all after {expected:?}, found {found:?}");
                return Err(RingViolation::at([&me], sentence));
            }
        }
        Ok(())
    }
}

/// Whether a peer lies between two neighbours in the extended list of a member.
fn skips(member: &Member<'_>, peer: &Peer) -> bool {
    let ring = member.config.ring;
    extended_list(member)
        .array_windows()
        .any(|[from, to]| from != to && ring.between(from.id, peer.id, to.id))
}

fn extended_list(member: &Member<'_>) -> Vec<Peer> {
    core::iter::once(member.table.me).chain(member.table.successors.iter().copied()).collect()
}

fn names(peers: &[Peer]) -> String {
    let names: Vec<String> = peers.iter().map(|peer| format!("{peer}")).collect();
    format!("[{}]", names.join(", "))
}
