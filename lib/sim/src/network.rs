//! The simulated network: links between nodes, and the packets in flight on them.
//!
//! Each pair of nodes has one link in each direction, with a random stream of its own. A message
//! always draws the same number of times from it, whatever happens to the message, so that a fault
//! on one link does not change what another link draws. Each message has exactly one fate; that of
//! a duplicated message is known when its last copy has arrived or is lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use synod_machine::{Credit, Fate, Loss, NodeId, SendId};

use crate::event_queue::{SimTime, Slab};
use crate::plan::NetworkShape;
use crate::{Odds, Stream};

/// A message in flight. The world keeps its content under the number of the packet's slot.
#[derive(Debug)]
pub(crate) struct Packet {
    pub id: SendId,
    pub from: u32,
    pub to: u32,
    bytes: u32,
    connection: u32,
    duplicated: bool,
    is_urgent: bool,
    /// The node through which it passes.
    via: Option<u32>,
}

/// The effect of a fault on a link while the fault lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkFault {
    Block,
    Slow(u32),
    Lose(Odds),
}

#[derive(Debug)]
struct Link {
    draw: Stream,
    faults: Vec<(u64, LinkFault)>,
    /// The number of each `drop` fault, its kind of message, and how many it still drops.
    drops: Vec<(u64, String, u32)>,
    /// The faults that a message has met.
    met: Vec<u64>,
    last_arrival: SimTime,
    /// The same for urgent messages, which have a connection of their own.
    last_urgent_arrival: SimTime,
    /// When the other messages in flight were sent, and how long the last one took.
    sent_at: VecDeque<SimTime>,
    last_transit: Duration,
    /// The node through which messages pass while this link is blocked.
    detour: Option<usize>,
    busy_until: SimTime,
    down_until: SimTime,
    queued_bytes: usize,
    /// Counts resets: a message that was sent over an earlier connection does not arrive.
    connection: u32,
    /// The number of the fault that last reset it.
    reset_by: Option<u64>,
    /// Whether the link is up, as last reported to the sending node.
    reported_up: bool,
}

#[derive(Debug, Default)]
struct Copies {
    in_flight: u32,
    received: Vec<u64>,
    lost: Option<Ending>,
}

/// The most by which `slow` faults delay a message, in nanoseconds; a real connection would time
/// out. Without this bound, one message on a link that several faults slow down would hold back all
/// later ones forever where the link is FIFO.
const SLOWEST_NANOS: u64 = 10_000_000_000;

fn slowed(nanos: u64, factor: u64) -> u64 {
    nanos.max(nanos.saturating_mul(factor).min(SLOWEST_NANOS))
}

/// The outcome of a send.
#[derive(Debug)]
pub(crate) enum Departure {
    /// The packet, and a second one if the message is duplicated, with their times of arrival.
    InFlight { packets: [Option<(u32, SimTime)>; 2] },
    /// It did not leave the node.
    Ended(Ending),
}

/// The fate of a message, with the number of the fault that dropped it.
pub(crate) type Ending = (Fate, Option<u64>);

#[derive(Debug)]
pub(crate) struct Network {
    shape: NetworkShape,
    nodes: usize,
    links: Vec<Link>,
    /// Every start of a node asks for this, and a crowd has a million links.
    has_detours: bool,
    /// Which nodes are up.
    pub is_up: Vec<bool>,
    packets: Slab<Packet>,
    copies: BTreeMap<SendId, Copies>,
    /// The messages that faults name by their ids, each with the number of its fault.
    named_drops: BTreeMap<SendId, u64>,
}

impl Network {
    pub(crate) fn new(shape: NetworkShape, nodes: usize, seed: u64) -> Self {
        let links = (0..nodes * nodes).map(|index| Link {
            draw: Stream::numbered(seed, "link", index as u64),
            faults: Vec::new(),
            drops: Vec::new(),
            met: Vec::new(),
            last_arrival: SimTime(0),
            last_urgent_arrival: SimTime(0),
            sent_at: VecDeque::new(),
            last_transit: Duration::ZERO,
            detour: None,
            busy_until: SimTime(0),
            down_until: SimTime(0),
            queued_bytes: 0,
            connection: 0,
            reset_by: None,
            reported_up: false,
        });
        Network {
            shape,
            nodes,
            links: links.collect(),
            has_detours: false,
            is_up: vec![false; nodes],
            packets: Slab::new(),
            copies: BTreeMap::new(),
            named_drops: BTreeMap::new(),
        }
    }

    pub(crate) fn shape(&self) -> &NetworkShape {
        &self.shape
    }

