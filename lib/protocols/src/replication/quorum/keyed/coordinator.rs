//! The coordinator of a client's request: it sends it to all nodes of a key and waits for enough
//! answers.
//!
//! A request goes through phases, and messages name their phase by a `Serial`. A read fetches R
//! copies, and then either writes the newest back to W nodes or repairs outdated copies. A
//! register's write (`Versions::Tags`) fetches R copies to choose a higher tag, and stores at W. A
//! write with vectors only stores; its *dot* names it by this node and a counter.
//!
//! A key has N nodes, its *preference list*. With *sloppy* quorums, another node *stands in* for
//! one that is silent, and keeps its copy as a *hint* for that *owner*. The coordinator may be
//! among the nodes that it asks, and then answers itself without a message.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};

use super::{
    Command, Fx, LocalAnswer, Message, Quorum, Reply, RingKey, Serial, Tag, Timer, VersionedValue, Versions,
    weight,
};
use crate::clocks::{Dot, Siblings, VersionVector};

/// A client's request in progress.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Operation<K> {
    id: RequestId,
    key: K,
    /// The key's nodes.
    preference: Vec<NodeId>,
    /// With sloppy quorums, each node that stands in for a silent one, with the node that it
    /// replaces.
    stand_ins: BTreeMap<NodeId, NodeId>,
    phase: Phase,
}

/// An `Operation` between two of its phases.
struct Request<K> {
    id: RequestId,
    key: K,
    preference: Vec<NodeId>,
    stand_ins: BTreeMap<NodeId, NodeId>,
}

impl<K> Request<K> {
    fn in_phase(self, phase: Phase) -> Operation<K> {
        let Request { id, key, preference, stand_ins } = self;
        Operation { id, key, preference, stand_ins, phase }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Phase {
    /// The coordinator waits for R copies. `copies` has the answers so far.
    Fetch { copies: BTreeMap<NodeId, VersionedValue>, purpose: Purpose },
    /// The coordinator sends `copy` to the nodes, and `stored_at` has those that have stored it.
    /// The client gets `reply` when these are W.
    Store { copy: VersionedValue, stored_at: BTreeSet<NodeId>, reply: Reply },
    /// The client has its answer, but nodes that answer late are still repaired. `copy` is the
    /// result of the read, and `copies` has the nodes that have answered.
    Repair { copy: VersionedValue, copies: BTreeSet<NodeId> },
}

/// The purpose of reading R copies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Purpose {
    Read,
    Write(Bytes),
}

impl<K: RingKey> Quorum<K> {
    /// Shows which nodes have answered the newest read and the newest write of each key, for the
    /// pictures, and which nodes the clients wait for.
    pub(super) fn inspect_operations(&self, view: &mut synod_machine::View) {
        let mut sets = BTreeMap::new();
        for Operation { key, phase, .. } in self.operations.values() {
            let (kind, answered): (_, Vec<&NodeId>) = match phase {
                Phase::Fetch { copies, purpose: Purpose::Read } => ("read", copies.keys().collect()),
                Phase::Store { stored_at, reply: Reply::Written { .. }, .. } => {
                    ("write", stored_at.iter().collect())
                }
                Phase::Fetch { .. } | Phase::Store { .. } | Phase::Repair { .. } => continue,
            };
            sets.insert(alloc::format!("_{kind} {key:?}"), answered);
        }
        for (name, answered) in sets {
            view.list(&name, answered);
        }

        // A write that has its quorum goes on to the last copy, but its client no longer waits.
        let is_open = |operation: &&Operation<K>| match &operation.phase {
            Phase::Store { stored_at, .. } => stored_at.len() < self.config.write,
            Phase::Fetch { .. } | Phase::Repair { .. } => true,
        };
        let silent = self.operations.values().filter(is_open).flat_map(Operation::silent);
        view.waits_for(silent.filter(|node| *node != self.me));
    }

    pub(super) fn command(&mut self, id: RequestId, command: Command<K, K::Value>, fx: &mut Fx<'_, K>) {
        match (command, self.config.versions) {
            (Command::Read { key }, _) => self.begin_fetch(id, key, Purpose::Read, fx),
            (Command::Write { key, value, .. }, Versions::Tags) => {
                self.begin_fetch(id, key, Purpose::Write(value.into()), fx)
            }
            (Command::Write { key, value, seen }, Versions::Vectors) => {
                self.write_with_vectors(id, key, value.into(), &seen, fx)
            }
        }
    }

    /// Registers a phase under a new serial, and arms its timers. The caller sends the requests.
    fn begin(&mut self, operation: Operation<K>, fx: &mut Fx<'_, K>) -> Serial {
        let serial = self.new_serial(fx);
        self.operations.insert(serial, operation);
        fx.arm(Timer::GiveUp(serial), self.config.give_up_after..=self.config.give_up_after);
        fx.arm(Timer::Again(serial), self.config.again_after..=self.config.again_after);
        serial
    }

