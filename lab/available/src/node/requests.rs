//! What reads and writes share: admission, the choice of nodes, retries and timeouts.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_machine::{Context, Mono, NodeId, RequestId};
use synod_protocols::merkle::Digest;

use super::{Fx, Store};
use crate::api::{Refusal, Reply, Stage, Update};
use crate::config::{Flaw, KEY_BYTES_MAX};
use crate::messages::{Entry, Item, OVERHEAD_BYTES, Scan};
use crate::record::{Actor, Record};

/// The unfinished requests by number, and their size.
#[derive(Debug, Default)]
pub struct Requests {
    open: BTreeMap<u64, Box<Request>>,
    bytes: usize,
}

#[derive(Debug)]
pub struct Request {
    /// None once it is answered. A read stays open after that, to repair late replicas.
    pub client: Option<Client>,
    pub phase: Phase,
    /// The key, with the record that is written, or with the merged answers of a read.
    pub entry: Entry,
    pub partition: usize,
    /// Zero for a look at the local replica.
    pub quorum: usize,
    /// The nodes that were asked and have not answered.
    pub awaited: Vec<NodeId>,
    pub answers: Vec<Answer>,
    /// The actors of the siblings in answers that differed. The context of a read must cover them
    /// all: the write that has replaced one may not be durable yet.
    pub actors: BTreeSet<Actor>,
    pub sweep: Sweep,
    /// The roster of this node and of all that have answered, unless they differ.
    pub view: Option<Digest>,
    /// The update that waits for this read, and its W.
    pub update: Option<(Update, Option<u8>)>,
    began: Mono,
    retries: u32,
    bytes: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum Client {
    Local(RequestId),
    /// A node that has forwarded a write, and its number of the request.
    Peer(NodeId, u64),
}

#[derive(Debug)]
pub enum Phase {
    /// The local replica has the job.
    Local,
    /// An owner coordinates the write.
    Forwarded,
    Writing {
        context: Option<Bytes>,
    },
    Reading,
    Listing(Box<Listing>),
    /// The members are asked whether they hear this node, which is to dismiss one of them.
    RollCall {
        node: NodeId,
        stage: Stage,
    },
}

/// Whom a read or a listing is asking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sweep {
    Owners,
    Others,
    /// Every member has answered, and those to which a record may have moved are asked again.
    Again,
}

/// A page of keys, as far as members have answered.
#[derive(Debug)]
pub struct Listing {
    pub scan: Scan,
    /// The merged outlines, by slot and key.
    pub records: BTreeMap<(u16, Bytes), Record>,
    /// The end of the shortest piece.
    pub end: Option<(u16, Bytes)>,
    /// The settled partitions of each member that has answered.
    pub settled: Vec<Vec<bool>>,
}

#[derive(Clone, Copy, Debug)]
pub struct Answer {
    pub node: NodeId,
    pub is_settled: bool,
    /// For a read: whether the node has a record, and whether that equals the merged one.
    pub has_record: bool,
    pub is_current: bool,
}

impl Answer {
    /// An answer that says nothing about a key.
    pub fn of(node: NodeId) -> Answer {
        Answer { node, is_settled: false, has_record: false, is_current: true }
    }
}

impl Requests {
    /// Notes the roster of a node that answers.
    pub fn note_view(&mut self, number: u64, view: Digest) {
        if let Some(request) = self.get(number) {
            request.view = request.view.filter(|own| *own == view);
        }
    }

    pub fn get(&mut self, number: u64) -> Option<&mut Request> {
        self.open.get_mut(&number).map(Box::as_mut)
    }

    pub fn remove(&mut self, number: u64) -> Option<Box<Request>> {
        self.open.remove(&number).inspect(|request| self.bytes -= request.bytes)
    }

    /// Counts a request at this size from now on.
    pub fn weigh(&mut self, number: u64, bytes: usize) {
        if let Some(request) = self.open.get_mut(&number) {
            self.bytes = self.bytes - request.bytes + OVERHEAD_BYTES + bytes;
            request.bytes = OVERHEAD_BYTES + bytes;
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn view(&self, number: u64) -> Option<&Request> {
        self.open.get(&number).map(Box::as_ref)
    }

    #[cfg(feature = "sim")]
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }
}

impl Request {
    /// Returns false if the node was not asked, or has answered before.
    pub fn stop_awaiting(&mut self, node: NodeId) -> bool {
        let index = self.awaited.iter().position(|awaited| *awaited == node);
        index.map(|index| self.awaited.swap_remove(index)).is_some()
    }

