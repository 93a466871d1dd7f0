//! Chord with [keys and values of bytes](crate::data).
//!
//! A range of keys moves in one message, so the data of a node is limited to [`STORE_BYTES_MAX`],
//! and no message exceeds 8 MiB. The type parameters exist only so that the deprecated [machine
//! with identifiers as keys](super::Chord) can share this code.
//!
//! Between real processes, use [`Node`], and longer times than those of [`Config::default`].
//!
//! This file has the state of a node, and its *calls*. A call is a question to another node, with a
//! `Purpose` that says which step goes on when the answer arrives or the timeout expires. The
//! submodules have those steps.

pub(super) mod describe;
mod keys;
mod node;
mod operations;
mod recursive;
mod stabilization;
mod types;

use alloc::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, Picture, Sentence, View};

use super::{
    Advice, Call, Config, Departure, Event, Found, Identifier, LookupMode, Membership, Next, Peer, Ring,
    STEPS_MAX, SUCCESSORS_MAX, Search, Table, Timer, advise,
};
use crate::pictures;
use operations::Operation;
use recursive::Hop;

pub use node::{Node, Started};
pub(crate) use types::RingKey;
pub use types::{Answer, Command, Key, Message, Question, Reply};

/// The most bytes of one node's keys and values. Each pair counts 16 bytes more than its length.
pub const STORE_BYTES_MAX: usize = 7 << 20;

/// A node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chord<K = Key> {
    config: Config,
    table: Table,
    membership: Membership,
    /// This node serves the keys after this identifier up to its own; `None` while it waits for its
    /// range.
    owned_after: Option<Identifier>,
    store: BTreeMap<K, Bytes>,
    /// The size of `store`, as [`RingKey::weight`] counts it.
    stored_bytes: usize,
    /// The number of notifications in a row from the predecessor during which `owned_after` was not
    /// the predecessor's identifier. After a few, it is set to that identifier.
    reports_after_range: u32,
    /// The index of the finger that is fixed next.
    next_finger: u32,
    /// The questions that wait for their answers.
    calls: BTreeMap<Call, Pending>,
    /// Numbers both the questions and the operations.
    next_call: Call,
    /// The node's own lookups in progress, for its join and its fingers.
    searches: BTreeMap<SearchPurpose, Search>,
    /// The lookups, puts and gets of clients in progress.
    operations: BTreeMap<Call, Operation<K>>,
    /// Counts the attempts to join, so that the contacts take turns.
    next_contact: usize,
}

/// A question that was not answered yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Pending {
    peer: Peer,
    purpose: Purpose,
}

/// Why a question was asked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Purpose {
    /// Stabilize: asks the first successor for its neighbours.
    Successor,
    /// Stabilize: asks a node that may be a nearer successor for its neighbours.
    Candidate,
    /// Rectify: checks whether the predecessor is alive. If not, `instead` replaces it.
    /// `wants_keys` says whether `instead` has just joined and waits for its keys.
    Predecessor { instead: Option<Peer>, wants_keys: bool },
    /// A step of this node's own search.
    Search(SearchPurpose),
    /// A step of a client's operation.
    Operation(Call),
    /// A step of a recursive lookup.
    Hop(Hop),
    /// Transfers a range to a node that joined.
    Grant,
    /// Transfers this node's range to its successor, in order to leave.
    Leave,
}

/// Why a node searches for a key by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum SearchPurpose {
    Join,
    Finger(u32),
}

type Fx<'a, K> = Effects<'a, Chord<K>>;

impl Chord {
    /// The node `me`. If the configuration names founders it founds a ring with them, which must
    /// happen only once, at the first start of the first members. Otherwise it joins through a
    /// contact. Without contacts it waits for [`Command::Join`].
    ///
    /// # Panics
    /// If the number of successors is not between 1 and [`SUCCESSORS_MAX`].
    pub fn new(me: NodeId, config: Config) -> Self {
        Chord::with(me, config)
    }
}

impl<K: RingKey> Chord<K> {
    pub(crate) fn with(me: NodeId, config: Config) -> Self {
        let kept = config.successors;
        assert!(
            (1..=SUCCESSORS_MAX).contains(&kept),
            "expected 1 to {SUCCESSORS_MAX} successors, found {kept}"
        );
        let table = Table::new(config.ring, Peer { id: config.id, node: me }, kept);
        Chord {
            config,
            table,
            membership: Membership::Outside { left: false },
            owned_after: None,
            store: BTreeMap::new(),
            stored_bytes: 0,
            reports_after_range: 0,
            next_finger: 0,
            calls: BTreeMap::new(),
            next_call: Call(0),
            searches: BTreeMap::new(),
            operations: BTreeMap::new(),
            next_contact: 0,
        }
    }

    /// A founder in its state after the start, for tables without a network.
    pub fn founded(me: NodeId, config: Config) -> Self {
        let mut chord = Self::with(me, config);
        chord.init_founder();
        chord
    }

    /// This node.
    pub fn me(&self) -> Peer {
        self.table.me
    }

