//! Tests of *external* nodes: programs in any language that exchange lines of JSON on their standard
//! input and output. This crate only serves the program `synod`, and offers no API.
//!
//! A node speaks [Maelstrom's protocol](https://github.com/jepsen-io/maelstrom), and then runs in
//! real time. If it also asks for its timers, its disk and its seed, it runs in simulated time.
//! `docs/teach/any-language.md` describes both.
//!
//! Either way the simulator's world supplies the network, the faults and the trace. Each process
//! stands behind a machine (`node.rs`), and a [`Workload`] sends requests and judges the replies.
//! In real time, a driver keeps the world in step with the clock (`real_time.rs`).

mod assignment;
mod clients;
mod message;
mod node;
mod process;
mod program;
mod real_time;
mod recording;
mod services;
mod setup;
mod trial;
mod workload;

pub use assignment::{ASSIGNMENTS, Assignment, Language, Test};
pub use process::Trouble;
pub use program::Program;
pub use recording::Recording;
pub use setup::{FAULTS, NODES_MAX, Setup, TOPOLOGIES, transaction_models};
pub use trial::{Hunted, Trial};
pub use workload::{MAELSTROM, Workload};
