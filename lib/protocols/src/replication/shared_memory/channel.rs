//! A reliable, ordered channel over a link that loses and reorders messages.
//!
//! Packets have consecutive numbers. The receiver buffers packets that arrive early, and regularly
//! reports how many it has in order. The sender keeps a packet until it is reported, and sends
//! missing ones again.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use super::{Body, Message};

/// How far a packet may be ahead of its turn. One with a higher number is dropped: either it is
/// invalid, or it will be sent again.
const EARLY_MAX: u64 = 10_000;
/// How many packets are sent again after one report.
const RESENT_MAX: usize = 100;

/// Both directions between this node and one other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Channel {
    /// How many of this node's packets the other node has reported as received.
    confirmed: u64,
    /// The packets that it has not reported, oldest first.
    unconfirmed: VecDeque<Body>,
    /// How many packets were received in order.
    received: u64,
    /// Packets that came before their turn, by number.
    early: BTreeMap<u64, Body>,
}

impl Channel {
    /// Numbers a new packet and keeps a copy. Returns the message for the caller to send.
    pub(super) fn send(&mut self, body: Body) -> Message {
        self.unconfirmed.push_back(body.clone());
        Message::Packet { number: self.confirmed + self.unconfirmed.len() as u64, body }
    }

    /// Takes a packet, and returns those whose turn it is, in order.
    pub(super) fn receive(&mut self, number: u64, body: Body) -> Vec<Body> {
        if number > self.received && number - self.received <= EARLY_MAX {
            self.early.entry(number).or_insert(body);
        }
        let mut ready = Vec::new();
        while let Some(body) = self.early.remove(&(self.received + 1)) {
            self.received += 1;
            ready.push(body);
        }
        ready
    }

    /// How many packets were received in order.
    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// Notes that the other node has received `count` packets in order. Returns the next ones that
    /// it lacks, to be sent again. A count beyond the last packet is impossible and ignored.
    pub(super) fn confirm(&mut self, count: u64) -> Vec<Message> {
        let newly = count.saturating_sub(self.confirmed);
        if newly > self.unconfirmed.len() as u64 {
            return Vec::new();
        }
        self.unconfirmed.drain(..newly as usize);
        self.confirmed += newly;
        let numbers = self.confirmed + 1..;
        let packets = numbers.zip(&self.unconfirmed).take(RESENT_MAX);
        packets.map(|(number, body)| Message::Packet { number, body: body.clone() }).collect()
    }
}
