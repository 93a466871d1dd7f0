//! The available store: a key-value store that takes writes on both sides of a partition.
//!
//! # The problem
//!
//! A store with one order of writes must refuse them wherever no majority can be reached. This one
//! gives up the order instead. Any node takes a write, and writes that did not see each other are
//! all kept, as *siblings*, until a client replaces them by one value (DeCandia et al., "Dynamo:
//! Amazon's Highly Available Key-value Store", SOSP 2007: *the paper*).
//!
//! A node is a [`Store`], which takes the decisions, and its worker, a [`Replica`], which holds the
//! data in an engine of `synod_storage`. The feature `sim` runs the nodes in the simulator, and
//! `synod available` serves them over HTTP (`docs/teach/available-store.md`).
//!
//! # The rules, and where they are
//!
//! - **Members** join and leave on command, and gossip the list. A failure moves no data (paper,
//!   4.8), and a node dismisses a member only when a majority answers it: `roster.rs`,
//!   `node/membership.rs`. SWIM tells which members are up: `node/peers.rs`.
//! - **Placement**: keys are hashed into a fixed number of *partitions*. The next N members on a
//!   ring with virtual nodes *own* a partition (6.2): `placement.rs`.
//! - **Versions**: a key's *record* is a set of siblings with a dotted version vector. A read
//!   returns the vector as a *context*, and a write replaces the values that its context covers. A
//!   deletion writes a tombstone. A node draws new names for its dots at every start, and whenever
//!   it drops records, so it never uses a dot twice: `record.rs`, `replica.rs`.
//! - **Writes**: an owner adds the version, sends the record to the other owners, and answers when
//!   W nodes have it in their logs. The next members on the ring stand in for owners that do not
//!   answer (4.5, 4.6): `node/writes.rs`.
//! - **Reads** merge the records of R nodes, and repair owners that are behind. That a node has no
//!   record counts only if it is a *settled* owner: one to which every other member has handed what
//!   it had of the partition. While too few owners are settled, all members are asked:
//!   `node/reads.rs`. A listing merges the keys of the members in the same way: `node/listing.rs`.
//! - **Counters and sets** are records whose siblings are shares or elements: `merging.rs`.
//! - **Rounds**: each member regularly compares a hash tree with each other member, and sends what
//!   that one owns and lacks (4.7). This one exchange is anti-entropy, hinted handoff and
//!   rebalancing. A node drops a partition that it does not own once all owners have confirmed its
//!   records durably: `node/rounds.rs`.
//! - **The log** makes records durable, with one write for a batch. It is cut after the engine has
//!   synced: `node/log.rs`.
//!
//! # What is guaranteed
//!
//! - *Durability*: an acknowledged write is never lost while fewer than W disks are. A disk that is
//!   replaced by an older copy, or whose member is removed and never runs again, counts as lost.
//! - *Causality*: a value is replaced only by a write that saw it.
//! - *Availability*: any W active members that reach each other take writes, once they have noticed
//!   that the others are silent.
//! - *Convergence*: when the faults end, all owners come to hold the same records without any read,
//!   and other nodes hold none.
//! - *Deletion*: once the owners have converged, none has a value that an acknowledged deletion
//!   removed, even if a disk was replaced by an older copy.
//! - *Merging*: once the owners have converged, a counter has each acknowledged addition exactly
//!   once, and a set has each element with an addition that no removal saw.
//!
//! Reads are not linearizable. A read misses a write that only other nodes have taken.
//!
//! # What is assumed
//!
//! Messages may be lost, delayed, duplicated and reordered. No clock orders anything. Members are
//! not malicious. A client returns a context with the key for which it got it: the store checks the
//! form and the size of a context, but a made-up one can replace values that nobody saw. So the
//! server signs its contexts.
//!
//! # What it costs
//!
//! A write or a read takes 2(N - 1) messages, and a write 2 more if it arrives at a node that does
//! not own the key. Concurrent requests share messages and syncs. A round between equal replicas
//! takes four messages. A node keeps 8 bytes for each leaf of the tree, and nothing for each key;
//! it reads all records at its start to compute the leaves.
//!
//! # What is left out
//!
//! Tombstones are kept for ever, and vectors are never pruned, since either could bring a value
//! back. A key's record gains about 10 bytes for each start of a node that writes it, and a counter
//! 30, but its context does not grow. There are no ranges of keys, transactions, expiry, zones or
//! weights, and N is fixed when a group is founded.
//!
//! A write may leave 2 MiB of siblings, but merging the writes of four or more nodes that were cut
//! off can give more than [`Config::record_bytes_max`]. Such a record stays where it is, and delays
//! handovers, until a client reads it there with R = 1 and replaces its siblings.

mod api;
mod config;
mod jobs;
mod merging;
mod messages;
mod node;
mod placement;
mod record;
mod replica;
mod roster;
#[cfg(feature = "sim")]
pub mod sim;
mod words;

pub use api::{Command, Kind, MemberStatus, Refusal, Reply, Stage, Status, Update};
pub use config::{
    CONTEXT_BYTES_MAX, Config, Flaw, KEY_BYTES_MAX, MEMBERS_MAX, SIBLINGS_MAX, VALUE_BYTES_MAX,
};
pub use merging::total;
pub use node::Store;
pub use replica::Replica;
