//! Deterministic simulation and model checking for state machines that keep the contract of
//! `synod_machine`.
//!
//! The code that runs here is the compiled code that runs on real servers. A simulated world gives
//! it time, messages, disks and random choices, and injects the faults that it claims to survive.
//! Everything that happens follows from one seed.
//!
//! - [`Subject`]: what a test author writes: how nodes start, what clients do, what must hold.
//!   [`Ensemble`] is the simpler form for most mechanisms.
//!   It can also play the drivers of its nodes and their operator ([`Intervention`]).
//! - [`Plan`]: the description of a run: network, disks, clocks, and faults as data ([`Script`]).
//! - [`Swarm`]: draws a plan from a seed. [`Hunt`]: runs many seeds; [`Findings`]: saves what they
//!   found.
//! - [`World`]: one run, event by event. [`run`] takes it to its end, [`run_twice`] checks that it
//!   is deterministic.
//! - [`shrink`]: makes a run with a violation as small as it can be. [`Timeline::proof`]: the
//!   events behind a violation.
//! - [`Diagram`]: the last events of a run as text. [`trace()`]: all of them as JSON lines.
//!   [`Timeline`]: a run without the types of its machine, for exports and comparisons.
//! - [`explore`]: a model checker, which tries every order of events in small worlds.
//! - [`live`]: a world whose nodes are real processes. [`Codec`]: the encoding that they need.
//! - [`manual`]: machines that a test steps by hand.
//!
//! # A complete example
//!
//! This is the program that `synod lab new` writes: a machine with a deliberate bug, a client and a
//! property. [`hunt_and_explain`] runs up to a thousand worlds, finds the bug, shrinks the run,
//! draws it, and lists the events that prove the violation. One line fixes it.
//!
//! ```no_run
#![doc = include_str!("../template/main.rs")]
//! ```
#![allow(clippy::missing_errors_doc)]

mod clock;
mod coverage;
mod delay;
pub mod described;
mod diagram;
mod disk;
mod display;
mod ensemble;
mod erased;
mod event;
mod event_queue;
mod explain;
pub mod explore;
mod fault;
mod findings;
mod hunt;
mod intervention;
pub mod live;
pub mod manual;
mod mirror;
mod network;
mod node;
mod outcome;
mod panics;
mod plan;
mod program;
mod proof;
mod released;
mod run;
mod shrink;
mod standalone;
mod stream;
mod subject;
mod swarm;
mod timeline;
mod trace;
mod trace_event;
mod typed_writes;
mod world;

pub use clock::{DRIFT_PPM_MAX, EPOCH};
pub use coverage::Coverage;
pub use delay::Delay;
pub use diagram::Diagram;
pub use disk::{Corruption, DiskShape, LogFormat, PlainFormat, SECTOR_BYTES, Scan, SegmentPlace};
pub use ensemble::{Ensemble, EnsembleSubject, Invariant, Nodes};
pub use explain::{ExplainedHunt, hunt_and_explain};
pub use fault::{Fault, FaultError, FaultKind, Script, Seconds, parse_duration, parse_odds};
pub use findings::{Finding, Findings};
pub use hunt::{Hunt, Report};
pub use intervention::{Intervention, LogSource, SavedLog};
pub use node::CONNECTIONS_MAX;
pub use outcome::{Found, Phase, Run};
#[cfg(target_family = "wasm")]
pub use panics::catch_traps_with;
pub use plan::{ClockShape, NODES_MAX, NetworkShape, Plan, PlanError, Sabotage, Tolerance};
pub use program::{Codec, Encoded, Portable, Program};
pub use released::*;
pub use run::{run, run_twice, trace};
pub use shrink::{PlanRunner, Shrunk, Size, TRIES_MAX, shrink};
pub use standalone::Standalone;
pub use stream::{Odds, Stream};
pub use subject::{
    Boot, BootKind, Clients, ClusterView, Crash, InputKind, RoleNames, Step, Subject, Violation,
};
pub use swarm::Swarm;
#[doc(hidden)]
pub use synod_machine as machine;
pub use timeline::{Sent, Shown, Timeline, TimelineEvent};
pub use trace::{TextWriter, TraceOptions};
pub use trace_event::TraceEvent;
pub use world::{ALL_STARTED, World};

/// The program above, as `synod lab new` writes it.
pub const TEMPLATE: &str = include_str!("../template/main.rs");
