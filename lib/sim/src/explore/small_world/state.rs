//! [`State`]: the state of a small world, cheap to copy and to hash.
//!
//! An action changes one node and a few messages. So nodes, messages and the history are
//! reference-counted, carry their own hash, and are shared with the state before. Messages are kept
//! in an order that does not depend on the order in which they were sent, so that states which
//! differ only in that are equal.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use synod_machine::{Machine, Mono, NodeId, Runner, SendId, Ticket};

use super::super::{FastHasher, fingerprint};
use super::{Budgets, Explorable, History};

/// A state of a small world. Properties see it as a [`StateView`](super::StateView).
pub struct State<M: Machine, H> {
    pub(super) nodes: Vec<Arc<Node<M>>>,
    /// Messages in flight, by receiver and sender, and then in order on FIFO links, otherwise by
    /// hash.
    pub(super) network: Vec<Arc<Envelope<M>>>,
    pub(super) left: Budgets,
    pub(super) history: Arc<HistoryValue<H>>,
    /// The message of a machine that panicked.
    pub(super) panic: Option<Arc<str>>,
    /// The number of sends, for diagrams. It is not part of the fingerprint.
    pub(super) sends: u64,
}

impl<M: Machine, H> Clone for State<M, H> {
    fn clone(&self) -> Self {
        State {
            nodes: self.nodes.clone(),
            network: self.network.clone(),
            left: self.left,
            history: Arc::clone(&self.history),
            panic: self.panic.clone(),
            sends: self.sends,
        }
    }
}

impl<M: Explorable, H: History> State<M, H> {
    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = FastHasher::default();
        self.nodes.iter().for_each(|node| hasher.write_u64(node.hash));
        hasher.write_u64(self.network.len() as u64);
        self.network.iter().for_each(|envelope| hasher.write_u64(envelope.hash));
        self.left.hash(&mut hasher);
        hasher.write_u64(self.history.hash);
        hasher.write_u8(u8::from(self.panic.is_some()));
        hasher.finish()
    }

    /// Adds a message to those in flight.
    pub(super) fn send(&mut self, envelope: Envelope<M>, fifo: bool) {
        let key = envelope.key(fifo);
        let index = self.network.partition_point(|other| other.key(fifo) <= key);
        self.network.insert(index, Arc::new(envelope));
    }
}

/// A message in flight.
pub(super) struct Envelope<M: Machine> {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) message: M::Message,
    pub(super) hash: u64,
    /// The hash under each permutation of interchangeable nodes.
    pub(super) renamed: Box<[u64]>,
    pub(super) id: SendId,
}

impl<M: Machine> Envelope<M> {
    pub(super) fn new(id: SendId, from: NodeId, to: NodeId, message: M::Message) -> Self {
        let hash = fingerprint(&(from, to, &message));
        Envelope { from, to, message, hash, renamed: Box::default(), id }
    }

    fn key(&self, fifo: bool) -> (NodeId, NodeId, u64) {
        (self.to, self.from, if fifo { 0 } else { self.hash })
    }
}

/// The value of the history.
pub(super) struct HistoryValue<H> {
    pub(super) value: H,
    hash: u64,
    /// The hash under each permutation of interchangeable nodes.
    pub(super) renamed: Box<[u64]>,
}

impl<H: History> HistoryValue<H> {
    pub(super) fn new(value: H) -> Self {
        HistoryValue { hash: fingerprint(&value), value, renamed: Box::default() }
    }
}

/// A node: its process, if it is up, and its disk.
pub(super) struct Node<M: Machine> {
    pub(super) machine: Option<M>,
    pub(super) runner: Runner<M>,
    pub(super) durable: Vec<(Ticket, M::Write)>,
    pub(super) unsynced: Vec<(Ticket, M::Write)>,
    /// The number of client commands received.
    pub(super) asked: usize,
    /// Whether the last of them was answered.
    pub(super) answered: bool,
    /// The number of draws of entropy.
    pub(super) drawn: u64,
    /// The reading of its clock.
    pub(super) now: Mono,
    pub(super) hash: u64,
    /// The hash under each permutation of interchangeable nodes.
    pub(super) renamed: Box<[u64]>,
}

impl<M: Machine + Clone> Clone for Node<M> {
    fn clone(&self) -> Self {
        Node {
            machine: self.machine.clone(),
            runner: self.runner.clone(),
            durable: self.durable.clone(),
            unsynced: self.unsynced.clone(),
            asked: self.asked,
            answered: self.answered,
            drawn: self.drawn,
            now: self.now,
            hash: self.hash,
            renamed: Box::default(),
        }
    }
}

impl<M: Explorable> Node<M> {
    /// A node that never ran.
    pub(super) fn new() -> Self {
        Node {
            machine: None,
            runner: Runner::new(Ticket(0)),
            durable: Vec::new(),
            unsynced: Vec::new(),
            asked: 0,
            answered: true,
            drawn: 0,
            now: Mono::ZERO,
            hash: 0,
            renamed: Box::default(),
        }
    }

    pub(super) fn up(&self) -> bool {
        self.machine.is_some()
    }

    /// Updates the hash, after all changes.
    pub(super) fn update_hash(&mut self) {
        let mut hasher = FastHasher::default();
        self.machine.hash(&mut hasher);
        self.runner.hash(&mut hasher);
        self.durable.hash(&mut hasher);
        self.unsynced.hash(&mut hasher);
        (self.asked, self.answered, self.drawn, self.now).hash(&mut hasher);
        self.hash = hasher.finish();
    }

    /// Ends the process. The oldest `kept` of the unsynced writes survive.
    pub(super) fn crash(&mut self, kept: usize) {
        self.unsynced.truncate(kept);
        self.durable.append(&mut self.unsynced);
        self.machine = None;
        self.runner = Runner::new(Ticket(self.runner.durable().0 + kept as u64));
    }

    /// Ends the process, and deletes the disk.
    pub(super) fn wipe(&mut self) {
        self.crash(0);
        self.durable.clear();
        self.runner = Runner::new(Ticket(0));
    }
}
