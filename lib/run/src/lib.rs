//! Runs any [`Machine`](synod_machine::Machine) on real sockets, disks and clocks.
//!
//! The machine's messages and writes need serde's derives, and nothing else. This program starts a
//! group of two SWIM members, and waits until the first one learns of the second:
//!
//! ```
//! use std::time::Duration;
//! use synod_protocols::failure::swim::{Event, Swim};
//!
//! let start = |seeds: &[std::net::SocketAddr]| {
//!     let config = synod_run::Config::anonymous("demo", seeds);
//!     let swim = Swim::unacquainted(config.id());
//!     config.start(swim)
//! };
//! let first = start(&[])?;
//! let _second = start(&[first.address()])?;
//! while !matches!(first.events().wait(Duration::from_secs(60))?, Event::Joined(_)) {}
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Links
//!
//! A node listens on one port, for UDP and TCP. A message of up to 1,200 bytes travels in a
//! datagram, and a larger one on a stream. If the machine needs reliable or FIFO links, all its
//! messages travel on streams. They are numbered and resent there, so that they arrive in order and
//! exactly once as long as both processes live and the link's queue has room.
//!
//! Every packet is encrypted and authenticated with a key that is derived from the group's name and
//! its secret. Whoever has the secret can speak for any node, and a recorded datagram can be
//! delivered again. A group on loopback needs no secret, and its packets then have only a checksum.
//! A packet that is damaged, foreign or oversized is dropped and counted, and raises a [`Warning`].
//!
//! A node learns the address of whoever contacts it, and asks its peers for the addresses that it
//! lacks. It saves learned addresses in its data directory. They never replace configured ones, and
//! it asks again for one that has not answered for two seconds.
//!
//! # The guard
//!
//! A machine that needs stable storage gets the guard of the crate `synod-guard`. It stops a node
//! whose peers know it by another disk, or have seen more than its disk holds. Two guards greet
//! each other on a stream before their nodes exchange messages.
//!
//! # The protocols of others
//!
//! A machine that speaks a standard protocol has other programs as its peers, so it cannot use these
//! links. A [`Stepper`] gives it clocks, timers and random numbers, and leaves its messages to the
//! caller. [`Datagrams`] is a UDP socket for such a server, and a [`Recording`] saves its steps.
//!
//! # What is left out
//!
//! No real network has a bound on its delay, so a machine that needs one keeps its guarantees only
//! while the delays happen to be short. Machines get an `Input::Link` only when a seed answers.
//! The wall clock is the system's, with the error bound that [`Config::wall_error`] states.

mod config;
mod datagrams;
mod disk;
mod draw;
mod driver;
mod encoding;
mod error;
mod gate;
mod links;
mod monitor;
mod names;
mod node;
mod packet;
mod receiver;
mod recording;
mod stepper;
mod streams;

pub use config::Config;
pub use datagrams::{BlockingDatagrams, Datagram, Datagrams};
pub use disk::saved_id;
pub use encoding::Portable;
pub use error::Error;
pub use monitor::Warning;
pub use node::Node;
pub use receiver::Receiver;
pub use recording::Recording;
pub use stepper::Stepper;
