//! Permutations of node ids, for state-space exploration that treats participants as
//! interchangeable (symmetry reduction).

use alloc::collections::BTreeMap;

use synod_machine::{NodeId, Rename};

use super::journal::{Journal, Local, Waiting};
use super::{Command, Coordinated, Event, LogState, Outcome, Prepared, Reply, Resource, TransactionId, Vote};

/// Implements `Rename` for types that contain no node ids.
macro_rules! names_nobody {
    ($($type:ty),*) => {
        $(impl Rename for $type {
            fn rename(&mut self, _: &dyn Fn(NodeId) -> NodeId) {}
        })*
    };
}

names_nobody!(Outcome, Vote, Reply);

impl Rename for TransactionId {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let TransactionId { coordinator, number: _ } = self;
        coordinator.rename(names);
    }
}

/// Renames the keys of a map whose values contain no ids.
pub fn rename_keys<W>(map: &mut BTreeMap<NodeId, W>, names: &dyn Fn(NodeId) -> NodeId) {
    *map = core::mem::take(map).into_iter().map(|(node, value)| (names(node), value)).collect();
}

impl<W> Rename for Command<W> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let Command::Commit { number: _, work } = self;
        rename_keys(work, names);
    }
}

impl Rename for Event {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let (Event::Voted(transaction, _) | Event::Decided(transaction, _) | Event::InDoubt(transaction)) =
            self;
        transaction.rename(names);
    }
}

impl Rename for Coordinated {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let Coordinated { outcome: _, told } = self;
        told.rename(names);
    }
}

impl<W> Rename for Prepared<W> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let Prepared { work: _, peers } = self;
        peers.rename(names);
    }
}

/// The resource contains no node ids.
impl<R: Resource> Rename for LogState<R> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let LogState { resource: _, coordinated, prepared, outcomes, forgotten } = self;
        coordinated.rename(names);
        prepared.rename(names);
        outcomes.rename(names);
        forgotten.rename(names);
    }
}

impl<T: Rename> Rename for Local<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        match self {
            Local::Message(message) => message.rename(names),
            Local::Event(event) => event.rename(names),
        }
    }
}

impl<T: Rename> Rename for Waiting<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let Waiting { after: _, local } = self;
        local.rename(names);
    }
}

impl<T: Rename> Rename for Journal<T> {
    fn rename(&mut self, names: &dyn Fn(NodeId) -> NodeId) {
        let Journal { unsynced, local, records: _ } = self;
        unsynced.rename(names);
        local.rename(names);
    }
}