    /// A new serial. The first one is random, so that late answers to requests from before a
    /// restart do not count. The shift leaves room to count up.
    fn new_serial(&mut self, fx: &mut Fx<'_, K>) -> Serial {
        if self.last_serial == Serial(0) {
            self.last_serial = Serial(fx.entropy() >> 1);
        }
        self.last_serial = Serial(self.last_serial.0 + 1);
        self.last_serial
    }

    /// Begins a read, or the first phase of a register's write: asks the key's nodes for their
    /// copies.
    fn begin_fetch(&mut self, id: RequestId, key: K, purpose: Purpose, fx: &mut Fx<'_, K>) {
        let preference = self.preference(&key);
        let phase = Phase::Fetch { copies: BTreeMap::new(), purpose };
        let serial = self.begin(Operation { id, key, preference, stand_ins: BTreeMap::new(), phase }, fx);
        self.send_requests(serial, fx);
    }

    /// A write with vectors: it is stored in this node's own copy and then sent to the others.
    fn write_with_vectors(
        &mut self,
        id: RequestId,
        key: K,
        value: Bytes,
        seen: &VersionVector,
        fx: &mut Fx<'_, K>,
    ) {
        let preference = self.preference(&key);
        if !preference.contains(&self.me) {
            fx.reply(id, Reply::NotAReplica { preference });
            return;
        }

        let mut siblings = match self.copies.get(&key) {
            Some(VersionedValue::Siblings(siblings)) => siblings.clone(),
            _ => Siblings::default(),
        };
        // A genuine context comes from a read, so implausibly high counters in it are ignored.
        let seen = seen.credible_to(siblings.context()).map(|(node, counter)| (*node, counter)).collect();
        let dot: Dot = siblings.put(self.me, &seen, value);
        let copy = VersionedValue::Siblings(siblings);
        let reply = Reply::Written { dot: Some(dot) };
        // Each of the key's N nodes can add siblings without knowing of the others, so each may
        // fill only an Nth of the limit.
        if weight(&copy) > K::SIBLINGS_BYTES_MAX / self.config.copies {
            fx.reply(id, Reply::Full);
            return;
        }

        let phase = Phase::Store { copy, stored_at: BTreeSet::new(), reply };
        let serial = self.begin(Operation { id, key, preference, stand_ins: BTreeMap::new(), phase }, fx);
        // This node stores its own copy first. The dot must never be used again, so it must be
        // durable before others see it.
        self.send_copies(serial, fx);
    }

    /// Sends the requests of the current phase to all nodes that have not answered.
    fn send_requests(&mut self, serial: Serial, fx: &mut Fx<'_, K>) {
        let Some(operation) = self.operations.get(&serial) else { return };
        let key = operation.key.clone();
        let phase = operation.phase.clone();
        let asked: Vec<NodeId> = operation.asked().collect();
        for node in asked {
            let owes_copy = match &phase {
                Phase::Fetch { copies, .. } => !copies.contains_key(&node),
                Phase::Repair { copies, .. } => !copies.contains(&node),
                Phase::Store { .. } => false,
            };
            if owes_copy {
                self.fetch_copy(node, serial, &key, fx);
            }
        }
        if let Phase::Store { .. } = phase {
            self.send_copies(serial, fx);
        }
    }

    fn fetch_copy(&mut self, node: NodeId, serial: Serial, key: &K, fx: &mut Fx<'_, K>) {
        if node == self.me {
            let copy = self.merged_copy(key);
            self.answer_self(LocalAnswer::Fetched { serial, copy }, fx);
        } else {
            fx.send(node, Message::Fetch { serial, key: key.clone() });
        }
    }

    /// Sends the copy to all nodes that have not stored it. With vectors, messages wait until this
    /// node's own copy is durable, if it has one.
    fn send_copies(&mut self, serial: Serial, fx: &mut Fx<'_, K>) {
        let Some(operation) = self.operations.get(&serial) else { return };
        let Phase::Store { copy, stored_at, .. } = &operation.phase else { return };
        let key = operation.key.clone();
        let copy = copy.clone();
        // Each receiver, and the node that it stands in for.
        let lacking = operation.asked().filter(|node| !stored_at.contains(node));
        let to: Vec<(NodeId, Option<NodeId>)> =
            lacking.map(|node| (node, operation.owner_for(node))).collect();

        let me = self.me;
        // The write that stores this node's own copy; `None` if this node is no receiver, or has no
        // room for a hint.
        let own_write = match to.iter().find(|(node, _)| *node == me) {
            Some((_, owner)) => self.accept(*owner, &key, &copy, fx),
            None => None,
        };
        if own_write.is_some() {
            self.answer_self(LocalAnswer::Stored { serial }, fx);
        }

        for (node, owner) in to.into_iter().filter(|(node, _)| *node != me) {
            let message =
                Message::Store { serial: Some(serial), key: key.clone(), copy: copy.clone(), owner };
            match own_write {
                Some(ticket) if self.config.versions == Versions::Vectors => {
                    fx.hold(ticket, |fx| fx.send(node, message));
                }
                _ => fx.send(node, message),
            }
        }
    }