    pub fn settled_answers(&self) -> usize {
        self.answers.iter().filter(|answer| answer.is_settled).count()
    }

    pub fn has_asked(&self, node: NodeId) -> bool {
        self.awaited.contains(&node) || self.answers.iter().any(|answer| answer.node == node)
    }

    fn item(&self, request: u64) -> Item {
        match &self.phase {
            Phase::Reading | Phase::RollCall { .. } => Item::Fetch { request, key: self.entry.key.clone() },
            Phase::Listing(listing) => Item::Scan { request, scan: listing.scan.clone() },
            _ => Item::Store { request: Some(request), entry: self.entry.clone() },
        }
    }
}

impl Store {
    /// Checks a request, and returns its partition and its quorum.
    pub(super) fn admit(
        &self,
        key: &[u8],
        quorum: Option<u8>,
        fx: &mut Fx,
    ) -> Result<(usize, usize), Refusal> {
        check_key(key)?;
        if !self.roster.has(self.me) {
            return Err(Refusal::NotMember);
        }
        let replicas = self.roster.replicas;
        if quorum.is_some_and(|quorum| quorum == 0 || quorum > replicas) {
            return Err(Refusal::BadQuorum { replicas });
        }
        let quorum = quorum.map_or(self.placement.majority(), usize::from);
        let partition = self.placement.partition(key);
        let nodes = self.placement.preference(partition).iter();
        let found = nodes.filter(|node| !self.is_gone(**node)).take(quorum).count();
        if found < quorum {
            return Err(unavailable(quorum, found));
        }
        self.check_room(fx).map(|()| (partition, quorum))
    }

    pub(super) fn check_room(&self, fx: &mut Fx) -> Result<(), Refusal> {
        if self.queued_bytes() + self.requests.bytes > self.config.backlog_bytes_max {
            fx.note("available.refused in overload", 1);
            return Err(Refusal::Overloaded);
        }
        Ok(())
    }

    pub(super) fn open(&mut self, client: Client, key: Bytes, partition: usize, quorum: usize) -> u64 {
        let (number, bytes) = (self.next_number(), OVERHEAD_BYTES + key.len());
        let request = Request {
            client: Some(client),
            phase: Phase::Local,
            entry: Entry { key, record: Bytes::new() },
            partition,
            quorum,
            awaited: vec![self.me],
            answers: Vec::new(),
            actors: BTreeSet::new(),
            sweep: Sweep::Owners,
            view: Some(self.view),
            update: None,
            began: self.now,
            retries: 0,
            bytes,
        };
        self.requests.bytes += bytes;
        self.requests.open.insert(number, Box::new(request));
        number
    }

    /// Begins a sweep under a new number, so that no late answer to the last one counts for it.
    pub(super) fn renumber(&mut self, old: u64, sweep: Sweep) -> Option<(u64, &mut Request)> {
        let (number, mut request) = (self.next_number(), self.requests.open.remove(&old)?);
        (request.sweep, request.awaited, request.view) = (sweep, vec![self.me], Some(self.view));
        Some((number, self.requests.open.entry(number).or_insert(request)))
    }

    /// Whether no more answers are expected.
    pub(super) fn is_stalled(&self, request: &Request) -> bool {
        request.awaited.iter().all(|node| self.is_gone(*node))
    }

    /// Whether every member has answered, all with this node's roster.
    pub(super) fn has_heard_all(&self, request: &Request) -> bool {
        let has_answered = |(node, _)| request.answers.iter().any(|answer| answer.node == node);
        request.view == Some(self.view) && self.roster.members().all(has_answered)
    }

    pub(super) fn ask_nodes(&mut self, number: u64, nodes: Vec<NodeId>) {
        let Some(request) = self.requests.get(number) else { return };
        for node in nodes {
            request.awaited.push(node);
            self.outbox.entry(node).or_default().push(request.item(number));
        }
    }

