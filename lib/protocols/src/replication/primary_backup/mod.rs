//! Primary-backup replication: one server orders all updates, and the others take over when it
//! fails.
//!
//! # The problem
//!
//! Data should survive the loss of servers, and behave as if there were only one copy. The simplest
//! way is to have one server, the *primary*, do everything, and to keep the others, the *backups*,
//! up to date (Alsberg and Day, "A Principle for Resilient Sharing of Distributed Resources", ICSE
//! 1976). Then two questions remain: when is an update acknowledged to its client, and which server
//! is the primary?
//!
//! # The rules
//!
//! - **An update** goes to the primary, which gives it the next position in the log (*lsn*) and sends
//!   it to all backups. A backup acknowledges it when its disk has it.
//! - **Synchronous:** the update is committed and the client gets its answer when all backups have
//!   acknowledged it. Reads return committed values.
//! - **Asynchronous:** the client gets its answer as soon as the primary's own disk has the update.
//!   Updates go to a backup in batches, each after the acknowledgement of the previous one. Reads
//!   return the newest value.
//! - **The primary** is chosen by a [view service](super::view_service). It also determines how a
//!   backup takes over, how a server comes back, and how long a primary may act without a message
//!   from the service. [`place`] is all that differs from a [chain](super::chain).
//!
//! # What it guarantees
//!
//! Budhiraja, Marzullo, Schneider and Toueg ("The Primary-Backup Approach", in Mullender,
//! *Distributed Systems*, 1993) define it by properties. The first is that there is at most one
//! primary at a time. Synchronous replication loses no acknowledged update as long as one server of
//! the view remains, and each register is linearizable. Asynchronous replication loses acknowledged
//! updates that had reached no backup.
//!
//! # What it assumes
//!
//! Clocks whose rates differ little, and disks that keep their data, as for the view service.
//! Processes and machines stop when they fail; links may lose, repeat and reorder messages.
//!
//! # What it costs
//!
//! With N servers, an update takes `2 (N - 1)` messages. A synchronous one takes two message delays
//! between servers and is as slow as the slowest backup; an asynchronous one takes none. A read takes
//! no message between servers. f + 1 servers survive f crashes, and the service stands still until a
//! crash is noticed.
//!
//! # What is left out
//!
//! Reads at backups. Asynchronous updates that were lost are dropped when the old primary returns;
//! some databases put them aside for people to look at.
//!
//! # Example
//!
//! ```
//! use synod_machine::NodeId;
//! use synod_protocols::replication::primary_backup::place;
//! use synod_protocols::replication::view_service::View;
//!
//! // n2 is the primary, and n5 is being brought up to date.
//! let view = View { number: 7, servers: vec![NodeId(2), NodeId(3), NodeId(4)], joining: Some(NodeId(5)) };
//! let primary = place(&view, NodeId(2)).expect("it serves");
//! assert_eq!(primary.downstream, [NodeId(3), NodeId(4), NodeId(5)]);
//! assert!(primary.answers);
//! assert_eq!(place(&view, NodeId(4)).expect("it serves").upstream, Some(NodeId(2)));
//! ```

pub mod cost;

pub use super::view_service::arrangement::place_in_primary_backup as place;

/// This file, for programs that print the text above.
pub const SOURCE: &str = include_str!("mod.rs");
