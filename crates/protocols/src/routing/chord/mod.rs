//! Chord: any node finds the owner of any key in `log2(N) / 2` steps, and knows only `log2(N)`
//! others.
//!
//! # The problem
//!
//! On a hash ring every node can compute the owner of a key if it knows all nodes. With very many
//! nodes that come and go, none does. In Chord (Stoica, Morris, Karger, Kaashoek and Balakrishnan,
//! SIGCOMM 2001; *the paper* is the version of Transactions on Networking, 2003) each node knows a
//! few others and asks them. The lookup is the easy part. It is harder to keep one ring while nodes
//! join and fail, and the rules as first published do not (Zave, "Using Lightweight Modeling to
//! Understand Chord", 2012). The rules here are the corrected and proven ones (Zave, "Reasoning
//! About Identifier Spaces: How to Make Chord Correct", TSE 2017: *Zave*).
//!
//! # The rules
//!
//! - **Ownership**: a key belongs to the first node at or after it on the identifier circle (paper,
//!   section 4.2): `identifier.rs`.
//! - **Fingers**: for each i, a node knows the first node at or after its own identifier plus 2^i
//!   (section 4.3). It looks them up again one after the other (section 4.4, `fix_fingers`).
//! - **Lookup**: ask the known node that most closely precedes the key. The last node before the
//!   key names the owner, its successor (figure 5). In an *iterative* lookup the first node asks
//!   each node on the path, in a *recursive* one each node forwards the request. Dead nodes are
//!   skipped. If all nodes that a node named are dead, the search goes back to the previous one:
//!   `lookup.rs`, `operations.rs`, `recursive.rs`.
//! - **Join** (Zave, figure 4): find the node before one's own identifier. Adopt it as predecessor,
//!   and adopt *its whole successor list*: `stabilization.rs`.
//! - **Stabilize** (figure 5): adopt the list of the first live successor. If the successor's
//!   predecessor is nearer, ask *it* for its list, and adopt that only if it answers. Then notify
//!   the first successor: `stabilization.rs`.
//! - **Rectify** (figure 6): a notified node adopts a nearer predecessor at once, and a farther one
//!   only if the current one is dead: `stabilization.rs`.
//! - **Keys move** when a node joins (from its successor to it) and when a node leaves (from it to
//!   its successor): `keys.rs`.
//!
//! `table.rs` is the routing table, `invariants.rs` the properties below as functions, `cost.rs`
//! the formulas.
//!
//! # What is guaranteed
//!
//! *Always*: each member has a live successor in its list, and enough members are not skipped by
//! any list (*principals*). From this invariant Zave derives that there is one ordered ring that
//! all members reach. When joins and failures pause, stabilization makes the ring ideal: all lists
//! and predecessors are exact.
//!
//! *While no node crashes*: each key has at most one owner at any time, and no stored value is
//! lost. A range is transferred by one message, and the receiver serves it only after that. So a
//! read returns the latest completed write.
//!
//! # What is assumed
//!
//! [`Needs::reliable`] and [`Needs::bounded_delay`]: a node that does not answer within
//! [`Config::answer_timeout`] is dead. A live node that is considered dead may be skipped for ever.
//! A ring is founded by `successors + 1` members, which are all up before others join. A smaller
//! ring works, but a failure can remove all nodes that a member knows. No node loses its whole
//! successor list between two rounds of stabilization. A crashed node restarts without any state
//! and joins again, even at its old position. Nodes are not malicious.
//!
//! # What it costs
//!
//! - *Lookup:* `log2(N) / 2` steps on average, `log2(N)` with high probability. Each step takes two
//!   messages. A recursive lookup takes one more for the result.
//! - *Stabilization:* two messages and a notification per round, and two more if a nearer successor
//!   is found.
//! - *Finger:* a lookup.
//! - *Join:* a lookup, and the transfer of `K / N` keys.
//! - *State:* `log2(N)` fingers and the successor list. Nothing is written to disk.
//!
//! # Where this differs from the papers, and why
//!
//! - *Identifiers have up to 64 bits*, not 160. This is enough for 2^20 nodes without a collision,
//!   and fits a machine word. The hash does not resist an adversary.
//! - *Successor lists have no artificial entries.* When the first successor is dead, Zave refills
//!   the list to keep its length for the proof. Here it is shorter until the next round.
//! - *A crashed node may return to its position at once.* Its request to join proves that it has
//!   restarted, and each node that receives it removes the old entry.
//! - *Ownership is transferred, not derived from the predecessor.* Otherwise a key would have two
//!   owners while only one of them knows about a new predecessor.
//! - *A node that has lost all successors joins again*, and reports it.
//!
//! # What is left out
//!
//! Replication: keys of a crashed node are lost, as in the paper, which leaves copies along the
//! successor list to the layer above (DHash). Caches of owners, proximity in the choice of fingers,
//! and transfers in several messages for large stores.
//!
//! # Example
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::routing::chord::*;
//!
//! // The path from 8 to key 50 on the ring 8, 14, 21, 42, 56, with tables in memory instead of a network.
//! let ring = Ring::of_bits(6);
//! let peers: Vec<Peer> = [8, 14, 21, 42, 56].into_iter().map(|id| Peer { id: Identifier(id), node: NodeId(id) }).collect();
//! let node = |peer: Peer| {
//!     let config = Config { ring, id: peer.id, successors: 2, founders: peers.clone(), ..Config::default() };
//!     Chord::founded(peer.node, config)
//! };
//! let mut search = Search::new(ring, Identifier(50), advise(node(peers[0]).table(), Identifier(50)));
//! let mut asked = Vec::new();
//! let owner = loop {
//!     match search.step() {
//!         Next::Ask(peer) => {
//!             asked.push(peer.id.0);
//!             search.advised(advise(node(peer).table(), Identifier(50)));
//!         }
//!         Next::Found { owner, .. } => break owner,
//!         Next::Lost => panic!("an intact ring finds every key"),
//!     }
//! };
//! assert_eq!((asked, owner.id), (vec![42], Identifier(56)));
//! ```