    /// Ends all faults, and the network's own loss and duplication.
    pub(crate) fn calm(&mut self) {
        (self.shape.loss, self.shape.duplication) = (Odds::NEVER, Odds::NEVER);
        for link in &mut self.links {
            link.faults.clear();
            link.drops.clear();
            link.down_until = SimTime(0);
        }
    }

    pub(crate) fn send(
        &mut self,
        now: SimTime,
        (from, to): (usize, usize),
        (id, kind, bytes): (SendId, &str, usize),
        is_urgent: bool,
    ) -> Departure {
        // A message on a detour takes the link to its helper, and twice the delay.
        let (shape, via) = (&self.shape, self.detour(from, to, now));
        let link = &mut self.links[from * self.nodes + via.unwrap_or(to)];
        // An urgent message has room of its own.
        let bytes = if is_urgent { 0 } else { bytes };
        let (delay_bits, loss_bits, twice_bits) = (link.draw.bits(), link.draw.bits(), link.draw.bits());
        if let Some(fate) = link.refusal(shape, now, kind, bytes, loss_bits, from == to) {
            return Departure::Ended(fate);
        }
        let mut left = now;
        if let Some(rate) = shape.bytes_per_second.filter(|_| !is_urgent) {
            let nanos = bytes as u64 * 1_000_000_000 / rate.max(1);
            left = link.busy_until.max(now).plus(nanos);
            link.busy_until = left;
        }
        let slow: u64 = link.faults.iter().map(|(_, fault)| fault.factor()).product();
        let hops = 1 + u64::from(via.is_some());
        let mut arrives = left.plus(slowed(shape.delay.draw_nanos(delay_bits), slow) * hops);
        if shape.fifo {
            let last = if is_urgent { &mut link.last_urgent_arrival } else { &mut link.last_arrival };
            arrives = arrives.max(*last);
            *last = arrives;
        }
        let duplicated = from != to && shape.duplication.hit(twice_bits);
        let connection = link.connection;
        let (from, to, via) = (from as u32, to as u32, via.map(|via| via as u32));
        let packet = || Packet { id, from, to, bytes: bytes as u32, connection, duplicated, is_urgent, via };
        if !is_urgent {
            link.sent_at.extend(std::iter::repeat_n(now, 1 + usize::from(duplicated)));
        }
        link.queued_bytes += bytes;
        if !duplicated {
            let slot = self.packets.insert(packet());
            return Departure::InFlight { packets: [Some((slot, arrives)), None] };
        }
        // The copy arrives up to one more delay later.
        link.queued_bytes += bytes;
        let later = arrives.plus(slowed(shape.delay.draw_nanos(twice_bits.rotate_left(32)), slow));
        self.copies.insert(id, Copies { in_flight: 2, ..Copies::default() });
        let first = self.packets.insert(packet());
        let second = self.packets.insert(packet());
        Departure::InFlight { packets: [Some((first, arrives)), Some((second, later))] }
    }

    pub(crate) fn receiver(&self, slot: u32) -> usize {
        self.packets.get(slot).expect("an event has a packet").to as usize
    }

    /// Takes a packet off its link. It has a fate already if the link failed while it was in
    /// flight.
    pub(crate) fn arrive(&mut self, slot: u32, now: SimTime) -> (Packet, Option<Ending>) {
        let packet = self.packets.take(slot);
        let is_cut = packet.via.is_some_and(|via| !self.passes(via as usize, packet.to as usize, now));
        let link =
            &mut self.links[packet.from as usize * self.nodes + packet.via.unwrap_or(packet.to) as usize];
        link.queued_bytes -= packet.bytes as usize;
        if !packet.is_urgent {
            link.last_transit = link.oldest_age(now);
            link.sent_at.pop_front();
        }
        let fate = match link.blocked_by() {
            _ if is_cut => Some((Fate::Dropped(Loss::LinkDown), None)),
            _ if link.connection != packet.connection => Some((Fate::Dropped(Loss::LinkDown), link.reset_by)),
            Some(fault) if packet.from != packet.to => Some((Fate::Blocked(fault), Some(fault))),
            _ => self.named_drops.get(&packet.id).map(|fault| (Fate::Dropped(Loss::ByHand), Some(*fault))),
        };
        if let Some((_, Some(fault))) = fate {
            link.meet(fault);
        }
        (packet, fate)
    }

