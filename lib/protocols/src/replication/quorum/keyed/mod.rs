//! Quorum replication of [keys and values of bytes](crate::data).
//!
//! The module above explains the rules. This file has the state of a node, its log and its step.
//! `coordinator.rs` handles the requests of clients, `replica.rs` those of coordinators, and
//! `hints.rs` hands over the copies that were kept for other nodes.
//!
//! Each key has N nodes, of which a read waits for R and a write for W. A node's *copy* of a key is
//! either one value with a tag, or, with version vectors, the *siblings* that concurrent writes
//! have left. A *hint* is a copy that a node keeps for a silent one, its *owner*.
//!
//! Only memory limits the number of keys. With vectors, the siblings of one key are limited by
//! [`SIBLINGS_BYTES_MAX`], so that no message or write exceeds 8 MiB. The type parameters serve
//! only the [machine with numbers as keys](super::Quorum).

mod coordinator;
mod describe;
mod hints;
pub mod invariants;
mod replica;
mod types;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use synod_machine::{
    Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, Ticket, View,
};

use super::{Config, Serial, Tag, Timer, VersionedValue, Versions};
use crate::data::Key;
use crate::pictures;
use crate::routing::hash_ring::HashRing;
use coordinator::Operation;

pub(crate) use types::RingKey;
pub use types::{Command, Message, Record, Reply};

/// The most bytes of the siblings of a key. Each of its N nodes can add siblings without knowing of
/// the others, so each refuses a write that takes its copy beyond an Nth of this.
pub const SIBLINGS_BYTES_MAX: usize = 6 << 20;
/// The most bytes of a checkpoint in a single record.
const CHECKPOINT_BYTES_MAX: usize = 4 << 20;

/// One node, with its copies and the requests that it coordinates.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Quorum<K = Key> {
    me: NodeId,
    config: Config,
    ring: HashRing,
    copies: BTreeMap<K, VersionedValue>,
    /// Copies kept for other nodes, by owner and key.
    hints: BTreeMap<(NodeId, K), VersionedValue>,
    /// The requests that it coordinates, by the serial of their current phase.
    operations: BTreeMap<Serial, Operation<K>>,
    /// The last serial that was given out; 0 before the first request since the start.
    last_serial: Serial,
    /// The last write to the log; 0 if there was none since the start.
    last_write: Ticket,
    /// The last write that is durable.
    durable: Ticket,
    /// This node's answers to itself, by the write that they wait for.
    local_answers: BTreeMap<Ticket, Vec<LocalAnswer>>,
    /// Records in the log since the last checkpoint.
    records: usize,
    /// The number of records in the last checkpoint, less one. The next checkpoint waits for as
    /// many more records, so that large checkpoints are rare.
    extra_checkpoint_records: usize,
}

/// An answer of a node to its own request, when it coordinates a key of which it has a copy.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum LocalAnswer {
    Fetched { serial: Serial, copy: VersionedValue },
    Stored { serial: Serial },
}

type Fx<'a, K> = Effects<'a, Quorum<K>>;

impl Quorum {
    /// The node `me`, which must be on the ring.
    ///
    /// # Panics
    /// If `config` is not valid.
    pub fn new(me: NodeId, ring: HashRing, config: Config) -> Self {
        Quorum::with(me, ring, config)
    }
}

