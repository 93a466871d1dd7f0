//! Keeps a state of your own the same on several nodes. You write one function, `apply`.
//!
//! ```
//! use synod_replicated::{Config, StateMachine};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//!
//! impl StateMachine for Sum {
//!     type Command = u64;
//!     type Output = u64;
//!
//!     fn apply(&mut self, amount: u64) -> u64 {
//!         self.0 = self.0.saturating_add(amount);
//!         self.0
//!     }
//! }
//!
//! let folder = tempfile::tempdir()?;
//! let config = |number: u32| Config::new("sums", number, folder.path().join(number.to_string()));
//! let first = config(1).found(2).start(Sum(40))?;
//! let second = config(2).found(2).seeds([first.address()]).start(Sum(40))?;
//! assert_eq!(first.call(2)?, 42);
//! assert_eq!(second.read(|sum| sum.0)?, 42);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # How it works
//!
//! - **A member has a number, and each of its disks has an id.** Raft knows only the ids. So a node
//!   on an empty disk has never voted: it joins as a learner, catches up, and then replaces the old
//!   id of its number by joint consensus. The runtime's guard refuses an old copy of a disk.
//! - **A group is founded once**, when all founders are there and none has data. Every message
//!   names its group, so that two groups never mix: `member/founding.rs`.
//! - **Any node takes commands.** It sends them to the leader in numbered batches, and repeats each
//!   batch until it is applied. A batch is applied only if it is the next one of its session.
//! - **A read asks the leader for its commit index**, and waits until this node's state includes
//!   that.
//! - **The state has a thread of its own**, which also streams snapshots to and from a file. The
//!   thread that sends heartbeats never waits for it: `replica.rs`.
//! - **The replicas compare digests** of their states at marks in the log: `member/comparison.rs`.
//!
//! All decisions are in `member/`, which is a pure state machine and is tested in the simulator.

mod config;
mod digest;
mod error;
mod member;
mod node;
mod replica;
mod snapshot;
#[cfg(test)]
mod tests;

pub use config::Config;
pub use error::{Error, Problem};
pub use node::{Replicated, Status};
pub use synod_protocols::consensus::replicated::{COMMAND_BYTES_MAX, StateMachine, WAITING_BYTES_MAX};