mod config;
pub mod cost;
mod describe;
mod identifier;
pub mod invariants;
mod keys;
mod lookup;
mod operations;
mod recursive;
mod stabilization;
mod table;
mod types;

use alloc::collections::BTreeMap;

use bytes::Bytes;
use synod_machine::{Context, Effects, Input, Machine, Needs, Never, NodeId, RequestId, View};

pub use config::{Config, Flaws, SUCCESSORS_MAX};
pub use describe::Setup;
pub use identifier::{Identifier, Peer, Ring};
pub use lookup::{ALTERNATIVES_MAX, Advice, Next, Routes, STEPS_MAX, Search, advise};
pub use table::Table;
pub use types::*;

use operations::Operation;
use recursive::Hop;

#[allow(deprecated)]
pub use crate::released::Standing;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");

/// A node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chord {
    config: Config,
    table: Table,
    membership: Membership,
    /// This node serves the keys after this identifier up to its own; `None` while it waits for its
    /// range.
    owned_after: Option<Identifier>,
    store: BTreeMap<Identifier, Bytes>,
    /// How often in a row the predecessor reported although the owned range begins after it.
    reports_after_range: u32,
    next_finger: u32,
    calls: BTreeMap<Call, Pending>,
    next_call: Call,
    searches: BTreeMap<SearchPurpose, Search>,
    operations: BTreeMap<Call, Operation>,
    next_contact: usize,
}

/// Whether a node is part of the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Membership {
    /// It is not part of the ring.
    Outside {
        /// Whether it was, and has handed its keys over.
        left: bool,
    },
    /// It is searching for its position.
    Joining,
    /// It is part of the ring.
    Member,
    /// It is still part of the ring, and is handing its keys over.
    Leaving {
        /// The request to answer.
        id: RequestId,
    },
}

/// A question that was not answered yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Pending {
    peer: Peer,
    purpose: Purpose,
}

/// The purpose of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Purpose {
    /// Stabilize: asks the first successor for its neighbours.
    Successor,
    /// Stabilize: asks a node for its neighbours that may be a nearer successor.
    Candidate,
    /// Rectify: checks whether the predecessor is alive. If not, `instead` replaces it.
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

type Fx<'a> = Effects<'a, Chord>;

impl Chord {
    /// The node `me`. If the configuration names founders it founds a ring with them, which must
    /// happen only once, at the first start of the first members. Otherwise it joins through a
    /// contact. Without contacts it waits for [`Command::Join`].
    ///
    /// # Panics
    /// If the number of successors is not between 1 and [`SUCCESSORS_MAX`].
    pub fn new(me: NodeId, config: Config) -> Self {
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
        let mut chord = Chord::new(me, config);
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
        self.owned_after.filter(|_| self.membership == Membership::Member)
    }

    /// The stored keys, including transferred ones until the new owner has them.
    pub fn store(&self) -> &BTreeMap<Identifier, Bytes> {
        &self.store
    }

    fn init_founder(&mut self) {
        let founders = core::mem::take(&mut self.config.founders);
        self.table.init_founder(&founders);
        self.membership = Membership::Member;
        self.owned_after = self.table.predecessor.map(|peer| peer.id);
        self.config.founders = founders;
    }

