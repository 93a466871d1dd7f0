//! Linearizable and sequential: a sequencer puts operations into one order.

use alloc::vec::Vec;

use synod_machine::{NodeId, RequestId};

use super::{Body, Command, Fx, Level, Replica, Reply, Timer};

/// An operation of this node's client that waits for the total order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiting {
    serial: u64,
    /// The request to answer; `None` if it was answered already.
    client: Option<RequestId>,
    command: Command,
    /// A read that gets no place in the order, but waits for the writes before it.
    is_local: bool,
}

impl Replica {
    /// Gives an operation its place in the total order, or answers a read that needs none.
    pub(super) fn order(&mut self, id: RequestId, command: Command, fx: &mut Fx<'_>) {
        let (is_read, has_fast_writes) = (command.is_read(), self.config.has_fast_writes());
        let is_local = is_read && self.config.level == Level::Sequential;
        if is_local && (!has_fast_writes || self.waiting.is_empty()) {
            return fx.reply(id, self.result(command));
        }
        let is_answered = has_fast_writes && !is_read;
        self.serial += 1;
        let (serial, client) = (self.serial, (!is_answered).then_some(id));
        self.waiting.push_back(Waiting { serial, client, command, is_local });
        if is_answered {
            fx.reply(id, Reply::Written);
        } else {
            fx.arm(Timer::GiveUp(serial), self.config.patience..=self.config.patience);
        }
        match self.sequencer() {
            _ if is_local => {}
            sequencer if sequencer == self.me => self.sequence(self.me, command, fx),
            sequencer => self.send(sequencer, Body::Request(command), fx),
        }
    }

    /// The sequencer's part: this operation is the next. A write goes to all nodes, and a read only
    /// to its origin.
    pub(super) fn sequence(&mut self, origin: NodeId, command: Command, fx: &mut Fx<'_>) {
        let concerned = |node: NodeId| node == origin || !command.is_read();
        for peer in self.peers.clone().into_iter().filter(|peer| concerned(*peer)) {
            self.send(peer, Body::Order { origin, command }, fx);
        }
        if concerned(self.me) {
            self.deliver(origin, command, fx);
        }
    }

    /// The next operation of the total order takes effect here.
    pub(super) fn deliver(&mut self, origin: NodeId, command: Command, fx: &mut Fx<'_>) {
        if let Command::Write(key, value) = command {
            self.store(key, value);
        }
        if origin != self.me {
            return;
        }
        let is_it = |waiting: &Waiting| !waiting.is_local && waiting.command == command;
        let Some(index) = self.waiting.iter().position(is_it) else { return fx.note("memory.nonsense", 1) };
        // Operations of one node keep their order, so there is none before it, unless a peer has
        // sent nonsense in its place.
        let lost: Vec<Waiting> = self.waiting.drain(..index).collect();
        lost.into_iter().for_each(|waiting| finish(waiting, Reply::Unavailable, fx));
        let mut next = self.waiting.pop_front();
        while let Some(waiting) = next {
            let reply = self.result(waiting.command);
            finish(waiting, reply, fx);
            // Reads that waited only for this write.
            let is_free = self.waiting.front().is_some_and(|waiting| waiting.is_local);
            next = if is_free { self.waiting.pop_front() } else { None };
        }
    }

    /// The client has waited long enough. Its operation may still take effect.
    pub(super) fn give_up(&mut self, serial: u64, fx: &mut Fx<'_>) {
        let waiting = self.waiting.iter_mut().find(|waiting| waiting.serial == serial);
        if let Some(id) = waiting.and_then(|waiting| waiting.client.take()) {
            fx.note("memory.unavailable", 1);
            fx.reply(id, Reply::Unavailable);
        }
    }

    /// The reply to an operation that takes effect now.
    fn result(&self, command: Command) -> Reply {
        match command {
            Command::Read(key) => Reply::Value(self.value(key)),
            Command::Write(..) => Reply::Written,
        }
    }
}

/// Answers the client, if it still waits.
fn finish(waiting: Waiting, reply: Reply, fx: &mut Fx<'_>) {
    if let Some(id) = waiting.client {
        fx.disarm(Timer::GiveUp(waiting.serial));
        fx.reply(id, reply);
    }
}
