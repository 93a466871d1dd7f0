//! A node's log, with the messages and events that wait until a record is durable, and the messages
//! that the node sends to itself.
//!
//! All three commit protocols use it. A driver can hold a message to a peer until a write is
//! durable, but it cannot hold an event or a message that stays within the node. These wait in the
//! journal's queue, which the node empties with `next_local` at the end of each step.

use alloc::collections::{BTreeMap, VecDeque};

use synod_machine::{Effects, Machine, NodeId, Ticket};

use super::{Event, TransactionId};

/// A message of type `T` to this node itself, or an event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Local<T> {
    Message(T),
    Event(Event),
}

/// A local message or an event in the journal's queue.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiting<T> {
    /// The record that must be durable first, if there is one.
    pub after: Option<Ticket>,
    pub local: Local<T>,
}

/// The records that are not durable yet, and what waits for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Journal<T> {
    /// The newest record about each transaction, until it is durable.
    pub(super) unsynced: BTreeMap<TransactionId, Ticket>,
    /// The local messages and events, oldest first.
    pub(super) local: VecDeque<Waiting<T>>,
    /// The number of records in the log, which begins with the last checkpoint if there is one.
    pub records: usize,
}

impl<T> Default for Journal<T> {
    fn default() -> Self {
        Journal { unsynced: BTreeMap::new(), local: VecDeque::new(), records: 0 }
    }
}

impl<T> Journal<T> {
    /// Writes a record. If the log then has more than `records_max`, a checkpoint replaces the
    /// whole log. So the state that `checkpoint` returns must already include this record.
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

    /// The ticket of the newest record about a transaction, if that is not durable yet.
    pub fn unsynced(&self, transaction: TransactionId) -> Option<Ticket> {
        self.unsynced.get(&transaction).copied()
    }

    /// Sends a message about a transaction, or delivers it locally if it is for this node. If
    /// `forced`, it waits until the transaction's newest record is durable.
    pub fn send<M: Machine<Message = T>>(
        &mut self,
        me: NodeId,
        to: NodeId,
        transaction: TransactionId,
        message: T,
        forced: bool,
        fx: &mut Effects<'_, M>,
    ) {
        let after = if forced { self.unsynced(transaction) } else { None };
        if to == me {
            self.local.push_back(Waiting { after, local: Local::Message(message) });
            return;
        }
        match after {
            Some(ticket) => fx.hold(ticket, |fx| fx.send(to, message)),
            None => fx.send(to, message),
        }
    }

    /// Emits an event once the newest record about its transaction is durable.
    pub fn emit(&mut self, event: Event) {
        let after = self.unsynced(event.transaction());
        self.local.push_back(Waiting { after, local: Local::Event(event) });
    }

    /// Records that the writes up to `durable` are durable.
    pub fn confirm(&mut self, durable: Ticket) {
        self.unsynced.retain(|_, ticket| *ticket > durable);
    }

    /// Removes the next local message or event that does not wait for the disk any more. `durable`
    /// is the ticket of this step's `Input::Durable`, and `None` in any other step.
    pub fn next_local(&mut self, durable: Option<Ticket>) -> Option<Local<T>> {
        // `None` is less than any ticket, so what waits for no record is always ready.
        let ready = self.local.iter().position(|waiting| waiting.after <= durable)?;
        self.local.remove(ready).map(|waiting| waiting.local)
    }
}