    /// Notes the fate of one packet. Returns the message's fate once no copy is in flight.
    pub(crate) fn settle(&mut self, packet: &Packet, fate: Ending) -> Option<Ending> {
        if !packet.duplicated {
            return Some(fate);
        }
        let copies = self.copies.get_mut(&packet.id).expect("the copies of a duplicated message are counted");
        match fate {
            (Fate::Delivered(record), _) => copies.received.push(record),
            lost => copies.lost = Some(lost),
        }
        copies.in_flight -= 1;
        if copies.in_flight > 0 {
            return None;
        }
        let copies = self.copies.remove(&packet.id).expect("it was found above");
        Some(match copies.received.as_slice() {
            [] => copies.lost.expect("a copy that was not received was lost"),
            [record] => (Fate::Delivered(*record), None),
            _ => (Fate::Duplicated(copies.received), None),
        })
    }

    /// The messages that have no fate yet, each once. A duplicated one counts as delivered if one
    /// copy was.
    pub(crate) fn in_flight(&self) -> impl Iterator<Item = (SendId, u32, u32, Fate)> {
        let mut duplicated = BTreeSet::new();
        self.packets.iter().filter(move |packet| !packet.duplicated || duplicated.insert(packet.id)).map(
            |packet| {
                let received = self.copies.get(&packet.id).and_then(|copies| copies.received.first());
                let fate = received.map_or(Fate::InFlight, |record| Fate::Delivered(*record));
                (packet.id, packet.from, packet.to, fate)
            },
        )
    }

    pub(crate) fn add_fault(&mut self, from: usize, to: usize, number: u64, fault: LinkFault) {
        self.links[from * self.nodes + to].faults.push((number, fault));
    }

    pub(crate) fn end_fault(&mut self, number: u64) {
        for link in &mut self.links {
            link.faults.retain(|(by, _)| *by != number);
            link.drops.retain(|(by, ..)| *by != number);
        }
        self.named_drops.retain(|_, by| *by != number);
        self.end_detours();
    }

    /// Ends all link faults.
    pub(crate) fn heal(&mut self) {
        for link in &mut self.links {
            link.faults.clear();
        }
        self.end_detours();
    }

    /// Forgets the detours round links that are not blocked.
    fn end_detours(&mut self) {
        self.links.iter_mut().filter(|link| link.blocked_by().is_none()).for_each(|link| link.detour = None);
        self.has_detours = self.links.iter().any(|link| link.detour.is_some());
    }

    pub(crate) fn add_drop(&mut self, from: usize, to: usize, number: u64, kind: &str, count: u32) {
        self.links[from * self.nodes + to].drops.push((number, kind.to_owned(), count));
    }

    /// Drops one message when it arrives, even after the heal.
    pub(crate) fn add_named_drop(&mut self, id: SendId, number: u64) {
        self.named_drops.insert(id, number);
    }

    /// The faults of links that a message has met.
    pub(crate) fn met_faults(&self) -> impl Iterator<Item = u64> {
        self.links.iter().flat_map(|link| &link.met).copied()
    }

    /// Breaks the connection: its messages in flight are lost, and nothing can be sent before
    /// `until`.
    pub(crate) fn reset(&mut self, from: usize, to: usize, number: u64, until: SimTime) {
        let link = &mut self.links[from * self.nodes + to];
        link.connection += 1;
        link.reset_by = Some(number);
        link.down_until = link.down_until.max(until);
    }

    /// Whether messages can pass, directly or on a detour.
    pub(crate) fn open(&self, from: usize, to: usize, now: SimTime) -> bool {
        self.is_directly_open(from, to, now) || self.detour(from, to, now).is_some()
    }

    pub(crate) fn set_detour(&mut self, one: usize, other: usize, via: usize) {
        for (from, to) in [(one, other), (other, one)] {
            self.links[from * self.nodes + to].detour = Some(via);
        }
        self.has_detours = true;
    }

    /// Whether some link depends on a third node.
    pub(crate) fn has_detours(&self) -> bool {
        self.has_detours
    }

    fn detour(&self, from: usize, to: usize, now: SimTime) -> Option<usize> {
        let link = &self.links[from * self.nodes + to];
        let works = |via: &usize| self.is_directly_open(from, *via, now) && self.passes(*via, to, now);
        link.detour.filter(|_| link.blocked_by().is_some()).filter(works)
    }

    /// Whether a helper can pass a message on.
    fn passes(&self, via: usize, to: usize, now: SimTime) -> bool {
        self.is_up[via] && self.is_directly_open(via, to, now)
    }

    fn is_directly_open(&self, from: usize, to: usize, now: SimTime) -> bool {
        let link = &self.links[from * self.nodes + to];
        link.blocked_by().is_none() && now >= link.down_until
    }

