//! A node's log, with the messages and events that wait until a record is durable, and the messages
//! that the node sends to itself.

use alloc::collections::{BTreeMap, VecDeque};

use synod_machine::{Effects, Machine, NodeId, Ticket};

use super::{Event, TransactionId};

/// A message of type `T` to this node itself, or an event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Local<T> {
    Message(T),
    Event(Event),
}

/// The records that are not durable yet, and what waits for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Journal<T> {
    /// The newest record about each transaction, until it is durable.
    pub(super) unsynced: BTreeMap<TransactionId, Ticket>,
    /// The local messages and events, each with the record that must be durable first.
    pub(super) local: VecDeque<(Option<Ticket>, Local<T>)>,
    /// Records since the last checkpoint.
    pub records: usize,
}

impl<T> Default for Journal<T> {
    fn default() -> Self {
        Journal { unsynced: BTreeMap::new(), local: VecDeque::new(), records: 0 }
    }
}

impl<T> Journal<T> {
    /// Writes a record. If the log has more than `records_max`, a checkpoint replaces it.
    pub fn write<M: Machine>(
        &mut self,
        transaction: TransactionId,
        record: M::Write,
        records_max: usize,
        checkpoint: impl FnOnce() -> M::Write,
        fx: &mut Effects<'_, M>,
    ) {
        let mut ticket = fx.write(record);
        self.records += 1;
        if self.records > records_max {
            ticket = fx.write(checkpoint());
            fx.forget(ticket);
            self.records = 1;
        }
        self.unsynced.insert(transaction, ticket);
    }

    /// The newest record about a transaction, if it is not durable yet.
    pub fn unsynced(&self, transaction: TransactionId) -> Option<Ticket> {
        self.unsynced.get(&transaction).copied()
    }

    /// Sends a message about a transaction, or delivers it locally if it is for this node. If
    /// `forced`, it waits until the transaction's newest record is durable.
    pub fn send<M: Machine<Message = T>>(
        &mut self,
        (me, to): (NodeId, NodeId),
        transaction: TransactionId,
        message: T,
        forced: bool,
        fx: &mut Effects<'_, M>,
    ) {
        let after = self.unsynced(transaction).filter(|_| forced);
        if to == me {
            self.local.push_back((after, Local::Message(message)));
            return;
        }
        match after {
            Some(ticket) => fx.hold(ticket, |fx| fx.send(to, message)),
            None => fx.send(to, message),
        }
    }

    /// Emits an event once the newest record about its transaction is durable.
    pub fn emit(&mut self, event: Event) {
        self.local.push_back((self.unsynced(event.transaction()), Local::Event(event)));
    }

    /// Records that the writes up to `durable` are durable.
    pub fn confirm(&mut self, durable: Ticket) {
        self.unsynced.retain(|_, ticket| *ticket > durable);
    }

    /// The next local message or event that does not wait for the disk any more. `durable` is the
    /// ticket of this step, if it has one.
    pub fn next_local(&mut self, durable: Option<Ticket>) -> Option<Local<T>> {
        let ready = self.local.iter().position(|(after, _)| *after <= durable)?;
        self.local.remove(ready).map(|(_, local)| local)
    }
}
