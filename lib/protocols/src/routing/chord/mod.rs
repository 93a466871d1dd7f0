//! Chord: any node finds the owner of any key in `log2(N) / 2` steps, and knows only `log2(N)`
//! others.
//!
//! # The problem
//!
//! On a hash ring every node can compute the owner of a key if it knows all nodes. With very many
//! nodes that come and go, no node knows them all. In Chord (Stoica, Morris, Karger, Kaashoek and
//! Balakrishnan, SIGCOMM 2001; *the paper* is the version of Transactions on Networking, 2003) each
//! node knows a few others and asks them. The lookup is the easy part. It is harder to keep one
//! ring while nodes join and fail, and the rules as first published do not (Zave, "Using
//! Lightweight Modeling to Understand Chord", 2012). The rules here are the corrected and proven
//! ones (Zave, "Reasoning About Identifier Spaces: How to Make Chord Correct", TSE 2017: *Zave*).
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
//!   `lookup.rs`, `keyed/operations.rs`, `keyed/recursive.rs`.
//! - **Join** (Zave, figure 4): find the node before one's own identifier. Adopt it as predecessor,
//!   and adopt *its whole successor list*: `keyed/stabilization.rs`.
//! - **Stabilize** (figure 5): adopt the list of the first live successor. If the successor's
//!   predecessor is nearer, ask *it* for its list, and adopt that only if it answers. Then notify
//!   the first successor: `keyed/stabilization.rs`.
//! - **Rectify** (figure 6): a notified node adopts a nearer predecessor at once, and a farther one
//!   only if the current one is dead: `keyed/stabilization.rs`.
//! - **Keys move** when a node joins (from its successor to it) and when a node leaves (from it to
//!   its successor): `keyed/keys.rs`.
//!
//! [`keyed::Chord`] is the machine, and its keys and values are bytes. `table.rs` is the routing
//! table, `invariants.rs` the properties below as functions, `cost.rs` the formulas.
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
//!     <keyed::Chord>::founded(peer.node, config)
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
mod identifier;
pub mod invariants;
pub mod keyed;
mod lookup;
mod table;
mod types;

#[cfg(doc)]
use synod_machine::Needs;

pub use config::{Config, Flaws, SUCCESSORS_MAX};
pub use identifier::{Identifier, Peer, Ring};
pub use keyed::describe::Setup;
pub use lookup::{ALTERNATIVES_MAX, Advice, Next, Routes, STEPS_MAX, Search, advise};
pub use table::Table;
pub use types::*;

#[allow(deprecated)]
pub use crate::released::Standing;
#[allow(deprecated)]
pub use crate::released::chord_node::{Answer, Chord, Command, Message, Question, Reply};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");