    /// Asks all owners, since one that seems down may not be, and a fallback for each of those.
    pub(super) fn ask_owners(&mut self, number: u64, fx: &mut Fx) {
        let Some(request) = self.requests.view(number) else { return };
        let owners = self.placement.owners(request.partition);
        let down = owners.iter().filter(|owner| !self.is_up(**owner)).count();
        let Some(request) = self.requests.get(number) else { return };
        for owner in owners.iter().filter(|owner| **owner != self.me) {
            request.awaited.push(*owner);
            self.outbox.entry(*owner).or_default().push(request.item(number));
        }
        self.ask_fallbacks(number, down, fx);
    }

    fn ask_fallbacks(&mut self, number: u64, count: usize, fx: &mut Fx) {
        if count == 0 || self.config.has(Flaw::NoFallbacks) {
            return;
        }
        let Some(request) = self.requests.view(number) else { return };
        let unasked =
            self.placement.fallbacks(request.partition).iter().filter(|node| !request.has_asked(**node));
        let chosen: Vec<NodeId> = unasked.copied().filter(|node| self.is_up(*node)).take(count).collect();
        chosen.iter().for_each(|_| fx.note("available.fallbacks", 1));
        self.ask_nodes(number, chosen);
    }

    /// Ends the requests whose time is over, and repeats the others at growing intervals.
    pub(super) fn review_requests(&mut self, cx: &Context<'_>, fx: &mut Fx) {
        let Store { now, config, .. } = &*self;
        let overdue = self.requests.open.iter().filter_map(|(number, request)| {
            let wait = config.patience.saturating_mul(1 << request.retries.min(16)).min(config.timeout);
            let age = now.since(request.began);
            (age >= wait).then_some((*number, age >= config.timeout))
        });
        for (number, is_over) in overdue.collect::<Vec<_>>() {
            let Some(request) = self.requests.get(number) else { continue };
            request.retries += 1;
            match request.phase {
                Phase::Reading if is_over || request.client.is_none() => self.end_read(number, fx),
                Phase::RollCall { .. } if is_over => match self.lack_of_majority(number) {
                    Some(refusal) => self.finish(number, Reply::Refused(refusal), fx),
                    None => self.on_present(self.me, number, fx),
                },
                _ if is_over => self.finish(number, Reply::TimedOut, fx),
                Phase::Local => {}
                // Asking another owner could write the value twice, the second time after its
                // deletion. So only later writes go elsewhere.
                Phase::Forwarded => {
                    request.awaited.clone().into_iter().for_each(|owner| self.set_silent(owner, true))
                }
                Phase::Writing { .. } | Phase::RollCall { .. } => self.repeat(cx, number, fx),
                Phase::Reading => {
                    self.repeat(cx, number, fx);
                    self.continue_read(number, true, fx);
                }
                Phase::Listing(_) => {
                    self.repeat(cx, number, fx);
                    self.continue_listing(number, true, fx);
                }
            }
        }
    }

    fn repeat(&mut self, cx: &Context<'_>, number: u64, fx: &mut Fx) {
        let Some(request) = self.requests.view(number) else { return };
        for node in request.awaited.iter().filter(|node| **node != self.me) {
            // On a full link the first copy may still be waiting.
            let item = request.item(number);
            if cx.credit.bytes(*node) >= item.bytes() {
                self.outbox.entry(*node).or_default().push(item);
            }
        }
        if matches!(request.phase, Phase::Reading | Phase::Writing { .. }) {
            self.ask_fallbacks(number, request.awaited.len(), fx);
        }
    }

    pub(super) fn finish(&mut self, number: u64, reply: Reply, fx: &mut Fx) {
        if let Some(client) = self.requests.remove(number).and_then(|request| request.client) {
            self.reply(client, reply, fx);
        }
    }

    pub(super) fn reply(&mut self, client: Client, reply: Reply, fx: &mut Fx) {
        match client {
            Client::Local(id) => fx.reply(id, reply),
            Client::Peer(node, request) => self.post(node, Item::Forwarded { request, reply }),
        }
    }
}

pub fn check_key(key: &[u8]) -> Result<(), Refusal> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) { Ok(()) } else { Err(Refusal::BadKey) }
}

/// Quorums are at most N, which is a byte.
pub fn unavailable(needed: usize, found: usize) -> Refusal {
    Refusal::Unavailable { needed: needed as u8, found: found as u8 }
}
