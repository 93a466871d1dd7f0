//! The rumours that a member spreads, each a limited number of times.
//!
//! A message has room for few rumours. Those that were sent least often go first, and among equals
//! the newest, so that many rumours do not delay new ones (SWIM, section 4.4). A rumour replaces an
//! older one about the same member, because it overrides it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;

use synod_machine::NodeId;

use super::types::Rumour;

/// The place of a rumour in the order of sending: the least often sent first, then the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Rank {
    /// The number of messages that have carried the rumour.
    sent: u32,
    /// The value of `Rumours::heard` when the rumour was added.
    heard: Reverse<u64>,
}

/// The rumours that are still spread.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Rumours {
    /// The rumour about each member, with its place in `order`.
    known: BTreeMap<NodeId, (Rank, Rumour)>,
    /// The members in `known`, in the order in which their rumours are sent.
    order: BTreeSet<(Rank, NodeId)>,
    /// Counts the rumours that were added.
    heard: u64,
}

impl Rumours {
    /// Adds a rumour, which replaces one about the same member.
    pub(super) fn push(&mut self, rumour: Rumour) {
        self.remove(rumour.node);
        self.heard += 1;
        let rank = Rank { sent: 0, heard: Reverse(self.heard) };
        self.order.insert((rank, rumour.node));
        self.known.insert(rumour.node, (rank, rumour));
    }

    /// Removes the rumour about a member.
    pub(super) fn remove(&mut self, node: NodeId) {
        if let Some((rank, _)) = self.known.remove(&node) {
            self.order.remove(&(rank, node));
        }
    }

    /// The rumour about a member, if it is still spread.
    pub fn about(&self, node: NodeId) -> Option<&Rumour> {
        self.known.get(&node).map(|(_, rumour)| rumour)
    }

    /// Copies at most `most` rumours into `out` for a message, without those about `except`. A
    /// rumour is removed after `transmissions` messages.
    pub(super) fn take(
        &mut self,
        most: usize,
        transmissions: u32,
        except: Option<NodeId>,
        out: &mut Vec<Rumour>,
    ) {
        if self.order.is_empty() {
            return;
        }
        let chosen: Vec<(Rank, NodeId)> =
            self.order.iter().filter(|(_, node)| Some(*node) != except).take(most).copied().collect();
        for (rank, node) in chosen {
            self.order.remove(&(rank, node));
            let taken = Rank { sent: rank.sent + 1, ..rank };
            let (known, rumour) = self.known.get_mut(&node).expect("every rumour in the order is stored");
            out.push(rumour.clone());
            *known = taken;
            if taken.sent < transmissions {
                self.order.insert((taken, node));
            } else {
                self.known.remove(&node);
            }
        }
    }

    /// Number of rumours.
    pub fn len(&self) -> usize {
        self.known.len()
    }

    /// Whether there are no rumours.
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::failure::swim::types::{Claim, Incarnation};

    fn rumour(node: u64, incarnation: u64) -> Rumour {
        Rumour { node: NodeId(node), incarnation: Incarnation(incarnation), claim: Claim::Left }
    }

    fn take(rumours: &mut Rumours, most: usize) -> Vec<u64> {
        let mut out = Vec::new();
        rumours.take(most, 3, None, &mut out);
        out.iter().map(|rumour| rumour.node.0).collect()
    }

    #[test]
    fn the_least_told_go_first_and_all_go_equally_often() {
        let mut rumours = Rumours::default();
        for node in 1..=3 {
            rumours.push(rumour(node, 1));
        }
        let told: Vec<Vec<u64>> = (0..6).map(|_| take(&mut rumours, 2)).collect();
        assert_eq!(told, [vec![3, 2], vec![1, 3], vec![2, 1], vec![3, 2], vec![1], vec![]]);
        assert!(rumours.is_empty());
    }

    #[test]
    fn what_is_newer_replaces_what_is_older() {
        let mut rumours = Rumours::default();
        rumours.push(rumour(1, 1));
        assert_eq!(take(&mut rumours, 2), [1]);
        rumours.push(rumour(1, 2));
        assert_eq!((rumours.len(), rumours.about(NodeId(1))), (1, Some(&rumour(1, 2))));
        assert_eq!((0..4).map(|_| take(&mut rumours, 2).len()).sum::<usize>(), 3);
    }
}
