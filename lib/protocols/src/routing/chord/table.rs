//! The routing table of a node: predecessor, successors and fingers.

use alloc::vec::Vec;

use synod_machine::NodeId;

use super::{Identifier, Peer, Ring, Routes};

/// The routing table of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Table {
    pub(super) ring: Ring,
    pub(super) me: Peer,
    /// The most successors that the node keeps.
    pub(super) kept: usize,
    pub(super) predecessor: Option<Peer>,
    /// Nearest first. Contains the node itself only if that is the only one.
    pub(super) successors: Vec<Peer>,
    /// One for each bit of an identifier; `None` if no other node is known for it.
    pub(super) fingers: Vec<Option<Peer>>,
}

impl Table {
    pub(super) fn new(ring: Ring, me: Peer, kept: usize) -> Self {
        let fingers = (0..ring.bits()).map(|_| None).collect();
        Table { ring, me, kept, predecessor: None, successors: Vec::new(), fingers }
    }

    /// The node before this one on the ring; `None` while it knows none.
    pub fn predecessor(&self) -> Option<Peer> {
        self.predecessor
    }

    /// The fingers. `fingers()[i]` is the first known node at or after `me + 2^i`.
    pub fn fingers(&self) -> &[Option<Peer>] {
        &self.fingers
    }

    /// The successors, nearest first.
    pub fn successors(&self) -> &[Peer] {
        &self.successors
    }

    /// The first successor.
    pub fn head(&self) -> Option<Peer> {
        self.successors.first().copied()
    }

    /// Replaces the successor list by `head`, followed by `rest`, which are the successors of
    /// `head`. The list ends where it would reach or pass this node.
    pub(super) fn set_successors(&mut self, head: Peer, rest: &[Peer]) {
        self.successors.clear();
        // The distance of the last entry from this node. It falls when the list wraps around.
        let mut last = 0;
        for peer in core::iter::once(&head).chain(rest) {
            let distance = self.ring.distance(self.me.id, peer.id);
            if distance <= last || self.successors.len() == self.kept {
                break;
            }
            last = distance;
            self.successors.push(*peer);
        }
        if self.successors.is_empty() {
            self.successors.push(self.me);
        }
    }

    /// Removes a dead node from successors and fingers. A dead predecessor stays until another node
    /// claims its place (`on_notify` in `keyed/stabilization.rs`).
    pub(super) fn forget(&mut self, node: NodeId) {
        self.successors.retain(|peer| peer.node != node);
        self.forget_finger(node);
    }

    pub(super) fn forget_finger(&mut self, node: NodeId) {
        for finger in &mut self.fingers {
            if finger.is_some_and(|peer| peer.node == node) {
                *finger = None;
            }
        }
    }

    /// Fills the table of a founder with the ideal entries.
    pub(super) fn init_founder(&mut self, founders: &[Peer]) {
        let mut others: Vec<Peer> =
            founders.iter().copied().filter(|peer| peer.node != self.me.node).collect();
        others.sort_by_key(|peer| self.ring.distance(self.me.id, peer.id));

        self.predecessor = Some(others.last().copied().unwrap_or(self.me));
        let head = others.first().copied().unwrap_or(self.me);
        self.set_successors(head, others.get(1..).unwrap_or_default());

        for index in 0..self.ring.bits() {
            let start = self.ring.finger_start(self.me.id, index);
            let nearest = others.iter().find(|peer| self.ring.up_to(self.me.id, start, peer.id));
            self.fingers[index as usize] = nearest.copied();
        }
    }
}

impl Routes for Table {
    fn me(&self) -> Peer {
        self.me
    }

    fn successors(&self) -> Vec<Peer> {
        self.successors.clone()
    }

    fn preceding(&self, key: Identifier, count: usize) -> Vec<Peer> {
        let known = self.fingers.iter().rev().flatten().chain(self.successors.iter());
        let mut nearer: Vec<Peer> =
            known.copied().filter(|peer| self.ring.between(self.me.id, peer.id, key)).collect();
        // Most fingers repeat the one before them, so this first `dedup` shortens the sort.
        nearer.dedup();
        nearer.sort_by_key(|peer| self.ring.distance(peer.id, key));
        nearer.dedup();
        nearer.truncate(count);
        nearer
    }
}