    /// Records the state of a link as it is reported to the sender. Returns whether that is a
    /// change.
    pub(crate) fn report(&mut self, from: usize, to: usize, up: bool) -> bool {
        let link = &mut self.links[from * self.nodes + to];
        std::mem::replace(&mut link.reported_up, up) != up
    }

    pub(crate) fn credit(&self, from: usize, now: SimTime) -> LinkCredit<'_> {
        LinkCredit { network: self, from, now }
    }
}

impl Link {
    fn oldest_age(&self, now: SimTime) -> Duration {
        self.sent_at.front().map_or(Duration::ZERO, |sent| now.duration() - sent.duration())
    }

    fn blocked_by(&self) -> Option<u64> {
        self.faults.iter().find(|(_, fault)| *fault == LinkFault::Block).map(|(fault, _)| *fault)
    }

    fn meet(&mut self, fault: u64) {
        if !self.met.contains(&fault) {
            self.met.push(fault);
        }
    }

    /// The fate of a message that cannot be sent; none if it can.
    fn refusal(
        &mut self,
        shape: &NetworkShape,
        now: SimTime,
        kind: &str,
        bytes: usize,
        loss_bits: u64,
        to_itself: bool,
    ) -> Option<Ending> {
        if to_itself {
            return None;
        }
        for place in 0..self.faults.len() {
            self.meet(self.faults[place].0);
        }
        if let Some(fault) = self.blocked_by() {
            return Some((Fate::Blocked(fault), Some(fault)));
        }
        if let Some(index) = self.drops.iter().position(|(_, named, _)| named == "*" || named == kind) {
            self.meet(self.drops[index].0);
            let (fault, _, left) = &mut self.drops[index];
            let fault = *fault;
            *left -= 1;
            if *left == 0 {
                self.drops.remove(index);
            }
            return Some((Fate::Dropped(Loss::ByHand), Some(fault)));
        }
        if now < self.down_until {
            return Some((Fate::Dropped(Loss::LinkDown), self.reset_by));
        }
        let lossy = self.faults.iter().find(|(_, fault)| fault.loses(loss_bits)).map(|(number, _)| *number);
        if lossy.is_some() || shape.loss.hit(loss_bits) {
            return Some((Fate::Dropped(Loss::Lossy), lossy));
        }
        let full = shape.queue_bytes_max.is_some_and(|max| self.queued_bytes + bytes > max);
        full.then_some((Fate::Dropped(Loss::Overflow), None))
    }
}

impl LinkFault {
    fn factor(self) -> u64 {
        match self {
            LinkFault::Slow(factor) => u64::from(factor.max(1)),
            _ => 1,
        }
    }

    fn loses(self, bits: u64) -> bool {
        matches!(self, LinkFault::Lose(odds) if odds.hit(bits))
    }
}

/// What one node can know about its links.
pub(crate) struct LinkCredit<'a> {
    network: &'a Network,
    from: usize,
    now: SimTime,
}

impl LinkCredit<'_> {
    fn index(&self, peer: NodeId) -> Option<usize> {
        (peer.0 as usize).checked_sub(1).filter(|index| *index < self.network.nodes)
    }

    /// The link that messages to a peer take first.
    fn link(&self, peer: NodeId) -> Option<&Link> {
        let LinkCredit { network, from, now } = *self;
        let to = self.index(peer)?;
        Some(&network.links[from * network.nodes + network.detour(from, to, now).unwrap_or(to)])
    }
}

impl Credit for LinkCredit<'_> {
    fn bytes(&self, peer: NodeId) -> usize {
        let max = self.network.shape.queue_bytes_max;
        self.link(peer).map_or(0, |link| max.map_or(usize::MAX, |max| max.saturating_sub(link.queued_bytes)))
    }

    fn transit(&self, peer: NodeId) -> Duration {
        self.link(peer).map_or(Duration::ZERO, |link| link.oldest_age(self.now).max(link.last_transit))
    }

    fn is_connected_from(&self, peer: NodeId) -> bool {
        let network = self.network;
        self.index(peer).is_some_and(|peer| network.is_up[peer] && network.open(peer, self.from, self.now))
    }

    fn since_last_part(&self, peer: NodeId) -> Option<Duration> {
        let LinkCredit { network, from, now } = *self;
        let link = &network.links[self.index(peer)? * network.nodes + from];
        (link.busy_until > now && self.is_connected_from(peer)).then_some(Duration::ZERO)
    }
}
