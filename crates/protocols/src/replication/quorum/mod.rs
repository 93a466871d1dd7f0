//! Quorum replication: `N` copies of each key, of which a read asks `R` and a write reaches `W`.
//!
//! # The problem
//!
//! A value should survive the loss of nodes, and reads and writes should continue while some nodes
//! are unreachable. If every read asks `R` copies, every write reaches `W`, and `R + W > N`, then
//! each read reaches a copy with the last complete write (Gifford, "Weighted Voting for Replicated
//! Data", SOSP 1979). But that alone does not behave like a single copy, and some systems give up
//! even this to accept writes at any time. This module has both ends.
//!
//! # The rules
//!
//! Copies can be merged in any order ([`VersionedValue`], `versioned_value.rs`), so messages that
//! are late, repeated or reordered do no harm.
//!
//! - **Preference list**: the `N` nodes of a key are the next distinct ones on the hash ring
//!   (DeCandia et al., "Dynamo", SOSP 2007, section 4.3).
//! - **Register** ([`Versions::Tags`]; Attiya, Bar-Noy and Dolev, "Sharing Memory Robustly in
//!   Message-Passing Systems", JACM 1995: *ABD*; with several writers Lynch and Shvartsman, FTCS
//!   1997): a write asks `R` copies for their tags, chooses a higher one, and stores the value at
//!   `W`. A read asks `R` copies, takes the value with the highest tag, and *writes it back* to `W`
//!   before it answers, so that no later read returns an older value. It skips this if `W` of the
//!   copies that it asked have the value already.
//! - **Siblings** ([`Versions::Vectors`]; Dynamo, section 4.4; clocks as in `clocks/dotted`): a
//!   write goes through one of the key's own nodes. The new value replaces those that its writer
//!   had seen and stands beside the others. The node sends the result to the other nodes. A read
//!   returns all values that were not replaced, and a context for the next write.
//! - **Read repair** (Dynamo, section 5): nodes whose copies turn out to be outdated receive the
//!   newer copy.
//! - **Sloppy quorum and hinted hand-off** (Dynamo, section 4.6): if some of the `N` nodes do not
//!   answer, the next nodes on the ring take their place and count for `R` and `W`. They keep the
//!   copy with a hint for its owner, and hand it over when the owner is back: `hints.rs`.
//!
//! `coordinator.rs` is the node that receives a client's request, `replica.rs` the node that has a
//! copy, `invariants.rs` the properties below, `cost.rs` the formulas.
//!
//! # What is guaranteed
//!
//! These hold whatever messages are lost, repeated or delayed, and whatever nodes crash:
//!
//! - With tags, `R + W > N` and write-back, each key is a linearizable register (ABD, section 4).
//! - With vectors, `R + W > N` and strict quorums, a read includes every write that was complete
//!   when it began. A write is only replaced by a writer that had seen it.
//! - With sloppy quorums, writes are possible while any `W` nodes are reachable, and the copies
//!   converge.
//! - An acknowledged write is durable at `W` nodes.
//!
//! # What is assumed
//!
//! [`Needs::stable_storage`]: an acknowledged copy survives a crash. All nodes have the same ring.
//! With vectors, clients return contexts unchanged. Progress needs `max(R, W)` of a key's nodes
//! that are up and connected. No node uses a tag twice: tags contain 64 random bits, because a node
//! does not know after a crash which writes it had begun.
//!
//! # What it costs
//!
//! - *Register:* a read takes 2N messages and one round trip if the copies agree, otherwise 4N and
//!   two. A write takes 4N messages and two round trips.
//! - *Siblings:* a write and a read take `2 (N - 1)` messages and one round trip each.
//! - Each stored copy is one forced write at each of `N` nodes. A hand-off takes two messages and a
//!   forced write per hint.
//!
//! # Where this differs from the papers
//!
//! A coordinator asks all `N` nodes and uses the first `R` or `W` answers. It repeats its requests,
//! because messages may be lost. As in Dynamo, any of the `N` nodes can coordinate a write with
//! vectors. Another node does not forward the request, but replies with the key's nodes.
//!
//! # What is left out
//!
//! Weighted votes, changes of a key's nodes, deletion, and anti-entropy in the background
//! (`crate::gossip` has it). Without that, copies stay outdated if their key is never read and has
//! no hint.
//!
//! # Example
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::replication::quorum::{Tag, VersionedValue};
//!
//! // Three copies. A write reached two of them, so any two copies include it.
//! let mut copies = [VersionedValue::default(), VersionedValue::default(), VersionedValue::default()];
//! let written = VersionedValue::Tagged { tag: Tag { counter: 1, node: NodeId(1), nonce: 7 }, value: "x=5".into() };
//! copies[0].merge(&written);
//! copies[1].merge(&written);
//! for (a, b) in [(0, 1), (0, 2), (1, 2)] {
//!     let mut read = copies[a].clone();
//!     read.merge(&copies[b]);
//!     assert_eq!(read, written);
//! }
//! ```

mod config;
mod coordinator;
pub mod cost;
mod describe;
mod hints;
pub mod invariants;
mod replica;
mod types;
mod versioned_value;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Ticket, View};

use crate::routing::hash_ring::HashRing;

pub use config::{Config, ConfigError, Versions};
pub use types::*;
pub use versioned_value::{Tag, VersionedValue};

