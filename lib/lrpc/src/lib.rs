//! Procedure calls between the processes of one Linux machine, through shared memory.
//!
//! A server exports numbered procedures on the path of a Unix socket. A client binds to the path
//! and gets an *argument stack*: memory that it shares with the server and with no other client.
//! The design is that of Bershad, Anderson, Lazowska and Levy, "Lightweight Remote Procedure Call"
//! (1990). Arguments and results are bytes, in any encoding.
//!
//! ```
//! # #[cfg(target_os = "linux")] {
//! use std::time::Duration;
//! use synod_lrpc::{Client, Error, Interface};
//!
//! const SHOUT: u32 = 1;
//! let directory = tempfile::tempdir()?;
//! let path = directory.path().join("shout.sock");
//!
//! // The server serves until it is dropped.
//! let server = Interface::new()
//!     .procedure(SHOUT, |arguments, results| {
//!         results.extend(str::from_utf8(arguments)?.to_uppercase().bytes());
//!         Ok(())
//!     })
//!     .export(&path)?;
//!
//! // The client is usually in another process.
//! let mut client = Client::bind(&path)?;
//! client.set_timeout(Some(Duration::from_secs(10)));
//! assert_eq!(client.call(SHOUT, b"hello")?, b"HELLO");
//! assert!(matches!(client.call(SHOUT, &[0xff]), Err(Error::Failed { .. })));
//!
//! drop(server);
//! assert!(matches!(client.call(SHOUT, b"anyone?"), Err(Error::ServerGone)));
//! # }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # How it works
//!
//! In the paper, the kernel carries the client's own thread into the server by an *upcall*. A
//! program in user space cannot do that. Here the server has one thread for each client, and the
//! two threads take turns. The one that waits spins for a moment if the other runs on another core,
//! and then sleeps. Calls that follow each other closely therefore need no system call, and an idle
//! binding needs no CPU time.
//!
//! # What is guaranteed
//!
//! - A call runs at most once, and its answer is never taken for that of another call.
//! - A procedure works on a private copy of its arguments, which the client cannot change.
//! - A client that dies, or writes nonsense into its stack, harms only its own binding.
//! - If the server dies or a procedure panics, the call returns an [`Error`].
//!
//! # What is left out
//!
//! Calls block, and there is no asynchronous interface. A procedure cannot be cancelled, and is not
//! told who calls it. The crate needs sealed files and futexes, so it is empty on other systems
//! than Linux.

#[cfg(target_os = "linux")]
pub use {
    client::Client,
    error::Error,
    interface::{Failure, Interface},
    limits::{BIND_TIMEOUT, CLIENTS_DEFAULT, SPIN_DEFAULT, SPIN_MAX, STACK_BYTES_DEFAULT, STACK_BYTES_MAX},
    server::Server,
};

#[cfg(target_os = "linux")]
mod channel;
#[cfg(target_os = "linux")]
mod client;
#[cfg(target_os = "linux")]
mod error;
#[cfg(target_os = "linux")]
mod greeting;
#[cfg(target_os = "linux")]
mod interface;
#[cfg(target_os = "linux")]
mod limits;
#[cfg(target_os = "linux")]
mod server;
#[cfg(target_os = "linux")]
mod socket;
#[cfg(target_os = "linux")]
mod stack;