    pub(super) fn on_fetched(
        &mut self,
        from: NodeId,
        serial: Serial,
        copy: VersionedValue,
        fx: &mut Fx<'_, K>,
    ) {
        let needed = self.config.read;
        let Some(operation) = self.operations.get_mut(&serial) else { return };
        if !operation.asked().any(|node| node == from) {
            fx.note("quorum.answers_strange", 1);
            return;
        }

        let key = operation.key.clone();
        match &mut operation.phase {
            Phase::Fetch { copies, .. } => {
                copies.insert(from, copy);
                if copies.len() >= needed {
                    self.end_fetch(serial, fx);
                }
            }
            Phase::Repair { copy: newest, copies } => {
                copies.insert(from);
                let all_answered = copies.len() >= operation.preference.len();
                if copy.lacks(newest) {
                    let newest = newest.clone();
                    self.repair(from, &key, newest, fx);
                }
                if all_answered {
                    self.end(serial, fx);
                }
            }
            Phase::Store { .. } => {}
        }
    }

    /// Goes on once R copies have arrived. A write stores its value with a higher tag than they
    /// have, and a read takes the newest value.
    fn end_fetch(&mut self, serial: Serial, fx: &mut Fx<'_, K>) {
        let Some(Operation { id, key, preference, stand_ins, phase }) = self.operations.remove(&serial)
        else {
            return;
        };
        let Phase::Fetch { copies, purpose } = phase else { return };
        fx.disarm(Timer::Again(serial));
        fx.disarm(Timer::GiveUp(serial));

        let mut newest = VersionedValue::Nothing;
        for copy in copies.values() {
            newest.merge(copy);
        }

        let request = Request { id, key, preference, stand_ins };
        match purpose {
            Purpose::Write(value) => {
                let tag = Tag { counter: newest.tag().counter + 1, node: self.me, nonce: fx.entropy() };
                let copy = VersionedValue::Tagged { tag, value };
                let phase =
                    Phase::Store { copy, stored_at: BTreeSet::new(), reply: Reply::Written { dot: None } };
                let serial = self.begin(request.in_phase(phase), fx);
                self.send_copies(serial, fx);
            }
            Purpose::Read => self.conclude_read(request, &copies, newest, serial, fx),
        }
    }

    /// Answers a read with the `newest` of the fetched `copies`. A register with write-back first
    /// stores that at W nodes, unless so many have it already.
    fn conclude_read(
        &mut self,
        request: Request<K>,
        copies: &BTreeMap<NodeId, VersionedValue>,
        newest: VersionedValue,
        serial: Serial,
        fx: &mut Fx<'_, K>,
    ) {
        let reply = Reply::Values { values: newest.values(), context: newest.context() };
        let up_to_date = || copies.iter().filter(|(_, copy)| !copy.lacks(&newest)).map(|(node, _)| *node);
        let writes_back = self.config.versions == Versions::Tags && self.config.write_back;
        let has_quorum = up_to_date().count() >= self.config.write;
        if writes_back && newest != VersionedValue::Nothing && !has_quorum {
            fx.note("quorum.written_back", 1);
            let phase = Phase::Store { copy: newest.clone(), stored_at: up_to_date().collect(), reply };
            let serial = self.begin(request.in_phase(phase), fx);
            self.send_copies(serial, fx);
        } else {
            fx.reply(request.id, reply);
            self.repair_late(request, copies, newest, serial, fx);
        }
    }

    /// Repairs outdated copies after the client was answered, also those that arrive later.
    fn repair_late(
        &mut self,
        request: Request<K>,
        copies: &BTreeMap<NodeId, VersionedValue>,
        newest: VersionedValue,
        serial: Serial,
        fx: &mut Fx<'_, K>,
    ) {
        if !self.config.read_repair {
            return;
        }
        let phase = Phase::Repair { copy: newest.clone(), copies: copies.keys().copied().collect() };
        let operation = request.in_phase(phase);
        let behind: Vec<NodeId> =
            copies.iter().filter(|(_, copy)| copy.lacks(&newest)).map(|(node, _)| *node).collect();
        for node in behind {
            self.repair(node, &operation.key, newest.clone(), fx);
        }

        // The phase keeps the serial of the fetch, which the late answers carry. They are awaited
        // only briefly, and not requested again.
        if copies.len() < operation.preference.len() {
            self.operations.insert(serial, operation);
            fx.arm(Timer::GiveUp(serial), self.config.again_after..=self.config.again_after);
        }
    }

