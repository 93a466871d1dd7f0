//! A view service: one node decides which servers keep the data, and in which order. Primary-backup
//! and chain replication are built on it.
//!
//! # The problem
//!
//! If one server acts for all, two must never do so at once. But servers that cannot reach each
//! other cannot agree which one it is, because each side may consider the other dead. So a third
//! party has to decide. Alsberg and Day ("A Principle for Resilient Sharing of Distributed
//! Resources", ICSE 1976) leave it to the servers, and van Renesse and Schneider ("Chain
//! Replication for Supporting High Throughput and Availability", OSDI 2004) to a *master*. Here it
//! is a node of its own.
//!
//! # The rules
//!
//! - **A view** has a number and a list of servers, each of which has every committed update. The
//!   order of the list gives each its [place](Place), by the [`Arrangement`]. A server gets updates
//!   from its *upstream* neighbour, and passes them on to its *downstream* neighbours.
//! - **Servers send regular heartbeats.** One that is silent for too long is left out of the next
//!   view. The last one stays even if it is silent, because no other server has the data.
//! - **A server that comes back joins.** It gets the updates that it lacks from its upstream
//!   neighbour. From its first acknowledgement on, commits wait for it, so it catches up even while
//!   the writes go on. Once it has every committed update, the next view has it as a server.
//! - **A restarted server cannot go on in its view**, because it may have lost updates that it had
//!   passed on before its own disk had them. The service begins another view of the same servers.
//! - **When a view begins**, the log of its first server is authoritative. The others keep their
//!   committed updates, and replace the rest by those of their upstream neighbours. This happens in
//!   one step, so that a server always has the updates that others rely on it to have.
//! - **Servers ignore messages of other views.** So a server that was left out cannot commit
//!   anything: the others no longer acknowledge its updates.
//! - **A lease lets a server answer reads** without any message. It begins when the server sent its
//!   heartbeat, and ends before the service may leave it out (Gray and Cheriton, "Leases", SOSP
//!   1989).
//!
//! [`keyed::Node`] is the machine, and its keys and values are bytes. A key with its value is
//! called a *register*. `keyed/service.rs` is the view service, `keyed/server/` a server,
//! `keyed/log.rs` its log, `keyed/invariants.rs` the properties below.
//!
//! # What is guaranteed
//!
//! At most one server acts for all at a time. Each server of a view has every committed update, so
//! none is lost while one of them remains, and each can go on alone.
//!
//! # What is assumed
//!
//! [`Needs::bounded_drift`]: a lease ends before the service considers the server dead.
//! [`Needs::stable_storage`]: a server that restarts has the updates that it acknowledged. Messages
//! may be lost, repeated and reordered. The view service is a single point of failure: without it
//! no view begins, and the servers stop answering when their leases end. Updates wait while two
//! servers of a view cannot reach each other and both still reach the service.
//!
//! # What it costs
//!
//! Two messages per server and period, and a record of each view at every server. After a failure,
//! clients wait until the service considers the server dead. The service takes no part in updates
//! and reads.
//!
//! # What is left out
//!
//! Replicas of the view service itself, which would agree on views as Raft or Paxos do. Clients
//! that retry after a timeout: a second request is a second update. Replacing the view service, or
//! adding servers that are not in the configuration.

pub(super) mod arrangement;
mod config;
pub mod keyed;
mod types;

#[cfg(doc)]
use synod_machine::Needs;

pub use arrangement::{Arrangement, Place, Reads};
pub use config::Config;
pub use keyed::invariants;
pub use keyed::service::Service;
pub use types::*;

#[allow(deprecated)]
pub use crate::released::view_node::{Command, Event, Message, Node, Record, Reply};
#[allow(deprecated)]
pub use crate::released::view_server::{Key, Log, Server, Update};