    /// Its routing table.
    pub fn table(&self) -> &Table {
        &self.table
    }

    /// Options and limits.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Whether it is part of the ring.
    pub fn membership(&self) -> Membership {
        self.membership
    }

    /// Whether it answers as a member of the ring.
    pub fn is_member(&self) -> bool {
        matches!(self.membership, Membership::Member | Membership::Leaving { .. })
    }

    /// It serves the keys after this identifier up to its own; `None` if it serves none.
    pub fn owned_after(&self) -> Option<Identifier> {
        if self.membership == Membership::Member { self.owned_after } else { None }
    }

    /// The stored keys, including transferred ones until the new owner has them.
    pub fn store(&self) -> &BTreeMap<K, Bytes> {
        &self.store
    }

    pub(crate) fn init_founder(&mut self) {
        let founders = core::mem::take(&mut self.config.founders);
        self.table.init_founder(&founders);
        self.membership = Membership::Member;
        self.owned_after = self.table.predecessor.map(|peer| peer.id);
        self.config.founders = founders;
    }

    /// Founds a ring of this node alone.
    fn found_alone(&mut self, fx: &mut Fx<'_, K>) {
        self.searches.clear();
        self.table.init_founder(&[]);
        self.membership = Membership::Member;
        self.owned_after = Some(self.table.me.id);
        self.arm_timers(fx);
        fx.emit(Event::Joined);
    }

    fn start(&mut self, fx: &mut Fx<'_, K>) {
        if !self.config.founders.is_empty() {
            self.init_founder();
            self.arm_timers(fx);
            fx.emit(Event::Joined);
        } else if !self.config.contacts.is_empty() {
            let wait = self.config.join_after;
            if wait.is_zero() {
                self.join(fx);
            } else {
                fx.arm(Timer::Join, wait..=wait);
            }
        }
    }

    /// Sends a question. Either `on_answer` or `on_peer_gone` follows.
    fn call(&mut self, peer: Peer, question: Question<K>, purpose: Purpose, fx: &mut Fx<'_, K>) {
        let call = self.next_call;
        self.next_call = Call(call.0 + 1);
        self.calls.insert(call, Pending { peer, purpose });
        fx.arm(Timer::Answer(call), self.config.answer_timeout..=self.config.answer_timeout);
        fx.send(peer.node, Message::Ask { call, question });
    }

    fn has_call(&self, purpose: impl Fn(&Purpose) -> bool) -> bool {
        self.calls.values().any(|pending| purpose(&pending.purpose))
    }

    /// Answers a question. A node outside the ring says only that it is no member.
    fn on_question(&mut self, from: NodeId, call: Call, question: Question<K>, fx: &mut Fx<'_, K>) {
        if !self.is_member() {
            let left = self.membership == Membership::Outside { left: true };
            let answer = Answer::NotAMember { left };
            fx.send(from, Message::Answer { call, answer });
            return;
        }
        let answer = match question {
            Question::Neighbours => Answer::Neighbours {
                predecessor: self.table.predecessor,
                successors: self.table.successors.clone(),
            },
            Question::Route { key, joining } => {
                // A node that asks to join is no member, so any entry for it is left from before.
                if let Some(peer) = joining {
                    self.remove_peer(peer, fx);
                }
                Answer::Advice(advise(&self.table, key))
            }
            Question::Forward { origin, lookup, key, hops, timeouts } => {
                fx.send(from, Message::Answer { call, answer: Answer::Accepted });
                self.forward(Hop { origin, lookup, key, hops, timeouts }, fx);
                return;
            }
            Question::Put { key, value } => self.put(key, value),
            Question::Get { key } => self.get(&key),
            Question::Take { keys, after, leaving } => self.on_take(keys, after, leaving),
        };
        fx.send(from, Message::Answer { call, answer });
    }

    /// Goes on with the step that asked the question, unless the question has timed out.
    fn on_answer(&mut self, from: NodeId, call: Call, answer: Answer, fx: &mut Fx<'_, K>) {
        if self.calls.get(&call).is_none_or(|pending| pending.peer.node != from) {
            fx.note("chord.answers_late", 1);
            return;
        }
        let Pending { peer, purpose } = self.calls.remove(&call).expect("the call was just seen");
        fx.disarm(Timer::Answer(call));
        if let Answer::NotAMember { left } = answer {
            self.on_peer_gone(peer, purpose, GoneReason::Said { left }, fx);
            return;
        }

        match purpose {
            Purpose::Successor => self.on_successor_answer(peer, answer, fx),
            Purpose::Candidate => self.on_candidate_answer(peer, answer, fx),
            // The answer shows that the peer is alive, and nothing more is needed.
            Purpose::Predecessor { .. } | Purpose::Hop(_) => {}
            Purpose::Search(purpose) => self.on_search_answer(purpose, answer, fx),
            Purpose::Operation(operation) => self.on_operation_answer(operation, peer, answer, fx),
            Purpose::Grant => self.on_range_taken(peer),
            Purpose::Leave => self.on_leave_answer(answer, fx),
        }
    }