impl<K: RingKey> Quorum<K> {
    pub(crate) fn with(me: NodeId, ring: HashRing, config: Config) -> Self {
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
            last_serial: Serial(0),
            last_write: Ticket(0),
            durable: Ticket(0),
            local_answers: BTreeMap::new(),
            records: 0,
            extra_checkpoint_records: 0,
        }
    }

    /// The copy of a key that this node has.
    pub fn copy(&self, key: &K) -> Option<&VersionedValue> {
        self.copies.get(key)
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
    pub fn preference(&self, key: &K) -> Vec<NodeId> {
        self.ring.replicas(key.position(&self.ring), self.config.copies)
    }

    /// Whether the copy in a message has plausible counters. After the highest possible counter, no
    /// write of the key could follow.
    fn is_credible(&self, message: &Message<K>) -> bool {
        let (key, copy) = match message {
            Message::Store { key, copy, .. } | Message::Offer { key, copy } => (Some(key), copy),
            Message::Fetched { serial, copy } => (self.operations.get(serial).map(Operation::key), copy),
            Message::Fetch { .. } | Message::Stored { .. } | Message::Taken { .. } => return true,
        };
        // There is no key if the answer is for a request that has ended. It is ignored anyway.
        key.is_none_or(|key| self.merged_copy(key).believes(copy))
    }

    /// Logs a change that is already made in memory. After many records it writes a checkpoint,
    /// which replaces them. Returns the write after which the change is durable.
    fn record(&mut self, record: Record<K>, fx: &mut Fx<'_, K>) -> Ticket {
        self.records += 1;
        let is_checkpoint_due =
            self.records > self.config.records_max.saturating_add(self.extra_checkpoint_records);
        self.last_write =
            if is_checkpoint_due { self.write_checkpoint(record, fx) } else { fx.write(record) };
        self.last_write
    }

    /// Writes a checkpoint, which includes the change of `record`, and drops the log before it.
    /// Returns its last write.
    fn write_checkpoint(&mut self, record: Record<K>, fx: &mut Fx<'_, K>) -> Ticket {
        let records = self.checkpoint();
        // A restart may still find records from before the checkpoint. `All` overrides them, but a
        // checkpoint of separate records removes no hint. So this record, which may be a
        // `HandedOver`, is written too.
        if !matches!(records[..], [Record::All { .. }]) {
            fx.write(record);
        }
        self.records = 0;
        self.extra_checkpoint_records = records.len() - 1;
        let tickets: Vec<Ticket> = records.into_iter().map(|record| fx.write(record)).collect();
        fx.forget(tickets[0]);
        tickets[tickets.len() - 1]
    }

    /// The records of a checkpoint: a single one for little data, and otherwise one for each copy
    /// and hint. Those only repeat what the log says, so a crash between them does no harm.
    fn checkpoint(&self) -> Vec<Record<K>> {
        let copies = self.copies.clone().into_iter();
        let hints = self.hints.clone().into_iter();
        let all = self.copies.iter().chain(self.hints.iter().map(|((_, key), copy)| (key, copy)));
        let bytes: usize = all.map(|(key, copy)| key.bytes().len() + weight(copy)).sum();
        if bytes <= CHECKPOINT_BYTES_MAX {
            return Vec::from([Record::All { copies: copies.collect(), hints: hints.collect() }]);
        }
        let hints = hints.map(|((owner, key), copy)| Record::Hint { owner, key, copy });
        copies.map(|(key, copy)| Record::Copy { key, copy }).chain(hints).collect()
    }

    fn restore(&mut self, saved: Vec<Record<K>>) {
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

/// An upper bound on the bytes of a copy when it is encoded.
fn weight(copy: &VersionedValue) -> usize {
    /// The bytes that are counted for the copy itself, for each entry of its context, and for each
    /// value in addition to its length.
    const OVERHEAD_BYTES: usize = 32;

    let context_bytes = OVERHEAD_BYTES * copy.context().len();
    let value_bytes: usize = copy.values().iter().map(|value| OVERHEAD_BYTES + value.len()).sum();
    OVERHEAD_BYTES + context_bytes + value_bytes
}

impl<K: RingKey> Machine for Quorum<K> {
    type Message = Message<K>;
    type Timer = Timer;
    type Command = Command<K, K::Value>;
    type Reply = Reply;
    type Event = Never;
    type Write = Record<K>;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { stable_storage: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::replication::QUORUM;
    const SENTENCES: &'static [Sentence] = pictures::replication::QUORUM_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_, K>) {
        match input {
            Input::Start { saved } => {
                self.restore(saved);
                self.arm_offer(fx);
            }
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Receive { message, .. } if !self.is_credible(&message) => fx.note("quorum.nonsense", 1),
            Input::Receive { from, message } => match message {
                Message::Fetch { serial, key } => self.on_fetch(from, serial, &key, fx),
                Message::Store { serial, key, copy, owner } => {
                    self.on_store(from, serial, &key, copy, owner, fx)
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

    fn fixed_members(&self) -> Option<BTreeSet<NodeId>> {
        Some(self.ring.members().map(|(node, _)| node).collect())
    }

    fn inspect(&self, view: &mut View) {
        /// The most keys in `_copies`. Like all entries whose names begin with `_`, it is only for
        /// `pictures/replication.rs`.
        const SHOWN_MAX: usize = 8;

        let Config { copies, read, write, .. } = self.config;
        view.list("N, R, W", [copies, read, write]);
        view.show("under way", self.operations.len());
        view.show("hints", self.hints.len());
        for (key, copy) in &self.copies {
            view.show(&alloc::format!("key {}", key.name()), copy);
        }
        let shown = self.copies.iter().take(SHOWN_MAX);
        view.pairs(
            "_copies",
            shown.map(|(key, copy)| (alloc::format!("{key:?}"), alloc::format!("{copy:?}"))),
        );
        // Any node may stand in for a copy, so sloppy quorums need not meet even if R + W > N.
        let among = if self.config.sloppy { self.ring.members().count() } else { copies };
        view.show("_N", among);
        view.show("_R", read);
        view.show("_W", write);
        self.inspect_operations(view);
    }
}