use coordinator::Operation;

#[allow(deprecated)]
pub use crate::released::Copy;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// One node, with its copies and the requests that it coordinates.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Quorum {
    me: NodeId,
    config: Config,
    ring: HashRing,
    copies: BTreeMap<Key, VersionedValue>,
    /// Copies kept for other nodes, by owner and key.
    hints: BTreeMap<(NodeId, Key), VersionedValue>,
    operations: BTreeMap<Serial, Operation>,
    next: Serial,
    /// The last write, and the last one that is durable.
    last: Ticket,
    durable: Ticket,
    /// This node's answers to itself, by the write that they wait for.
    local_answers: BTreeMap<Ticket, Vec<LocalAnswer>>,
    /// Records in the log since the last checkpoint.
    records: usize,
}

/// An answer of a node to itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum LocalAnswer {
    Fetched { serial: Serial, copy: VersionedValue },
    Stored { serial: Serial },
}

type Fx<'a> = Effects<'a, Quorum>;

impl Quorum {
    /// The node `me`, which must be on the ring.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, ring: HashRing, config: Config) -> Self {
        if let Err(error) = config.validate(ring.members().count()) {
            panic!("expected a valid configuration, found: {error}");
        }
        Quorum {
            me,
            config,
            ring,
            copies: BTreeMap::new(),
            hints: BTreeMap::new(),
            operations: BTreeMap::new(),
            next: Serial(0),
            last: Ticket(0),
            durable: Ticket(0),
            local_answers: BTreeMap::new(),
            records: 0,
        }
    }

    /// The copy of a key that this node has.
    pub fn copy(&self, key: Key) -> Option<&VersionedValue> {
        self.copies.get(&key)
    }

    /// Number of copies kept for other nodes.
    pub fn hints(&self) -> usize {
        self.hints.len()
    }

    /// Options and limits.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The nodes of a key in the order of the ring: its preference list.
    pub fn preference(&self, key: Key) -> Vec<NodeId> {
        self.ring.replicas(self.position(key), self.config.copies)
    }

    fn position(&self, key: Key) -> u64 {
        self.ring.position(&key.0.to_le_bytes())
    }

    fn is_credible(&self, message: &Message) -> bool {
        let (key, copy) = match message {
            Message::Store { key, copy, .. } | Message::Offer { key, copy } => (Some(*key), copy),
            Message::Fetched { serial, copy } => (self.operations.get(serial).map(Operation::key), copy),
            Message::Fetch { .. } | Message::Stored { .. } | Message::Taken { .. } => return true,
        };
        key.is_none_or(|key| self.merged_copy(key).believes(copy))
    }

    /// Logs a record, or after many a checkpoint that replaces them.
    fn record(&mut self, record: Record, fx: &mut Fx<'_>) -> Ticket {
        self.records += 1;
        if self.records <= self.config.records_max {
            self.last = fx.write(record);
            return self.last;
        }
        self.records = 0;
        let (copies, hints) = (self.copies.clone(), self.hints.clone());
        let ticket = fx
            .write(Record::All { copies: copies.into_iter().collect(), hints: hints.into_iter().collect() });
        fx.forget(ticket);
        self.last = ticket;
        ticket
    }

    fn restore(&mut self, saved: Vec<Record>) {
        self.records = saved.len();
        for record in saved {
            match record {
                Record::Copy { key, copy } => {
                    self.copies.insert(key, copy);
                }
                Record::Hint { owner, key, copy } => {
                    self.hints.insert((owner, key), copy);
                }
                Record::HandedOver { owner, key } => {
                    self.hints.remove(&(owner, key));
                }
                Record::All { copies, hints } => {
                    self.copies = copies.into_iter().collect();
                    self.hints = hints.into_iter().collect();
                }
            }
        }
    }
}

impl Machine for Quorum {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Never;
    type Write = Record;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_>) {
        match input {
            Input::Start { saved } => {
                self.restore(saved);
                self.arm_offer(fx);
            }
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { message, .. } if !self.is_credible(&message) => fx.note("quorum.nonsense", 1),
            Input::Receive { from, message } => match message {
                Message::Fetch { serial, key } => self.on_fetch(from, serial, key, fx),
                Message::Store { serial, key, copy, owner } => {
                    self.on_store(from, serial, key, copy, owner, fx)
                }
                Message::Fetched { serial, copy } => self.on_fetched(from, serial, copy, fx),
                Message::Stored { serial } => self.on_stored(from, serial, fx),
                Message::Offer { key, copy } => self.on_offer(from, key, copy, fx),
                Message::Taken { key, copy } => self.on_taken(from, key, &copy, fx),
            },
            Input::Fire(Timer::Again(serial)) => self.on_retry_timer(serial, fx),
            Input::Fire(Timer::GiveUp(serial)) => self.on_give_up_timer(serial, fx),
            Input::Fire(Timer::Offer) => self.send_offers(fx),
            Input::Durable(ticket) => self.on_durable(ticket, fx),
            Input::Done(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        let Config { copies, read, write, .. } = self.config;
        view.show("N, R, W", (copies, read, write));
        view.show("under way", self.operations.len());
        view.show("hints", self.hints.len());
        for (key, copy) in &self.copies {
            view.show(&alloc::format!("key {}", key.0), copy);
        }
    }
}
