//! Writes: at the node that a client asks, at their coordinator, and at the other replicas.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use synod_machine::{NodeId, RequestId};

use super::requests::{Answer, Client, Phase, unavailable};
use super::{Fx, Store};
use crate::api::{Refusal, Reply};
use crate::config::{Flaw, VALUE_BYTES_MAX};
use crate::jobs::Job;
use crate::messages::{Body, Entry, Item};
use crate::record::{Change, decode_context};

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
    /// Takes a client's write. An owner coordinates it if one is up, which keeps vectors short.
    pub(super) fn change(
        &mut self,
        id: RequestId,
        change: Change,
        w: Option<u8>,
        fx: &mut Fx,
    ) -> Result<(), Refusal> {
        check(&change)?;
        let (partition, quorum) = self.admit(&change.key, w, fx)?;
        let first_up = |nodes: &[NodeId]| {
            nodes
                .iter()
                .filter(|node| self.is_up(**node))
                .find_map(|node| Some((*node, self.life_of(*node)?)))
        };
        let other = if self.placement.owns(self.me, partition) {
            None
        } else if self.is_active() {
            first_up(self.placement.owners(partition))
        } else {
            Some(first_up(self.placement.preference(partition)).ok_or(unavailable(quorum, 0))?)
        };
        let number = self.open(Client::Local(id), change.key.clone(), partition, quorum);
        match (other, self.requests.get(number)) {
            (Some((owner, life)), Some(request)) => {
                (request.phase, request.awaited) = (Phase::Forwarded, vec![owner]);
                self.requests.weigh(number, change.bytes());
                fx.note("available.forwarded", 1);
                self.post(owner, Item::Forward { request: number, life, change, quorum: quorum as u8 });
            }
            _ => self.coordinate(number, change, fx),
        }
        Ok(())
    }

    pub(super) fn on_forward(
        &mut self,
        from: NodeId,
        request: u64,
        life: u64,
        change: Change,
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
        let is_active = self.is_active().then_some(()).ok_or(unavailable(w.into(), 0));
        match is_active.and_then(|()| check(&change)).and_then(|()| self.admit(&change.key, Some(w), fx)) {
            Ok((partition, quorum)) => {
                let number = self.open(client, change.key.clone(), partition, quorum);
                self.coordinate(number, change, fx);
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

    fn coordinate(&mut self, request: u64, change: Change, fx: &mut Fx) {
        let bytes = change.bytes();
        self.work(Job::Write { request, change }, bytes, fx);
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
        if stores.is_empty() || !self.is_active() || !self.admits_peers(fx) {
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

fn check(change: &Change) -> Result<(), Refusal> {
    match &change.value {
        Some(value) if value.len() > VALUE_BYTES_MAX => Err(Refusal::ValueTooLarge),
        None if change.context.is_empty() => Err(Refusal::NoContext),
        _ => decode_context(&change.context).map(drop),
    }
}