    fn start(&mut self, fx: &mut Fx<'_>) {
        if !self.config.founders.is_empty() {
            self.init_founder();
            self.arm_timers(fx);
            fx.emit(Event::Joined);
        } else if !self.config.contacts.is_empty() {
            let wait = self.config.join_after;
            if wait.is_zero() { self.join(fx) } else { fx.arm(Timer::Join, wait..=wait) }
        }
    }

    /// Sends a question. Either `on_answer` or `on_peer_gone` follows.
    fn call(&mut self, peer: Peer, question: Question, purpose: Purpose, fx: &mut Fx<'_>) {
        let call = self.next_call;
        self.next_call = Call(call.0 + 1);
        self.calls.insert(call, Pending { peer, purpose });
        fx.arm(Timer::Answer(call), self.config.answer_timeout..=self.config.answer_timeout);
        fx.send(peer.node, Message::Ask { call, question });
    }

    fn has_call(&self, purpose: impl Fn(&Purpose) -> bool) -> bool {
        self.calls.values().any(|pending| purpose(&pending.purpose))
    }

    /// Processes a question.
    fn on_question(&mut self, from: NodeId, call: Call, question: Question, fx: &mut Fx<'_>) {
        if !self.is_member() {
            let answer = Answer::NotAMember { left: self.membership == Membership::Outside { left: true } };
            return fx.send(from, Message::Answer { call, answer });
        }
        let answer = match question {
            Question::Neighbours => Answer::Neighbours {
                predecessor: self.table.predecessor,
                successors: self.table.successors.clone(),
            },
            Question::Route { key, joining } => {
                if let Some(peer) = joining {
                    self.remove_peer(peer, fx);
                }
                Answer::Advice(advise(&self.table, key))
            }
            Question::Forward { origin, lookup, key, hops, timeouts } => {
                fx.send(from, Message::Answer { call, answer: Answer::Accepted });
                return self.forward(Hop { origin, lookup, key, hops, timeouts }, fx);
            }
            Question::Put { key, value } => self.put(key, value),
            Question::Get { key } => self.get(key),
            Question::Take { keys, after, leaving } => self.on_take(keys, after, leaving),
        };
        fx.send(from, Message::Answer { call, answer });
    }

    /// Processes an answer.
    fn on_answer(&mut self, from: NodeId, call: Call, answer: Answer, fx: &mut Fx<'_>) {
        if self.calls.get(&call).is_none_or(|pending| pending.peer.node != from) {
            return fx.note("chord.answers_late", 1);
        }
        let Pending { peer, purpose } = self.calls.remove(&call).expect("the call was just seen");
        fx.disarm(Timer::Answer(call));
        if let Answer::NotAMember { left } = answer {
            return self.on_peer_gone(peer, purpose, GoneReason::Said { left }, fx);
        }
        match purpose {
            Purpose::Successor => self.on_successor_answer(peer, answer, fx),
            Purpose::Candidate => self.on_candidate_answer(peer, answer, fx),
            Purpose::Predecessor { .. } | Purpose::Hop(_) => {}
            Purpose::Search(purpose) => self.on_search_answer(purpose, answer, fx),
            Purpose::Operation(operation) => self.on_operation_answer(operation, peer, answer, fx),
            Purpose::Grant => self.on_range_taken(peer),
            Purpose::Leave => self.on_leave_answer(answer, fx),
        }
    }

    /// Handles a question to a node that is dead or not a member.
    fn on_peer_gone(&mut self, peer: Peer, purpose: Purpose, how: GoneReason, fx: &mut Fx<'_>) {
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
            // The range comes back when the predecessor is found dead.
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

impl Machine for Chord {
    type Message = Message;
    type Timer = Timer;
    type Command = Command;
    type Reply = Reply;
    type Event = Event;
    type Write = Never;
    type Job = Never;
    type Done = Never;

    const NEEDS: Needs = Needs { reliable: true, bounded_delay: true, ..Needs::NONE };

    fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Fx<'_>) {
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
        let list = |peers: &[Peer]| peers.iter().map(|peer| peer.id.0).collect::<alloc::vec::Vec<_>>();
        view.show("identifier", self.table.me.id.0);
        view.show("standing", self.membership);
        view.show("predecessor", self.table.predecessor.map(|peer| peer.id.0));
        view.show("successors", list(&self.table.successors));
        view.show("owned after", self.owned_after.map(|id| id.0));
        view.show("keys", self.store.len());
        let mut fingers: alloc::vec::Vec<Peer> = self.table.fingers.iter().flatten().copied().collect();
        fingers.dedup();
        view.show("fingers", list(&fingers));
    }

    fn is_routine_message(message: &Message) -> bool {
        matches!(
            message,
            Message::Ask { question: Question::Neighbours, .. }
                | Message::Answer { answer: Answer::Neighbours { .. }, .. }
                | Message::Notify { wants_keys: false, .. }
        )
    }
}
