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
//!   copy with a hint for its owner, and hand it over when the owner is back: `keyed/hints.rs`.
//!
//! [`keyed::Quorum`] is the machine, and its keys and values are bytes. `keyed/coordinator.rs` is
//! the node that receives a client's request, `keyed/replica.rs` the node that has a copy,
//! `keyed/invariants.rs` the properties below, `cost.rs` the formulas.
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
pub mod cost;
pub mod keyed;
pub(crate) mod types;
mod versioned_value;

#[cfg(doc)]
use synod_machine::Needs;

pub use config::{Config, ConfigError, Versions};
pub use types::{Serial, Timer};
pub use versioned_value::{Tag, VersionedValue};

#[allow(deprecated)]
pub use crate::released::Copy;
#[allow(deprecated)]
pub use crate::released::quorum_node::{Command, Key, Message, Quorum, Record, Reply, invariants};

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");
