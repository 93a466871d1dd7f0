//! The linearizable and the sequential level: a sequencer puts operations into one order.
//!
//! A node sends its client's operation to the sequencer, and answers when it comes back in the
//! order. At the sequential level reads are *local*: they get no place in the order. With *fast
//! writes* a write is answered before it has its place, so a local read must wait until the node's
//! earlier writes have come back.

use synod_machine::{NodeId, RequestId};

use super::{Body, Command, Fx, Level, Replica, Reply, Timer};

/// An operation of this node's client that waits for the total order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiting {
    /// The number that identifies it in `Timer::GiveUp`.
    serial: u64,
    /// The request to answer; `None` if it was answered already.
    client: Option<RequestId>,
    command: Command,
    /// Whether it is a read that gets no place in the order, but waits for the writes before it.
    is_local: bool,
}

impl Replica {
    /// Gives an operation its place in the total order, or answers a read that needs none.
    pub(super) fn order(&mut self, id: RequestId, command: Command, fx: &mut Fx<'_>) {
        let is_read = command.is_read();
        let has_fast_writes = self.config.has_fast_writes();
        let is_local = is_read && self.config.level == Level::Sequential;
        if is_local && (!has_fast_writes || self.waiting.is_empty()) {
            fx.reply(id, self.result(command));
            return;
        }

        let is_answered = has_fast_writes && !is_read;
        self.serial += 1;
        let serial = self.serial;
        let client = if is_answered { None } else { Some(id) };
        self.waiting.push_back(Waiting { serial, client, command, is_local });
        if is_answered {
            fx.reply(id, Reply::Written);
        } else {
            fx.arm(Timer::GiveUp(serial), self.config.patience..=self.config.patience);
        }

        if is_local {
            return;
        }
        let sequencer = self.sequencer();
        if sequencer == self.me {
            self.sequence(self.me, command, fx);
        } else {
            self.send(sequencer, Body::Request(command), fx);
        }
    }

    /// Makes an operation the next in the total order. Only the sequencer does this. A write goes
    /// to all nodes, and a read only to its origin.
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

        let is_delivered = |waiting: &Waiting| !waiting.is_local && waiting.command == command;
        let Some(index) = self.waiting.iter().position(is_delivered) else {
            fx.note("memory.nonsense", 1);
            return;
        };
        // The operations of one node keep their order, so this one is the oldest that waits. An
        // older one is left only if a peer has sent nonsense in its place, and then it fails.
        for lost in self.waiting.drain(..index) {
            finish(lost, Reply::Unavailable, fx);
        }

        if let Some(delivered) = self.waiting.pop_front() {
            finish(delivered, self.result(command), fx);
        }
        // The local reads that come next have waited only for this write.
        while let Some(read) = self.waiting.pop_front_if(|waiting| waiting.is_local) {
            let reply = self.result(read.command);
            finish(read, reply, fx);
        }
    }

    /// Tells a client that its operation has timed out. The operation stays in `waiting`, because
    /// it may still take effect.
    pub(super) fn give_up(&mut self, serial: u64, fx: &mut Fx<'_>) {
        let waiting = self.waiting.iter_mut().find(|waiting| waiting.serial == serial);
        if let Some(waiting) = waiting
            && let Some(id) = waiting.client.take()
        {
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
