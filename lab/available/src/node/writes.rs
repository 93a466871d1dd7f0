//! Writes: at the node that a client asks, at their coordinator, and at the other replicas.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};

use super::requests::{Answer, Client, Phase, unavailable};
use super::{Fx, Store};
use crate::api::{Refusal, Reply, Update};
use crate::config::{Flaw, VALUE_BYTES_MAX};
use crate::jobs::{Job, Task};
use crate::messages::{Body, Entry, Item};
use crate::record::{Record, decode_context};

/// The number of forwarded writes whose duplicates are recognized.
const FORWARDS_MAX: usize = 16_384;

/// The latest writes that were forwarded to this node. A duplicate would get a dot of its own.
#[derive(Debug, Default)]
pub struct Forwards {
    seen: BTreeSet<(NodeId, u64)>,
    order: VecDeque<(NodeId, u64)>,
}

impl Forwards {
    fn is_new(&mut self, forward: (NodeId, u64)) -> bool {
        if !self.seen.insert(forward) {
            return false;
        }
        self.order.push_back(forward);
        if self.order.len() > FORWARDS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.seen.remove(&oldest);
        }
        true
    }
}

impl Store {
    pub(super) fn update(
        &mut self,
        id: RequestId,
        key: Bytes,
        update: Update,
        (r, w): (Option<u8>, Option<u8>),
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        update.check(&key)?;
        if update.needs_read() {
            return self.get(id, key, r, Some((update, w)), fx);
        }
        self.change(id, Task::Edit(update.after(key, &Record::default())?), w, fx)
    }

    /// Takes a client's write. An owner coordinates it if one is up, which keeps vectors short.
    pub(super) fn change(
        &mut self,
        id: RequestId,
        task: Task,
        w: Option<u8>,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        self.check_task(&task)?;
        let (partition, quorum) = self.admit(task.key(), w, fx)?;
        let first_up = |nodes: &[NodeId]| {
            nodes
                .iter()
                .filter(|node| {
                    self.is_up(**node) && (matches!(task, Task::Change(_)) || self.is_current(**node))
                })
                .find_map(|node| Some((*node, self.life_of(*node)?)))
        };
        let other = if self.placement.owns(self.me, partition) {
            None
        } else if self.is_on_ring() {
            first_up(self.placement.owners(partition))
        } else {
            Some(first_up(self.placement.preference(partition)).ok_or(unavailable(quorum, 0))?)
        };
        let number = self.open(Client::Local(id), task.key().clone(), partition, quorum);
        match (other, self.requests.get(number)) {
            (Some((owner, life)), Some(request)) => {
                (request.phase, request.awaited) = (Phase::Forwarded, vec![owner]);
                self.requests.weigh(number, task.bytes());
                fx.note("available.forwarded", 1);
                let (request, quorum) = (number, quorum as u8);
                let item = match task {
                    Task::Change(change) => Item::Forward { request, life, change, quorum },
                    Task::Edit(edit) => Item::ForwardEdit { request, life, edit, quorum },
                };
                self.post(owner, item);
            }
            _ => self.coordinate(number, task, fx),
        }
        Ok(())
    }

    pub(super) fn on_forward(
        &mut self,
        from: NodeId,
        request: u64,
        life: u64,
        task: Task,
        w: u8,
        fx: &mut Fx,
    ) {
        let client = Client::Peer(from, request);
        if life != self.life {
            // An earlier life may have taken another copy of this message.
            return self.reply(client, Reply::TimedOut, fx);
        }
        if !self.forwards.is_new((from, request)) {
            return;
        }
        let is_active = self.is_on_ring().then_some(()).ok_or(unavailable(w.into(), 0));
        match is_active
            .and_then(|()| self.check_task(&task))
            .and_then(|()| self.admit(task.key(), Some(w), fx))
        {
            Ok((partition, quorum)) => {
                let number = self.open(client, task.key().clone(), partition, quorum);
                self.coordinate(number, task, fx);
            }
            Err(refusal) => self.reply(client, Reply::Refused(refusal), fx),
        }
    }

    pub(super) fn on_forwarded(&mut self, from: NodeId, number: u64, reply: Reply, fx: &mut Fx) {
        self.set_silent(from, false);
        if self.requests.get(number).is_some_and(|request| request.stop_awaiting(from)) {
            self.finish(number, reply, fx);
        }
    }

    fn coordinate(&mut self, request: u64, task: Task, fx: &mut Fx) {
        let bytes = task.bytes();
        self.work(Job::Write { request, task }, bytes, fx);
    }

    fn check_task(&self, task: &Task) -> Result<(), Refusal> {
        let Task::Change(change) = task else {
            return (task.bytes() <= self.config.record_bytes_max).then_some(()).ok_or(Refusal::SetFull);
        };
        match &change.value {
            Some(value) if value.len() > VALUE_BYTES_MAX => Err(Refusal::ValueTooLarge),
            None if change.context.is_empty() => Err(Refusal::NoContext),
            _ => decode_context(&change.context).map(drop),
        }
    }

    /// The replica has added the version. The record leaves before it is durable here, which is
    /// safe because a restarted node never uses its old actors.
    pub(super) fn on_written(&mut self, number: u64, entry: Entry, context: Option<Bytes>, fx: &mut Fx) {
        // Logged even after a timeout: rounds confirm whatever the engine has.
        self.log.append(entry.clone());
        self.requests.weigh(number, entry.bytes());
        let Some(request) = self.requests.get(number) else { return };
        (request.phase, request.entry) = (Phase::Writing { context }, entry);
        let is_settled = self.settled[request.partition];
        self.log.notify(number, is_settled);
        self.ask_owners(number, fx);
        if self.config.has(Flaw::AckBeforeSync) {
            self.on_stored(self.me, number, is_settled, fx);
        }
    }

    pub(super) fn on_stores(&mut self, from: NodeId, stores: Vec<(Option<u64>, Entry)>, fx: &mut Fx) {
        // A leaving node takes nothing new, or it could leave with a record that it has confirmed.
        if stores.is_empty() || !self.is_on_ring() || !self.admits_peers(fx) {
            return;
        }
        let (mut entries, mut confirmations) = (Vec::with_capacity(stores.len()), Vec::new());
        for (request, entry) in stores {
            let is_settled = self.settled[self.placement.partition(&entry.key)];
            confirmations.extend(request.map(|request| Item::Stored { request, is_settled }));
            self.log.append(entry.clone());
            entries.push(entry);
        }
        let bytes = entries.iter().map(Entry::bytes).sum();
        self.work(Job::Merge(entries), bytes, fx);
        if self.config.has(Flaw::AckBeforeSync) {
            self.outbox.entry(from).or_default().extend(confirmations);
        } else if !confirmations.is_empty() {
            self.send_durably(from, Body::Items(confirmations), fx);
        }
    }

    pub(super) fn on_stored(&mut self, node: NodeId, number: u64, is_settled: bool, fx: &mut Fx) {
        self.set_silent(node, false);
        let Some(request) = self.requests.get(number) else { return };
        if !matches!(request.phase, Phase::Writing { .. }) || !request.stop_awaiting(node) {
            return;
        }
        request.answers.push(Answer { node, is_settled, has_record: true, is_current: true });
        if request.answers.len() >= request.quorum
            && let Phase::Writing { context } = &mut request.phase
        {
            let context = context.take();
            let is_sloppy = request.settled_answers() < request.quorum;
            self.finish(number, Reply::Written { context, is_sloppy }, fx);
        }
    }
}