    /// Handles a question to a node that is dead or not a member.
    fn on_peer_gone(&mut self, peer: Peer, purpose: Purpose, how: GoneReason, fx: &mut Fx<'_, K>) {
        self.table.forget_finger(peer.node);
        match purpose {
            Purpose::Successor => self.on_successor_gone(peer, fx),
            Purpose::Candidate => self.notify_successor(fx),
            Purpose::Predecessor { instead, wants_keys } => {
                self.on_predecessor_gone(peer, instead, wants_keys, how, fx);
            }
            Purpose::Search(purpose) => self.on_search_failed(purpose, peer, fx),
            Purpose::Operation(operation) => self.on_operation_failed(operation, peer, fx),
            Purpose::Hop(hop) => self.on_hop_failed(hop, peer, fx),
            // This node still has the keys. It serves them again once it finds that the receiver,
            // its predecessor, is dead.
            Purpose::Grant => {}
            Purpose::Leave => self.leave_later(fx),
        }
    }
}

/// Why a node is considered gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GoneReason {
    /// It did not answer in time.
    Silent,
    /// It is not a member. `left`: it has handed its keys over.
    Said { left: bool },
}

impl<K: RingKey> Machine for Chord<K> {
    type Message = Message<K>;
    type Timer = Timer;
    type Command = Command<K, K::Value>;
    type Reply = Reply;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, bounded_delay: true, ..Needs::NONE };
    const PICTURES: &'static [Picture] = pictures::routing::CHORD;
    const SENTENCES: &'static [Sentence] = pictures::routing::CHORD_SAYS;

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_, K>) {
        match input {
            Input::Start { .. } => self.start(fx),
            Input::Receive { from, message: Message::Ask { call, question } } => {
                self.on_question(from, call, question, fx);
            }
            Input::Receive { from, message: Message::Answer { call, answer } } => {
                self.on_answer(from, call, answer, fx);
            }
            Input::Receive { message: Message::Notify { peer, wants_keys }, .. } => {
                self.on_notify(peer, wants_keys, fx);
            }
            Input::Receive { message: Message::Arrived { lookup, found }, .. } => {
                self.on_arrived(lookup, found, fx)
            }
            Input::Fire(Timer::Stabilize) => self.stabilize(fx),
            Input::Fire(Timer::FixFinger) => self.fix_finger(fx),
            Input::Fire(Timer::Join) => self.join(fx),
            Input::Fire(Timer::Answer(call)) => {
                if let Some(Pending { peer, purpose }) = self.calls.remove(&call) {
                    fx.note("chord.timeouts", 1);
                    self.on_peer_gone(peer, purpose, GoneReason::Silent, fx);
                }
            }
            Input::Fire(Timer::Retry(operation)) => self.try_operation(operation, fx),
            Input::Fire(Timer::Leave) => self.try_leave(fx),
            Input::Command { id, command } => self.command(id, command, fx),
            Input::Durable(_) | Input::Done(_) | Input::Link { .. } => {}
        }
    }

    fn inspect(&self, view: &mut View) {
        /// The most keys that are provided for the laboratory's pictures.
        const SHOWN_MAX: usize = 16;
        /// Up to this many fingers are all shown, as in the paper. If there are more, repeated ones
        /// are left out.
        const FINGERS_IN_FULL_MAX: usize = 6;

        if self.config.flaws.original_join {
            view.text("_bug", "original-join");
        } else if self.config.flaws.serve_at_once {
            view.text("_bug", "serve-at-once");
        }
        let standing = match self.membership {
            Membership::Outside { left: false } => "outside",
            Membership::Outside { left: true } => "has left",
            Membership::Joining => "joining",
            Membership::Member => "member",
            Membership::Leaving { .. } => "leaving",
        };
        view.show("identifier", self.table.me.id);
        view.text("standing", standing);
        view.list("predecessor", self.table.predecessor.map(|peer| peer.id));
        view.list("successors", self.table.successors.iter().map(|peer| peer.id));
        view.list("owned after", self.owned_after);
        view.show("keys", self.store.len());

        let mut fingers = alloc::vec::Vec::new();
        for (index, finger) in self.table.fingers.iter().enumerate() {
            if let Some(peer) = finger {
                let distance = 1u64 << index;
                fingers.push((distance, peer.id));
            }
        }
        if fingers.len() > FINGERS_IN_FULL_MAX {
            fingers.dedup_by_key(|(_, id)| *id);
        }
        view.list("fingers", fingers.iter().map(|(_, id)| id));
        view.pairs("_fingers", fingers.iter().map(|(distance, id)| (alloc::format!("+{distance}"), id)));
        view.show("_ring size", 1u128 << self.config.ring.bits());
        view.list("_keys", self.store.keys().take(SHOWN_MAX).map(|key| key.position(self.config.ring)));
    }

    fn is_routine_message(message: &Message<K>) -> bool {
        matches!(
            message,
            Message::Ask { question: Question::Neighbours, .. }
                | Message::Answer { answer: Answer::Neighbours { .. }, .. }
                | Message::Notify { wants_keys: false, .. }
        )
    }
}
