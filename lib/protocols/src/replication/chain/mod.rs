//! Chain replication: updates enter at the head and are committed at the tail, which answers all
//! reads.
//!
//! # The problem
//!
//! A [primary](super::primary_backup) orders updates, sends each to all backups, collects their
//! answers and answers every read: its links and its processor limit what the service can do. Van
//! Renesse and Schneider ("Chain Replication for Supporting High Throughput and Availability", OSDI
//! 2004: *the paper*) share this work out, and keep the strong consistency.
//!
//! # The rules (the paper, section 3)
//!
//! - **The servers form a chain.** An update goes to the *head*, and from each server to the next,
//!   in order. It is committed when the *tail* has it, and the tail answers the client.
//! - **Reads go to the tail** alone, which has only committed updates.
//! - **Acknowledgements** go back up the chain. The updates that a server has passed on and that
//!   are not acknowledged yet are its *sent list*. It sends them again after a failure.
//! - **Head fails:** the next server becomes the head. Updates that only the old one had are gone;
//!   they were never acknowledged to a client.
//! - **Tail fails:** the server before it becomes the tail. It has every update that the old one
//!   had, and its further updates are committed at once.
//! - **A server in between fails:** its neighbours connect, and the upper one repeats the updates
//!   that the lower one lacks.
//! - **A new server** becomes the tail when it has received everything from the old one.
//!
//! The [view service](super::view_service) is the paper's *master*: it detects failures and decides
//! the order of the servers. [`place`] is all that differs from
//! [primary-backup](super::primary_backup) replication.
//!
//! With [`Reads::Everywhere`](super::view_service::Reads::Everywhere) every server answers reads, as
//! in CRAQ (Terrace and Freedman, "Object Storage on CRAQ", USENIX 2009): one that has no update
//! under way for a register knows that its value is the committed one. Otherwise it asks the tail.
//! There the paper's server asks for the version and answers itself; here the tail answers the
//! client, as it does for updates.
//!
//! # What it guarantees
//!
//! Each register is linearizable, and no acknowledged update is lost as long as one server of the
//! view remains. A server never has an update that the one before it lacks (*update propagation
//! invariant*).
//!
//! # What it assumes
//!
//! The paper assumes *fail-stop* servers: a server that is considered dead has really stopped. Here
//! a server may only be cut off, so that an old tail could go on to answer reads. A lease prevents
//! this if the rates of clocks differ little
//! ([`Needs::bounded_drift`](synod_machine::Needs::bounded_drift)). Disks keep their data. Unlike
//! in the paper, links may lose, repeat and reorder messages.
//!
//! # What it costs
//!
//! With N servers, an update takes `2 (N - 1)` messages, as with a primary, but no server sends or
//! receives more than its neighbours. The client waits for `N - 1` message delays and as many syncs
//! of a disk. A read takes no message between servers. f + 1 servers survive f crashes.
//!
//! # What is left out
//!
//! Several chains with different heads and tails on the same servers, which spread the load over
//! all of them.
//!
//! # Example
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::replication::chain::place;
//! use synod_protocols::replication::view_service::View;
//!
//! let view = View { number: 1, servers: vec![NodeId(2), NodeId(3), NodeId(4)], joining: None };
//! let middle = place(&view, NodeId(3)).expect("it serves");
//! assert_eq!((middle.upstream, &middle.downstream[..]), (Some(NodeId(2)), &[NodeId(4)][..]));
//! assert!(place(&view, NodeId(4)).expect("it serves").answers, "the tail answers clients");
//! ```

pub mod cost;

pub use super::view_service::arrangement::place_in_chain as place;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");
