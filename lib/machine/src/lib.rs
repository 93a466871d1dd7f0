//! The contract of Synod's mechanisms: a mechanism is a value, not a thread.
//!
//! Raft, Paxos, SWIM, two-phase commit and the database node itself are [`Machine`]s: pure state
//! machines that never read a clock, a socket, a file or a random source. Time, messages, disk
//! completions and random choices are passed in as an [`Input`], and the machine returns its
//! actions through [`Effects`]. So the same compiled code runs in a simulation, in a model checker,
//! step by step in a laboratory, and on a real server.
//!
//! **The driver's contract:** take one input, call [`Machine::step`], record it, carry out the
//! effects in order, and release a held effect only after its ticket is durable. A crash drops
//! everything else. [`Runner`] implements it; a driver adds a network, a disk and a clock.
//!
//! A mechanism that also implements [`Describe`] can be simulated, explored and scripted without
//! further code for its configuration or invariants.
//!
//! # A worked example
//!
//! A counter on two nodes. An increment is logged, sent to the other node once it is durable, and
//! acknowledged when both nodes have it.
//!
//! ```
//! use synod_machine::*;
//!
//! struct Counter { peer: NodeId, total: u64, asked: Option<RequestId> }
//!
//! #[derive(Clone, Debug, PartialEq, Hash)]
//! enum Message { Add { amount: u64 }, Added }
//!
//! impl Machine for Counter {
//!     type Message = Message;
//!     type Timer = Never;
//!     type Command = u64;      // the amount to add
//!     type Reply = u64;        // the total
//!     type Event = Never;
//!     type Write = u64;
//!     type Job = Never;
//!     type Done = Never;
//!     const NEEDS: Needs = Needs { fifo: true, reliable: true, stable_storage: true, ..Needs::NONE };
//!
//!     fn step(&mut self, _: &Context<'_>, input: Input<Self>, fx: &mut Effects<'_, Self>) {
//!         match input {
//!             Input::Start { saved } => self.total = saved.iter().sum(),
//!             Input::Command { id, command: amount } => {
//!                 self.total += amount;
//!                 self.asked = Some(id);
//!                 let peer = self.peer;
//!                 let ticket = fx.write(amount);
//!                 fx.hold(ticket, |fx| fx.send(peer, Message::Add { amount }));
//!             }
//!             Input::Receive { from, message: Message::Add { amount } } => {
//!                 self.total += amount;
//!                 let ticket = fx.write(amount);
//!                 fx.hold(ticket, |fx| fx.send(from, Message::Added));
//!             }
//!             Input::Receive { message: Message::Added, .. } => {
//!                 if let Some(id) = self.asked.take() {
//!                     fx.reply(id, self.total);
//!                 }
//!             }
//!             _ => {}
//!         }
//!     }
//!
//!     fn inspect(&self, view: &mut View) { view.show("total", self.total); }
//! }
//!
//! let mut counter = Counter { peer: NodeId(2), total: 0, asked: None };
//! let mut runner: Runner<Counter> = Runner::new(Ticket(0));
//! let cx = Context::at(NodeId(1), Mono::ZERO);
//!
//! let mut step = |runner: &mut Runner<Counter>, input| -> Vec<Action<Counter>> {
//!     let mut effects = Vec::new();
//!     runner.step(&mut counter, &cx, input, &mut FirstChoice, &mut effects);
//!     effects.into_iter().filter_map(|effect| runner.admit(effect)).collect()
//! };
//!
//! // A client adds 5. The driver gets the write, and the runner holds back the message.
//! let actions = step(&mut runner, Input::Command { id: RequestId(7), command: 5 });
//! let [Action::Write(ticket, 5)] = actions[..] else { panic!() };
//!
//! // When the driver has made the write durable, for example by fdatasync, the message may leave.
//! assert!(matches!(runner.synced(ticket)[..], [Action::Send { to: NodeId(2), .. }]));
//! step(&mut runner, Input::Durable(ticket));
//!
//! // The other node acknowledges, and the client gets its reply.
//! let actions = step(&mut runner, Input::Receive { from: NodeId(2), message: Message::Added });
//! assert!(matches!(actions[..], [Action::Reply(RequestId(7), 5)]));
//! ```
#![no_std]

extern crate alloc;

mod broken_invariant;
mod buffer;
pub mod config_error;
mod contract;
mod describe;
mod ids;
mod observer;
mod parse;
mod picture;
mod record;
mod rename;
mod runner;
mod time;
mod trace;
mod view;
mod weight;
mod words;
mod worker;

pub use broken_invariant::BrokenInvariant;
#[doc(hidden)]
pub use buffer::FirstChoice as First;
pub use buffer::{Buffer, Choices, FirstChoice};
pub use contract::{
    Context, Credit, Data, Effect, Effects, Input, Machine, Needs, Never, Scope, Sink, Unlimited,
};
pub use describe::{Describe, Group, Observed, StateInvariant};
pub use ids::{NodeId, RequestId, SendId, Ticket};
pub use observer::{Observer, Stamp};
pub use parse::{Arguments, FromText, TextError, parse, parse_decimal};
pub use picture::{Picture, Sentence, Tone};
pub use record::{Fate, Fingerprint, Loss, Record};
pub use rename::Rename;
pub use runner::{Action, Runner};
pub use time::{Mono, Wall};
pub use trace::{
    TRACE_VERSION, TraceFault, TraceHeader, TraceInput, TraceStep, TraceVerdict, TraceWriter, loss_name,
    picture_fields,
};
pub use view::View;
pub use weight::Weight;
pub use words::{Kinds, macro_support};
pub use worker::{NoWorker, Output, Worker};