    fn repair(&mut self, node: NodeId, key: &K, copy: VersionedValue, fx: &mut Fx<'_, K>) {
        // A node that stands in for another has no copy of its own.
        if !self.preference(key).contains(&node) {
            return;
        }
        fx.note("quorum.repaired", 1);
        if node == self.me {
            self.merge(key, &copy, fx);
        } else {
            fx.send(node, Message::Store { serial: None, key: key.clone(), copy, owner: None });
        }
    }

    pub(super) fn on_stored(&mut self, from: NodeId, serial: Serial, fx: &mut Fx<'_, K>) {
        let needed = self.config.write;
        let Some(operation) = self.operations.get_mut(&serial) else { return };
        if !operation.asked().any(|node| node == from) {
            fx.note("quorum.answers_strange", 1);
            return;
        }
        let total = operation.preference.len();
        let Operation { id, phase: Phase::Store { stored_at, reply, .. }, .. } = operation else { return };

        let before = stored_at.len();
        stored_at.insert(from);
        let count = stored_at.len();
        let completes_quorum = before < needed && count >= needed;
        if completes_quorum {
            fx.reply(*id, reply.clone());
        }
        // The other nodes are still asked until the request times out: each further copy allows one
        // more failure.
        if count >= total {
            self.end(serial, fx);
        }
    }

    /// Repeats the requests to nodes that have not answered. With sloppy quorums others are asked
    /// in their place.
    pub(super) fn on_retry_timer(&mut self, serial: Serial, fx: &mut Fx<'_, K>) {
        if self.config.sloppy {
            self.find_stand_ins(serial, fx);
        }
        if self.operations.contains_key(&serial) {
            fx.arm(Timer::Again(serial), self.config.again_after..=self.config.again_after);
            self.send_requests(serial, fx);
        }
    }

    /// Gives each silent node that has no stand-in yet the next node on the ring that was not asked
    /// (sloppy quorum).
    fn find_stand_ins(&mut self, serial: Serial, fx: &mut Fx<'_, K>) {
        let Some(operation) = self.operations.get(&serial) else { return };
        let silent: Vec<NodeId> = operation.silent().collect();
        let replaced: Vec<NodeId> = operation.stand_ins.values().copied().collect();
        let all = self.ring.replicas(operation.key.position(&self.ring), self.ring.members().count());
        let asked: BTreeSet<NodeId> = operation.asked().collect();
        let mut free = all.into_iter().filter(|node| !asked.contains(node));

        let mut added = Vec::new();
        for owner in silent.into_iter().filter(|owner| !replaced.contains(owner)) {
            if let Some(node) = free.next() {
                added.push((node, owner));
            }
        }
        fx.note("quorum.stand_ins", added.len() as u64);
        if let Some(operation) = self.operations.get_mut(&serial) {
            operation.stand_ins.extend(added);
        }
    }

    pub(super) fn on_give_up_timer(&mut self, serial: Serial, fx: &mut Fx<'_, K>) {
        let needed = self.config.write;
        let Some(operation) = self.operations.get(&serial) else { return };
        let answered = match &operation.phase {
            Phase::Fetch { .. } => false,
            Phase::Store { stored_at, .. } => stored_at.len() >= needed,
            Phase::Repair { .. } => true,
        };
        if !answered {
            let id = operation.id;
            fx.note("quorum.unavailable", 1);
            fx.reply(id, Reply::Unavailable);
        }
        self.end(serial, fx);
    }

    fn end(&mut self, serial: Serial, fx: &mut Fx<'_, K>) {
        self.operations.remove(&serial);
        fx.disarm(Timer::Again(serial));
        fx.disarm(Timer::GiveUp(serial));
    }
}

impl<K> Operation<K> {
    pub(super) fn key(&self) -> &K {
        &self.key
    }

    /// The key's nodes and those that stand in for them.
    fn asked(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.preference.iter().chain(self.stand_ins.keys()).copied()
    }

    /// The node that `node` stands in for; `None` if it is one of the key's own nodes.
    fn owner_for(&self, node: NodeId) -> Option<NodeId> {
        self.stand_ins.get(&node).copied()
    }

    /// The key's nodes that have not answered in this phase.
    fn silent(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.preference.iter().copied().filter(|node| match &self.phase {
            Phase::Fetch { copies, .. } => !copies.contains_key(node),
            Phase::Store { stored_at, .. } => !stored_at.contains(node),
            Phase::Repair { .. } => false,
        })
    }
}
